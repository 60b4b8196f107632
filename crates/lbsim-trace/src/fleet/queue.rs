//! Computes how long a logged request has waited for a worker.
//!
//! In a server with `c` workers and a FIFO queue, a request starts once fewer than `c` earlier requests
//! remain. It therefore waits until the `c`-th last of them ends.

use std::collections::BTreeMap;

use sim_core::util::time::{MILLISECOND, Nanos};

use super::light::LightRequests;
use crate::request::{Request, ServerId};

/// A request can seem to end this long before it starts, because most logs have whole milliseconds.
/// No request can contradict a shorter wait, so the mean wait must be longer than this.
pub const ROUNDING_NS: Nanos = 2 * MILLISECOND;

/// Returns whether `request` would end before it starts if it waited for `wait_ns`.
pub const fn ends_before_start(request: &Request, wait_ns: Nanos) -> bool {
    wait_ns > request.logged_ns.saturating_add(ROUNDING_NS)
}

/// The requests at one server, while a log is read in order of arrival.
#[derive(Default)]
pub struct Queue {
    /// When the requests end, the latest first.
    ends_ns: Vec<i64>,
}

impl Queue {
    /// Returns how long `request` waits with 1, 2, 3 or more workers. With more workers than items, the
    /// request does not wait.
    pub fn waits_ns(&self, request: &Request) -> impl ExactSizeIterator<Item = Nanos> {
        let sent_ns = request.sent_ns();
        let ahead = self.ends_ns.partition_point(|&end_ns| end_ns > sent_ns);
        let ends_ns = self.ends_ns[..ahead].iter();
        ends_ns.map(move |end_ns| end_ns.abs_diff(sent_ns))
    }

    /// Adds `request`, and forgets the requests for which no later request waits with at most `max_workers`.
    pub fn add(&mut self, request: &Request, max_workers: usize) {
        let end_ns = request.end_ns();
        let position = self.ends_ns.partition_point(|&ns| ns > end_ns);
        self.ends_ns.insert(position, end_ns);

        let unfinished = self.ends_ns.partition_point(|&ns| ns > request.arrived_ns);
        self.ends_ns.truncate(unfinished.min(max_workers));
    }
}

/// The pools of workers of all logged servers.
pub struct Pools {
    /// The workers per server, or `None` if no request waits.
    workers: Option<u32>,
    /// The requests that need no worker.
    pub free: LightRequests,
    queues: BTreeMap<ServerId, Queue>,
    /// The successful requests that would end before they start, and so contradict `workers`.
    pub early_requests: u64,
}

impl Pools {
    /// Creates idle pools with that many `workers` each. With `None`, no request waits. Nor do those that are `free`.
    pub const fn new(workers: Option<u32>, free: LightRequests) -> Self {
        Self {
            workers,
            free,
            queues: BTreeMap::new(),
            early_requests: 0,
        }
    }

    /// Returns whether `request` has reached a pool.
    pub const fn has_pool_for(&self, request: &Request) -> bool {
        self.workers.is_some() && request.server.is_some()
    }

    /// Makes all pools idle.
    pub fn clear(&mut self) {
        self.queues.clear();
    }

    /// Adds the next `request` in order of arrival, and returns how long it waits for a worker.
    pub fn join(&mut self, request: &Request) -> Nanos {
        let (Some(workers), Some(server)) = (self.workers, request.server) else {
            return 0;
        };
        if self.free.contains(request) {
            return 0;
        }

        let workers = workers as usize;
        let queue = self.queues.entry(server).or_default();
        let wait_ns = queue.waits_ns(request).nth(workers - 1).unwrap_or(0);
        queue.add(request, workers);
        wait_ns
    }

    /// Adds the next `request` in order of arrival, and returns its logged time without its wait for a
    /// worker. That is at least 1 ns, because a time below the log's resolution is logged as 0.
    pub fn serve(&mut self, request: &Request) -> Nanos {
        let wait_ns = self.join(request);
        if request.has_service_time && ends_before_start(request, wait_ns) {
            self.early_requests += 1;
        }
        request.logged_ns.saturating_sub(wait_ns).max(1)
    }
}
