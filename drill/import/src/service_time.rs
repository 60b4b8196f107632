//! Computes the service time of each request from its logged start and end, by removing the time
//! that it waited under a given server model.
//!
//! - **For a worker.** Requests start in order of arrival. A request that finds all workers busy
//!   starts when the first of them becomes free.
//! - **For a core.** A log does not show when a request used the CPU, so the expected wait
//!   under processor sharing is removed. It follows from the number of requests that held a
//!   worker during the same time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use serde::{Deserialize, Serialize};
use sim_core::util::time::Nanos;

use crate::server_model::{ServerModel, Waiting};

/// A rejection takes at most this fraction of the mean time of a successful request.
const MAX_REJECTION_FRACTION: f64 = 0.2;

/// The stay of one request at a server. Spans sort by their start. Timestamps are in nanoseconds
/// since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// When the request reached the server.
    pub start_ns: i64,
    /// When the server responded. Equals `start_ns` if no server responded or the time is unknown.
    pub end_ns: i64,
    /// The index of the server.
    pub server: u32,
    /// When the request reached the load balancer.
    pub arrived_ns: i64,
    /// The response time at the load balancer, if the log has it.
    pub took_ns: Option<Nanos>,
    /// The hash of the request key.
    pub key: i64,
    /// Whether the request succeeded.
    pub is_success: bool,
}

impl Span {
    /// Returns the time that the request spent at its server, including waiting.
    pub const fn duration_ns(&self) -> Nanos {
        self.end_ns.abs_diff(self.start_ns)
    }

    /// Returns whether the request failed too quickly to have been processed, among successful
    /// requests that take `mean_ns`. Servers and proxies reject with many different status codes.
    pub fn is_rejected(&self, mean_ns: f64) -> bool {
        !self.is_success && self.duration_ns() as f64 <= MAX_REJECTION_FRACTION * mean_ns
    }
}

/// The inferred service time of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceTime {
    /// The request.
    pub span: Span,
    /// How long the request takes on an idle server, or 0 if that is unknown.
    pub service_ns: Nanos,
    /// The number of requests that were at the server when this one arrived.
    pub present: u32,
    /// Whether the request ended before a worker was free for it. That contradicts the model,
    /// unless the request failed.
    pub is_impossible: bool,
}

impl ServiceTime {
    /// Returns the time that the request spent at its server, including waiting.
    pub const fn logged_ns(&self) -> Nanos {
        self.span.duration_ns()
    }
}

/// Computes service times from a stream of spans, under a given server model.
pub struct ServiceTimeSolver {
    model: ServerModel,
    /// `None` if requests that hold a worker do not slow each other down.
    progress: Option<Progress>,
    servers: BTreeMap<u32, ServerState>,
}

#[derive(Default)]
struct ServerState {
    /// The end times of the requests at the server.
    ends: BinaryHeap<Reverse<i64>>,
    /// The latest start time, and the number of requests that were present just before it.
    last_arrival: Option<(i64, u32)>,
    /// The latest end times of earlier requests, at most one per worker.
    worker_ends: BinaryHeap<Reverse<i64>>,
    /// The requests that hold a worker, with the first to leave on top. Each entry is the end time,
    /// `virtual_ns` when the request got its worker, and the request.
    running: BinaryHeap<Reverse<(i64, Nanos, ServiceTime)>>,
    now_ns: i64,
    /// The service that a request would have received if it had always held a worker.
    virtual_ns: Nanos,
}

/// How fast a request progresses while others compete with it for the cores.
struct Progress {
    cores: usize,
    /// The fraction of its service time for which a request needs a core.
    share: f64,
    /// The factor that turns the service that a request has received into its service time.
    scale: f64,
    /// The speeds that have been computed, by the number of running requests.
    speeds: Vec<Option<f64>>,
}

impl Progress {
    fn new(model: ServerModel) -> Option<Self> {
        let (cores, share, scale) = match model.cpu {
            Some(cpu) => (cpu.whole_cores(), cpu.share, cpu.scale),
            None => (model.workers.filter(|_| model.is_shared)?, 1.0, 1.0),
        };
        Some(Self {
            cores: cores as usize,
            share,
            scale,
            speeds: Vec::new(),
        })
    }

    /// Returns the mean speed of each of `running` requests. A request on an idle server has 1.
    fn speed(&mut self, running: usize) -> f64 {
        let (cores, share) = (self.cores, self.share);
        if self.speeds.len() <= running {
            self.speeds.resize(running + 1, None);
        }
        *self.speeds[running]
            .get_or_insert_with(|| busy_cores(running, cores, share) / share / running as f64)
    }
}

/// Returns the mean number of busy cores if each of `running` requests needs a core for `share` of
/// its time. This is the machine repair model (Kleinrock, "Queueing Systems", volume 1, chapter 3).
fn busy_cores(running: usize, cores: usize, share: f64) -> f64 {
    /// States with a lower probability do not change the result.
    const NEGLIGIBLE: f64 = 1e-12;
    if share >= 1.0 {
        return running.min(cores) as f64;
    }
    // The probability of the latest state and the mean, both given the states so far.
    let (mut probability, mut mean) = (1.0, 0.0);
    for at_cpu in 1..=running {
        let busy = at_cpu.min(cores) as f64;
        let weight = probability * (running + 1 - at_cpu) as f64 * share / (1.0 - share) / busy;
        probability = weight / (1.0 + weight);
        mean += probability * (busy - mean);
        if probability < NEGLIGIBLE || mean > cores as f64 * (1.0 - NEGLIGIBLE) {
            break;
        }
    }
    mean
}

