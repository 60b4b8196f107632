//! Counts the healthy servers of each priority level or zone.
//!
//! Cost: O(1) for each server that has changed since the last update. [`ChangeTracker`] says when all
//! servers are counted again.

use super::ranking::ChangeTracker;
use crate::policy::prelude::*;
use crate::policy::view::LastHeard;
use crate::policy::view::sets::{ServerSets, SetHealth, SetRule};

/// The server counts of all sets at one load balancer.
#[derive(Debug)]
pub(super) struct SetCounts {
    /// The servers that must be counted again.
    tracker: ChangeTracker,
    sets: ServerSets,
    /// How each server is counted in `totals`, or `None` if the selection does not range over the server.
    by_server: Vec<Option<Standing>>,
    totals: Vec<Totals>,
}

/// What one server adds to the counts of its set.
#[expect(clippy::struct_excessive_bools, reason = "each flag has its own count")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Standing {
    is_available: bool,
    /// Whether the current request has tried the server.
    is_tried: bool,
    /// Whether the server counts in [`SetHealth::healthy`].
    is_healthy: bool,
    /// Whether the server counts in [`SetHealth::total`].
    is_counted: bool,
}

/// The sums over the servers of one set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Totals {
    available: u32,
    tried: u32,
    all: SetHealth,
    /// Like `all`, but without the servers that the current request has tried.
    untried: SetHealth,
}

impl Standing {
    /// The standing of every available server. Not even a panic waives the reasons that would change it.
    const AVAILABLE: Self = Self {
        is_available: true,
        is_tried: false,
        is_healthy: true,
        is_counted: true,
    };

    fn read(server: ServerId, candidates: &Candidates<'_>, rule: &SetRule) -> Self {
        if candidates.is_available(server) {
            return Self::AVAILABLE;
        }

        let counts_silence = match *rule {
            SetRule::Priorities { counts_silence, .. } => counts_silence,
            SetRule::Zones(..) => true,
        };
        let is_in_service = candidates.is_in_service(server);

        // A tried server is still healthy, so a retry or a hedge stays in its set for as long as it can.
        let is_healthy = candidates.is_only_tried(server);
        let is_counted = is_healthy || counts_silence || candidates.has_failed_locally(server);
        Self {
            is_available: false,
            is_tried: candidates.is_tried(server),
            is_healthy: is_in_service && is_healthy,
            is_counted: is_in_service && is_counted,
        }
    }
}

impl Totals {
    /// Adds a server if `sign` is 1, and removes the server if `sign` is -1.
    fn add(&mut self, standing: Standing, sign: i32) {
        let add = |count: &mut u32, applies: bool| {
            *count = count.strict_add_signed(sign * i32::from(applies));
        };
        add(&mut self.available, standing.is_available);
        add(&mut self.tried, standing.is_tried);
        add(&mut self.all.healthy, standing.is_healthy);
        add(&mut self.all.total, standing.is_counted);
        if !standing.is_tried {
            add(&mut self.untried.healthy, standing.is_healthy);
            add(&mut self.untried.total, standing.is_counted);
        }
    }
}

impl SetCounts {
    /// Creates the counts of `set_count` sets, which have no members yet.
    pub(super) fn new(sets: &ServerSets, set_count: usize) -> Self {
        Self {
            tracker: ChangeTracker::default(),
            sets: sets.clone(),
            by_server: vec![None; sets.set_by_server.len()],
            totals: vec![Totals::default(); set_count],
        }
    }

    /// Makes the next update count exactly the [servers](Candidates::servers) of `candidates`.
    pub(super) fn set_members(&mut self, candidates: &Candidates<'_>) {
        self.tracker = ChangeTracker::default();
        self.totals.fill(Totals::default());
        self.by_server.fill(None);
        for server in candidates.servers() {
            self.by_server[server] = Some(Standing::default());
        }
    }

    /// Takes an event of [`Policy::on_state_change`]. Nearly all are heartbeats that leave a server available.
    #[inline]
    pub(super) fn record_change(&mut self, server: ServerId, state: &ServerState) {
        let was_available = self.by_server[server].is_some_and(|standing| standing.is_available);
        if was_available && state.last_heard != LastHeard::BLOCKED {
            self.tracker.skip_view_change(state);
        } else {
            self.tracker.mark_view_change(server, state);
        }
    }

