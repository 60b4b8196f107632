//! The JSON form of a point's results, and helpers for writing JSON output.
//!
//! An unknown value, such as the confidence interval of a single replication, is `null`.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;
use sim_core::base::statistics::Interval;
use sim_core::report::columns::Metric;
use sim_core::report::results::Point;

/// The verdict and the metrics of a point.
#[derive(Clone, Debug, Serialize)]
pub struct PointSummary {
    /// The verdict as a single word, or `None` if every run failed.
    verdict: Option<String>,
    /// The verdict with its details.
    status: String,
    metrics: BTreeMap<&'static str, MetricSummary>,
    /// The results of each dependency, by its name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    fleets: BTreeMap<String, Self>,
}

/// The mean of a metric over the replications, and its confidence interval.
#[derive(Clone, Debug, Serialize)]
struct MetricSummary {
    unit: &'static str,
    mean: Option<f64>,
    ci_low: Option<f64>,
    ci_high: Option<f64>,
}

impl PointSummary {
    /// Summarizes the given metrics of a point and of its dependencies.
    pub fn new(point: &Point, metrics: &[&Metric]) -> Self {
        let summarize = |metric: &&Metric| {
            let interval = point.estimate(*metric);
            let summary = MetricSummary {
                unit: metric.unit,
                mean: interval.map(|interval| interval.mean),
                ci_low: interval.as_ref().and_then(Interval::low),
                ci_high: interval.as_ref().and_then(Interval::high),
            };
            (metric.name, summary)
        };
        let dependencies = point.scenario.behind.iter().zip(point.behind());
        Self {
            verdict: point.verdict().map(|verdict| verdict.to_string()),
            status: point.status(),
            metrics: metrics.iter().map(summarize).collect(),
            fleets: dependencies
                .map(|(dependency, point)| (dependency.name.clone(), Self::new(&point, metrics)))
                .collect(),
        }
    }
}

/// Returns the [`PointSummary`] of a point as a JSON value.
pub fn point_json(point: &Point, metrics: &[&Metric]) -> Value {
    to_value(&PointSummary::new(point, metrics))
}

/// Converts output to a JSON value. Its keys are sorted, whatever the order of the struct's fields.
pub fn to_value(output: &impl Serialize) -> Value {
    serde_json::to_value(output).expect("output has only string keys")
}

/// Formats output as one line of JSON with sorted keys, including the line break.
pub fn to_line(output: &impl Serialize) -> String {
    format!("{}\n", to_value(output))
}
