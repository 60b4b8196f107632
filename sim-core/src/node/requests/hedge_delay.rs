//! After which time a load balancer sends a hedge: a fixed one, or a percentile of recent latencies.
//!
//! Attempts that timed out or were cancelled count with the time until then: without them the percentile would be too low.
//! It is read when `REFRESH_NS` have passed since the last time and `LATENCIES_MIN` latencies were counted, and counting
//! starts again. Before the first time there are no hedges. Finagle's `BackupRequestFilter` does the same with a window of
//! 30 s.

use crate::base::latency_table::bucket_of;
use crate::base::time::{Nanos, SECOND};
use crate::config::{Hedge, HedgeAfter};
use crate::node::counters::RecentTable;

const LATENCIES_MIN: u32 = 20;
const REFRESH_NS: Nanos = 3 * SECOND;

#[derive(Clone, Debug)]
pub struct HedgeDelay {
    after: HedgeAfter,
    table: RecentTable,
    count: u32,
    /// When the table was emptied last.
    since_ns: Nanos,
    present_ns: Option<Nanos>,
}

impl HedgeDelay {
    pub fn new(hedge: &Hedge) -> Self {
        let present_ns = if let HedgeAfter::Delay(ns) = hedge.after {
            Some(ns)
        } else {
            None
        };
        let table = RecentTable::default();
        Self {
            after: hedge.after,
            table,
            count: 0,
            since_ns: 0,
            present_ns,
        }
    }

    pub fn measure(&mut self, at_ns: Nanos, latency_ns: Nanos) {
        if matches!(self.after, HedgeAfter::Percentile(_)) {
            self.refresh(at_ns);
            self.table.record(bucket_of(latency_ns));
            self.count += 1;
        }
    }

    /// For an attempt that is sent at `at_ns`; `None`: no hedge.
    pub fn delay_ns(&mut self, at_ns: Nanos) -> Option<Nanos> {
        self.refresh(at_ns);
        self.present_ns
    }

    fn refresh(&mut self, at_ns: Nanos) {
        let HedgeAfter::Percentile(percent) = self.after else {
            return;
        };
        if self.count >= LATENCIES_MIN && at_ns >= self.since_ns.saturating_add(REFRESH_NS) {
            self.present_ns = Some(std::mem::take(&mut self.table).quantile_ns(percent / 100.0));
            (self.count, self.since_ns) = (0, at_ns);
        }
    }

    /// The time of the last refresh stays.
    pub fn reset(&mut self) {
        if matches!(self.after, HedgeAfter::Percentile(_)) {
            (self.table, self.count, self.present_ns) = (RecentTable::default(), 0, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::MILLISECOND;

    #[test]
    fn percentile_is_read_once_per_refresh_and_only_from_enough_latencies() {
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
            let found_ms = delay.delay_ns(at_s * SECOND).map(|ns| ns / MILLISECOND);
            assert_eq!(found_ms, expected_ms, "after {at_s} s");
        }
        delay.reset();
        assert_eq!(delay.delay_ns(20 * SECOND), None);
    }
}
