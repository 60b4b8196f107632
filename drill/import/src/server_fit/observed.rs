//! Looks for a concurrency limit in the order and the duration of logged requests.
//!
//! - **FIFO.** With `k` workers, a request can overtake at most `k - 1` earlier ones. Every log has
//!   a request that overtook the most, so that number is only evidence of a limit if many requests
//!   would have overtaken more without one.
//! - **Processor sharing.** Each of `n` requests gets `k / n` of a slot, and at most one slot. A
//!   short request can overtake any number of others, but all take longer on a busy server.

use sim_core::util::time::Nanos;

use super::comparison::{Comparison, median_present};
use crate::server_model::ServerModel;
use crate::service_time::{ServiceTime, Span, service_times};

/// The highest concurrency that a scenario allows.
pub const MAX_SLOTS: usize = 65_535;
/// The fraction of requests whose timestamps may be out of order without raising the estimate.
const MAX_DISORDER_FRACTION: f64 = 1e-4;
/// The number of requests that must be expected to break a limit if it did not exist. The chance
/// that none does is then below 1%.
const MIN_EXPECTED_VIOLATIONS: f64 = 5.0;
/// The further expected violations that are needed for each request that may be out of order.
const VIOLATIONS_PER_DISORDER: f64 = 3.0;

/// What the order in which requests ended says about the number of workers.
#[derive(Clone, Copy, Debug)]
pub struct Overtaking {
    /// The highest number of requests at one server.
    pub peak: u32,
    /// The fewest FIFO workers that can produce the order.
    pub workers: u32,
    /// The number of requests that would have needed more workers if there were no limit.
    pub expected_violations: f64,
    /// The number of requests that were examined.
    pub requests: usize,
}

impl Overtaking {
    /// Examines `spans`, which must be sorted by server and then by start.
    pub fn measure(spans: &[Span], resolution_ns: Nanos) -> Self {
        // Both the start and the duration of a request are rounded.
        let margin_ns = 2 * resolution_ns.cast_signed();
        let mut overtaken = Vec::new();
        for_each_arrival(spans, margin_ns, |span, ends| {
            let before = ends.partition_point(|end_ns| *end_ns <= span.end_ns + margin_ns);
            overtaken.push(ends.len() - before);
        });
        let times = service_times(spans, ServerModel::default());
        let present = times.iter().map(|time| time.present as usize).collect();
        let workers = highest_plus_one(overtaken);

        // The times of the requests that found a free worker, and the waits of the others.
        let (mut unqueued, mut waits) = (Vec::new(), Vec::new());
        for_each_arrival(spans, margin_ns, |span, ends| {
            match ends.len().checked_sub(workers) {
                Some(next_free) => waits.push(ends[next_free] - span.start_ns - margin_ns),
                None => unqueued.push(span.end_ns - span.start_ns),
            }
        });
        unqueued.sort_unstable();
        // Without a limit, a request would overtake too many if it were shorter than its wait.
        let shorter = |wait_ns: &i64| unqueued.partition_point(|ns| ns < wait_ns) as f64;
        Self {
            peak: highest_plus_one(present).max(workers) as u32,
            workers: workers as u32,
            expected_violations: waits.iter().map(shorter).sum::<f64>()
                / unqueued.len().max(1) as f64,
            requests: spans.len(),
        }
    }

    /// Returns whether chance cannot explain that no request needed more workers.
    pub fn is_significant(&self) -> bool {
        let tolerated = MAX_DISORDER_FRACTION * self.requests as f64;
        self.expected_violations > MIN_EXPECTED_VIOLATIONS + VIOLATIONS_PER_DISORDER * tolerated
    }
}

/// Calls `each` with every span and the sorted end times of the requests that it found at its
/// server. Only those count that started more than `margin_ns` earlier.
fn for_each_arrival(spans: &[Span], margin_ns: i64, mut each: impl FnMut(&Span, &[i64])) {
    for spans in spans.chunk_by(|a, b| a.server == b.server) {
        let (mut ends, mut earlier) = (Vec::new(), spans.iter().peekable());
        let until = |ends: &[i64], ns: i64| ends.partition_point(|end_ns| *end_ns <= ns);
        for span in spans {
            while let Some(other) = earlier.next_if(|it| it.start_ns + margin_ns < span.start_ns) {
                ends.insert(until(&ends, other.end_ns), other.end_ns);
            }
            each(span, &ends[until(&ends, span.start_ns)..]);
        }
    }
}

