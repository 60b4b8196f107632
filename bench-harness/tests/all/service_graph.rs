//! Compares lbsim with the recorded runs of an application with Redis, PostgreSQL and an optional
//! service, in `data/calibration/graph`.

use std::collections::BTreeMap;

use rayon::prelude::*;
use sim_core::config::Scenario;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::results::RunMetrics;
use sim_core::metrics::{MetricId, results::MetricIndex};

use crate::accuracy_page::check_table;

const SYSTEM: &str = include_str!("../../../data/calibration/graph/system.toml");
const TRUTH: &str = include_str!("../../../data/calibration/graph/truth.csv");
/// The simulated runs per phase. They get other requests than the real runs did. Fewer runs give an
/// unreliable standard deviation.
const REPLICATIONS: u32 = 64;
/// A real value agrees if it is within this many standard deviations of the simulated runs, plus
/// [`TOLERANCE`] of their mean.
const MAX_DEVIATIONS: f64 = 3.0;
/// Allows for values that hardly vary between runs, such as a p99 that equals the timeout.
const TOLERANCE: f64 = 0.02;

/// A row of `truth.csv`, by column name.
type Row = BTreeMap<String, String>;

/// Returns the system with the fault and the pools of a phase of `record.py`.
fn scenario_for(phase: &str) -> Scenario {
    let mut overrides = Vec::new();
    let fault = phase.strip_suffix("-fail-fast");
    if fault.is_some() {
        let pools = ["servers.0.calls.1", "dependency.redis.servers.0.calls"];
        overrides.extend(pools.map(|pool| (format!("{pool}.when_full"), "fail")));
    }
    let fault = fault.unwrap_or(phase);
    if let Some(service) = fault.strip_prefix("stop-") {
        let pause = "[{ at = '1s', for = '5s', pause.servers = '100%' }]";
        overrides.push((format!("dependency.{service}.faults"), pause));
    } else if fault == "flush" {
        let flush = "[{ at = '1s', flush_cache.servers = '100%' }]";
        overrides.push(("dependency.redis.faults".to_owned(), flush));
    }
    let overrides = overrides
        .into_iter()
        .map(|(key, value)| (key, value.to_owned()));
    Scenario::parse(SYSTEM, &overrides.collect::<Vec<_>>(), &|_| {
        Err(String::new())
    })
    .expect(phase)
}

/// Returns the compared metrics of a real run.
fn real_metrics(row: &Row) -> [(&'static str, f64); 4] {
    let value = |column: &str| row[column].parse::<f64>().expect(column);
    [
        (
            MetricId::ErrorRate.name(),
            value("failed") / value("requests"),
        ),
        (MetricId::LatencyMsMean.name(), value("mean_ms")),
        (MetricId::LatencyMsP99.name(), value("p99_ms")),
        ("postgres.arrived", value("queries")),
    ]
}

#[test]
fn a_real_application_with_dependencies_matches_under_faults() {
    let mut phases: BTreeMap<String, Vec<Row>> = BTreeMap::new();
    for row in csv::Reader::from_reader(TRUTH.as_bytes()).deserialize() {
        let row: Row = row.expect("a row");
        phases.entry(row["phase"].clone()).or_default().push(row);
    }
    let mut mismatches = Vec::new();
    let mut lines = vec![
        "| Phase and seed | Error rate (%) | Mean latency (ms) | p99 (ms) | Queries |".to_owned(),
        "|---|--:|--:|--:|--:|".to_owned(),
    ];
    for (phase, rows) in phases {
        let scenario = scenario_for(&phase);
        let run = |replication| {
            let result = simulate(&scenario, 0, replication, Options::default(), &|_| {});
            RunMetrics::from_result(&scenario, &result.expect("no trace"))
        };
        let runs: Vec<RunMetrics> = (0..REPLICATIONS).into_par_iter().map(run).collect();
        for row in rows {
            let cells = real_metrics(&row).map(|(name, real)| {
                let index = MetricIndex::from_name(&scenario, name).expect(name);
                let values = || runs.iter().map(|run| run.value_at(index).expect(name));
                let mean = values().sum::<f64>() / f64::from(REPLICATIONS);
                let squares: f64 = values().map(|value| (value - mean) * (value - mean)).sum();
                let deviation = (squares / f64::from(REPLICATIONS - 1)).sqrt();
                let cell = if name == MetricId::ErrorRate.name() {
                    let [real, mean, deviation] = [real, mean, deviation].map(|it| 100.0 * it);
                    format!("{real:.1} ({mean:.1} ± {deviation:.1})")
                } else {
                    format!("{real:.0} ({mean:.0} ± {deviation:.0})")
                };
                if (real - mean).abs() > MAX_DEVIATIONS * deviation + TOLERANCE * mean {
                    mismatches.push(format!("{phase}, {name}: {cell}"));
                }
                cell
            });
            let seed = &row["seed"];
            lines.push(format!("| `{phase}`, {seed} | {} |", cells.join(" | ")));
        }
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");
    check_table("dependencies", &lines);
}
