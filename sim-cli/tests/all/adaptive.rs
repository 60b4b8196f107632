//! Tests `adaptive` on the scenarios in which an earlier version lost or did harm.

use std::path::Path;

use lbsim_runner::execute::Executor;
use lbsim_runner::fleets::HARM_BASELINE;
use lbsim_runner::fleets::score::{Comparison, Score};
use lbsim_runner::results::Point;
use lbsim_runner::study::Study;
use sim_core::metrics::MetricId;

use crate::sandbox::{ROOT, files};

/// The p99 ratio that `adaptive` must reach in each case.
const MAX_RATIO: f64 = 1.5;
/// The p99 ratio in the case `one-very-fast`. `adaptive` does not prefer a server that is eight
/// times as fast, because it cannot tell it from one that returns wrong responses.
const ONE_VERY_FAST_RATIO: f64 = 8.0;

fn simulate(text: &str) -> Vec<Point> {
    let scenario = Study::parse(text, &[], &|_| unreachable!()).unwrap();
    let results = lbsim_runner::simulate::simulate(scenario, &Executor::new(None));
    results.unwrap().unwrap().points
}

/// Simulates the scenarios in a directory of `data/fleets`. Returns the name and the scores of each,
/// of which the first is that of `adaptive`.
fn score_cases(directory: &str) -> Vec<(String, Vec<Score>)> {
    let paths = files(&Path::new(ROOT).join("data/fleets").join(directory));
    assert!(!paths.is_empty());
    let score = |path| {
        let points = simulate(&std::fs::read_to_string(path).unwrap());
        assert_eq!(points[0].policy, "adaptive");
        let scores = points.iter().map(Point::score).collect();
        (points[0].scenario.name.clone(), scores)
    };
    paths.iter().map(score).collect()
}

/// To save time, a file names only the best rival.
#[test]
fn adaptive_is_close_to_the_best_rival_on_the_regression_cases() {
    for (name, scores) in score_cases("cases") {
        let max_ratio = if name == "one-very-fast" {
            ONE_VERY_FAST_RATIO
        } else {
            MAX_RATIO
        };
        let comparison = Comparison::new(&scores[0], &scores);
        let is_slow = comparison.p99_ratio() > Some(max_ratio);
        assert!(
            !is_slow && !comparison.has_more_errors(),
            "{name}: {scores:?}"
        );
    }
}

#[test]
fn adaptive_does_no_harm_where_an_earlier_version_did() {
    for (name, scores) in score_cases("harm") {
        assert!(scores.iter().any(|it| it.policy == HARM_BASELINE), "{name}");
        let comparison = Comparison::new(&scores[0], &scores);
        assert!(!comparison.is_harmed, "{name}: {scores:?}");
    }
}

#[test]
fn errors_on_all_servers_cost_adaptive_little_latency() {
    let points = simulate(include_str!(
        "../../../data/fleets/cases/errors-everywhere.toml"
    ));
    let [adaptive, rival] = [0, 1].map(|it| points[it].mean(MetricId::LatencyMsMean).unwrap());
    assert!(adaptive < 1.15 * rival, "{adaptive} against {rival}");
}

#[test]
fn a_wrong_response_counts_as_an_error() {
    let text = include_str!("../../../data/fleets/harm/fast-wrong-of-three.toml");
    let score = simulate(&text.replace("adaptive", "round_robin"))[0].score();
    assert!((0.33..0.337).contains(&score.error_rate), "{score:?}");
}
