//! Finds the server with the lowest key without scanning all servers.
//!
//! The order is kept between selections, and only the servers that have changed are re-evaluated,
//! in O(log servers) each. All servers are re-evaluated if a heartbeat may have timed out, or if
//! the list of servers has changed.

use crate::policy::common::bucket_queue::BucketQueue;
use crate::policy::common::min_set::MinSet;
use crate::policy::common::tournament_tree::TournamentTree;
use crate::policy::prelude::*;
use crate::policy::view::ScanValidity;

/// Debug builds verify about one update in this many against a full scan.
const VERIFY_ONE_IN: Nanos = 64;

/// Collects the servers that may have changed since the last selection. A policy must pass it the
/// events of [`Policy::on_state_change`], [`Policy::on_send`] and [`Policy::on_response`].
#[derive(Clone, Debug, Default)]
pub(crate) struct ChangeTracker {
    /// The servers that await a refresh, in any order and possibly repeated.
    changed: Vec<ServerId>,
    /// How long the other servers stay unchanged. `None` forces a full scan.
    validity: Option<ScanValidity>,
    /// Total number of servers. With more changes than this, a full scan is cheaper.
    servers: usize,
}

impl ChangeTracker {
    /// Returns whether marks have any effect. Otherwise, the next update scans all servers anyway.
    #[inline]
    pub(crate) const fn needs_marks(&self) -> bool {
        self.validity.is_some()
    }

    /// Marks a server as changed, for example by a request that was sent or has ended.
    #[inline]
    pub(crate) fn mark(&mut self, server: ServerId) {
        if self.needs_marks() {
            self.changed.push(server);
            if self.changed.len() > self.servers {
                self.validity = None;
            }
        }
    }

    /// Marks a server as changed by an event of [`Policy::on_state_change`].
    #[inline]
    pub(crate) fn mark_view_change(&mut self, server: ServerId, state: &ServerState) {
        if let Some(validity) = &mut self.validity {
            validity.record_change(state);
            self.mark(server);
        }
    }

    /// Like [`Self::mark_view_change`], for an event that needs no refresh of the server.
    #[inline]
    pub(crate) fn skip_view_change(&mut self, state: &ServerState) {
        if let Some(validity) = &mut self.validity {
            validity.record_change(state);
        }
    }

    /// Starts a full scan: marks every server once, in ID order.
    #[inline]
    fn mark_all(&mut self, candidates: &Candidates<'_>) {
        self.changed.clear();
        self.changed.extend(candidates.ids());
        self.servers = candidates.len() as usize;
        self.validity = Some(candidates.scan_validity());
    }

    /// Calls `refresh` for each server that may have changed, in ID order, and clears its mark.
    /// These are the servers marked since the last update, or all if the last full scan has expired.
    ///
    /// `refresh` must return whether the server did change, so that debug builds can detect missed
    /// changes.
    pub(crate) fn update(
        &mut self,
        candidates: &Candidates<'_>,
        mut refresh: impl FnMut(ServerId) -> bool,
    ) {
        let is_last_scan_valid = self
            .validity
            .is_some_and(|validity| candidates.is_scan_valid(&validity));
        if is_last_scan_valid {
            // An exclusion changes whether a server is eligible, but no event reports it.
            self.changed.extend(candidates.excluded());
            sort_and_dedup(&mut self.changed);
        } else {
            self.mark_all(candidates);
        }

        for &server in &self.changed {
            refresh(server);
        }
        self.changed.clear();

        // The exclusion ends with this selection, which is the first change for the next update.
        self.changed.extend(candidates.excluded());

        if cfg!(debug_assertions) && candidates.at_ns().is_multiple_of(VERIFY_ONE_IN) {
            assert!(
                candidates.ids().all(|server| !refresh(server)),
                "a change was missed"
            );
        }
    }
}

/// Sorts `servers` and removes duplicates, with a shortcut for up to two servers.
#[expect(clippy::inline_always, reason = "every selection calls it")]
#[inline(always)]
fn sort_and_dedup(servers: &mut Vec<ServerId>) {
    match &mut servers[..] {
        // The common case: one request was sent and one has ended.
        [first, second] if first != second => {
            (*first, *second) = ((*first).min(*second), (*first).max(*second));
        }
        [] | [_] => {}
        _ => {
            servers.sort_unstable();
            servers.dedup();
        }
    }
}

/// The eligible servers, ordered by a key.
#[derive(Debug)]
pub(crate) struct Ranking {
    /// The servers whose keys must be recomputed before the next selection.
    pub tracker: ChangeTracker,
    order: Order,
}

#[derive(Debug)]
enum Order {
    First(TournamentTree),
    Oldest(BucketQueue),
    Random(MinSet),
}

/// How a [`Ranking`] chooses among servers with the same key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TieBreak {
    /// The lowest sequence number wins, then the lowest ID. Efficient if most keys differ.
    First,
    /// The lowest sequence number wins. Efficient if there are few distinct keys.
    Oldest,
    /// Each tied server is equally likely.
    Random,
}

impl Ranking {
    /// Creates an empty ranking. The first selection fills it.
    pub(crate) fn new(context: &PolicyContext, tie_break: TieBreak) -> Self {
        let servers = context.servers as usize;
        let order = match tie_break {
            TieBreak::First => Order::First(TournamentTree::new(servers)),
            TieBreak::Oldest => Order::Oldest(BucketQueue::new(servers)),
            TieBreak::Random => Order::Random(MinSet::new(servers)),
        };
        Self {
            tracker: ChangeTracker::default(),
            order,
        }
    }

    /// Returns the eligible server with the lowest key. `rank` returns a server's key and a
    /// sequence number for breaking ties, such as the number of its last change.
    pub(crate) fn choose(
        &mut self,
        candidates: &Candidates<'_>,
        gate: Gate,
        stream: &mut SimRng,
        mut rank: impl FnMut(ServerId, &ServerState) -> (f64, u64),
    ) -> Option<ServerId> {
        let Self { tracker, order } = self;
        tracker.update(candidates, |server| {
            let state = candidates.state(server);
            let is_eligible = candidates.is_eligible_with_state(server, state, gate);
            let entry = is_eligible.then(|| rank(server, state));
            match order {
                Order::First(tournament) => tournament.set(
                    server.0,
                    entry.map(|(key, sequence)| (key, sequence as f64)),
                ),
                Order::Oldest(queues) => queues.set(server.0, entry),
                Order::Random(ties) => ties.set(server.0, entry.map(|(key, _)| key)),
            }
        });
        let server = match order {
            Order::First(tournament) => tournament.first().map(|(server, _)| server),
            Order::Oldest(queues) => queues.first(),
            Order::Random(ties) => ties.draw(stream),
        };
        server.map(ServerId)
    }
}
