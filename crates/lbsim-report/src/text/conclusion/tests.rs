//! Generates results, reads the printed sentences as a user would, and checks each claim against
//! the numbers in the CSV files.

use std::fmt::Write;
use std::sync::Arc;

use crate::analysis::comparison::fixtures::results_from_csv;
use lbsim_runner::results::Results;
use lbsim_runner::study::Expectation;
use lbsim_runner::tables::write_runs_csv;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const POLICIES: [&str; 3] = ["a", "b", "c"];
/// The values of the axis, deliberately out of order.
const VALUES: [u32; 4] = [16, 1, 64, 4];
/// Student's t for 95% confidence and three runs.
const T_95: f64 = 4.302_652_73;
const LIMIT_MS: f64 = 200.0;

/// The level of a point's p99, the noise of each of its runs, and its errors in units of 0.4%.
type Invented = (u32, [u32; 3], u32);

fn points(values: usize) -> impl Strategy<Value = Vec<Invented>> {
    vec(
        (
            1..5_u32,
            [0..40_u32, 0..40, 0..40],
            prop_oneof![3 => Just(0), 1 => 1..5_u32],
        ),
        values * POLICIES.len(),
    )
}

fn invent(key: &str, points: &[Invented]) -> Results {
    let mut csv = format!("{key},policy,latency_ms_p99,success_rate,ok,arrived,offered_load\n");
    for (index, (level, noises, errors)) in points.iter().enumerate() {
        let (value, policy, ok) = (
            VALUES[index / 3],
            POLICIES[index % 3],
            1.0 - 0.004 * f64::from(*errors),
        );
        for noise in noises {
            let _ = writeln!(
                csv,
                "{value},{policy},{},{ok},{ok},1,0.5",
                60 * level + noise
            );
        }
    }
    let mut results = results_from_csv(&csv);
    for point in &mut results.points {
        let limit = Expectation::parse("latency_ms_p99", &format!("<= {LIMIT_MS}"));
        Arc::make_mut(&mut point.study).slo.extend(limit);
    }
    results
}

fn sentences(results: &Results) -> Vec<String> {
    let lines = conclude(&Grid::new(results), MetricId::LatencyMsP99.metric());
    assert!(lines.len() <= 2, "{lines:?}");
    lines
        .iter()
        .map(|line| line.trim_end_matches('.').to_owned())
        .collect()
}

/// The axis value, the policy, the p99 and the error rate in each row of `runs.csv`.
struct Csv(Vec<(u32, String, [f64; 2])>);
const P99: usize = 0;
const ERRORS: usize = 1;

impl Csv {
    fn new(results: &Results) -> Self {
        let mut bytes = Vec::new();
        write_runs_csv(results, &mut bytes).expect("written");
        let rows = csv::Reader::from_reader(&bytes[..])
            .into_deserialize()
            .map(|row| {
                let row: std::collections::BTreeMap<String, String> = row.expect("a row");
                let number = |name: &str| row[name].parse::<f64>().expect(name);
                (
                    number(&results.axes[0]) as u32,
                    row["policy"].clone(),
                    ["latency_ms_p99", "error_rate"].map(number),
                )
            });
        Self(rows.collect())
    }

    fn runs(&self, value: u32, policy: &str, column: usize) -> Vec<f64> {
        self.0
            .iter()
            .filter(|row| row.0 == value && row.1 == policy)
            .map(|row| row.2[column])
            .collect()
    }
}

/// Returns the ends of the 95% confidence interval of the mean of three values.
fn interval(values: &[f64]) -> [f64; 2] {
    let mean = values.iter().sum::<f64>() / 3.0;
    let variance = values
        .iter()
        .map(|it| (it - mean) * (it - mean))
        .sum::<f64>()
        / 2.0;
    [-T_95, T_95].map(|t| mean + t * (variance / 3.0).sqrt())
}

proptest! {
    #[test]
    fn the_claims_about_capacity_hold_in_the_csv(points in points(VALUES.len()), is_load: bool) {
        let results = invent(if is_load { "traffic" } else { "servers.0.count" }, &points);
        let (csv, lines) = (Csv::new(&results), sentences(&results));
        let easiest_first = if is_load { [1, 4, 16, 64] } else { [64, 16, 4, 1] };
        prop_assert_eq!(&lines[1], "SLO: error rate <= 1%, p99 latency <= 200 ms, steady queues");
        for claim in lines[0].split_once("SLO: ").expect(&lines[0]).1.split("; ") {
            let (limit, policies) = claim.split_once(" for ").unwrap_or((claim, "a, b, c"));
            for policy in policies.split(", ") {
                // Each value is 0 if it meets both limits, 2 if it misses one, and otherwise 1.
                let ranks = easiest_first.map(|value| {
                    let rank = |(column, limit): (usize, f64)| {
                        let ends = interval(&csv.runs(value, policy, column));
                        ends.iter().filter(|end| **end > limit).count()
                    };
                    rank((P99, LIMIT_MS)).max(rank((ERRORS, 0.01)))
                });
                let missed = ranks.iter().position(|it| *it == 2).unwrap_or(4);
                let met = ranks.iter().take_while(|it| **it == 0).count();
                let unclear = ranks[..missed].iter().rposition(|it| *it == 1);
                let expected = match (met, unclear.map(|it| easiest_first[it])) {
                    _ if ranks[missed..].contains(&0) => "no clear limit".to_owned(),
                    (0, None) => "none".to_owned(),
                    (0, Some(possibly)) => format!("possibly {possibly}"),
                    (_, None) => easiest_first[met - 1].to_string(),
                    (_, Some(possibly)) => format!("{} (possibly {possibly})", easiest_first[met - 1]),
                };
                prop_assert_eq!(limit, expected);
            }
        }
    }
}
