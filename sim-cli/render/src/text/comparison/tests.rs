//! Tests of the wording of comparisons, on invented results.

use lbsim_analysis::comparison::fixtures::{add_latency_goal, results_from_csv};
use lbsim_analysis::comparison::{compare, comparison_key};
use serde_json::json;
use sim_core::metrics::Results;

use super::*;
use crate::json::comparison::ComparisonsJson;

/// Five replications of several policies in two settings.
///
/// - `fast` is 10 ms below `slow` in each pair of runs, though both vary by far more than that.
/// - `twin` differs from `fast` only by chance in the first setting.
/// - `hasty` is faster than `fast`, but fails more requests.
/// - `drowned` has the lowest latency, but no steady state.
const RUNS: &str = include_str!("runs.csv");

fn compare_p99<'r>(results: &'r Results, by: &str) -> Comparison<'r> {
    compare(results, by, RankingMetric::default()).expect("the key varies")
}

#[test]
fn details_match_the_snapshot() {
    let results = results_from_csv(RUNS);
    let text = details(&compare_p99(&results, POLICY_KEY), &[]);
    insta::assert_snapshot!("rankings", text);
    let text = details(&compare_p99(&results, "heartbeat.interval"), &[]);
    assert!(
        text.contains("policy = fast: exactly the same for heartbeat.interval = 20ms, 100ms"),
        "{text}"
    );
    assert!(comparison_key(&results, Some("gossip.fanout")).is_err());
}

#[test]
fn json_has_the_leaders_and_the_standings() {
    let results = results_from_csv(RUNS);
    let comparisons = ["latency_ms_p99", "success_rate"].map(|name| {
        let ranked_on = parse_ranking_metric(name, &Scenario::default()).expect(name);
        compare(&results, POLICY_KEY, ranked_on).expect("the policy varies")
    });
    let object = json!(ComparisonsJson::new(POLICY_KEY, &comparisons));
    assert_eq!(object["metrics"][0]["better"], "less");
    let [latency, success] = [0, 1].map(|metric| &object["metrics"][metric]["settings"][0]);
    assert_eq!(latency["leaders"], json!(["fast", "twin"]));
    let reduction = latency["alternatives"][0]["variance_reduction"].as_f64();
    assert!(reduction.is_some_and(|reduction| reduction > 1e4));
    assert_eq!(
        [0, 1, 2, 3, 4].map(|index| latency["alternatives"][index]["finding"].clone()),
        ["worse", "best", "no_difference", "not_ranked", "costly"]
    );
    // A success rate can be compared without a steady state, so `drowned` is a leader here.
    assert_eq!(success["alternatives"][4]["finding"], "worse");
    assert_eq!(success["leaders"].as_array().map(Vec::len), Some(4));
}

#[test]
fn violations_are_listed_with_their_values() {
    let results = results_from_csv(
        "policy,success_rate,false_failures_total,detection_ms_mean\n\
         a,0.92,7,9\na,0.921,8,9.1\na,0.922,9,9.2\nb,0.99,0,10\nb,0.99,0,10.1\nb,0.99,0,10.2\n",
    );
    let ranked_on = parse_ranking_metric("detection_ms_mean", &Scenario::default());
    let comparison = compare(&results, POLICY_KEY, ranked_on.expect("the metric exists"));
    assert_eq!(
        violations(&comparison.expect("the policy varies").settings[0].alternatives[0]),
        "answers 92.1 % instead of 99.0 % and gives 8 false alarms instead of 0"
    );
}

#[test]
fn small_differences_are_not_shown_as_zero() {
    for (difference, expected) in [
        (None, ""),
        (Some(0.0), ""),
        (Some(-0.04), " (by less than 0.1 %)"),
        (Some(3.26), " (+3.3 %)"),
    ] {
        assert_eq!(percent_suffix(difference), expected);
    }
}

/// Each string is a setting, and names the alternatives that are tied for the lowest latency in it.
#[test]
fn alternatives_with_equally_many_wins_are_listed_together() {
    for (settings, expected) in [
        (
            &["ab", "ab"][..],
            "p = a and b are best in both settings; where several are best",
        ),
        (
            &["ab", "ab", "abc"],
            "p = a and b are best in all 3 settings, c in 1; where",
        ),
        (&["a", "a", "b"], "p = a is best in 2 of 3 settings, b in 1"),
    ] {
        let mut csv = "n,p,policy,success_rate,latency_ms_p99\n".to_owned();
        for (n, fastest) in settings.iter().enumerate() {
            for p in ["a", "b", "c"] {
                let p99_ms = if fastest.contains(p) { 10 } else { 20 + 10 * n };
                for run in 0..3 {
                    let _ = writeln!(csv, "{n},{p},random,1,{}", p99_ms + run);
                }
            }
        }
        let text = summary(&compare_p99(&results_from_csv(&csv), "p"), 0);
        assert!(
            text.starts_with(&format!("latency_ms_p99: {expected}")),
            "{text}"
        );
    }
}

