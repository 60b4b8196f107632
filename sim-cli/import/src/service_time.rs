//! Infers the concurrency of servers and the service time of each request from logged start and end
//! times.
//!
//! A logged time includes queueing at the server. Two server models are tried to remove it:
//!
//! - **FIFO.** Requests start in order of arrival. With `k` slots, a request can overtake at most
//!   `k - 1` earlier ones, so the largest number of overtaken requests reveals `k`. A request that
//!   finds all slots busy starts when the first of them becomes free.
//! - **Processor sharing.** Each of `n` requests gets `k / n` of a slot, and at most one slot. Its
//!   service time is this fraction integrated over its stay. A short request can overtake any
//!   number of others.
//!
//! The *self-check* decides between them. Under the right model, requests that arrived at a busy
//! server have the same mean service time as those that found a free slot.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use serde::{Deserialize, Serialize};
use sim_core::util::time::{Nanos, SECOND};

/// The highest concurrency that a scenario allows.
const MAX_SLOTS: usize = 65_535;
/// The concurrency counts as known only if at least this fraction of requests found all slots busy.
const MIN_WAITED_FRACTION: f64 = 0.005;
/// The number of requests that each group needs before their mean service times are compared.
const MIN_GROUP_SIZE: f64 = 100.0;
/// The fraction of requests whose timestamps may be out of order without raising the estimate.
const MAX_DISORDER_FRACTION: f64 = 1e-4;
/// How far the self-check may deviate from 1.
const SELF_CHECK_TOLERANCE: f64 = 0.15;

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

/// How a server processes requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerModel {
    /// The concurrency of each server.
    pub slots: u32,
    /// True for processor sharing, false for FIFO.
    pub is_shared: bool,
}

/// The server model that best explains the spans.
#[derive(Clone, Copy, Debug)]
pub struct ConcurrencyEstimate {
    /// The model. If `is_known` is false, its concurrency is only the highest one observed.
    pub model: ServerModel,
    /// False if the spans do not reveal the concurrency, for example because no request waited.
    pub is_known: bool,
    /// The mean service time of requests that found all slots busy, divided by that of the others.
    /// It is near 1 if the model is right, and `None` if either group is too small.
    pub self_check: Option<f64>,
    /// A concurrency that explains the spans, if the one that the user stated does not.
    pub likely_slots: Option<u32>,
}

/// The inferred service time of one request.
#[derive(Clone, Copy, Debug)]
pub struct ServiceTime {
    /// The request.
    pub span: Span,
    /// How long the server worked on the request, or 0 if that is unknown.
    pub service_ns: Nanos,
    /// 0 if a slot was free on arrival. Otherwise 1 under FIFO, and under processor sharing the
    /// number of requests beyond the slots, including this one.
    excess: u32,
}

impl ConcurrencyEstimate {
    /// Returns how far the self-check deviates from 1, or 0 if there is none.
    fn error(&self) -> f64 {
        self.self_check.map_or(0.0, |ratio| (ratio - 1.0).abs())
    }

    /// Returns whether the self-check is within its tolerance or could not be made.
    pub fn fits(&self) -> bool {
        self.error() <= SELF_CHECK_TOLERANCE
    }
}

/// Estimates how the servers process requests. `resolution_ns` is the resolution of the timestamps,
/// and `stated` is the concurrency if the user gave one.
pub fn estimate_concurrency(
    mut spans: Vec<Span>,
    resolution_ns: Nanos,
    stated: Option<u32>,
) -> ConcurrencyEstimate {
    spans.sort_unstable_by_key(|span| (span.server, *span));
    let mut estimate = estimate_sorted(&spans, resolution_ns, stated);
    if !estimate.fits() && stated.is_some() {
        let other = estimate_sorted(&spans, resolution_ns, None);
        estimate.likely_slots = Some(other.model.slots).filter(|_| other.is_known && other.fits());
    }
    estimate
}