    /// Brings the counts up to date.
    pub(super) fn update(&mut self, candidates: &Candidates<'_>) {
        self.tracker.update(candidates, |server| {
            let Some(standing) = &mut self.by_server[server] else {
                return false;
            };
            let new = Standing::read(server, candidates, &self.sets.rule);
            let old = std::mem::replace(standing, new);
            if new != old {
                let totals = &mut self.totals[usize::from(self.sets.set_by_server[server])];
                totals.add(old, -1);
                totals.add(new, 1);
            }
            new != old
        });
    }

    /// Returns whether the current request has tried servers of `set`, and no other is available.
    pub(super) fn is_exhausted(&self, set: usize) -> bool {
        self.totals[set].available == 0 && self.totals[set].tried > 0
    }

    /// Returns the number of servers of `set` that are in service, and of the healthy servers among them. The
    /// tried servers of an exhausted set do not count.
    pub(super) fn health(&self, set: usize) -> SetHealth {
        if self.is_exhausted(set) {
            self.totals[set].untried
        } else {
            self.totals[set].all
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::Heartbeat;
    use crate::messages::reported_values::ReportedValues;
    use crate::policy::tests::view;
    use crate::policy::view::FailureCutoff;
    use crate::policy::view::blocklist::BlockReasons;
    use crate::util::rng::{Purpose, stream};
    use crate::util::time_grid::TimeGrid;

    const SERVERS: u32 = 9;
    const SETS: usize = 3;

    /// Passes the changes of a view on, as `PerSetPolicy` does for a policy that reads no load.
    impl Policy for SetCounts {
        fn choose(&mut self, _: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
            None
        }

        fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
            self.record_change(server, state);
        }

        fn tracks_reports(&self) -> bool {
            false
        }
    }

    /// Returns whether `set` is exhausted, and its health.
    fn scan(set: usize, candidates: &Candidates<'_>, counts_silence: bool) -> (bool, SetHealth) {
        let members = || candidates.servers().skip(set).step_by(SETS);
        let is_exhausted = !members().any(|server| candidates.is_available(server))
            && members().any(|server| candidates.is_tried(server));

        let mut health = SetHealth::default();
        for server in members() {
            if !candidates.is_in_service(server) || is_exhausted && candidates.is_tried(server) {
                continue;
            }
            let is_healthy = candidates.is_available(server) || candidates.is_only_tried(server);
            let is_counted = is_healthy || counts_silence || candidates.has_failed_locally(server);
            health.healthy += u32::from(is_healthy);
            health.total += u32::from(is_counted);
        }
        (is_exhausted, health)
    }

    #[test]
    fn the_counts_agree_with_a_linear_scan() {
        for counts_silence in [false, true] {
            let sets = ServerSets {
                set_by_server: (0..SERVERS as u8).map(|id| id % SETS as u8).collect(),
                rule: SetRule::Priorities {
                    overprovisioning: 1.4,
                    panic_threshold: 0.5,
                    counts_silence,
                },
            };
            let mut rng = stream(1, 0, Purpose::FaultTargets, 0);
            let mut view = view(SERVERS, 4);
            let mut counts = SetCounts::new(&sets, SETS);
            counts.set_members(&crate::policy::tests::candidates(&view, 0, None));

            for step in 1..3_000_u32 {
                // A quantum lasts 1 ns, and about a third of the servers have timed out.
                let at_ns = Nanos::from(step);
                let cutoff = FailureCutoff::new(&TimeGrid::new(1, 1), at_ns, 20);
                view.start_control_step(cutoff.quantum_at(at_ns));

                let server = ServerId(rng.random_range(0..SERVERS));
                let reasons = [BlockReasons::EJECTED, BlockReasons::MANUAL][step as usize % 2];
                let mut editor = view.edit(&mut counts);
                match rng.random_range(0..10) {
                    0..5 => editor.merge(&[Heartbeat {
                        server,
                        version: step,
                        sent_quantum: step,
                        heard_quantum: step,
                        values: ReportedValues::idle(4),
                    }]),
                    5 => editor.block(server, reasons),
                    _ => _ = editor.unblock(server, reasons),
                }
                let tried = rng.random_bool(0.3).then_some(server);
                if let Some(server) = tried {
                    editor.block(server, BlockReasons::TRIED);
                }

                let candidates = Candidates::new(&view, &cutoff, at_ns, tried);
                counts.update(&candidates);
                for set in 0..SETS {
                    let actual = (counts.is_exhausted(set), counts.health(set));
                    assert_eq!(actual, scan(set, &candidates, counts_silence), "{step}");
                }
                if let Some(server) = tried {
                    view.edit(&mut counts).unblock(server, BlockReasons::TRIED);
                }
            }
        }
    }
}
