//! Tests that `adaptive` stays close to the best established policy on every kind of server.

use std::path::Path;

use bench_harness::fleets::{self, Comparison, MAX_RATIO, TUNING_SEEDS};
use lbsim_runner::execute::Executor;
use lbsim_runner::files;
use lbsim_study::Study;

/// The p99 ratio in the case `one-very-fast`. `adaptive` does not prefer a server that is eight
/// times as fast, because it cannot tell it from one that returns wrong responses.
const ONE_VERY_FAST_RATIO: f64 = 8.0;

/// Reads the scenarios in a directory of `data/fleets`.
fn read_cases(directory: &str) -> Vec<Study> {
    let fleets = Path::new(env!("CARGO_MANIFEST_DIR")).join("../data/fleets");
    let paths = files::list(&fleets.join(directory)).unwrap();
    assert!(!paths.is_empty());
    let read = |path| parse(&std::fs::read_to_string(path).unwrap());
    paths.iter().map(read).collect()
}

fn parse(text: &str) -> Study {
    Study::parse(text, &[], &|_| unreachable!()).unwrap()
}

fn simulate(scenario: Study) -> Comparison {
    let comparisons = fleets::compare(vec![scenario], &Executor::new(None), None);
    comparisons.unwrap().unwrap().remove(0)
}

/// Simulates each scenario, and fails if `adaptive` misses a target that holds for all fleets.
fn assert_close_to_best(scenarios: Vec<Study>) {
    let mut misses = Vec::new();
    for scenario in scenarios {
        let name = scenario.name.clone();
        let max_ratio = if name == "one-very-fast" {
            ONE_VERY_FAST_RATIO
        } else {
            MAX_RATIO
        };
        let comparison = simulate(scenario);
        let score = comparison.score("adaptive").unwrap();
        let is_slow = comparison.p99_ratio(score) > Some(max_ratio);
        if is_slow || comparison.error_ratio(score) > 1.0 {
            misses.push(format!("{name}: {:?}", comparison.scores));
        }
    }
    assert!(misses.is_empty(), "{}", misses.join("\n"));
}

/// The sample is the first fleet of each kind of server.
#[test]
fn adaptive_is_close_to_the_best_rival_on_generated_fleets() {
    let (mut kinds, mut scenarios) = (Vec::new(), Vec::new());
    for fleet in TUNING_SEEDS.map(fleets::generate) {
        if !kinds.contains(&fleet.traits.kind) {
            kinds.push(fleet.traits.kind);
            scenarios.push(fleet.scenario(&["adaptive"], 1).unwrap());
        }
    }
    assert_close_to_best(scenarios);
}

/// An earlier version lost in each of these. To save time, a file names only the best rival.
#[test]
fn adaptive_is_close_to_the_best_rival_on_the_regression_cases() {
    assert_close_to_best(read_cases("cases"));
}

#[test]
fn adaptive_does_no_harm_where_an_earlier_version_did() {
    for scenario in read_cases("harm") {
        let (name, comparison) = (scenario.name.clone(), simulate(scenario));
        assert!(comparison.score("least_request").is_some(), "{name}");
        let score = comparison.score("adaptive").unwrap();
        assert!(!comparison.is_harmed(score), "{name}: {comparison:?}");
    }
}

#[test]
fn errors_on_all_servers_cost_adaptive_little_latency() {
    let text = include_str!("../../../data/fleets/cases/errors-everywhere.toml");
    let scores = simulate(parse(text)).scores;
    assert!(scores[0].mean_ms < 1.15 * scores[1].mean_ms, "{scores:?}");
}

#[test]
fn a_wrong_response_counts_as_an_error() {
    let text = include_str!("../../../data/fleets/harm/fast-wrong-of-three.toml");
    let scores = simulate(parse(&text.replace("adaptive", "round_robin"))).scores;
    assert!((0.33..0.337).contains(&scores[0].error_rate), "{scores:?}");
}
