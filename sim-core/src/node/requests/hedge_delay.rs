//! The delay after which a node sends a hedge: either fixed, or a percentile of recent latencies.
//!
//! Attempts that timed out or were canceled count with their duration so far, because the
//! percentile would otherwise be too low. The percentile is recomputed once `REFRESH_NS` has passed
//! and `MIN_SAMPLES` latencies are recorded, and the histogram is then cleared. No hedges are sent
//! before the first computation. Finagle's `BackupRequestFilter` works similarly, with a window of
//! 30 s.

use crate::config::{Hedge, HedgeAfter};
use crate::util::histogram::CoarseHistogram;
use crate::util::time::{Nanos, SECOND};

/// The minimum number of latencies from which a percentile is computed.
const MIN_SAMPLES: u32 = 20;
/// The minimum time between two computations of the percentile.
const REFRESH_NS: Nanos = 3 * SECOND;

/// The current hedge delay of one node.
#[derive(Clone, Debug)]
pub(crate) struct HedgeDelay {
    after: HedgeAfter,
    latencies: CoarseHistogram,
    count: u32,
    /// When the percentile was last computed.
    refreshed_ns: Nanos,
    current_ns: Option<Nanos>,
}

impl HedgeDelay {
    /// Creates the delay for the hedging rule `hedge`.
    pub(crate) fn new(hedge: &Hedge) -> Self {
        let current_ns = if let HedgeAfter::Delay(ns) = hedge.after {
            Some(ns)
        } else {
            None
        };
        let latencies = CoarseHistogram::default();
        Self {
            after: hedge.after,
            latencies,
            count: 0,
            refreshed_ns: 0,
            current_ns,
        }
    }

    /// Records the latency of an attempt that ended at `at_ns`.
    pub(crate) fn measure(&mut self, at_ns: Nanos, latency_ns: Nanos) {
        if matches!(self.after, HedgeAfter::Percentile(_)) {
            self.refresh(at_ns);
            self.latencies.record(latency_ns);
            self.count += 1;
        }
    }

    /// Returns the hedge delay for an attempt that is sent at `at_ns`, or `None` if no percentile
    /// is available yet.
    pub(crate) fn delay_ns(&mut self, at_ns: Nanos) -> Option<Nanos> {
        self.refresh(at_ns);
        self.current_ns
    }

    fn refresh(&mut self, at_ns: Nanos) {
        let HedgeAfter::Percentile(percent) = self.after else {
            return;
        };
        if self.count >= MIN_SAMPLES && at_ns >= self.refreshed_ns.saturating_add(REFRESH_NS) {
            self.current_ns =
                Some(std::mem::take(&mut self.latencies).quantile_ns(percent / 100.0));
            self.count = 0;
            self.refreshed_ns = at_ns;
        }
    }

    /// Discards the latencies and the percentile, but keeps the time of the last computation.
    pub(crate) fn reset(&mut self) {
        if matches!(self.after, HedgeAfter::Percentile(_)) {
            self.latencies = CoarseHistogram::default();
            self.count = 0;
            self.current_ns = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::time::MILLISECOND;

    #[test]
    fn percentile_is_recomputed_once_per_interval_and_only_with_enough_samples() {
        let hedge = Hedge {
            after: HedgeAfter::Percentile(90.0),
            ..Hedge::default()
        };
        let mut delay = HedgeDelay::new(&hedge);
        for (measured_s, latencies_ms, at_s, expected_ms) in [
            (1, (1..20).collect(), 3, None), // 19 are too few.
            (3, vec![20], 3, Some(18)),
            (4, vec![30; 100], 5, Some(18)),
            (5, vec![], 6, Some(30)),
        ] {
            for ms in latencies_ms {
                delay.measure(measured_s * SECOND, ms * MILLISECOND);
            }
            let actual_ms = delay.delay_ns(at_s * SECOND).map(|ns| ns / MILLISECOND);
            assert_eq!(actual_ms, expected_ms, "after {at_s} s");
        }
        delay.reset();
        assert_eq!(delay.delay_ns(20 * SECOND), None);
    }
}
