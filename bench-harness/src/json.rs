//! Results as JSON. `null` stands for unknown values, such as the interval of a single replication.

use serde_json::{Map, Value, json};
use sim_core::base::statistics::Interval;
use sim_core::report::columns::Metric;
use sim_core::report::results::Point;

/// The verdict on a point, and these metrics of it and of its fleets behind.
pub fn point_json(point: &Point, asked: &[&Metric]) -> Value {
    let metrics = asked.iter().map(|metric| {
        let interval = point.estimate(*metric);
        let values = json!({
            "unit": metric.unit,
            "mean": interval.map(|interval| interval.mean),
            "ci_low": interval.as_ref().and_then(Interval::low),
            "ci_high": interval.as_ref().and_then(Interval::high),
        });
        (metric.name.to_owned(), values)
    });
    let mut object = json!({
        "verdict": point.verdict().map(|verdict| verdict.to_string()),
        "status": point.status(),
        "metrics": metrics.collect::<Map<_, _>>(),
    });
    let fleets = point.scenario.behind.iter().zip(point.behind());
    let fleets = fleets.map(|(fleet, point)| (fleet.name.clone(), point_json(&point, asked)));
    let fleets: Map<String, Value> = fleets.collect();
    if !fleets.is_empty() {
        object["fleets"] = fleets.into();
    }
    object
}
