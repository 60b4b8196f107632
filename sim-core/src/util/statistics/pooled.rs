//! Percentiles of the requests of several runs together, with confidence intervals.
//!
//! The mean of the runs' percentiles is too low, because the slowest requests come in rare bursts
//! that most runs miss. More runs do not remove that bias. The percentile of the merged histograms
//! converges to the true value.
//!
//! The runs are independent, so the standard error follows from how they differ. It is the larger
//! of two estimates, because each is often too low with five runs:
//!
//! * The jackknife computes the percentile without each run in turn (Efron and Tibshirani, *An
//!   Introduction to the Bootstrap*, 1993, chapter 11).
//! * Sectioning computes it from each run alone (Asmussen and Glynn, *Stochastic Simulation*, 2007,
//!   section III.5a).

use std::ops::RangeInclusive;

use super::{CONFIDENCE, Interval, PairedDifference, student_t, variance};
use crate::util::histogram::{BucketCount, PackedHistogram, bucket_range_ns};
use crate::util::time::{MILLISECOND, Nanos};

/// More runs than this are treated in groups. The jackknife of a percentile is inconsistent if it
/// leaves out too small a share of the data (Shao and Wu 1989).
const MAX_GROUPS: usize = 20;

/// The merged histograms of independent runs.
pub(crate) struct PooledRuns {
    groups: Vec<Group>,
    max_ns: Nanos,
    /// The index of the highest bucket in use.
    last_bucket: u64,
}

/// The merged histograms of some runs.
struct Group {
    /// Each bucket in use, with the number of durations up to and including that bucket.
    cumulative: Vec<BucketCount>,
}

/// A percentile of [`PooledRuns`], or the difference of two. All values are in milliseconds.
pub(crate) struct PooledQuantile {
    value: f64,
    bucket_width: f64,
    /// How much the value changes without each group.
    without_group: Vec<f64>,
    /// How much the value changes with only each group.
    only_group: Vec<f64>,
}

impl Group {
    fn merge<'h>(runs: impl Iterator<Item = &'h PackedHistogram>) -> Self {
        let mut buckets = Vec::new();
        for run in runs {
            run.append_counts(&mut buckets);
            // Merging after each run keeps the memory independent of the number of runs. The stable
            // sort takes linear time here, because both parts are already in order.
            buckets.sort_by_key(|bucket| bucket.index);
            buckets.dedup_by(|next, kept| {
                let is_same_bucket = next.index == kept.index;
                if is_same_bucket {
                    kept.count += next.count;
                }
                is_same_bucket
            });
        }

        let mut sum = 0;
        for bucket in &mut buckets {
            sum += bucket.count;
            bucket.count = sum;
        }
        Self {
            cumulative: buckets,
        }
    }

    /// Returns the number of durations up to and including the bucket with this index.
    fn count_up_to(&self, index: u64) -> u64 {
        let buckets = &self.cumulative;
        let end = buckets.partition_point(|bucket| bucket.index <= index);
        buckets[..end].last().map_or(0, |bucket| bucket.count)
    }
}

