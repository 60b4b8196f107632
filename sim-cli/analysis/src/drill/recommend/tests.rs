//! Checks which changes are recommended, given invented results.

use sim_core::config::Scenario;
use sim_core::util::time::MILLISECOND;

use super::*;
use crate::drill::fixtures::{
    Metrics, candidate, change, replaying, test_result, with_errors, with_fake_simulator,
};

/// Returns the names of the recommendations among the changes `a` and `b`. Each row is a test, with
/// its error rate for the current configuration, for `a` and for `b`.
fn select(rows: &[[f64; 3]], a: Change) -> String {
    let to_result =
        |&[current, a, b]: &[f64; 3]| test_result(with_errors(current), [a, b].map(with_errors));
    let mut results: Suite<TestResult> = rows.iter().map(to_result).collect();
    let recommendations = select_recommendations(vec![a, change("b")], &mut results);
    assert_eq!(results.baseline.with_changes.len(), recommendations.len());
    let names = recommendations.into_iter().map(|best| best.change.name);
    names.collect()
}

#[test]
fn a_recommendation_helps_somewhere_and_makes_no_passing_test_fail() {
    for (rows, expected) in [
        (&[[0.3, 0.0, 0.1]][..], "ab"),
        (&[[0.3, 0.1, 0.0]], "ba"),
        (&[[0.3, 0.0, 0.151]], "a"),
        (&[[0.3, 0.0, 0.1], [0.0, 0.0101, 0.0099]], "b"),
        // A test that fails already may get worse.
        (&[[0.3, 0.0, 0.3], [0.02, 0.1, 0.02]], "a"),
    ] {
        assert_eq!(select(rows, change("a")), expected, "{rows:?}");
    }
}

#[test]
fn the_replay_penalty_applies_to_the_final_order() {
    assert_eq!(select(&[[0.9, 0.1, 0.15]], replaying(change("a"))), "ba");
}

#[test]
fn an_outage_does_not_count_for_the_order_but_must_keep_passing() {
    let order = |current, with_a| {
        let mut outage = test_result(with_errors(current), [with_a, current].map(with_errors));
        outage.current.unavoidable_error_rate = 0.5;
        let fixable = test_result(with_errors(0.3), [0.0, 0.1].map(with_errors));
        let mut results = Suite::from_iter([fixable, outage]);
        let recommendations = select_recommendations(vec![change("a"), change("b")], &mut results);
        let names = recommendations.into_iter().map(|best| best.change.name);
        names.collect::<String>()
    };
    assert_eq!(order(0.2, 0.9), "ab");
    assert_eq!(order(0.0, 0.9), "b");
}

/// The changes that [`search_with`] offers. Each sets one key that the fake simulator can read
/// back.
const CHANGES: [(&str, &str); 2] = [
    ("a", "workload.retries.connect_timeout = '7ms'"),
    ("b", "workload.retries.max = 7"),
];

/// Runs the whole search on a baseline and two tests, and returns the names of the recommendations.
///
/// `error_rates` has one row per test. Its columns are the current configuration, `a`, `b`, and
/// both changes together.
fn search_with(error_rates: [[f64; 4]; 2]) -> Vec<String> {
    let model = |scenario: &Scenario, _| {
        let retries = scenario.balancer(0).attempts.retries;
        let has_a = retries.connect_timeout_ns == Some(7 * MILLISECOND);
        let column = usize::from(has_a) + 2 * usize::from(retries.max == 7);
        // The seed identifies the test.
        let row = error_rates.get(scenario.seed as usize);
        Metrics::errors(row.map_or(0.0, |row| row[column]))
    };
    with_fake_simulator(&[], &model, |target| {
        let tests = ["9", "0", "1"].map(|seed| FailureTest {
            settings: vec![("seed".to_owned(), seed.to_owned())],
            ..target.baseline().clone()
        });
        let changes = CHANGES.map(|(name, settings)| Change {
            settings: settings.parse().expect(settings),
            ..change(name)
        });
        let (runner, mut results) =
            Runner::evaluate_current(target, &tests.iter().collect(), None).expect("results");
        let recommendations = search(&runner, &mut results, &changes).expect("results");
        let names = recommendations.into_iter().map(|best| best.change.name);
        names.collect()
    })
}

#[test]
fn the_search_applies_each_of_its_rules() {
    let only_a_fixes = [0.6, 0.0, 0.6, 0.0];
    for (rule, error_rates, expected) in [
        ("a fix is recommended", [only_a_fixes, [0.0; 4]], &["a"][..]),
        (
            "a fix must not make a passing test fail",
            [only_a_fixes, [0.0, 0.1, 0.0, 0.1]],
            &[],
        ),
        (
            "a second change can compensate",
            [only_a_fixes, [0.0, 0.1, 0.0, 0.004]],
            &["a  +  b"],
        ),
        (
            "a compensation must leave a negligible impact",
            [only_a_fixes, [0.0, 0.1, 0.0, 0.006]],
            &[],
        ),
        (
            "a failing test may get somewhat worse",
            [only_a_fixes, [0.1, 0.299, 0.1, 0.299]],
            &["a"],
        ),
        (
            "a failing test must not get much worse",
            [only_a_fixes, [0.1, 0.301, 0.1, 0.301]],
            &[],
        ),
        (
            "two partial fixes are combined",
            [only_a_fixes, [0.5, 0.5, 0.0, 0.0]],
            &["a  +  b", "a"],
        ),
    ] {
        assert_eq!(search_with(error_rates), expected, "{rule}");
    }
}

#[test]
fn a_change_is_only_screened_while_it_can_be_among_the_best() {
    let impacts = [
        ("a", [0.0, 0.9]),
        ("b", [0.1, 0.0]),
        ("c", [0.1, 0.1]),
        ("d", [0.25, 0.05]),
        ("e", [0.4, 0.0]),
    ];
    let screen = |changes: Vec<Change>| {
        assert!(changes.iter().all(|change| change.name != "e"));
        let requested = impacts
            .iter()
            .filter(|(name, _)| changes.iter().any(|change| change.name == *name));
        Ok(requested.map(|(name, all)| candidate(name, all)).collect())
    };
    let lower_bounds = impacts.map(|(name, all)| candidate(name, &all[..1]));
    let leading = leading_candidates(lower_bounds.into_iter().rev().collect(), &screen);
    let names = leading.expect("results").into_iter();
    let names: String = names.map(|candidate| candidate.change.name).collect();
    assert_eq!(names, "bcd");
}

#[test]
fn changes_for_different_tiers_are_combined_while_each_adds_a_clear_gain() {
    let current = candidate("current", &[0.2, 0.4, 0.4]);
    let singles = [
        candidate("a", &[0.02, 0.4, 0.4]),
        candidate("b", &[0.2, 0.01, 0.4]),
        candidate("c", &[0.2, 0.4, 0.38]),
    ];
    let combined = combine_greedily(&singles, &current).expect("a combination");
    assert_eq!(combined.change.name, "b  +  a");
}
