//! Histograms of durations.

mod interval_log;
mod packed;

use std::fmt;
use std::ops::RangeInclusive;

use hdrhistogram::Histogram;

pub use self::interval_log::{LoggedInterval, write_interval_log};
pub use self::packed::PackedHistogram;
pub(super) use self::packed::{BucketCount, bucket_range_ns};
use super::time::Nanos;

const SIGNIFICANT_DIGITS: u8 = 3;
/// The library requires the range of a histogram to end at this duration or above.
const MIN_RANGE_NS: Nanos = 2;

/// A histogram of durations whose buckets are at most 0.1% wide. Values below 2,048 ns are exact.
#[derive(Clone, PartialEq)]
pub struct LatencyHistogram {
    counts: Histogram<u64>,
    /// The exact longest duration. `counts` reports only the end of its bucket.
    max_ns: Nanos,
}

impl Eq for LatencyHistogram {}

impl Default for LatencyHistogram {
    fn default() -> Self {
        let counts = Histogram::new(SIGNIFICANT_DIGITS).expect("at most 5 digits");
        Self { counts, max_ns: 0 }
    }
}

/// Shows only the durations. The range of `counts` depends on the order in which they were merged.
impl fmt::Debug for LatencyHistogram {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        PackedHistogram::from(self).fmt(formatter)
    }
}

impl FromIterator<Nanos> for LatencyHistogram {
    fn from_iter<I: IntoIterator<Item = Nanos>>(durations: I) -> Self {
        let mut histogram = Self::default();
        for ns in durations {
            histogram.record(ns);
        }
        histogram
    }
}

impl LatencyHistogram {
    /// Records one duration.
    #[inline]
    pub(crate) fn record(&mut self, ns: Nanos) {
        self.max_ns = self.max_ns.max(ns);
        self.counts += ns;
    }

    /// Adds all durations of `other` to this histogram.
    pub fn merge(&mut self, other: &Self) {
        self.max_ns = self.max_ns.max(other.max_ns);
        self.counts += &other.counts;
    }

    /// Returns the number of recorded durations.
    pub fn count(&self) -> u64 {
        self.counts.len()
    }

    /// Returns the durations that share a bucket with `ns`.
    pub fn bucket(&self, ns: Nanos) -> RangeInclusive<Nanos> {
        self.counts.lowest_equivalent(ns)..=self.counts.highest_equivalent(ns)
    }

    /// Returns the fraction of durations in buckets above that of `ns`, or 0 if there are none.
    pub fn fraction_above(&self, ns: Nanos) -> f64 {
        (self.count() - self.counts.count_between(0, ns)) as f64 / self.count().max(1) as f64
    }

    /// Returns whether no duration was recorded.
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    /// Returns the exact longest duration, or 0 if none was recorded.
    pub(crate) const fn max_ns(&self) -> Nanos {
        self.max_ns
    }

    /// Returns the `q` quantile, for `q` in `(0, 1]`, or `None` if the histogram is empty. It is
    /// the end of a bucket, but at most the longest duration. Takes O(buckets) time.
    pub fn quantile_ns(&self, q: f64) -> Option<Nanos> {
        (!self.is_empty()).then(|| self.counts.value_at_quantile(q).min(self.max_ns))
    }

    /// Returns a copy whose range ends at the longest duration, so that the same durations are
    /// always serialized to the same bytes.
    pub fn to_hdr(&self) -> Histogram<u64> {
        let empty = Histogram::new_with_max(self.max_ns.max(MIN_RANGE_NS), SIGNIFICANT_DIGITS);
        empty.expect("a valid range") + &self.counts
    }
}

/// A small latency histogram. Its buckets are 3% wide, but at least 32 ns. Counts wrap around at
/// 2^32, which does not affect the difference between two snapshots.
///
/// Every request is recorded here a second time, and every sample of the time series subtracts two
/// snapshots. With `hdrhistogram` for that too, a run took 7% to 10% more instructions in all.
#[derive(Clone, Debug)]
pub(crate) struct CoarseHistogram {
    counts: Vec<u32>,
}

