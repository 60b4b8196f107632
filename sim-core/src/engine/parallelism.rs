//! Decides how many threads a run uses. Results are the same for any number.
//!
//! Splitting a run has two costs:
//!
//! * **Routing.** With several server ranges, each node must merge their responses and route each attempt
//!   to its server range. This cost is paid for every request, even in ticks that run on one thread.
//! * **Synchronization.** Each system forks and joins once per tick, and messages move between the
//!   caches of the cores.
//!
//! A short tick cannot recover these costs. The number of server ranges is therefore chosen before the
//! run, from the expected work per tick and not from the number of threads on offer. A run below
//! the threshold executes exactly as it does with one thread.

use crate::config::Scenario;
use crate::params::RunParams;
use crate::util::time::seconds;

/// The work per tick, in requests, that each thread must get before a run uses that many threads.
///
/// With 8 nodes, two threads break even at about 150 requests per tick each (measured with
/// `bench-harness speed --threads 1,2`). The threshold is twice that, as a margin for machines on
/// which synchronization is slower.
pub(crate) const MIN_REQUESTS_PER_THREAD: f64 = 300.0;

/// The weight of merging one heartbeat into one view, in requests.
///
/// A merge takes a third as long as a request, but fleets with many heartbeats also have many
/// nodes, and routing costs more per node. With a weight of one third, 1,900 servers and 100 nodes
/// used two threads and ran 20% slower.
const HEARTBEAT_WORK: f64 = 0.1;

/// The weight of a request in a fleet with a single node. Selection cannot be split there, so two
/// threads need four times as many requests to break even.
const SINGLE_NODE_WEIGHT: f64 = 0.25;

/// A request is two events at its node: the arrival and the response.
const EVENTS_PER_REQUEST: f64 = 2.0;

/// How many tasks the systems split their work into.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Parallelism {
    /// The number of server ranges.
    pub(crate) ranges: usize,
    /// The number of tasks that process nodes. It is at most the number of nodes.
    pub(crate) workers: usize,
    /// After a tick with fewer request events, the systems stay on the calling thread.
    min_events: u64,
    is_busy: bool,
}

impl Parallelism {
    /// Everything runs on the calling thread.
    pub(crate) const SINGLE_THREAD: Self = Self {
        ranges: 1,
        workers: 1,
        min_events: 0,
        is_busy: true,
    };

    /// Uses as many of `max_threads` as the mean load of the scenario can keep busy. A trace
    /// without a stated rate has an unknown load and gets one thread.
    pub(crate) fn plan(scenario: &Scenario, max_threads: usize) -> Self {
        let tick_s = seconds(scenario.engine.tick_ns);
        let requests = scenario.arrivals_per_s() * tick_s;
        let heartbeats = scenario.heartbeats_received_per_s() * tick_s;
        Self::for_load(requests, heartbeats, scenario.nodes.count, max_threads)
    }

    /// `requests` and `heartbeats` are the mean numbers that all nodes together receive in a tick.
    fn for_load(requests: f64, heartbeats: f64, nodes: u32, max_threads: usize) -> Self {
        let (request_weight, heartbeat_work) = if nodes == 1 {
            (SINGLE_NODE_WEIGHT, 0.0)
        } else {
            (1.0, heartbeats * HEARTBEAT_WORK)
        };
        let work = requests * request_weight + heartbeat_work;
        // The cast turns NaN, an unknown rate, into 0.
        let threads = ((work / MIN_REQUESTS_PER_THREAD) as usize).min(max_threads);
        if threads <= 1 {
            return Self::SINGLE_THREAD;
        }
        // Traffic can pause. A tick forks only if it has enough work for two threads to break even.
        let min_requests = (MIN_REQUESTS_PER_THREAD - heartbeat_work).max(0.0) / request_weight;
        Self {
            ranges: threads,
            workers: threads.min(nodes as usize),
            min_events: (min_requests * EVENTS_PER_REQUEST) as u64,
            is_busy: true,
        }
    }

    /// Uses `threads` in every tick, however little work there is. Tests use this to show that
    /// results do not depend on the number of threads.
    pub(crate) fn forced(params: &RunParams, threads: usize) -> Self {
        let threads = threads.max(1);
        Self {
            ranges: threads,
            workers: threads.min(params.context.nodes as usize),
            ..Self::SINGLE_THREAD
        }
    }

    /// Whether any tick of the run can use more than one thread.
    pub(crate) const fn is_multithreaded(&self) -> bool {
        self.ranges > 1
    }

    /// The number of tasks for a loop over server ranges in the current tick.
    pub(crate) const fn range_tasks(&self) -> usize {
        if self.is_busy { self.ranges } else { 1 }
    }

    /// The number of tasks for a loop over nodes in the current tick.
    pub(crate) const fn node_tasks(&self) -> usize {
        if self.is_busy { self.workers } else { 1 }
    }

    /// Takes the number of request events in the tick that has just run as the forecast for the
    /// next one.
    pub(crate) const fn record_tick(&mut self, events: u64) {
        self.is_busy = events >= self.min_events;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_added_for_each_multiple_of_the_threshold() {
        for (requests, heartbeats, nodes, max_threads, ranges, workers) in [
            (599.0, 0.0, 8, 16, 1, 1),
            (600.0, 0.0, 8, 16, 2, 2),
            (899.0, 0.0, 8, 16, 2, 2),
            (900.0, 0.0, 8, 16, 3, 3),
            // Limited by the threads on offer, and by the nodes.
            (9_000.0, 0.0, 8, 4, 4, 4),
            (9_000.0, 0.0, 8, 0, 1, 1),
            (9_000.0, 0.0, 2, 4, 4, 2),
            // Ten heartbeats count as one request.
            (100.0, 4_990.0, 100, 16, 1, 1),
            (100.0, 5_010.0, 100, 16, 2, 2),
            // A single node needs four times the requests, and cannot split its heartbeats.
            (2_399.0, 9_000.0, 1, 16, 1, 1),
            (2_400.0, 0.0, 1, 16, 2, 1),
            (f64::NAN, 9_000.0, 8, 16, 1, 1),
        ] {
            let plan = Parallelism::for_load(requests, heartbeats, nodes, max_threads);
            let case = (requests, heartbeats, nodes, max_threads);
            assert_eq!((plan.ranges, plan.workers), (ranges, workers), "{case:?}");
        }
    }

    #[test]
    fn quiet_ticks_stay_on_one_thread() {
        let mut plan = Parallelism::for_load(1_200.0, 0.0, 2, 4);
        plan.record_tick(599);
        assert_eq!((plan.range_tasks(), plan.node_tasks()), (1, 1));
        plan.record_tick(600);
        assert_eq!((plan.range_tasks(), plan.node_tasks()), (4, 2));
    }

    #[test]
    fn heartbeats_keep_threads_busy_without_requests() {
        let mut plan = Parallelism::for_load(0.0, 9_000.0, 100, 2);
        plan.record_tick(0);
        assert_eq!(plan.node_tasks(), 2);
    }
}