impl PooledRuns {
    /// Deals the histograms that are not empty to at most [`MAX_GROUPS`] groups in turn, and merges
    /// each group. Returns `None` if all histograms are empty.
    pub(crate) fn new<'h>(runs: impl IntoIterator<Item = &'h PackedHistogram>) -> Option<Self> {
        let runs: Vec<_> = runs.into_iter().filter(|run| !run.is_empty()).collect();
        let max_ns = runs.iter().map(|run| run.max_ns()).max()?;

        let mut groups = Vec::new();
        let mut last_bucket = 0;
        for first in 0..runs.len().min(MAX_GROUPS) {
            let group = Group::merge(runs[first..].iter().step_by(MAX_GROUPS).copied());
            last_bucket = last_bucket.max(group.cumulative.last()?.index);
            groups.push(group);
        }
        Some(Self {
            groups,
            max_ns,
            last_bucket,
        })
    }

    /// Returns the `q` quantile, for `q` in `(0, 1]`. Like that of a single run, its value is the
    /// upper end of a bucket, and at most the longest duration.
    pub(crate) fn quantile(&self, q: f64) -> PooledQuantile {
        let (bucket, center_ms) = self.locate(q, |i| self.count_up_to(i));

        let mut without_group = Vec::new();
        let mut only_group = Vec::new();
        // A single run has no spread from which to estimate an error.
        if self.groups.len() > 1 {
            for group in &self.groups {
                let (_, without_ms) =
                    self.locate(q, |i| self.count_up_to(i) - group.count_up_to(i));
                let (_, only_ms) = self.locate(q, |i| group.count_up_to(i));
                without_group.push(without_ms - center_ms);
                only_group.push(only_ms - center_ms);
            }
        }

        PooledQuantile {
            value: self.max_ns.min(*bucket.end()) as f64 / MILLISECOND as f64,
            bucket_width: bucket_width_ns(&bucket) / MILLISECOND as f64,
            without_group,
            only_group,
        }
    }

    /// Returns the number of durations of all runs, up to and including the bucket with this index.
    fn count_up_to(&self, index: u64) -> u64 {
        let groups = self.groups.iter();
        groups.map(|group| group.count_up_to(index)).sum()
    }

    /// Returns the bucket of the `q` quantile of a cumulative table, and the quantile in
    /// milliseconds. It is interpolated, because leaving out a run may move it less than a bucket.
    fn locate(&self, q: f64, count_up_to: impl Fn(u64) -> u64) -> (RangeInclusive<Nanos>, f64) {
        let mut low: u64 = 0;
        let mut high = self.last_bucket;
        let rank = q * count_up_to(high) as f64;
        while low < high {
            let middle = low.midpoint(high);
            if (count_up_to(middle) as f64) < rank {
                low = middle + 1;
            } else {
                high = middle;
            }
        }

        let below = if low == 0 { 0 } else { count_up_to(low - 1) };
        let share_above = (count_up_to(low) as f64 - rank) / (count_up_to(low) - below) as f64;
        let bucket = bucket_range_ns(low);
        let ns = *bucket.end() as f64 - share_above * bucket_width_ns(&bucket);
        (bucket, ns / MILLISECOND as f64)
    }
}

fn bucket_width_ns(bucket: &RangeInclusive<Nanos>) -> f64 {
    (bucket.end() - bucket.start() + 1) as f64
}

impl PooledQuantile {
    /// Returns the value with its 95% confidence interval, which reaches at least one bucket to
    /// either side. A single run gives no interval.
    pub(crate) fn interval(&self) -> Interval {
        let half_width = self.variance().map(|variance| {
            let t = student_t(self.only_group.len() as u32 - 1, CONFIDENCE);
            (t * variance.sqrt()).max(self.bucket_width)
        });
        Interval {
            mean: self.value,
            half_width,
            shared_error: None,
            is_lower_bound: false,
        }
    }

