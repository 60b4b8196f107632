//! Tests that the Rust library gives the metrics of `lbsim run`.

use std::fs;
use std::path::Path;

use lbsim_runner::plan::Job;
use lbsim_runner::study::Study;
use sim_core::config::{Arrivals, Scenario};
use sim_core::metrics::METRICS;
use sim_core::metrics::run_metrics::KIND_METRICS;
use sim_core::{MetricId, Metrics, Simulation};

use crate::support::sandbox::{Row, Sandbox, number, run, toml_files};
use crate::support::scope::is_campaign;

/// Only a campaign compares the examples whose estimated run time exceeds this.
const MAX_QUICK_COST_NS: u64 = 100_000_000;

fn read_beside(file: &Path, name: &str) -> Result<String, String> {
    fs::read_to_string(file.with_file_name(name)).map_err(|error| error.to_string())
}

/// Returns a line for each metric in which the library's `metrics` differ from their `row` of `runs.csv`.
fn find_differences(scenario: &Scenario, metrics: &Metrics, row: &Row) -> Vec<String> {
    let mut compared = Vec::new();
    for metric in METRICS {
        compared.push((metric, metrics.value(metric.id)));
    }
    for kind in scenario.kind_names() {
        for metric in &METRICS[..KIND_METRICS] {
            let value = metrics.value_of_kind(kind, metric.id);
            compared.push((metric.id.in_scope(kind).metric(), value));
        }
    }

    let mut differences = Vec::new();
    for (metric, value) in compared {
        let is_equal = match row.get(metric.name).map(String::as_str) {
            // `runs.csv` leaves out the columns of unused features.
            None => value.is_none_or(|value| value == 0.0),
            Some("") => value.is_none(),
            Some(_) => value == Some(number(row, metric.name)),
        };
        if !is_equal {
            let cell = row.get(metric.name);
            differences.push(format!("{} is {value:?}, not {cell:?}", metric.name));
        }
    }
    differences
}

#[test]
#[ignore = "slow"]
fn the_library_gives_all_metrics_of_the_command_line() {
    let mut failures = Vec::new();
    let mut downtime_count = 0;

    for file in toml_files("data/scenarios") {
        let text = fs::read_to_string(&file).expect("a text");
        let read = |name: &str| read_beside(&file, name);
        let study = Study::parse(&text, &[], &read).expect("a scenario");
        let jobs = study.scenarios.iter().map(|it| Job::estimate(it));
        let is_quick = jobs.map(|job| job.cost_ns).sum::<u64>() <= MAX_QUICK_COST_NS;
        let has_trace = matches!(study.first().workload.arrivals, Arrivals::Trace(_));
        if has_trace || !(is_quick || is_campaign()) {
            continue;
        }

        let sandbox = Sandbox::with_files(&[]);
        // A single run can miss the expectations of an example.
        let mut lbsim = sandbox.command("run --replications 1 --set expect={} --out out --quiet");
        let (code, _, stderr) = run(lbsim.arg(&file));
        assert_eq!(code, 0, "{stderr}");
        let rows = sandbox.table("out/runs.csv");
        assert_eq!(rows.len(), study.scenarios.len());

        for (policy, row) in study.policy_names().zip(&rows) {
            let builder = Simulation::builder(&text).files(read).policy(policy);
            let metrics = builder.run().expect("a valid scenario").metrics();
            let downtime_s = metrics.value(MetricId::DowntimeS);
            downtime_count += u32::from(downtime_s > Some(0.0));
            for difference in find_differences(study.first(), &metrics, row) {
                failures.push(format!("{} with {policy}: {difference}", study.name));
            }
        }
    }

    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(downtime_count >= 5, "{downtime_count} runs have downtime");
}
