//! Finds times at which a trace has traffic. A fault that starts in a quiet period would harm no request.

use std::ops::Range;

use sim_core::config::REQUESTS_BEFORE_FAULT;
use sim_core::util::time::Nanos;

/// The rate after a request is measured over each of these numbers of requests. The small numbers rule out
/// the end of a burst, and the large number rules out a lone burst in a quiet hour.
const LOOKAHEADS: [usize; 3] = [1, 10, 100];
/// At a busy time, the next requests take at most this many times their median time to arrive. Most
/// requests of steady Poisson traffic pass that test.
const MAX_SLOWDOWN: u64 = 2;
/// Each busy time is more than this many times the previous one, so a day has only about 20.
const SPACING: u64 = 2;

/// Returns some of the ascending `arrivals_ns` after which requests keep arriving. Panics if there are
/// no arrivals.
///
/// The best times for a fault come first. [`REQUESTS_BEFORE_FAULT`] or half of a shorter trace precede them, and
/// at least a quarter of the requests follow. The earlier times and then the later times come next, for
/// runs that measure only a part of the trace.
pub fn find(arrivals_ns: &[Nanos]) -> Vec<Nanos> {
    let count = arrivals_ns.len();
    let best = REQUESTS_BEFORE_FAULT.min(count / 2)..count - count / 4;
    let limits = LOOKAHEADS.map(|lookahead| SpanLimit::new(arrivals_ns, best.clone(), lookahead));
    let mut times_ns = select_times(arrivals_ns, best.clone(), &limits);

    // If the run excludes the best times, a lone burst is better than silence.
    let [burst_limits @ .., _] = &limits;
    let earlier_ns = select_times(arrivals_ns, 0..best.start, burst_limits);
    let later_ns = select_times(arrivals_ns, best.end..count - 1, burst_limits);
    times_ns.extend(earlier_ns.iter().rev());
    times_ns.extend(later_ns);
    times_ns
}

/// How long the next `lookahead` requests may take to arrive after a busy time.
struct SpanLimit {
    lookahead: usize,
    max_ns: Nanos,
}

impl SpanLimit {
    /// Derives the limit from the median span after the requests at `indices`.
    fn new(arrivals_ns: &[Nanos], indices: Range<usize>, lookahead: usize) -> Self {
        let middle = indices.len() / 2;
        let mut spans_ns: Vec<Nanos> = indices
            .map(|index| span_ns(arrivals_ns, index, lookahead))
            .collect();
        let (_, median_ns, _) = spans_ns.select_nth_unstable(middle);

        Self {
            lookahead,
            max_ns: median_ns.saturating_mul(MAX_SLOWDOWN),
        }
    }
}

/// Returns how long the `lookahead` requests after the request at `index` take to arrive. Looks
/// ahead by at most a quarter of the trace.
fn span_ns(arrivals_ns: &[Nanos], index: usize, lookahead: usize) -> Nanos {
    let count = arrivals_ns.len();
    let last = (index + lookahead.min(count / 4)).min(count - 1);
    arrivals_ns[last] - arrivals_ns[index]
}

/// Returns the arrivals at `indices` that meet all `limits`, thinned out by [`SPACING`].
fn select_times(arrivals_ns: &[Nanos], indices: Range<usize>, limits: &[SpanLimit]) -> Vec<Nanos> {
    let mut times_ns = Vec::new();
    let mut skip_until_ns = 0;
    for index in indices {
        let at_ns = arrivals_ns[index];
        if at_ns <= skip_until_ns {
            continue;
        }

        let is_busy = limits
            .iter()
            .all(|limit| span_ns(arrivals_ns, index, limit.lookahead) <= limit.max_ns);
        if is_busy {
            times_ns.push(at_ns);
            skip_until_ns = at_ns.saturating_mul(SPACING);
        }
    }
    times_ns
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the busy times of a trace whose periods each have a start, a gap and a number of requests.
    fn find_in(periods: &[(Nanos, Nanos, u64)]) -> Vec<Nanos> {
        let expand = |&(start, gap, count)| (0..count).map(move |index: u64| start + index * gap);
        find(&periods.iter().flat_map(expand).collect::<Vec<_>>())
    }

    #[test]
    fn the_best_times_leave_requests_before_and_after_them() {
        assert_eq!(find_in(&[(0, 1, 1_605)])[..4], [300, 601, 1_203, 255]);
        assert_eq!(find_in(&[(0, 1, 1_604)])[..3], [300, 601, 255]);
        assert_eq!(find_in(&[(0, 1, 40)]), [20, 15, 7, 3, 1, 30]);
        assert!(find_in(&[(0, 1, 1)]).is_empty());
    }

    #[test]
    fn a_period_below_half_the_median_rate_is_not_busy() {
        assert_eq!(find_in(&[(0, 20, 500), (90_000, 10, 2_000)])[0], 6_000);
        assert_eq!(find_in(&[(0, 21, 500), (90_000, 10, 2_000)])[0], 90_000);
    }

    #[test]
    fn the_end_of_a_burst_is_not_busy() {
        assert_eq!(find_in(&[(0, 1, 401), (90_000, 1, 2_000)])[0], 300);
        assert_eq!(find_in(&[(0, 1, 400), (90_000, 1, 2_000)])[0], 90_000);
        // Request 300 is the last of the 43rd burst.
        let bursts: Vec<_> = (0..200).map(|index| (index * 1_000, 1, 7)).collect();
        assert_eq!(find_in(&bursts)[0], 43_000);
    }
}
