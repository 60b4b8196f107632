//! Converts a run of the format 0, which stored many values by their position.

use serde_json::{Map, Value};

use super::NAMES;

/// Returns the run in `json` in the format 1, or `None` if it is not a run of the format 0.
pub(in crate::store) fn upgrade_run(json: &str) -> Option<Value> {
    let mut run: Map<String, Value> = serde_json::from_str(json).ok()?;
    if run.insert("format".to_owned(), 1.into()).is_some() {
        return None;
    }
    // The details mirror the structs of the engine that wrote them.
    run.remove("details");
    run.remove("engine");

    let mut run = Value::Object(run);
    if let Some(metrics) = run.pointer_mut("/outcome/Ok") {
        name_metrics(metrics)?;
    }
    for pointer in ["/timeline", "/outcome/Ok/incident/timeline"] {
        if let Some(Value::Object(timeline)) = run.pointer_mut(pointer)
            && let Some(interval_ns) = timeline.remove("bin_ns")
        {
            timeline.insert("interval_ns".to_owned(), interval_ns);
        }
    }
    Some(run)
}

/// Names the values of a `RunMetrics`, and those of its kinds of requests.
fn name_metrics(metrics: &mut Value) -> Option<()> {
    name_values(metrics.get_mut("metrics")?, &NAMES.metrics)?;
    name_values(metrics.get_mut("histograms")?, &NAMES.histograms)?;

    let counts = metrics.get_mut("event_counts")?;
    let mut counters = NAMES.counters.clone();
    if counts.as_array()?.len() < counters.len() {
        counters.retain(|name| !NAMES.later_counters.contains(name));
    }
    name_values(counts, &counters)?;

    for pointer in ["/lasting_outcomes/by_outcome", "/retried_tries/by_outcome"] {
        if let Some(outcomes) = metrics.pointer_mut(pointer) {
            name_values(outcomes, &NAMES.outcomes)?;
        }
    }
    metrics
        .get_mut("kinds")?
        .as_array_mut()?
        .iter_mut()
        .try_for_each(name_metrics)
}

/// Turns a `list` with one value for each of `names` into a map, without the unknown values.
fn name_values(list: &mut Value, names: &[String]) -> Option<()> {
    let values = std::mem::take(list.as_array_mut()?);
    if values.len() != names.len() {
        return None;
    }
    let known = names
        .iter()
        .cloned()
        .zip(values)
        .filter(|(_, value)| !value.is_null());
    *list = Value::Object(known.collect());
    Some(())
}