/// With one replication there are no confidence intervals, but the guardrail still applies.
#[test]
fn an_alternative_that_fails_more_requests_is_not_a_leader() {
    let results = results_from_csv(
        "servers.0.backlog,policy,success_rate,latency_ms_p99\n0,a,0.29,20\n9,a,1,10\n0,b,1,10\n9,b,1,20\n",
    );
    let text = summary(&compare_p99(&results, "servers.0.backlog"), 0);
    let headline = "latency_ms_p99: servers.0.backlog = 9 is best in both settings, 0 in 1";
    assert!(text.starts_with(headline), "{text}");
}

/// The more requests a policy refuses here, the lower its latency.
#[test]
fn under_overload_the_headline_names_the_most_reliable_policies() {
    let results = results_from_csv(
        "policy,offered_load,arrived,ok,success_rate,latency_ms_p99\n\
         a,2,1000,80,0.08,100\nb,2,1000,784,0.784,300\nc,2,1000,785,0.785,301\n",
    );
    let text = summary(&compare_p99(&results, POLICY_KEY), 0);
    let headline = "latency_ms_p99: b, c answer most requests; a answers 8 % instead of 78 % (uncertain); \
                    latency_ms_p99 cannot be compared: ";
    assert!(text.starts_with(headline), "{text}");
}

/// Policy `a` has a success rate of 99.7%. The three runs in `SLOW` vary so much that no difference
/// from them is significant.
#[test]
fn a_far_better_time_outweighs_only_a_minor_loss() {
    const SLOW: [u32; 3] = [1_000, 9_000, 50_000];
    for (a, b, success_rates, expected) in [
        (
            SLOW,
            [900; 3],
            [0.997, 0.997, 0.991],
            "b is best, though b answers 99.50 % instead of 99.70 % (uncertain); a is probably slower (+",
        ),
        (
            SLOW,
            [900; 3],
            [0.997, 0.997, 0.1],
            "a is best; b is probably faster (-95.5 %), but answers",
        ),
        (
            SLOW,
            [900; 3],
            [0.97; 3],
            "a is best; b is probably faster (-95.5 %), but answers",
        ),
        (
            SLOW,
            [9_000; 3],
            [0.995; 3],
            "a is best; b is probably faster (-55.0 %), but answers",
        ),
        (
            [900; 3],
            SLOW,
            [0.995; 3],
            "a is best; b is probably slower (+2122.2 %), and answers",
        ),
        (
            SLOW,
            [19_000; 3],
            [0.995; 3],
            "a is best; b is as fast, but answers",
        ),
    ] {
        let a = a.map(|ms| format!("a,0.997,{ms}\n")).concat();
        let b = [0, 1, 2]
            .map(|run| format!("b,{},{}\n", success_rates[run], b[run]))
            .concat();
        let results = results_from_csv(&format!("policy,success_rate,latency_ms_p99\n{a}{b}"));
        let comparison = &compare_p99(&results, POLICY_KEY);
        let text = summary(comparison, 0);
        assert!(
            text.starts_with(&format!("latency_ms_p99: {expected}")),
            "{text}"
        );
        let leaders = comparison.settings[0].leaders();
        assert!(
            leaders.len() == 1 && expected.starts_with(&leaders[0].name),
            "{text}"
        );
    }
}

/// Each run has 100 requests, of which 100, 100, 90 and 50 meet the goal.
#[test]
fn a_latency_goal_determines_the_capacity_limit() {
    for (key, values, expected) in [
        (
            "servers.0.count",
            [12, 8, 6, 4],
            "servers.0.count = 8 is enough while nothing fails: 163; 6, 4 miss the goal of 500 ms: with 6 it",
        ),
        (
            "requests.0.closed_loop.clients",
            [20, 50, 100, 200],
            "keeps the goal up to requests.0.closed_loop.clients = 50: 163; 100, 200 miss the goal of 500 ms",
        ),
        (
            "nodes.count",
            [1, 2, 3, 4],
            "; 3, 4 miss the goal of 500 ms",
        ),
    ] {
        let rows = values
            .iter()
            .zip(["100,36", "100,163", "90,1259", "50,3589"]);
        let rows = rows.map(|(value, metrics)| format!("{value},a,100,100,{metrics}\n"));
        let rows = rows.collect::<Vec<_>>().concat();
        let mut results = results_from_csv(&format!(
            "{key},policy,arrived,ok,goodput_per_s,latency_ms_p99\n{rows}"
        ));
        add_latency_goal(&mut results);
        let text = summary(&compare_p99(&results, key), 0);
        assert!(text.contains(expected), "{text}");
        // The limit is the same if only one value meets the goal.
        results.points.remove(0);
        let text = summary(&compare_p99(&results, key), 0);
        assert!(text.contains(expected), "{text}");
    }
}
