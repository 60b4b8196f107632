//! The results of a run for programs.

use bench_harness::json::point_json;
use lbsim_analysis::assertions::{self, Assertion};
use lbsim_import::trace::SkippedLines;
use serde_json::{Map, Value, json};
use sim_core::base::time::seconds;
use sim_core::config::Scenario;
use sim_core::report::Results;

use crate::text::run as summary;
use lbsim_analysis::comparison::RankingMetric;

/// What `lbsim run --json` prints, and the sentence with which the summary begins.
pub fn json(results: &Results, skipped: &[SkippedLines]) -> Value {
    let mut object = result_json(results, &assertions::evaluate(results), skipped);
    object["text"] = summary::answer(results, RankingMetric::for_results(results, &[]))
        .trim_end()
        .into();
    object
}

/// `verdict` and `metrics` are those of the first policy.
pub fn result_json(results: &Results, checks: &[Assertion], skipped: &[SkippedLines]) -> Value {
    let asked = results.reported();
    let policies = results
        .points
        .iter()
        .map(|point| (&point.policy, point_json(point, &asked)));
    let policies: Vec<(&String, Value)> = policies.collect();
    let Scenario {
        name,
        seed,
        warmup_ns,
        ..
    } = &*results.points[0].scenario;
    let mut object = policies[0].1.clone();
    object["name"] = name.as_str().into();
    object["seed"] = (*seed).into();
    object["replications"] = results.replications().into();
    object["warmup_s"] = seconds(*warmup_ns).into();
    object["warmup_found"] = results.points[0].is_settled.is_some().into();
    object["warmup_too_short_for"] = json!(summary::unsettled(results));
    object["expect"] = json!(checks);
    let policies = policies
        .into_iter()
        .map(|(policy, value)| (policy.clone(), value));
    object["policies"] = policies.collect::<Map<_, _>>().into();
    if !skipped.is_empty() {
        object["traces"] = json!(skipped);
    }
    object
}
