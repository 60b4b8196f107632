//! The results of one policy in one setting.

use std::collections::BTreeMap;

use bench_harness::json::to_value;
use serde::Serialize;
use serde_json::Value;
use sim_core::metrics::stability::Verdict;
use sim_core::metrics::{METRICS, Metric, Point};
use sim_core::util::statistics::Interval;

use crate::text::diagnosis;

/// The verdict and the metrics of a point.
#[derive(Clone, Debug, Serialize)]
pub struct PointJson {
    /// `null` if all runs failed.
    verdict: Option<Verdict>,
    /// The verdict with its cause, in words.
    status: String,
    metrics: BTreeMap<&'static str, MetricJson>,
    /// The results of each dependency, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    dependencies: BTreeMap<String, Self>,
}

/// A mean with its 95% confidence interval. Unknown values, such as the interval of a single
/// replication, are `null`.
#[derive(Clone, Debug, Serialize)]
struct MetricJson {
    unit: &'static str,
    mean: Option<f64>,
    ci_low: Option<f64>,
    ci_high: Option<f64>,
}

impl PointJson {
    /// Collects the given metrics of a point and of its dependencies.
    pub fn new(point: &Point, metrics: &[&Metric]) -> Self {
        let entry = |&metric: &&Metric| {
            let estimate = point.estimate(metric);
            let json = MetricJson {
                unit: metric.unit,
                mean: estimate.map(|estimate| estimate.mean),
                ci_low: estimate.as_ref().and_then(Interval::low),
                ci_high: estimate.as_ref().and_then(Interval::high),
            };
            (metric.name, json)
        };
        let dependencies = point.scenario.dependencies.iter().zip(point.dependencies());
        Self {
            verdict: point.verdict(),
            status: diagnosis::status(point),
            metrics: metrics.iter().map(entry).collect(),
            dependencies: dependencies
                .map(|(dependency, point)| (dependency.name.clone(), Self::new(&point, metrics)))
                .collect(),
        }
    }
}

/// Returns the verdict and all metrics of a point, as the last line of an animation has them.
pub fn with_all_metrics(point: &Point) -> Value {
    to_value(&PointJson::new(point, &METRICS.iter().collect::<Vec<_>>()))
}
