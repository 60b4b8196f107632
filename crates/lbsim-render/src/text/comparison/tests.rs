//! Tests of the wording of comparisons, on invented results.

use lbsim_analysis::comparison::fixtures::results_from_csv;
use lbsim_analysis::comparison::{compare, comparison_key};
use lbsim_runner::results::Results;
use serde_json::json;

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

/// Formats the conclusion of comparing the values of `by` on the p99 latency.
fn conclusion(results: &Results, by: &str) -> String {
    format!("{}\n", conclude(&compare_p99(results, by)))
}

#[test]
fn screens_match_their_snapshots() {
    let results = results_from_csv(RUNS);
    for (name, by) in [
        ("rankings", POLICY_KEY),
        ("by_interval", "heartbeat.interval"),
    ] {
        let text = screen(&compare_p99(&results, by), &[]);
        insta::assert_snapshot!(name, format::style::plain(&text));
    }
    assert!(comparison_key(&results, Some("gossip.fanout")).is_err());
}

#[test]
fn the_legend_explains_intervals_only_if_there_are_any() {
    for (rows, lines) in [
        ("a±,1,10\nb,1,20\n", 0),
        ("a,1,10\na,1,11\nb,1,20\nb,1,22\n", 2),
    ] {
        let results = results_from_csv(&format!("policy,success_rate,latency_ms_p99\n{rows}"));
        assert_eq!(legend(&compare_p99(&results, POLICY_KEY)).len(), lines);
    }
}

#[test]
fn json_has_the_leaders_and_the_standings() {
    let results = results_from_csv(RUNS);
    let comparisons = ["latency_ms_p99", "success_rate"].map(|name| {
        let ranked_on = parse_ranking_metric(name, &Model::default()).expect(name);
        compare(&results, POLICY_KEY, ranked_on).expect("the policy varies")
    });
    let object = json!(ComparisonsJson::new(POLICY_KEY, &comparisons));
    assert_eq!(object["metrics"][0]["better"], "less");
    let [latency, success] = [0, 1].map(|metric| &object["metrics"][metric]["settings"][0]);
    assert_eq!(latency["leaders"], json!(["fast", "twin", "slow"]));
    let reduction = latency["alternatives"][0]["variance_reduction"].as_f64();
    assert!(reduction.is_some_and(|reduction| reduction > 1e4));
    assert_eq!(
        [0, 1, 2, 3, 4].map(|index| latency["alternatives"][index]["finding"].clone()),
        ["tied", "best", "tied", "not_ranked", "costly"]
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
    let ranked_on = parse_ranking_metric("detection_ms_mean", &Model::default());
    let comparison = compare(&results, POLICY_KEY, ranked_on.expect("the metric exists"));
    assert_eq!(
        violations(&comparison.expect("the policy varies").settings[0].alternatives[0]),
        "7.9% errors instead of 1% and 8 false alarms instead of 0"
    );
}

/// Each string is a setting, and names the alternatives that are tied for the lowest latency in it.
#[test]
fn alternatives_with_equally_many_wins_are_listed_together() {
    let texts = [&["ab", "ab"][..], &["ab", "ab", "abc"], &["a", "a", "b"]].map(|settings| {
        let mut csv = "n,p,policy,success_rate,latency_ms_p99\n".to_owned();
        for (n, fastest) in settings.iter().enumerate() {
            for p in ["a", "b", "c"] {
                let p99_ms = if fastest.contains(p) { 10 } else { 20 + 10 * n };
                for run in 0..3 {
                    let _ = writeln!(csv, "{n},{p},random,1,{}", p99_ms + run);
                }
            }
        }
        conclusion(&results_from_csv(&csv), "p")
    });
    insta::assert_snapshot!("wins", texts.join("\n"));
}

/// With one replication there are no confidence intervals, but the guardrail still applies.
#[test]
fn an_alternative_that_fails_more_requests_is_not_a_leader() {
    let results = results_from_csv(
        "servers.0.backlog,policy,success_rate,latency_ms_p99\n0,a,0.29,20\n9,a,1,10\n0,b,1,10\n9,b,1,20\n",
    );
    let comparison = compare_p99(&results, "servers.0.backlog");
    let wins = comparison.wins();
    let wins: Vec<_> = wins.iter().map(|wins| (wins.name, wins.settings)).collect();
    assert_eq!(wins, [("9", 1), ("0", 1)]);
}

/// `noisy` is 30% slower on average, but its runs vary too much for that to be significant.
#[test]
fn a_large_difference_that_is_not_significant_is_uncertain() {
    let rows = "best,50.0\nbest,50.4\nbest,49.6\nclose,50.5\nclose,50.9\nclose,50.0\n\
                noisy,55\nnoisy,75\nnoisy,65";
    let results = results_from_csv(&format!("policy,latency_ms_p99\n{rows}"));
    let text = screen(&compare_p99(&results, POLICY_KEY), &[]);
    insta::assert_snapshot!("uncertain", format::style::plain(&text));
}

/// The more requests a policy rejects here, the lower its latency.
#[test]
fn under_overload_the_conclusion_names_the_most_reliable_policies() {
    let results = results_from_csv(
        "policy,offered_load,arrived,ok,success_rate,latency_ms_p99\n\
         a,2,1000,80,0.08,100\nb,2,1000,784,0.784,300\nc,2,1000,785,0.785,301\n",
    );
    let text = screen(&compare_p99(&results, POLICY_KEY), &[]);
    insta::assert_snapshot!("overload", format::style::plain(&text));
}

/// Policy `a` has a success rate of 99.7%. The three runs in `SLOW` vary so much that no difference
/// from them is significant.
#[test]
fn a_far_better_time_outweighs_only_a_minor_loss() {
    const SLOW: [u32; 3] = [1_000, 9_000, 50_000];
    let texts = [
        (SLOW, [900; 3], [0.997, 0.997, 0.991], "b"),
        (SLOW, [900; 3], [0.997, 0.997, 0.1], "a"),
        (SLOW, [900; 3], [0.97; 3], "a"),
        (SLOW, [9_000; 3], [0.995; 3], "a"),
        ([900; 3], SLOW, [0.995; 3], "a"),
        (SLOW, [19_000; 3], [0.995; 3], "a"),
    ]
    .map(|(a, b, success_rates, winner)| {
        let a = a.map(|ms| format!("a,0.997,{ms}\n")).concat();
        let b = [0, 1, 2].map(|run| format!("b,{},{}\n", success_rates[run], b[run]));
        let csv = format!("policy,success_rate,latency_ms_p99\n{a}{}", b.concat());
        let results = results_from_csv(&csv);
        let comparison = compare_p99(&results, POLICY_KEY);
        let leaders = comparison.settings[0].leaders();
        let leaders: Vec<_> = leaders.iter().map(|leader| &leader.name).collect();
        assert_eq!(leaders, [winner], "{csv}");
        conclusion(&results, POLICY_KEY)
    });
    insta::assert_snapshot!("trade_offs", texts.join("\n"));
}