impl ServiceTimeSolver {
    /// Creates a solver for servers that all follow `model`.
    pub fn new(model: ServerModel) -> Self {
        Self {
            model,
            progress: Progress::new(model),
            servers: BTreeMap::new(),
        }
    }

    /// Adds a span, and appends the service times that are now known to `done`. The spans of a
    /// server must be added in order of their start.
    pub fn add(&mut self, span: Span, done: &mut Vec<ServiceTime>) {
        let mut request = ServiceTime {
            span,
            service_ns: 0,
            present: 0,
            is_impossible: false,
        };
        if span.end_ns <= span.start_ns {
            return done.push(request);
        }
        if let Waiting::Estimated { service_fraction } = self.model.waiting {
            let logged_ns = request.logged_ns() as f64;
            request.service_ns = ((service_fraction * logged_ns) as Nanos).max(1);
            return done.push(request);
        }
        let server = self.servers.entry(span.server).or_default();
        request.present = server.count_present(span);
        let begin_ns = match self.model.queueing_workers() {
            Some(workers) => server.wait_for_worker(span, workers),
            None => span.start_ns,
        };
        request.is_impossible = begin_ns >= span.end_ns;
        request.service_ns = span.end_ns.saturating_sub(begin_ns).max(1).cast_unsigned();
        match &mut self.progress {
            Some(progress) if !request.is_impossible => {
                server.advance(begin_ns, progress, done);
                let entry = (span.end_ns, server.virtual_ns, request);
                server.running.push(Reverse(entry));
            }
            _ => done.push(request),
        }
    }

    /// Appends the service times of all remaining requests to `done`.
    pub fn finish(self, done: &mut Vec<ServiceTime>) {
        let Some(mut progress) = self.progress else {
            return;
        };
        for mut server in self.servers.into_values() {
            server.advance(i64::MAX, &mut progress, done);
        }
    }
}

impl ServerState {
    /// Records an arrival, and returns the number of requests that it finds.
    ///
    /// Requests with the same timestamp do not count each other. They are sorted by their end, so
    /// the longer ones would always seem to find more, which looks like queueing.
    fn count_present(&mut self, span: Span) -> u32 {
        while self.ends.peek().is_some_and(|end| end.0 <= span.start_ns) {
            self.ends.pop();
        }
        let present = match self.last_arrival {
            Some((start_ns, present)) if start_ns == span.start_ns => present,
            _ => self.ends.len() as u32,
        };
        self.last_arrival = Some((span.start_ns, present));
        self.ends.push(Reverse(span.end_ns));
        present
    }

    /// Returns when the request gets one of `workers`.
    fn wait_for_worker(&mut self, span: Span, workers: u32) -> i64 {
        let is_full = self.worker_ends.len() == workers as usize;
        let free_ns = self.worker_ends.peek().filter(|_| is_full);
        let begin_ns = free_ns.map_or(span.start_ns, |end| span.start_ns.max(end.0));
        self.worker_ends.push(Reverse(span.end_ns));
        if is_full {
            self.worker_ends.pop();
        }
        begin_ns
    }

    /// Advances the time to `until_ns`, and appends the requests that leave by then to `done`.
    fn advance(&mut self, until_ns: i64, progress: &mut Progress, done: &mut Vec<ServiceTime>) {
        while let Some(&Reverse((end_ns, virtual_ns, request))) = self.running.peek() {
            let next_ns = end_ns.min(until_ns);
            let passed_ns = next_ns.abs_diff(self.now_ns) as f64;
            let served_ns = (passed_ns * progress.speed(self.running.len())).round() as Nanos;
            self.virtual_ns = self.virtual_ns.saturating_add(served_ns);
            self.now_ns = next_ns;
            if end_ns > until_ns {
                return;
            }
            self.running.pop();
            let served_ns = (self.virtual_ns - virtual_ns) as f64;
            let service_ns = ((progress.scale * served_ns) as Nanos).max(1);
            done.push(ServiceTime {
                service_ns,
                ..request
            });
        }
        self.now_ns = until_ns;
    }
}

/// Returns the service time of each span. The spans of a server must be sorted by their start.
pub fn service_times(spans: &[Span], model: ServerModel) -> Vec<ServiceTime> {
    let mut solver = ServiceTimeSolver::new(model);
    let mut done = Vec::with_capacity(spans.len());
    for span in spans {
        solver.add(*span, &mut done);
    }
    solver.finish(&mut done);
    done
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_cores_follow_the_machine_repair_model() {
        let is_close = |a: f64, b: f64| (a - b).abs() < 1e-9;
        // The weights of 0, 1 and 2 requests at one core are 1, 2 and 2.
        assert!(is_close(busy_cores(2, 1, 0.5), 0.8));
        assert!(is_close(busy_cores(3, 4, 0.25), 0.75));
        assert!(is_close(busy_cores(100_000, 256, 0.99), 256.0));
        assert!(is_close(busy_cores(5, 2, 1.0), 2.0));
    }

    #[test]
    fn requests_with_the_same_timestamp_do_not_count_each_other() {
        let spans = [(0, 50), (10, 20), (10, 30), (11, 12)].map(|(start_ns, end_ns)| Span {
            start_ns,
            end_ns,
            ..Span::default()
        });
        let times = service_times(&spans, ServerModel::default());
        let present: Vec<u32> = times.iter().map(|time| time.present).collect();
        assert_eq!(present, [0, 1, 1, 3]);
    }
}