/// Estimates the server model from spans that are sorted by server and then by start.
fn estimate_sorted(
    spans: &[Span],
    resolution_ns: Nanos,
    stated: Option<u32>,
) -> ConcurrencyEstimate {
    let (peak, fifo_slots) = observe_concurrency(spans, resolution_ns);
    let model = ServerModel {
        slots: stated.unwrap_or(peak),
        is_shared: false,
    };
    let unknown = ConcurrencyEstimate {
        model,
        is_known: stated.is_some(),
        self_check: None,
        likely_slots: None,
    };
    // With whole seconds, the order within a second is random and says nothing about queueing.
    if resolution_ns >= SECOND {
        return unknown;
    }
    let evaluate = |slots, is_shared| {
        let model = ServerModel { slots, is_shared };
        let self_check = mean_ratio(&service_times(spans, model), 0, |time| time.service_ns);
        ConcurrencyEstimate {
            model,
            is_known: true,
            self_check,
            ..unknown
        }
    };
    let fifo = stated.or(fifo_slots).map(|slots| evaluate(slots, false));
    // A concurrency that was derived from overtaking and passes the self-check is conclusive.
    let is_conclusive = |estimate: &ConcurrencyEstimate| {
        stated.is_none() && estimate.self_check.is_some() && estimate.fits()
    };
    if let Some(estimate) = fifo.filter(is_conclusive) {
        return estimate;
    }
    let shared = |slots| evaluate(slots, true);
    let shared = stated.map_or_else(|| fit_shared_slots(peak, &shared), shared);
    let is_better = fifo.is_none_or(|estimate| shared.error() < estimate.error());
    // A stated concurrency was not fitted to the self-check, so passing it is evidence enough.
    let is_clear = stated.is_some() && fifo.is_some_and(|estimate| !estimate.fits());
    let is_shared = is_better
        && shared.fits()
        && (is_clear || sharing_explains_delays(&service_times(spans, shared.model)));
    // Discard a derived concurrency that fails the self-check or could not be checked.
    let fifo = fifo.filter(|_| stated.is_some());
    if is_shared {
        shared
    } else {
        fifo.unwrap_or(unknown)
    }
}

/// Returns the processor sharing model with at most `peak` slots whose self-check is closest to 1.
/// The self-check grows with the number of slots, which allows a binary search.
fn fit_shared_slots(
    peak: u32,
    evaluate: &dyn Fn(u32) -> ConcurrencyEstimate,
) -> ConcurrencyEstimate {
    let check = |estimate: &ConcurrencyEstimate| estimate.self_check.unwrap_or(f64::INFINITY);
    let slots: Vec<u32> = (1..=peak).collect();
    let above = slots[..slots.len() - 1].partition_point(|slots| check(&evaluate(*slots)) < 1.0);
    let near = [slots[above], slots[above.saturating_sub(1)]].map(evaluate);
    let error = |estimate: &ConcurrencyEstimate| (check(estimate) - 1.0).abs();
    near.into_iter()
        .min_by(|a, b| error(a).total_cmp(&error(b)))
        .expect("there are two candidates")
}

/// Returns whether processor sharing explains why requests took longer on a busy server.
///
/// The number of slots was fitted to the self-check, so this is an independent test: service times
/// must also be equal between requests that met many others and those that met few.
fn sharing_explains_delays(times: &[ServiceTime]) -> bool {
    let mut excess: Vec<u32> = times
        .iter()
        .map(|time| time.excess)
        .filter(|excess| *excess > 0)
        .collect();
    excess.sort_unstable();
    let Some(&median) = excess.get(excess.len() / 2) else {
        return false;
    };
    let stay = mean_ratio(times, 0, |time| {
        time.span.end_ns.abs_diff(time.span.start_ns)
    });
    let in_crowds = mean_ratio(times, median, |time| time.service_ns);
    stay.is_some_and(|ratio| ratio > 1.0 + SELF_CHECK_TOLERANCE)
        && in_crowds.is_some_and(|ratio| (ratio - 1.0).abs() <= SELF_CHECK_TOLERANCE)
}

/// Returns the mean `duration` of requests whose `excess` is above `threshold`, divided by that of
/// the others. Returns `None` if either group is too small.
fn mean_ratio(
    times: &[ServiceTime],
    threshold: u32,
    duration: fn(&ServiceTime) -> Nanos,
) -> Option<f64> {
    let mean = |is_above: bool| {
        let group = times
            .iter()
            .filter(|time| (time.excess > threshold) == is_above);
        let (count, sum) = group.fold((0.0, 0.0), |(count, sum), time| {
            (count + 1.0, sum + duration(time) as f64)
        });
        (count >= MIN_GROUP_SIZE).then_some(sum / count)
    };
    Some(mean(true)? / mean(false)?)
}

/// Returns the peak number of requests at one server, and the concurrency under FIFO. The latter is
/// `None` if too few requests waited. `spans` must be sorted by server and then by start.
fn observe_concurrency(spans: &[Span], resolution_ns: Nanos) -> (u32, Option<u32>) {
    let resolution_ns = resolution_ns.cast_signed();
    // For each request: how many others it overtook, and how many were present on arrival.
    let (mut overtaken, mut present) = (Vec::new(), Vec::new());
    for spans in spans.chunk_by(|a, b| a.server == b.server) {
        // Sorted end times: `ends` of all requests, `earlier` of those that started before the
        // current one by more than the resolution.
        let mut ends: Vec<i64> = spans.iter().map(|span| span.end_ns).collect();
        ends.sort_unstable();
        let mut earlier = Vec::with_capacity(spans.len());
        let until = |ends: &[i64], ns: i64| ends.partition_point(|end_ns| *end_ns <= ns);
        for (index, span) in spans.iter().enumerate() {
            while spans[earlier.len()].start_ns + resolution_ns < span.start_ns {
                let end_ns = spans[earlier.len()].end_ns;
                earlier.insert(until(&earlier, end_ns), end_ns);
            }
            overtaken.push(earlier.len() - until(&earlier, span.end_ns + resolution_ns));
            present.push(index.saturating_sub(until(&ends, span.start_ns)));
        }
    }
    // Take the highest count after dropping outliers, and add 1 for the request itself.
    let outliers = (MAX_DISORDER_FRACTION * spans.len() as f64) as usize;
    let upper_bound = |numbers: &mut Vec<usize>| {
        numbers.sort_unstable();
        numbers
            .iter()
            .rev()
            .nth(outliers)
            .map_or(1, |number| number + 1)
            .min(MAX_SLOTS)
    };
    let slots = upper_bound(&mut overtaken);
    let waited = present.iter().filter(|number| **number >= slots).count();
    let is_known = waited as f64 >= MIN_WAITED_FRACTION * spans.len() as f64 && waited > 0;
    (
        upper_bound(&mut present) as u32,
        is_known.then_some(slots as u32),
    )
}

