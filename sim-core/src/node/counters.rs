//! What load balancers count, and the buffers of the tasks that simulate them.

use std::ops::{Deref, DerefMut, Range};

use bevy_ecs::prelude::Component;

use super::traffic::Arrival;
use crate::base::event_order::Sorter;
use crate::base::ids::ServerId;
use crate::base::latency_table::{LatencyTable, bucket_of, highest_of};
use crate::base::time::Nanos;
use crate::config::TokenGoals;
use crate::config::setup::Setup;
use crate::messages::{Dispatches, Response};
use crate::model::result::{Counts, KindResult, LoggedRequest, NodeResult, Outcome, RunResult};
use crate::model::session::Session;

/// Pairs are: requests that arrived outside the measurement window, and in it.
#[derive(Component, Clone, Debug, Default)]
pub struct NodeCounters {
    pub counts: [Counts; 2],
    /// Of the same requests, if they have a latency: see [`Outcome::has_latency`] [ns].
    pub latency_sum_ns: [u128; 2],
    pub result: NodeResult,
}

impl Deref for NodeCounters {
    type Target = NodeResult;

    fn deref(&self) -> &NodeResult {
        &self.result
    }
}

impl DerefMut for NodeCounters {
    fn deref_mut(&mut self) -> &mut NodeResult {
        &mut self.result
    }
}

impl NodeCounters {
    /// Whether every measured request has ended.
    pub fn is_done(&self) -> bool {
        self.counts[1].is_conserved()
    }

    #[inline]
    pub fn arrive(&mut self, setup: &Setup, at_ns: Nanos) {
        self.counts[usize::from(setup.window().contains(&at_ns))].arrived += 1;
    }

    #[inline]
    pub const fn end(&mut self, measured: bool, outcome: Outcome) {
        self.counts[measured as usize].by_outcome[outcome as usize] += 1;
    }

    /// Ends all that have arrived and not ended; returns how many.
    pub fn end_all(&mut self, outcome: Outcome) -> u64 {
        let end = |counts: &mut Counts| {
            let left = counts.arrived - counts.by_outcome.iter().sum::<u64>();
            counts.by_outcome[outcome as usize] += left;
            left
        };
        self.counts.iter_mut().map(end).sum()
    }

    /// The same, with the latency for `worker` if the outcome has one.
    #[inline]
    pub fn end_after(
        &mut self,
        latency_ns: Nanos,
        measured: bool,
        outcome: Outcome,
        worker: &mut WorkerBuffers,
    ) {
        self.end(measured, outcome);
        if outcome.has_latency() {
            let part = usize::from(measured);
            self.latency_sum_ns[part] += u128::from(latency_ns);
            worker
                .recent
                .record(worker.latency[part].record(latency_ns));
        }
    }
}

/// Buffers of a task that simulates several nodes. It has the latency tables, because one per node would not fit into the
/// cache.
#[derive(Debug, Default)]
pub struct WorkerBuffers {
    pub latency: [LatencyTable; 2],
    /// Latencies since the start of the run.
    pub recent: RecentTable,
    pub sorter: Sorter<Response>,
    pub arrivals: Vec<Arrival>,
    /// The selected server of each arrival.
    pub chosen: Vec<u32>,
    pub asked: Vec<ServerId>,
    pub tokens: TokenTimes,
    pub kinds: KindCounters,
    /// Events in the present tick.
    pub events: u64,
    /// Health rules have something to do on the next quantum boundary.
    pub has_news: bool,
    /// Requests that have ended, if somebody wants to know.
    pub log: Option<Vec<LoggedRequest>>,
    /// Where servers of another fleet are the clients.
    pub ended: Vec<EndedCall>,
    /// On their way to servers.
    pub outbox: Dispatches,
}

/// When a call has ended [ns], whose, and how.
pub type EndedCall = (Nanos, Session, Outcome);

/// As in [`crate::model::result::RunResult`].
#[derive(Debug, Default)]
pub struct TokenTimes {
    /// By kind.
    first_token: Vec<LatencyTable>,
    token_gap: LatencyTable,
    output_tokens: u64,
    late: u64,
}

impl TokenTimes {
    /// A client has waited so long: for the first token of its answer, or in vain.
    #[cold]
    pub fn wait(&mut self, setup: &Setup, demand: u64, waited_ns: Nanos) {
        self.first_token
            .resize_with(setup.kinds.len(), LatencyTable::default);
        self.first_token[setup.parts.kind(demand).unwrap_or(setup.kinds.len() - 1)]
            .record(waited_ns);
    }

    pub fn add_to(&self, result: &mut RunResult) {
        self.first_token
            .iter()
            .for_each(|own| result.first_token.merge(own));
        for (kind, own) in result.kinds.iter_mut().zip(&self.first_token) {
            kind.first_token.merge(own);
        }
        result.token_gap.merge(&self.token_gap);
        result.output_tokens += self.output_tokens;
        result.late += self.late;
    }

