//! Reads earlier formats as the current one. A migration works in memory, and changes no file.
//!
//! The format 0 is that of the release 0.1.0, which has two builds: the commits edbda7801 and fafc9ee98.
//! It stored no scenarios, so [`plan`] reconstructs them. Its time series are not read, and stay in the CSV files.
//! The format 1 is that of the release 0.2.0, and differs from the current one only in the meaning of its inputs, and
//! in the fields that a stored scenario lacks.

mod defaults;
mod plan;
mod run;
mod start_up;

use std::path::Path;
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::{Value, json};
use sim_core::config::CustomPolicy;

pub(super) use self::run::upgrade_run;
use super::manifest::Manifest;
use super::stored_plan::StoredPlan;
use crate::plan::identity::Build;
use crate::sweep::Inputs;
use crate::util::digest::digest;
use crate::util::error::StoreError;

/// The engine of the commit edbda7801.
const FIRST_ENGINE: &str = "0.1.0 b6412a718e3a78f0";
/// The engine of the commit fafc9ee98.
const SECOND_ENGINE: &str = "0.1.0 986967d2262086be";

/// The content of `names.toml`.
#[derive(Deserialize)]
struct Names {
    metrics: Vec<String>,
    counters: Vec<String>,
    later_counters: Vec<String>,
    outcomes: Vec<String>,
    histograms: Vec<String>,
}

static NAMES: LazyLock<Names> =
    LazyLock::new(|| toml::from_str(include_str!("names.toml")).expect("valid"));

/// Fills in the commit of a build of 0.1.0, whose version alone does not identify it.
pub(super) fn name_commit(build: &mut Build) {
    let commit = match &*build.engine {
        FIRST_ENGINE => "edbda7801",
        SECOND_ENGINE => "fafc9ee98",
        _ => return,
    };
    build.commit.get_or_insert_with(|| commit.to_owned());
}

/// Returns the plan of `directories`, which have these `manifests` and the same `inputs`.
pub(super) fn read_plan(
    directories: &[&Path],
    manifests: &[Manifest],
    inputs: &Inputs,
    custom: &[CustomPolicy],
) -> Result<StoredPlan, StoreError> {
    for (directory, manifest) in directories.iter().zip(manifests) {
        if manifest.format > 0 {
            return manifest.read_plan(directory);
        }
    }
    plan::reconstruct(directories, manifests, inputs, custom)
}

/// Converts the `inputs` of a manifest with this `format`. Leaves invalid values for the caller to reject.
pub(super) fn upgrade_inputs(mut inputs: Value, format: u32) -> Value {
    if format > 1 || !inputs.is_object() {
        return inputs;
    }

    inputs["is_factor_speed"] = true.into();
    // A slowdown was measured on another scale, on which up to 10% is harmless.
    for summary in list_summaries(&mut inputs) {
        if let Some(slowdown) = summary.pointer_mut("/fleet/slowdown")
            && slowdown.as_f64().is_some_and(|it| it <= 0.1)
        {
            *slowdown = 0.0.into();
        }
    }
    if format > 0 {
        return inputs;
    }

    // Only the first build has these forms.
    if let Some(source) = inputs["source"].as_str() {
        let text = inputs["sweep"].as_str().or(inputs["scenario"].as_str());
        inputs["source"] = if text.is_some_and(|text| digest(text.as_bytes()) == source) {
            json!({ "standard_input": source })
        } else {
            json!({ "file": source })
        };
    }
    list_summaries(&mut inputs).for_each(upgrade_summary);
    inputs
}

fn list_summaries(inputs: &mut Value) -> impl Iterator<Item = &mut Value> {
    let summaries = inputs
        .get_mut("trace_summaries")
        .and_then(Value::as_object_mut);
    summaries.into_iter().flat_map(|all| all.values_mut())
}

/// Adds what the first build did not record about a log, and gives each field one name.
fn upgrade_summary(summary: &mut Value) {
    // The service times of a pool are the logged times without the wait for a worker.
    let has_pool = !summary["fleet"]["workers"].is_null();
    let mean_ns = summary["fleet"]["latency"]["mean_ns"].as_u64();
    let wait_ns = match (mean_ns, summary["mean_service_ns"].as_u64()) {
        (Some(mean_ns), Some(service_ns)) if has_pool => mean_ns.saturating_sub(service_ns),
        _ => 0,
    };
    if let Some(Value::Object(latency)) = summary.pointer_mut("/fleet/latency") {
        latency.entry("wait_ns").or_insert(wait_ns.into());
    }

    let Some(Value::Object(layout)) = summary.get_mut("layout") else {
        return;
    };
    for field in layout.values_mut().filter(|field| field.is_object()) {
        if field["usual_name"].is_string() {
            field["name"] = field["usual_name"].take();
            field["position"] = Value::Null;
        } else if field["is_position"] == true
            && let Some(Ok(number)) = field["name"].as_str().map(str::parse::<usize>)
        {
            field["position"] = json!({ "field": number });
        }
    }
}