/// Returns the highest of `counts` after dropping outliers, plus 1 for the request itself.
fn highest_plus_one(mut counts: Vec<usize>) -> usize {
    let outliers = (MAX_DISORDER_FRACTION * counts.len() as f64) as usize;
    counts.sort_unstable();
    let highest = counts.iter().rev().nth(outliers);
    highest.map_or(1, |count| count + 1).min(MAX_SLOTS)
}

/// Returns the limit that `spans` show, or `None` unless it passes several independent tests.
pub fn find_limit(spans: &[Span], overtaking: &Overtaking) -> Option<ServerModel> {
    let compare =
        |model: ServerModel| Comparison::of_service(&service_times(spans, model), model.workers?);
    if overtaking.is_significant() && queueing_explains_delays(spans, overtaking.workers) {
        return Some(ServerModel::fifo(overtaking.workers));
    }
    // The ratio grows with the number of slots, which allows a binary search for a ratio of 1.
    let ratio = |slots| compare(ServerModel::shared(slots)).map_or(f64::INFINITY, |it| it.ratio);
    let counts: Vec<u32> = (1..=overtaking.peak).collect();
    let above = counts[..counts.len() - 1].partition_point(|slots| ratio(*slots) < 1.0);
    let near = [counts[above], counts[above.saturating_sub(1)]].into_iter();
    let near = near.filter_map(|slots| Some((slots, compare(ServerModel::shared(slots))?)));
    let (slots, best) = near.min_by(|(_, a), (_, b)| a.error().total_cmp(&b.error()))?;
    let is_shared =
        best.is_equal() && sharing_explains_delays(spans, slots) && arrivals_cause_delays(spans);
    is_shared.then(|| ServerModel::shared(slots))
}

/// Returns whether a request's service time is independent of whether and how long it waited for
/// one of `workers`.
fn queueing_explains_delays(spans: &[Span], workers: u32) -> bool {
    let times = service_times(spans, ServerModel::fifo(workers));
    let differs = |it: Comparison| it.is_clearly_longer() || it.is_clearly_shorter();
    Comparison::of_service(&times, workers).is_some_and(Comparison::is_equal)
        && !Comparison::of_long_waits(&times).is_some_and(differs)
}

/// Returns whether requests took longer if they found all `slots` busy, and whether sharing the
/// slots also explains the times of those that found many more.
pub fn sharing_explains_delays(spans: &[Span], slots: u32) -> bool {
    let times = service_times(spans, ServerModel::shared(slots));
    let delay = Comparison::new(&times, |time| time.present >= slots, ServiceTime::logged_ns);
    let median = median_present(times.iter().filter(|time| time.present >= slots));
    let in_crowds = median.and_then(|median| Comparison::of_service(&times, median + 1));
    delay.is_some_and(Comparison::is_clearly_longer) && in_crowds.is_some_and(Comparison::is_equal)
}

/// Returns whether requests took longer after many arrivals, at their server or in the fleet.
///
/// A slow dependency also fills a server with slow requests, but does so at any rate of arrivals.
fn arrivals_cause_delays(spans: &[Span]) -> bool {
    let sum_ns: f64 = spans
        .iter()
        .map(|it| (it.end_ns - it.start_ns) as f64)
        .sum();
    let window_ns = (sum_ns / spans.len() as f64) as i64;
    let mut pooled: Vec<Span> = spans.iter().map(|it| Span { server: 0, ..*it }).collect();
    pooled.sort_unstable();
    [spans, &pooled].into_iter().any(|spans| {
        let mut times = Vec::with_capacity(spans.len());
        for spans in spans.chunk_by(|a, b| a.server == b.server) {
            let before = |ns: i64| spans.partition_point(|span| span.start_ns < ns);
            times.extend(spans.iter().map(|span| ServiceTime {
                span: *span,
                service_ns: span.end_ns.abs_diff(span.start_ns),
                present: (before(span.start_ns) - before(span.start_ns - window_ns)) as u32,
                is_impossible: false,
            }));
        }
        Comparison::of_crowds(&times).is_some_and(Comparison::is_noticeably_longer)
    })
}
