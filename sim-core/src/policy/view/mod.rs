//! What one load balancer knows about the servers, from heartbeats: always slightly out of date.
//!
//! Merging: of two heartbeats of a server, the one with the larger version wins. So merging is the maximum
//! of a total order: commutative, associative and idempotent. Late and repeated heartbeats change nothing.

pub mod barred; // servers that must not be used
mod candidates; // what a policy sees
pub mod inspector; // implausible heartbeats
pub mod news; // merges that need more than the fast path
pub mod pool; // subsets of the servers
pub mod sets; // priority levels or zones, and their shares of the requests

pub use candidates::{BLIND_DRAWS, Candidates, Outlook, SlowStart, draw_weighted};

use std::sync::OnceLock;

use bevy_ecs::prelude::Component;

use super::fleet::Fleet;
use crate::base::ids::ServerId;
use crate::base::server_columns::ByServer;
use crate::base::time::Nanos;
use crate::base::time_grid::Ticks;
use crate::messages::{Report, Stage};

use barred::{BARRED, Barred, KNOWN_AT_START};
use news::News;
use pool::Pool;

/// The known state of one server: its newest heartbeat, and this load balancer's own requests there.
/// 16 bytes: comparing two servers reads two cache lines.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ServerState {
    /// When the heartbeat was sent, by the server's clock [quanta]; [`barred::BARRED`] while the server
    /// must not be used ([`View::stamp`] has the true value).
    pub sent_quantum: u32,
    pub latency_ns: f32,
    /// Requests of this load balancer in flight to the server.
    pub own: u32,
    /// Reported load; if the view corrects loads, without this load balancer's own share.
    pub others: u16,
    pub capacity: u16,
}

impl ServerState {
    /// As reported. With `own_sends`, the reported load includes this load balancer's `own` requests.
    #[inline]
    fn new(report: &Report, own: u32, own_sends: bool) -> Self {
        let counted = if own_sends { own } else { 0 };
        Self {
            sent_quantum: report.sent_quantum,
            latency_ns: report.latency_ns,
            own,
            others: u32::from(report.load).saturating_sub(counted) as u16,
            capacity: report.capacity,
        }
    }

    /// The reported load, with `own_sends` corrected by this load balancer's own requests.
    pub const fn load(&self, own_sends: bool) -> u32 {
        self.others as u32 + if own_sends { self.own } else { 0 }
    }

    pub const fn has_room(&self, own_sends: bool) -> bool {
        self.load(own_sends) < self.capacity as u32
    }
}

#[derive(Component, Clone, Debug)]
pub struct View {
    pub states: ByServer<ServerState>,
    /// Version of the newest heartbeat, 0 before the first. A column of its own: selections never read it.
    pub versions: ByServer<u32>,
    barred: Barred,
    news: News,
    /// The subset of servers this load balancer uses; `None`: all.
    pool: Option<Pool>,
    /// How often the servers to select from have changed: `pool` or `reach`.
    pool_changes: u32,
    /// Ids from here on belong to servers that autoscalers may add and that are not yet known.
    reach: u32,
    /// A server has joined the subset.
    widened: bool,
    /// See [`View::recent`].
    recent: OnceLock<Vec<u32>>,
    /// Number of changes of anything but the own requests.
    changes: u64,
    /// Correct reported loads by the load balancer's own requests since.
    pub own_sends: bool,
    /// Servers report their load.
    has_reports: bool,
}

/// Which heartbeats are too old at a moment within one tick.
#[derive(Clone, Copy, Debug)]
pub struct Freshness {
    /// Above [`barred::BARRED`], always.
    oldest_live: u32,
    /// After this moment heartbeats of `oldest_live` are too old as well.
    until_ns: Nanos,
}

impl Freshness {
    /// No heartbeat is too old.
    pub const ALL: Self = Self {
        oldest_live: KNOWN_AT_START,
        until_ns: Nanos::MAX,
    };

    /// For the tick that starts at `start_ns`.
    pub fn new(ticks: &Ticks, start_ns: Nanos, timeout_ns: Nanos) -> Self {
        let oldest_live = ticks
            .quantum_from(start_ns.saturating_sub(timeout_ns))
            .max(1);
        let until_ns = oldest_live * ticks.quantum_ns + timeout_ns;
        Self {
            oldest_live: oldest_live as u32,
            until_ns,
        }
    }

