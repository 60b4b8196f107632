//! A distribution of response times, as a metric or a report describes it.

use std::collections::BTreeMap;

use sim_core::util::time::Nanos;

/// A cumulative histogram: the number of requests that took at most each duration. The bound of
/// the `+Inf` bucket is [`Nanos::MAX`].
pub type Buckets = BTreeMap<Nanos, f64>;

/// What one metric says about response times.
#[derive(Clone, Debug, Default)]
pub struct Times {
    /// The histogram. It is empty for a summary.
    pub buckets: Buckets,
    /// The sum of `count` response times.
    pub sum_ns: f64,
    /// The number of requests in `sum_ns`, or 0 if the sum is unknown.
    pub count: f64,
    /// Response times in nanoseconds, by quantile in millionths.
    pub quantiles: BTreeMap<u32, f64>,
}

/// Adds up histograms. Where one of them lacks a bound of another, its count is interpolated.
pub fn merge(histograms: &[Buckets]) -> Buckets {
    let count_up_to = |buckets: &Buckets, bound: Nanos| {
        let (&from, &before) = buckets.range(..bound).next_back().unwrap_or((&0, &0.0));
        match buckets.range(bound..).next() {
            Some((&to, &count)) if to == bound => count,
            Some((&to, &count)) => {
                before + (count - before) * (bound - from) as f64 / (to - from) as f64
            }
            None => before,
        }
    };
    let mut merged: Buckets = histograms
        .iter()
        .flatten()
        .map(|(to, _)| (*to, 0.0))
        .collect();
    for (bound, count) in &mut merged {
        *count = histograms.iter().map(|it| count_up_to(it, *bound)).sum();
    }
    merged
}

/// Returns the mean if each request counts as the midpoint of its bucket.
fn midpoint_mean_ns(buckets: impl Iterator<Item = (Nanos, f64)>) -> Option<f64> {
    let (mut before, mut from, mut sum) = (0.0, 0, 0.0);
    for (to, cumulative) in buckets {
        let to = if to == Nanos::MAX { from } else { to };
        sum += (cumulative - before) * from.midpoint(to) as f64;
        (before, from) = (cumulative, to);
    }
    (before > 0.0).then_some(sum / before)
}

impl Times {
    /// Returns the mean. If the metric has no sum, it is estimated from the buckets or from at
    /// least two quantiles.
    pub fn mean_ns(&self) -> Option<f64> {
        if self.count > 0.0 {
            return Some(self.sum_ns / self.count);
        }
        if self.quantiles.len() > 1 {
            let quantiles = self.quantiles.iter();
            let bounds = quantiles.map(|(share, ns)| (*ns as Nanos, f64::from(*share)));
            return midpoint_mean_ns(bounds.chain([(Nanos::MAX, 1e6)]));
        }
        midpoint_mean_ns(self.buckets.iter().map(|(to, count)| (*to, *count)))
    }

    /// Returns the reported quantile `share`, or else interpolates it within its histogram bucket.
    pub fn quantile_ns(&self, share: f64) -> Option<f64> {
        let rank = share * self.buckets.values().last().copied().unwrap_or(0.0);
        let above = self
            .buckets
            .iter()
            .find(|(_, cumulative)| **cumulative >= rank && rank > 0.0);
        let inside = above.map(|(&to, &cumulative)| {
            let (&from, &before) = self.buckets.range(..to).next_back().unwrap_or((&0, &0.0));
            let to = if to == Nanos::MAX { from } else { to };
            from as f64 + (to - from) as f64 * (rank - before) / (cumulative - before)
        });
        self.quantiles
            .get(&((share * 1e6).round() as u32))
            .copied()
            .or(inside)
    }
}
