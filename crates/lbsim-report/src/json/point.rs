//! The results of one policy in one setting.

use std::collections::BTreeMap;

use lbsim_runner::json::to_value;
use lbsim_runner::results::Point;
use lbsim_runner::slo::SloVerdict;
use serde::Serialize;
use serde_json::Value;
use sim_core::metrics::stability::Verdict;
use sim_core::metrics::{LowerBound, METRICS, Metric};
use sim_core::util::statistics::Interval;
use sim_core::util::time::seconds;

/// The verdict and the metrics of a point.
#[derive(Clone, Debug, Serialize)]
pub struct PointJson {
    /// `null` with an incident, or if all runs failed.
    verdict: Option<Verdict>,
    /// By the default SLO if none is stated.
    slo: SloVerdict,
    /// Whether the runs are too short for the confidence intervals to hold.
    too_short: bool,
    /// The length of each run.
    duration_s: f64,
    /// The `duration` to try next. Absent unless the runs are too short.
    #[serde(skip_serializing_if = "Option::is_none")]
    suggested_duration_s: Option<f64>,
    metrics: BTreeMap<&'static str, MetricJson>,
    /// The lowest value that any policy can reach, by metric. Absent if no bound is known.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    lower_bound: BTreeMap<&'static str, f64>,
}

/// An estimate with its 95% confidence interval. Unknown values, such as the interval of a single
/// replication, are `null`.
#[derive(Clone, Debug, Serialize)]
struct MetricJson {
    unit: &'static str,
    mean: Option<f64>,
    ci_low: Option<f64>,
    ci_high: Option<f64>,
    /// Present if the end of the runs makes `mean` a lower bound. There is then no interval.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    censored: bool,
}

impl MetricJson {
    fn new(unit: &'static str, estimate: Option<Interval>) -> Self {
        Self {
            unit,
            mean: estimate.map(|estimate| estimate.mean),
            ci_low: estimate.as_ref().and_then(Interval::low),
            ci_high: estimate.as_ref().and_then(Interval::high),
            censored: estimate.is_some_and(|estimate| estimate.is_lower_bound),
        }
    }
}

impl PointJson {
    /// Collects the given metrics of a point.
    pub fn new(point: &Point, metrics: &[&Metric]) -> Self {
        let entry = |&metric: &&Metric| {
            let json = MetricJson::new(metric.unit, point.estimate(metric));
            (metric.name, json)
        };
        let bound = point.lower_bound();
        let bounded = |metric: &'static Metric| Some((metric.name, bound?.value_ms(metric)?));
        Self {
            lower_bound: LowerBound::metrics()
                .into_iter()
                .filter_map(bounded)
                .collect(),
            verdict: point.verdict(),
            slo: point.judge().verdict,
            too_short: point.too_short(),
            duration_s: seconds(point.study.duration_ns),
            suggested_duration_s: point.suggested_duration_ns().map(seconds),
            metrics: metrics.iter().map(entry).collect(),
        }
    }
}

/// Returns the verdict and all metrics of a point, as the last line of an animation has them.
pub fn with_all_metrics(point: &Point) -> Value {
    to_value(&PointJson::new(point, &METRICS.iter().collect::<Vec<_>>()))
}
