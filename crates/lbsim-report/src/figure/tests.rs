//! Tests the curves of a sweep with invented results.

use super::*;
use crate::analysis::comparison::fixtures::results_from_csv;

const POLICIES: [&str; 4] = ["adaptive", "random", "round_robin", "two_choices"];

/// Returns the chart of the p99 for results whose rows of CSV are separated by spaces.
fn chart_p99(csv: &str) -> LabeledChart {
    let report = Report::new(&results_from_csv(&csv.replace(' ', "\n")));
    let axis = CurveAxis::find(&report).expect("a numeric axis");
    ChartBuilder::new(&report, MetricId::LatencyMsP99.metric()).curves(axis)
}

/// Returns the chart of a sweep over `x`, the key `key` and the `policies`, in which all p99s differ.
fn chart_grid(key: &str, values: &[&str], policies: &[&str]) -> LineChart {
    let mut rows = vec![format!("x,{key},policy,latency_ms_p99")];
    for x in 1..=5 {
        for value in values {
            for policy in policies {
                rows.push(format!("{x},{value},{policy},{}", rows.len()));
            }
        }
    }
    chart_p99(&rows.join(" ")).chart
}

#[test]
fn a_second_dimension_gets_dashes_up_to_three_values_and_six_lines() {
    let values = ["1", "2", "3", "4"];
    for (value_count, policies, expected_plots) in [
        (2, &POLICIES[..3], 1),
        (3, &POLICIES[..2], 1),
        (2, &POLICIES, 2),
        (4, &POLICIES[..2], 4),
        (4, &POLICIES[..1], 1),
        (2, &["adaptive", "adaptive(a=1)"], 2),
    ] {
        let facets = chart_grid("y", &values[..value_count], policies).facets;
        assert_eq!(
            facets.iter().count(),
            expected_plots,
            "{value_count} {policies:?}"
        );
        for facet in facets.iter() {
            let strokes = unique(facet.lines.iter().map(|line| line.stroke));
            assert_eq!(strokes.len(), value_count * policies.len() / expected_plots);
        }
    }
}

#[test]
fn the_policy_gets_its_own_color_or_else_the_design() {
    for (policies, colored) in [(&POLICIES[..2], "adaptive"), (&POLICIES[..1], "gossip")] {
        let chart = chart_grid("design", &["broadcast", "gossip"], policies);
        let lines = chart
            .facets
            .lines()
            .filter(|line| line.label.contains(colored));
        let colors = unique(lines.map(|line| line.stroke.color));
        assert_eq!(colors, [strokes(&[colored])[colored].color]);
    }
}

#[test]
fn equal_policies_share_one_line_in_a_neutral_color() {
    let LabeledChart { chart, remarks } = chart_p99(
        "x,policy,latency_ms_p99 1,adaptive,1 1,random,1 2,adaptive,2 2,random,2 3,adaptive,9 3,random,9",
    );
    let strokes: Vec<_> = chart.facets.lines().map(|line| line.stroke).collect();
    assert_eq!(strokes, [Stroke::NEUTRAL]);
    assert_eq!(remarks, ["the same for every policy", "logarithmic"]);
}

#[test]
fn a_line_ends_in_its_last_value_and_its_errors() {
    for (last_run, expected) in [
        ("3,b,331,1", "331 ms"),
        ("3,b,331,0.9", "331 ms, 10% errors"),
        ("3,b,,0", "no value, 100% errors"),
        // The label describes the last point that has a value. Here, the point at 3 is missing, has a
        // run without a p99, or has only a failed run.
        ("", "20 ms at 2"),
        ("3,b,,1", "20 ms at 2"),
        ("3,b,,", "20 ms at 2"),
    ] {
        let csv = format!(
            "x,policy,latency_ms_p99,success_rate 1,a,1,1 2,a,2,1 3,a,3,1 1,b,10,1 2,b,20,1 {last_run}"
        );
        let chart = chart_p99(csv.trim_end()).chart;
        let line = chart.facets.lines().find(|line| line.label == "b");
        assert_eq!(line.expect("a line").last_value, expected);
    }
}