/// Computes service times from a stream of spans, under a given server model.
pub struct ServiceTimeSolver {
    model: ServerModel,
    servers: BTreeMap<u32, ServerState>,
}

#[derive(Default)]
struct ServerState {
    /// FIFO: the latest end times of earlier requests, at most one per slot.
    ends: BinaryHeap<Reverse<i64>>,
    /// Processor sharing: the requests at the server, with the first to leave on top. Each entry is
    /// the end time, `virtual_ns` on arrival, the `excess` and the span.
    present: BinaryHeap<Reverse<(i64, Nanos, u32, Span)>>,
    now_ns: i64,
    /// Processor sharing: the service that a request would have received if it had always been
    /// present.
    virtual_ns: Nanos,
}

impl ServiceTimeSolver {
    /// Creates a solver for servers that all follow `model`.
    pub const fn new(model: ServerModel) -> Self {
        Self {
            model,
            servers: BTreeMap::new(),
        }
    }

    /// Adds a span, and appends the service times that are now known to `done`. The spans of a
    /// server must be added in order of their start.
    pub fn add(&mut self, span: Span, done: &mut Vec<ServiceTime>) {
        let server = self.servers.entry(span.server).or_default();
        if span.end_ns <= span.start_ns {
            done.push(ServiceTime {
                span,
                service_ns: 0,
                excess: 0,
            });
        } else if self.model.is_shared {
            server.admit_shared(span, self.model.slots, done);
        } else {
            done.push(server.serve_fifo(span, self.model.slots));
        }
    }

    /// Appends the service times of all remaining requests to `done`.
    pub fn finish(self, done: &mut Vec<ServiceTime>) {
        for mut server in self.servers.into_values() {
            server.advance(i64::MAX, self.model.slots, done);
        }
    }
}

impl ServerState {
    fn serve_fifo(&mut self, span: Span, slots: u32) -> ServiceTime {
        let free_ns = self
            .ends
            .peek()
            .filter(|_| self.ends.len() == slots as usize);
        let free_ns = free_ns.map_or(i64::MIN, |Reverse(end_ns)| *end_ns);
        let begin_ns = span.start_ns.max(free_ns);
        self.ends.push(Reverse(span.end_ns));
        if self.ends.len() > slots as usize {
            self.ends.pop();
        }
        ServiceTime {
            span,
            service_ns: span.end_ns.saturating_sub(begin_ns).max(1).cast_unsigned(),
            excess: u32::from(free_ns > span.start_ns),
        }
    }

    fn admit_shared(&mut self, span: Span, slots: u32, done: &mut Vec<ServiceTime>) {
        self.advance(span.start_ns, slots, done);
        let excess = (self.present.len() as u32 + 1).saturating_sub(slots);
        self.present
            .push(Reverse((span.end_ns, self.virtual_ns, excess, span)));
    }

    /// Advances the time to `until_ns`, and appends the requests that leave by then to `done`.
    fn advance(&mut self, until_ns: i64, slots: u32, done: &mut Vec<ServiceTime>) {
        while let Some(&Reverse((end_ns, virtual_ns, excess, span))) = self.present.peek() {
            let next_ns = end_ns.min(until_ns);
            let passed_ns = u128::from(next_ns.abs_diff(self.now_ns));
            let present = self.present.len() as u128;
            self.virtual_ns += (passed_ns * present.min(slots.into()) / present) as Nanos;
            self.now_ns = next_ns;
            if end_ns > until_ns {
                return;
            }
            self.present.pop();
            done.push(ServiceTime {
                span,
                service_ns: (self.virtual_ns - virtual_ns).max(1),
                excess,
            });
        }
        self.now_ns = until_ns;
    }
}

/// Returns the service time of each span. The spans of a server must be sorted by their start.
pub fn service_times(spans: &[Span], model: ServerModel) -> Vec<ServiceTime> {
    let (mut solver, mut done) = (
        ServiceTimeSolver::new(model),
        Vec::with_capacity(spans.len()),
    );
    for span in spans {
        solver.add(*span, &mut done);
    }
    solver.finish(&mut done);
    done
}