impl Default for CoarseHistogram {
    fn default() -> Self {
        Self {
            counts: vec![0; Self::bucket(Nanos::MAX) + 1],
        }
    }
}

impl CoarseHistogram {
    /// A doubling of the latency spans `2^BITS` buckets, which are at least `2^BITS` ns wide.
    const BITS: u32 = 5;

    const fn bucket(ns: Nanos) -> usize {
        let units = ns >> Self::BITS;
        let dropped_bits = (units | 1 << Self::BITS).ilog2() - Self::BITS;
        (dropped_bits << Self::BITS) as usize + (units >> dropped_bits) as usize
    }

    const fn upper_bound_ns(bucket: usize) -> Nanos {
        let dropped_bits = (bucket >> Self::BITS).saturating_sub(1);
        let width_ns: Nanos = 1 << Self::BITS << dropped_bits;
        (bucket - (dropped_bits << Self::BITS)) as Nanos * width_ns + (width_ns - 1)
    }

    /// Records one latency.
    #[inline]
    pub(crate) fn record(&mut self, ns: Nanos) {
        let count = &mut self.counts[Self::bucket(ns)];
        *count = count.wrapping_add(1);
    }

    /// Adds the counts of `other` to this histogram, and empties `other`.
    pub(crate) fn absorb(&mut self, other: &mut Self) {
        for (count, other_count) in self.counts.iter_mut().zip(&mut other.counts) {
            *count = count.wrapping_add(std::mem::take(other_count));
        }
    }

    /// Returns the latencies that were recorded after the snapshot `earlier` was taken.
    #[must_use]
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        let counts = self.counts.iter().zip(&earlier.counts);
        Self {
            counts: counts
                .map(|(now, before)| now.wrapping_sub(*before))
                .collect(),
        }
    }

    /// Replaces this snapshot with the later snapshot `now`. Returns the `quantile` of the latencies that were
    /// recorded in between, as [`Self::quantile_ns`] does.
    pub(crate) fn advance_to(&mut self, now: &Self, quantile: f64) -> Nanos {
        for (before, now) in self.counts.iter_mut().zip(&now.counts) {
            *before = now.wrapping_sub(*before);
        }
        let quantile_ns = self.quantile_ns(quantile);
        self.counts.copy_from_slice(&now.counts);
        quantile_ns
    }

    /// Returns the number of recorded latencies.
    pub(crate) fn count(&self) -> u64 {
        self.counts.iter().copied().map(u64::from).sum()
    }

    /// Returns the upper edge of the bucket that contains `quantile`, which is between 0 and 1.
    /// Returns 0 if the histogram is empty.
    pub(crate) fn quantile_ns(&self, quantile: f64) -> Nanos {
        let total = self.count();
        let rank = (quantile * total as f64).ceil() as u64;
        if total == 0 {
            return 0;
        }

        // Most buckets below the quantile are empty, and the compiler vectorizes the sum of a doubling.
        let mut counted = 0;
        for (doubling, counts) in self.counts.chunks(1 << Self::BITS).enumerate() {
            let sum: u64 = counts.iter().copied().map(u64::from).sum();
            if counted + sum < rank {
                counted += sum;
                continue;
            }
            for (offset, &count) in counts.iter().enumerate() {
                counted += u64::from(count);
                if counted >= rank {
                    return Self::upper_bound_ns((doubling << Self::BITS) + offset);
                }
            }
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_coarse_quantile_is_at_most_3_percent_too_high() {
        let mut histogram = CoarseHistogram::default();
        (1..=1_000).for_each(|value| histogram.record(value * 10_007));
        let p99 = histogram.quantile_ns(0.99);
        assert!((9_906_930..=9_906_930 * 33 / 32).contains(&p99), "{p99}");
        assert_eq!(histogram.since(&histogram).quantile_ns(0.5), 0);

        let mut snapshot = histogram.clone();
        histogram.record(5);
        assert_eq!(snapshot.advance_to(&histogram, 0.99), 31);
        assert_eq!(snapshot.advance_to(&histogram, 0.99), 0);
    }
}
