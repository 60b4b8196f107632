//! Summarizes the runs of each cell as one row of `scale.csv`.

use std::io::{self, Write};

use bench_harness::bench_workload::Workload;
use serde::Serialize;

use super::{Problem, Trial, megabytes};
use crate::measure::Measurement;

/// `data/scalability/README.md` describes the columns. `None` becomes an empty field.
#[derive(Debug, Serialize)]
pub struct Row<'a> {
    pub servers: u32,
    pub nodes: u32,
    pub policy: &'a str,
    pub threads: u32,
    pub workload: Workload,
    pub status: Status,
    repeats: usize,
    requests: Option<u64>,
    pub ns_per_request: Option<f64>,
    ns_per_request_second: Option<f64>,
    ns_per_request_median: Option<f64>,
    ns_per_request_max: Option<f64>,
    requests_per_s: Option<f64>,
    pub speedup: Option<f64>,
    pub speedup_limit: Option<f64>,
    cpu_share: Option<f64>,
    setup_ms: Option<f64>,
    peak_memory_mb: Option<f64>,
    estimated_memory_mb: f64,
    heartbeat_ns_per_request: Option<f64>,
    merge_ns_per_request: Option<f64>,
    gossip_ns_per_request: Option<f64>,
    completion_ns_per_request: Option<f64>,
    selection_ns_per_request: Option<f64>,
    note: Option<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Ok,
    TooLarge,
    Failed,
}

/// Returns one row per trial, including the trials that could not be measured. A trial that times
/// the systems adds its times to the row of the same cell without a stopwatch.
pub fn rows(trials: &[Trial]) -> Vec<Row<'_>> {
    let plain = trials.iter().filter(|trial| !trial.cell.times_systems);
    plain.map(|trial| row(trial, trials)).collect()
}

/// Writes the rows as CSV.
pub fn write(rows: &[Row<'_>], out: impl Write) -> io::Result<()> {
    let mut table = csv::Writer::from_writer(out);
    for row in rows {
        table.serialize(row)?;
    }
    table.flush()
}

/// Summarizes the runs of `trial`, which is one of `all` trials.
fn row<'a>(trial: &'a Trial, all: &[Trial]) -> Row<'a> {
    let Trial { cell, runs, .. } = trial;
    let mut times_ns: Vec<f64> = runs.iter().map(|run| run.ns_per_request).collect();
    times_ns.sort_by(f64::total_cmp);
    let ns_per_request = times_ns.first().copied();
    let peak_memory_mb = runs
        .iter()
        .filter_map(|run| run.peak_memory_mb)
        .reduce(f64::max);

    // The times of the systems come from a separate trial, which runs with stopwatches.
    let timed_cell = cell.with_system_times();
    let timed = all.iter().find(|other| other.cell == timed_cell);
    let system_ns = |time: fn(&Measurement) -> Option<f64>| timed?.lowest(time).map(round);

    Row {
        servers: cell.servers,
        nodes: cell.nodes,
        policy: &cell.policy,
        threads: cell.threads,
        workload: cell.workload,
        status: match trial.problem {
            None => Status::Ok,
            Some(Problem::TooLarge { .. }) => Status::TooLarge,
            Some(Problem::Failed(_)) => Status::Failed,
        },
        repeats: runs.len(),
        requests: runs.first().map(|run| run.requests),
        ns_per_request: ns_per_request.map(round),
        ns_per_request_second: times_ns.get(1).copied().map(round),
        ns_per_request_median: trial.median(|run| Some(run.ns_per_request)).map(round),
        ns_per_request_max: times_ns.last().copied().map(round),
        requests_per_s: ns_per_request.map(|ns| (1e9 / ns).round()),
        speedup: trial.median(|run| Some(run.speedup?.factor)).map(round),
        speedup_limit: trial.host_limit().map(round),
        cpu_share: trial.median(|run| run.cpu_share).map(round),
        setup_ms: trial.lowest(|run| Some(run.setup_ms)).map(round),
        peak_memory_mb: peak_memory_mb.map(round),
        estimated_memory_mb: round(megabytes(trial.estimated_bytes)),
        heartbeat_ns_per_request: system_ns(|run| run.heartbeat_ns_per_request),
        merge_ns_per_request: system_ns(|run| run.merge_ns_per_request),
        gossip_ns_per_request: system_ns(|run| run.gossip_ns_per_request),
        completion_ns_per_request: system_ns(|run| run.completion_ns_per_request),
        selection_ns_per_request: system_ns(|run| run.selection_ns_per_request),
        note: trial.note(),
    }
}

/// Rounds to two decimals. Further digits of a wall-clock measurement are noise.
fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scale::tests::{trial, with_speedups};

    #[test]
    fn rows_have_the_fastest_run_speedups_and_reasons() {
        let too_large = Some(Problem::TooLarge {
            limit_bytes: 4_000_000,
        });
        let mut timed = trial(10, 1, &[5_000.0; 3]);
        timed.cell.times_systems = true;
        for (run, ns) in timed.runs.iter_mut().zip([9.0, 1.0, 2.0]) {
            run.merge_ns_per_request = Some(ns);
        }
        let trials = [
            timed,
            with_speedups(
                trial(10, 2, &[90.0, 70.0]),
                &[(1.2, Some(1.9)), (1.6, Some(1.7))],
            ),
            trial(10, 1, &[900.0, 100.0, 125.0]),
            with_speedups(trial(20, 2, &[50.0]), &[(1.5, None)]),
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
            "10,1,random,2,uniform,ok,2,1000000,70.0,90.0,80.0,90.0,14285714.0,1.4,1.8,,0.0,,5.0,,,,,,",
            "10,1,random,1,uniform,ok,3,1000000,100.0,125.0,125.0,900.0,10000000.0,,,,0.0,,5.0,,1.0,,,,",
            "20,1,random,2,uniform,ok,1,1000000,50.0,,50.0,50.0,20000000.0,1.5,,,0.0,,5.0,,,,,,",
            "20,1,random,1,uniform,too_large,0,,,,,,,,,,,,5.0,,,,,,\
             needs about 5 MB of memory; the limit is 4 MB",
            "30,1,random,1,uniform,failed,0,,,,,,,,,,,,5.0,,,,,,killed; by us",
        ];
        assert_eq!(text.lines().skip(1).collect::<Vec<_>>(), expected);
    }
}