    /// At the start of a quantum.
    pub fn on_boundary(fleet: &Fleet, quantum: u64) -> Self {
        Self::new(
            &fleet.ticks,
            quantum * fleet.ticks.quantum_ns,
            fleet.silence_ns,
        )
    }

    /// Makes it hold at a later moment.
    #[inline]
    pub fn renew(&mut self, fleet: &Fleet, at_ns: Nanos) {
        if at_ns > self.until_ns {
            *self = Self::new(&fleet.ticks, at_ns, fleet.silence_ns);
        }
    }

    /// The oldest quantum whose heartbeats still count at `at_ns`. A heartbeat exactly one timeout old counts.
    pub const fn oldest_live(&self, at_ns: Nanos) -> u32 {
        self.oldest_live + (at_ns > self.until_ns) as u32
    }
}

/// Views of more servers do not fit into the second-level cache.
pub const TOUCH_SERVERS: usize = 4_096;

impl View {
    /// Knows the configured servers, all idle, unless `discovery` says otherwise.
    pub fn new(fleet: &Fleet, own_sends: bool) -> Self {
        let mut view = Self::empty(fleet, own_sends);
        let known = if fleet.knows_configured {
            fleet.configured
        } else {
            0
        };
        view.barred.unknown -= known;
        for (server, &capacity) in (0..known).map(ServerId).zip(&*fleet.limits) {
            let sent_quantum = KNOWN_AT_START;
            view.states[server] = ServerState {
                sent_quantum,
                capacity,
                ..ServerState::default()
            };
        }
        view
    }

    /// Knows no server.
    pub fn empty(fleet: &Fleet, own_sends: bool) -> Self {
        Self {
            states: ByServer::new(&fleet.places, fleet.servers, ServerState::default()),
            versions: ByServer::new(&fleet.places, fleet.servers, 0),
            barred: Barred {
                unknown: fleet.servers,
                ..Barred::default()
            },
            news: News::new(fleet),
            pool: None,
            pool_changes: 0,
            reach: fleet.planned,
            widened: false,
            recent: OnceLock::new(),
            changes: 0,
            own_sends,
            has_reports: fleet.has_reports,
        }
    }

    /// Loads into the cache what the merge of `reports` will read, if the view is too large for it. Returns whether
    /// it is.
    #[inline]
    pub fn touch_ahead(&self, reports: &[Report]) -> bool {
        let far_apart = self.states.len() > TOUCH_SERVERS && !self.states.is_by_phase();
        if far_apart {
            let touch = |sum, report: &Report| {
                let server = ServerId(report.server);
                sum ^ self.versions[server] ^ self.states[server].sent_quantum
            };
            std::hint::black_box(reports.iter().fold(0, touch));
        }
        far_apart
    }

