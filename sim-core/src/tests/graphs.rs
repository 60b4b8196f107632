//! Checks service graphs against the exact values in `graphs.toml`.

use rayon::prelude::*;
use toml::{Table, Value};

use super::{assert_round_trips, is_campaign, is_chosen};
use crate::config::Scenario;
use crate::engine::simulation::{Options, simulate};
use crate::metrics::MetricId;
use crate::metrics::edges::EdgeMetric;
use crate::metrics::results::{MetricIndex, RunMetrics};
use crate::settings;
use crate::util::statistics::{CONFIDENCE, Interval, mean_interval};

/// A mean may miss its exact value by this many half-widths of its 95% confidence interval. With
/// six replications, a correct value fails with a probability of 0.4%.
const HALF_WIDTHS: f64 = 2.0;
/// The largest relative error that may pass because of noise, in a quick run and in a campaign.
const MAX_NOISE: [f64; 2] = [0.3, 0.1];

fn run(scenario: &Scenario, replication: u32) -> RunMetrics {
    let result = simulate(scenario, 0, replication, Options::default(), &|_| {});
    RunMetrics::from_result(scenario, &result.expect("no trace"))
}

/// Estimates the metric with this name, as the top of `graphs.toml` describes it.
fn estimate(scenario: &Scenario, runs: &[RunMetrics], name: &str) -> Option<Interval> {
    let (scope, metric) = name.split_once('.').unwrap_or_default();
    if let Some((caller, callee)) = scope.split_once('>') {
        let edge = scenario.edges().iter().position(|edge| {
            [edge.caller, edge.callee].map(|end| scenario.service_name(end)) == [caller, callee]
        });
        let metric = EdgeMetric::ALL
            .into_iter()
            .find(|other| other.name() == metric);
        let values = runs
            .iter()
            .filter_map(|run| run.edges[edge?].value(metric?));
        return mean_interval(&values.collect::<Vec<_>>(), CONFIDENCE);
    }
    if metric != "attempts" {
        return MetricIndex::from_name(scenario, name)?.estimate(runs.iter());
    }
    let index = scenario.dependency_index(scope)?;
    let attempts = runs.iter().map(|front| {
        let attempts = front.scoped[index].value(MetricId::Picks)?;
        Some(attempts / front.value(MetricId::Arrived)?)
    });
    mean_interval(&attempts.collect::<Option<Vec<_>>>()?, CONFIDENCE)
}

/// Runs one case, and returns a line for each metric that is wrong.
fn check(name: &str, mut case: Table) -> Vec<String> {
    let exact = case.remove("exact").expect("a case has exact values");
    if let Some(duration) = case.remove("quick").filter(|_| !is_campaign()) {
        case.insert("duration".to_owned(), duration);
    }
    let scenario = Scenario::parse(&case.to_string(), &[], &|_| Err(String::new()));
    let scenario = scenario.unwrap_or_else(|errors| panic!("{name}: {errors:#?}"));
    assert_round_trips(&scenario);
    let replications = case["replications"].as_integer().expect("a count") as u32;
    let runs: Vec<_> = (0..replications).map(|it| run(&scenario, it)).collect();
    let check_metric = |(metric, row): (&String, &Value)| {
        let [exact, tolerance]: [f64; 2] = row.clone().try_into().expect("two numbers");
        let actual =
            estimate(&scenario, &runs, metric).unwrap_or_else(|| panic!("{name}: no {metric}"));
        let noise = HALF_WIDTHS * actual.half_width.unwrap_or(0.0) / exact;
        let allowed = noise
            .min(MAX_NOISE[usize::from(is_campaign())])
            .max(tolerance);
        let is_right = (actual.mean / exact - 1.0).abs() <= allowed;
        (!is_right).then(|| format!("{name}: {metric} is {actual:?}, not {exact}"))
    };
    let rows = exact.as_table().expect("a table").iter();
    rows.filter_map(check_metric).collect()
}

#[test]
fn service_graphs_agree_with_exact_values() {
    let mut cases: Table = include_str!("graphs.toml").parse().expect("TOML");
    let base = cases.remove("base").expect("a base scenario");
    let table = |value: &Value| value.as_table().expect("a table").clone();
    let cases: Vec<_> = cases.iter().filter(|(name, _)| is_chosen(name)).collect();
    let failures: Vec<String> = cases
        .into_par_iter()
        .with_max_len(1)
        .flat_map_iter(|(name, changes)| {
            let mut case = settings::Value::from(&base);
            case.merge(&changes.into());
            check(name, table(&(&case).into()))
        })
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
