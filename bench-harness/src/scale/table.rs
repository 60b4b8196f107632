//! Summarizes the runs of each cell as one row of `scale.csv`.

use std::io::{self, Write};

use serde::Serialize;

use super::{Problem, Trial, megabytes};
use crate::measure::{GridCell, Measurement};

/// `data/scalability/README.md` describes the columns. `None` becomes an empty field.
#[derive(Debug, Serialize)]
pub struct Row<'a> {
    pub servers: u32,
    pub nodes: u32,
    pub policy: &'a str,
    pub threads: u32,
    status: Status,
    repeats: usize,
    requests: Option<u64>,
    pub ns_per_request: Option<f64>,
    ns_per_request_min: Option<f64>,
    ns_per_request_max: Option<f64>,
    requests_per_s: Option<f64>,
    pub speedup: Option<f64>,
    setup_ms: Option<f64>,
    peak_memory_mb: Option<f64>,
    estimated_memory_mb: f64,
    note: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Status {
    Ok,
    TooLarge,
    Failed,
}

/// Returns one row per trial, including the trials that could not be measured.
pub fn rows(trials: &[Trial]) -> Vec<Row<'_>> {
    trials.iter().map(|trial| row(trial, trials)).collect()
}

/// Writes the rows as CSV.
pub fn write(rows: &[Row<'_>], out: impl Write) -> io::Result<()> {
    let mut table = csv::Writer::from_writer(out);
    for row in rows {
        table.serialize(row)?;
    }
    table.flush()
}

fn row<'a>(trial: &'a Trial, all: &[Trial]) -> Row<'a> {
    let Trial { cell, runs, .. } = trial;
    let times = || runs.iter().map(|run| run.ns_per_request);
    let median_ns = |runs: &[Measurement]| median(runs.iter().map(|run| run.ns_per_request));
    let ns_per_request = median_ns(runs);
    let on_one_thread = GridCell {
        threads: 1,
        ..cell.clone()
    };
    let baseline = all.iter().find(|other| other.cell == on_one_thread);
    let baseline_ns = baseline.and_then(|baseline| median_ns(&baseline.runs));
    let peak_memory_mb = runs
        .iter()
        .filter_map(|run| run.peak_memory_mb)
        .reduce(f64::max);
    Row {
        servers: cell.servers,
        nodes: cell.nodes,
        policy: &cell.policy,
        threads: cell.threads,
        status: match trial.problem {
            None => Status::Ok,
            Some(Problem::TooLarge { .. }) => Status::TooLarge,
            Some(Problem::Failed(_)) => Status::Failed,
        },
        repeats: runs.len(),
        requests: runs.first().map(|run| run.requests),
        ns_per_request: ns_per_request.map(round),
        ns_per_request_min: times().reduce(f64::min).map(round),
        ns_per_request_max: times().reduce(f64::max).map(round),
        requests_per_s: ns_per_request.map(|ns| (1e9 / ns).round()),
        speedup: baseline_ns
            .zip(ns_per_request)
            .map(|(baseline_ns, ns)| round(baseline_ns / ns)),
        setup_ms: median(runs.iter().map(|run| run.setup_ms)).map(round),
        peak_memory_mb: peak_memory_mb.map(round),
        estimated_memory_mb: round(megabytes(trial.estimated_bytes)),
        note: trial.note(),
    }
}

fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let last = values.len().checked_sub(1)?;
    Some(f64::midpoint(values[last / 2], values[last.div_ceil(2)]))
}

/// Rounds to two decimals. Further digits of a wall-clock measurement are noise.
fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scale::tests::trial;

    #[test]
    fn rows_have_medians_speedups_and_reasons() {
        let too_large = Some(Problem::TooLarge {
            limit_bytes: 4_000_000,
        });
        let trials = [
            trial(10, 2, &[90.0, 70.0]),
            trial(10, 1, &[900.0, 100.0, 125.0]),
            trial(20, 2, &[50.0]),
            Trial {
                problem: too_large,
                ..trial(20, 1, &[])
            },
            Trial {
                problem: Some(Problem::Failed("killed\nby us".into())),
                ..trial(30, 1, &[])
            },
        ];
        let mut text = Vec::new();
        write(&rows(&trials), &mut text).unwrap();
        let text = String::from_utf8(text).unwrap();
        let expected = [
            "10,1,random,2,ok,2,1000000,80.0,70.0,90.0,12500000.0,1.56,0.0,,5.0,",
            "10,1,random,1,ok,3,1000000,125.0,100.0,900.0,8000000.0,1.0,0.0,,5.0,",
            "20,1,random,2,ok,1,1000000,50.0,50.0,50.0,20000000.0,,0.0,,5.0,",
            "20,1,random,1,too_large,0,,,,,,,,,5.0,needs about 5 MB of memory; the limit is 4 MB",
            "30,1,random,1,failed,0,,,,,,,,,5.0,killed; by us",
        ];
        assert_eq!(text.lines().skip(1).collect::<Vec<_>>(), expected);
    }
}
