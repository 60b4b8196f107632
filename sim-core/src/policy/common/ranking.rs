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
#[derive(Debug, Default)]
pub(crate) struct ChangeTracker {
    changed: Vec<u32>,
    /// How long the other servers stay unchanged. `None` forces a full scan.
    validity: Option<ScanValidity>,
    /// Total number of servers. With more changes than this, a full scan is cheaper.
    servers: usize,
}

impl ChangeTracker {
    /// Marks a server as changed, for example by a request that was sent or has ended.
    #[inline]
    pub(crate) fn mark(&mut self, server: ServerId) {
        if self.validity.is_some() {
            self.changed.push(server.0);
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

    /// Calls `refresh` for each server that may have changed, in ID order. `refresh` must return
    /// whether the server did change; debug builds use that to detect missed changes.
    pub(crate) fn update(
        &mut self,
        candidates: &Candidates<'_>,
        mut refresh: impl FnMut(u32) -> bool,
    ) {
        let is_last_scan_valid = self
            .validity
            .is_some_and(|validity| candidates.is_scan_valid(&validity));
        if is_last_scan_valid {
            // Sort, because events arrive in no fixed order and may repeat a server.
            self.changed.extend(candidates.excluded());
            match &mut self.changed[..] {
                // The common case: one request was sent and one has ended.
                [first, second] if first != second => {
                    (*first, *second) = ((*first).min(*second), (*first).max(*second));
                }
                [] | [_] => {}
                _ => {
                    self.changed.sort_unstable();
                    self.changed.dedup();
                }
            }
        } else {
            // Any server may have changed.
            self.changed.clear();
            self.changed.extend(0..candidates.len());
            self.servers = candidates.len() as usize;
            self.validity = Some(candidates.scan_validity());
        }

        for &server in &self.changed {
            refresh(server);
        }
        self.changed.clear();

        if cfg!(debug_assertions) && candidates.at_ns().is_multiple_of(VERIFY_ONE_IN) {
            assert!(
                (0..candidates.len()).all(|server| !refresh(server)),
                "a change was missed"
            );
        }

        // The exclusion ends with this selection, so refresh that server next time too.
        self.changed.extend(candidates.excluded());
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
        gate: bool,
        stream: &mut SimRng,
        mut rank: impl FnMut(u32, &ServerState) -> (f64, u64),
    ) -> Option<ServerId> {
        let Self { tracker, order } = self;
        tracker.update(candidates, |server| {
            let state = candidates.state(server);
            let is_eligible = candidates.is_eligible_with_state(server, state, gate);
            let entry = is_eligible.then(|| rank(server, state));
            match order {
                Order::First(tournament) => {
                    tournament.set(server, entry.map(|(key, sequence)| (key, sequence as f64)))
                }
                Order::Oldest(queues) => queues.set(server, entry),
                Order::Random(ties) => ties.set(server, entry.map(|(key, _)| key)),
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
