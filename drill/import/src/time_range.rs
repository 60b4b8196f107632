//! Finds the time that a log covers, without the requests whose timestamps are from a wrong clock.

use std::ops::RangeInclusive;

/// The fraction of requests at each end of the logs whose timestamps may be wrong.
const MAX_STRAY_FRACTION: f64 = 0.01;

/// The requests whose timestamps are plausible.
#[derive(Debug, PartialEq, Eq)]
pub struct TimeRange {
    /// The first and the last timestamp, in nanoseconds since the Unix epoch.
    pub time_ns: RangeInclusive<i64>,
    pub requests: u64,
}

impl TimeRange {
    /// Returns the mean time between two requests.
    pub fn arrival_interval_ns(&self) -> f64 {
        self.time_ns.end().abs_diff(*self.time_ns.start()) as f64 / (self.requests - 1) as f64
    }
}

/// Finds the [`TimeRange`] of a stream of ascending timestamps.
pub struct TimeRangeFinder {
    count: u64,
    seen: u64,
    /// The timestamps that may be wrong at each end, with the nearest one that is trusted.
    head_ns: Vec<i64>,
    tail_ns: Vec<i64>,
}

impl TimeRangeFinder {
    /// Prepares for exactly `count` timestamps.
    pub const fn new(count: u64) -> Self {
        Self {
            count,
            seen: 0,
            head_ns: Vec::new(),
            tail_ns: Vec::new(),
        }
    }

    pub fn add(&mut self, at_ns: i64) {
        let strays = (MAX_STRAY_FRACTION * self.count as f64) as u64;
        if self.seen <= strays {
            self.head_ns.push(at_ns);
        }
        self.seen += 1;
        if self.seen >= self.count - strays {
            self.tail_ns.push(at_ns);
        }
    }

    /// Returns `None` if nearly all requests have the same timestamp.
    ///
    /// A timestamp is wrong if a gap separates it from the rest that is longer than the time that
    /// the bulk of the requests covers. A quiet night has no such gap.
    pub fn finish(self) -> Option<TimeRange> {
        let bulk_ns = self.tail_ns.first()?.abs_diff(*self.head_ns.last()?);
        let is_near = |a: &i64, b: &i64| a.abs_diff(*b) <= bulk_ns;
        let head_ns = self.head_ns.chunk_by(is_near).next_back()?;
        let tail_ns = self.tail_ns.chunk_by(is_near).next()?;
        let strays = self.head_ns.len() - head_ns.len() + self.tail_ns.len() - tail_ns.len();
        let range = TimeRange {
            time_ns: *head_ns.first()?..=*tail_ns.last()?,
            requests: self.count - strays as u64,
        };
        (bulk_ns > 0).then_some(range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sparse_requests_at_the_ends_count_unless_a_long_gap_precedes_them() {
        let find = |before: [i64; 2], after: [i64; 2]| {
            let mut finder = TimeRangeFinder::new(205);
            for at_ns in before.into_iter().chain(0..=200).chain(after) {
                finder.add(at_ns);
            }
            finder.finish().map(|range| (range.time_ns, range.requests))
        };
        assert_eq!(find([-400, -200], [400, 600]), Some((-400..=600, 205)));
        assert_eq!(find([-401, -200], [401, 402]), Some((-200..=200, 202)));
    }
}
