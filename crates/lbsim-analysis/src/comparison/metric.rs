//! Chooses the metric on which alternatives are ranked.

use serde::{Serialize, Serializer};
use sim_core::metrics::{Metric, MetricId};
use sim_core::util::statistics::ranking::Direction;

/// Two alternatives are tied if their difference is known to be at most this fraction of the better
/// one's value. A model of a real fleet is seldom more accurate than that.
pub const TIE_MARGIN: f64 = 0.05;

/// A metric for which either lower or higher values are better, so that it can rank alternatives.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct RankingMetric {
    /// The metric. It is serialized as its name.
    #[serde(serialize_with = "serialize_name")]
    pub metric: &'static Metric,
    /// Whether lower or higher values are better.
    pub better: Direction,
}

fn serialize_name<S: Serializer>(metric: &Metric, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(metric.name)
}

impl RankingMetric {
    /// Returns `None` if neither lower nor higher values of `metric` are better.
    pub fn new(metric: &'static Metric) -> Option<Self> {
        let better = metric.better?;
        Some(Self { metric, better })
    }

    /// Returns the largest difference from the value `best` that counts as a tie.
    pub(super) fn tie_margin(self, best: f64) -> f64 {
        // Success rates of 99% and 95% are far apart, because one fails five times as often.
        let is_share_of_good = self.metric.unit == "share" && self.better == Direction::More;
        let scale = if is_share_of_good {
            best.min(1.0 - best)
        } else {
            best
        };
        TIE_MARGIN * scale.abs()
    }

    /// Returns the first of the `requested` metrics that can rank alternatives. Falls back to the
    /// p99 latency.
    pub fn first_of(requested: &[&'static Metric]) -> Self {
        let mut candidates = requested.iter().copied();
        candidates.find_map(Self::new).unwrap_or_default()
    }
}

impl Default for RankingMetric {
    /// Ranks on the 99th percentile of the latency.
    fn default() -> Self {
        Self::new(MetricId::LatencyMsP99.metric()).expect("lower latency is better")
    }
}

#[cfg(test)]
mod tests {
    use sim_core::metrics::metric;

    use super::*;

    #[test]
    fn the_first_metric_with_a_direction_is_used() {
        for (requested, expected) in [
            ("", "latency_ms_p99"),
            ("utilization", "latency_ms_p99"),
            (
                "utilization detection_ms_mean success_rate",
                "detection_ms_mean",
            ),
        ] {
            let requested: Vec<_> = requested.split(' ').filter_map(metric).collect();
            let ranked_on = RankingMetric::first_of(&requested);
            assert_eq!(ranked_on.metric.name, expected);
        }
    }
}