    /// Returns this percentile minus `baseline`. Both must come from the same replications, in the
    /// same order.
    pub(crate) fn difference(&self, baseline: &Self) -> PairedDifference {
        let subtract = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a - b).collect();
        let difference = Self {
            value: self.value - baseline.value,
            bucket_width: self.bucket_width.max(baseline.bucket_width),
            without_group: subtract(&self.without_group, &baseline.without_group),
            only_group: subtract(&self.only_group, &baseline.only_group),
        };
        let variances = [self, baseline, &difference].map(Self::variance);
        PairedDifference::new(difference.interval(), variances)
    }

    /// Returns the square of the standard error, or `None` for a single run.
    fn variance(&self) -> Option<f64> {
        let n = self.only_group.len() as f64;
        let jackknife = variance(&self.without_group)? * (n - 1.0) * (n - 1.0) / n;
        let squares: f64 = self.only_group.iter().map(|change| change * change).sum();
        Some(jackknife.max(squares / (n - 1.0) / n))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::histogram::LatencyHistogram;
    use crate::util::rng::{Purpose, RngExt, stream};

    fn run(latencies_ms: impl IntoIterator<Item = f64>) -> PackedHistogram {
        let latencies_ns = latencies_ms.into_iter().map(|ms| (ms * 1e6) as Nanos);
        (&latencies_ns.collect::<LatencyHistogram>()).into()
    }

    /// Returns a run with 1,000 evenly spaced latencies.
    fn uniform(from_ms: f64, to_ms: f64) -> PackedHistogram {
        run((1..=1_000).map(|i| from_ms + (to_ms - from_ms) * f64::from(i) / 1e3))
    }

    fn quantile(runs: &[PackedHistogram], q: f64) -> PooledQuantile {
        PooledRuns::new(runs).expect("some latencies").quantile(q)
    }

    #[test]
    fn the_value_is_that_of_the_merged_histogram() {
        let runs = [uniform(0.0, 10.0), run([]), uniform(5.0, 900.0), run([3.0])];
        let mut merged = LatencyHistogram::default();
        for run in &runs {
            merged.merge(&run.unpack());
        }
        for q in [1e-9, 0.25, 0.5, 0.99, 1.0] {
            let expected_ms = merged.quantile_ns(q).map(|ns| ns as f64 / 1e6);
            assert_eq!(Some(quantile(&runs, q).value), expected_ms, "{q}");
        }
        assert_eq!(quantile(&runs[..2], 0.5).interval().half_width, None);
        assert!(PooledRuns::new(&runs[1..2]).is_none());
    }

    #[test]
    fn the_larger_standard_error_counts() {
        let runs = [run([10.0]), run([10.0]), run([40.0])];
        // No run moves the median, but one differs from it by 30: 30^2 / (2 x 3).
        // The maximum is 10 without one run, and 40 otherwise: 2/3 x (20^2 + 10^2 + 10^2).
        for (q, expected) in [(0.5, 150.0), (1.0, 400.0)] {
            let variance = quantile(&runs, q).variance().expect("three runs");
            assert!((variance / expected - 1.0).abs() < 0.01, "{variance}");
        }
    }

    #[test]
    fn an_interval_spans_a_bucket_even_if_all_runs_agree() {
        let p99 = quantile(&vec![uniform(91.0, 101.0); 5], 0.99);
        for interval in [p99.interval(), p99.difference(&p99).interval] {
            assert_eq!(interval.half_width, Some(0.065_536));
        }
        assert!((p99.value - 100.9).abs() < 0.065_536);
    }

    #[test]
    fn pairing_removes_what_the_replications_share() {
        let p90 = |delay_ms: f64| {
            let runs = [100.0, 150.0, 120.0].map(|ms| uniform(delay_ms, delay_ms + ms));
            quantile(&runs, 0.9)
        };
        let difference = p90(5.0).difference(&p90(0.0)).interval;
        assert!(p90(0.0).interval().half_width > Some(30.0));
        assert!(difference.low() > Some(4.0) && difference.high() < Some(6.0));
    }

    /// The mean of the p99 values of these runs is 18% too low.
    #[test]
    fn intervals_of_many_tiny_runs_contain_the_true_percentile() {
        let exact_ms = 10.0 + 10.0 * libm::log(100.0);
        let is_covered = |seed: &u64| {
            let mut stream = stream(*seed, 0, Purpose::Work, 0);
            let mut draw = |_| 10.0 - 10.0 * libm::log(stream.random());
            let runs: Vec<_> = (0..200).map(|_| run((0..20).map(&mut draw))).collect();
            let interval = quantile(&runs, 0.99).interval();
            Some((interval.mean - exact_ms).abs()) <= interval.half_width
        };
        let covered = (0..100).filter(is_covered).count();
        assert!(covered >= 90, "{covered} of 100");
    }
}