    /// Merges a heartbeat; false if it changes nothing.
    #[expect(
        clippy::inline_always,
        reason = "a call per heartbeat costs time, and there are many callers"
    )]
    #[inline(always)]
    pub fn merge(&mut self, report: &Report) -> bool {
        let place = self.states.place(ServerId(report.server));
        self.changes += 1;
        let version = self.versions.at(place);
        if report.version <= *version {
            return self.turn_away(report);
        }
        let version_before = std::mem::replace(version, report.version);
        let state = self.states.at(place);
        let before = *state;
        *state = ServerState::new(report, before.own, self.own_sends);
        // `BARRED` is below the floor too.
        if before.sent_quantum < self.news.floor || report.stage != Stage::Serving {
            return self.merge_closely(report, version_before, &before);
        }
        true
    }

    /// Servers whose newest heartbeat is older than `oldest_live`, and that nothing else speaks against. O(servers).
    pub fn silent(&self, oldest_live: u32) -> impl Iterator<Item = ServerId> + '_ {
        let is_silent = move |stamp: u32| stamp != BARRED && stamp < oldest_live;
        let servers = self
            .states
            .iter()
            .filter(move |(_, state)| is_silent(state.sent_quantum));
        servers.map(|(server, _)| server)
    }

    /// All servers whose newest heartbeat is not older than `oldest_live`, and perhaps some others, in order of ids. They are
    /// sought once in a control step.
    fn recent(&self, oldest_live: u32) -> &[u32] {
        self.recent.get_or_init(|| {
            let is_recent = |&id: &u32| self.states[ServerId(id)].sent_quantum >= oldest_live;
            (0..self.reach).filter(is_recent).collect()
        })
    }

    pub const fn changes(&self) -> u64 {
        self.changes
    }

    /// Ids of known servers are below it. It is the number of all servers unless there are autoscalers.
    #[inline]
    pub const fn reach(&self) -> u32 {
        self.reach
    }

    pub fn load(&self, state: &ServerState) -> u32 {
        state.load(self.own_sends)
    }

    /// A server has room for one more request than it reported.
    pub fn count_room(&mut self, server: ServerId) {
        self.changes += 1;
        let state = &mut self.states[server];
        state.others = state.others.saturating_sub(1);
    }

    /// A request of this load balancer begins or ends to be at a server. Returns the state of that.
    #[inline]
    pub fn count_own(&mut self, server: ServerId, begins: bool) -> ServerState {
        let state = &mut self.states[server];
        state.own = if begins { state.own + 1 } else { state.own - 1 };
        *state
    }

    /// A request begins or ends to wait for its retry on this server, which counts it meanwhile. The policy must be told.
    pub fn hold(&mut self, server: ServerId, begins: bool) -> ServerState {
        self.changes += 1;
        self.count_own(server, begins)
    }

    /// Counts a change, for a policy that is told of a server without one, or later. It compares the number of changes with that of
    /// what it was told: one too many would hide another change.
    pub fn announce(&mut self, server: ServerId) -> ServerState {
        self.changes += 1;
        self.states[server]
    }

    /// A server rejected a request: it counts as full until its next heartbeat, if there are any.
    pub fn mark_full(&mut self, server: ServerId) {
        self.changes += 1;
        if !self.has_reports {
            return;
        }
        let load = self.load(&self.states[server]);
        let state = &mut self.states[server];
        let missing = u32::from(state.capacity).saturating_sub(load);
        state.others = state.others.saturating_add(missing as u16);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::tests;
    use proptest::prelude::*;

    /// Of one server, with `own` requests in flight.
    fn view(own: u32, own_sends: bool) -> View {
        let mut view = View {
            own_sends,
            ..tests::view(1, 4)
        };
        view.states[ServerId(0)].own = own;
        view
    }

    /// The version decides the content. The server's clock is wrong: it must not decide which is newer.
    fn report(version: u32) -> Report {
        let bits = crate::base::rng::mix(u64::from(version));
        Report {
            version,
            sent_quantum: 1 + (bits >> 40) as u32 % 30,
            load: (bits % 50) as u16,
            capacity: 1 + (bits >> 8) as u16 % 9,
            latency_ns: (bits >> 20) as f32,
            ..Report::default()
        }
    }

    proptest! {
        #[test]
        fn merge_is_commutative_associative_and_idempotent(
            versions in proptest::collection::vec(1_u32..20, 1..12),
            own in 0_u32..6,
            own_sends: bool,
        ) {
            let merged = |versions: &[u32]| {
                let mut view = view(own, own_sends);
                for &version in versions {
                    view.merge(&report(version));
                }
                (view.states[ServerId(0)], view.versions[ServerId(0)])
            };
            let newest = *versions.iter().max().unwrap();
            let expected = merged(&[newest]);
            prop_assert_eq!(expected.0.sent_quantum, report(newest).sent_quantum);
            prop_assert_eq!(merged(&versions), expected);
            prop_assert_eq!(merged(&[&versions[..], &versions].concat()), expected);
        }
    }

    #[test]
    fn own_requests_correct_the_load_and_a_rejection_fills_the_server() {
        for (own_sends, expected) in [(true, [5, 7, 2]), (false, [5, 5, 5])] {
            let mut view = view(3, own_sends);
            view.merge(&Report {
                load: 5,
                capacity: 9,
                ..report(1)
            });
            for (own, expected) in [3, 5, 0].into_iter().zip(expected) {
                view.states[ServerId(0)].own = own;
                assert_eq!(view.load(&view.states[ServerId(0)]), expected);
            }
            view.mark_full(ServerId(0));
            assert_eq!(view.load(&view.states[ServerId(0)]), 9);
        }
    }
}