    /// An answer took `latency_ns`, and `writing_ns` from its first token on.
    pub fn record(&mut self, setup: &Setup, demand: u64, [latency_ns, writing_ns]: [Nanos; 2]) {
        let [_, output] = setup.parts.tokens_of(demand);
        let first_token_ns = latency_ns.saturating_sub(writing_ns);
        self.wait(setup, demand, first_token_ns);
        let gap_ns = (output > 1.0).then(|| (writing_ns as f64 / (output - 1.0)) as Nanos);
        if let Some(gap_ns) = gap_ns {
            self.token_gap.record(gap_ns);
        }
        let TokenGoals {
            first_token_ns: first,
            token_gap_ns: gap,
        } = setup.workload.goals.unwrap_or_default();
        let is_late = first.is_some_and(|goal_ns| first_token_ns > goal_ns)
            || gap
                .zip(gap_ns)
                .is_some_and(|(goal_ns, gap_ns)| gap_ns > goal_ns);
        self.late += u64::from(is_late && setup.parts.kind(demand).is_none());
        self.output_tokens += output as u64;
    }
}

/// As [`RunResult::kinds`], as far as they have occurred.
#[derive(Debug, Default)]
pub struct KindCounters(Vec<KindResult>);

impl KindCounters {
    /// A request with these demand bits and this client has lasted for this time.
    #[inline]
    pub fn record(
        &mut self,
        setup: &Setup,
        (demand, client): (u64, Option<u32>),
        time: Range<Nanos>,
        outcome: Outcome,
    ) {
        if setup.kinds.len() > 1 && setup.window().contains(&time.start) {
            self.add(
                setup,
                setup.kind_of(demand, client),
                time.end - time.start,
                outcome,
            );
        }
    }

    #[cold]
    fn add(&mut self, setup: &Setup, kind: usize, latency_ns: Nanos, outcome: Outcome) {
        self.0.resize_with(setup.kinds.len(), KindResult::default);
        let KindResult {
            measured,
            latency,
            latency_sum_ns,
            ..
        } = &mut self.0[kind];
        measured.arrived += 1;
        measured.by_outcome[outcome as usize] += 1;
        if outcome.has_latency() {
            latency.record(latency_ns);
            *latency_sum_ns += u128::from(latency_ns);
        }
    }

    pub fn add_to(&self, result: &mut RunResult) {
        result
            .kinds
            .resize_with(self.0.len().max(result.kinds.len()), KindResult::default);
        for (all, own) in result.kinds.iter_mut().zip(&self.0) {
            all.measured.add(&own.measured);
            all.latency.merge(&own.latency);
            all.latency_sum_ns += own.latency_sum_ns;
        }
    }
}

/// [`WorkerBuffers::recent`] of all tasks, put together in the first.
pub fn recent_of(workers: &mut [WorkerBuffers]) -> &mut RecentTable {
    let (first, others) = workers.split_first_mut().expect("there is a task");
    for worker in others {
        first.recent.take(&mut worker.recent);
    }
    &mut first.recent
}

/// A bucket of [`RecentTable`] is `2^RECENT_SHIFT` buckets of [`LatencyTable`].
const RECENT_SHIFT: u32 = 5;
const RECENT_BUCKETS: usize = (bucket_of(Nanos::MAX) >> RECENT_SHIFT) + 1;

/// A coarse histogram of latencies. Buckets are 3 % wide, at least 32 ns. Counts are modulo 2^32.
#[derive(Clone, Debug)]
pub struct RecentTable {
    counts: Vec<u32>,
}

impl Default for RecentTable {
    fn default() -> Self {
        Self {
            counts: vec![0; RECENT_BUCKETS],
        }
    }
}

impl RecentTable {
    /// `bucket`: of a [`LatencyTable`].
    #[inline]
    pub fn record(&mut self, bucket: usize) {
        self.recorder()(bucket);
    }

    #[inline]
    pub fn recorder(&mut self) -> impl FnMut(usize) {
        let counts = &mut self.counts[..];
        |bucket| counts[bucket >> RECENT_SHIFT] = counts[bucket >> RECENT_SHIFT].wrapping_add(1)
    }

    /// Adds what another table has, and empties that.
    pub fn take(&mut self, other: &mut Self) {
        for (mine, theirs) in self.counts.iter_mut().zip(&mut other.counts) {
            *mine = mine.wrapping_add(std::mem::take(theirs));
        }
    }

    /// What has been recorded since the table was `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let counts = self.counts.iter().zip(&earlier.counts);
        Self {
            counts: counts
                .map(|(now, before)| now.wrapping_sub(*before))
                .collect(),
        }
    }

    /// The upper edge of the bucket in which the quantile lies; 0 for an empty table.
    pub fn quantile_ns(&self, share: f64) -> Nanos {
        let total: u64 = self.counts.iter().copied().map(u64::from).sum();
        let wanted = (share * total as f64).ceil() as u64;
        let mut counted = 0;
        let place = self.counts.iter().position(|&count| {
            counted += u64::from(count);
            counted >= wanted
        });
        let highest = |place| highest_of(((place + 1) << RECENT_SHIFT) - 1);
        place.filter(|_| total > 0).map_or(0, highest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantile_is_within_one_bucket_above_the_value() {
        let mut table = RecentTable::default();
        assert_eq!(table.quantile_ns(0.99), 0);
        for value in 1..=1_000_u64 {
            table.record(bucket_of(value * 10_007));
        }
        let p99 = table.quantile_ns(0.99);
        assert!((9_906_930..=9_906_930 * 33 / 32).contains(&p99), "{p99}");
        assert_eq!(
            table.since(&table.clone()).quantile_ns(0.5),
            0,
            "nothing is new"
        );
    }
}
