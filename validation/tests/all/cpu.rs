//! Compares `peak_balancer_cores` with the recorded CPU use of HAProxy. The cost of a request comes from
//! the cell `plain`, so the other cells are predictions.

use lbsim_validation::accuracy_page::{SUMMARY, check_table, check_value};
use lbsim_validation::cell_files::{read_cells, read_rows};
use lbsim_validation::recorded_cells::parse_scenario;
use serde::Deserialize;
use sim_core::MetricId;
use sim_core::engine::simulation::{Options, simulate};
use toml::Value;

/// `cpu/scenario.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TableFile {
    scenario: String,
    rows: Vec<Row>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    title: String,
    cell: String,
    lbsim: Value,
}

/// A row of `cpu/measured.csv`.
#[derive(Deserialize)]
struct Run {
    cell: String,
    requests_per_s: f64,
    cores: f64,
}

/// Returns the mean of a value over the real runs of `cell`.
fn mean(runs: &[Run], cell: &str, value: fn(&Run) -> f64) -> f64 {
    let values: Vec<f64> = runs
        .iter()
        .filter(|run| run.cell == cell)
        .map(value)
        .collect();
    values.iter().sum::<f64>() / values.len() as f64
}

#[test]
fn the_docs_report_the_error_of_the_computed_cores() {
    let file: TableFile = read_cells("cpu/scenario.toml").try_into().expect("a table");
    let runs: Vec<Run> = read_rows("cpu/measured.csv");
    let per_request_ns = mean(&runs, "plain", |run| 1e9 * run.cores / run.requests_per_s);

    let mut lines = vec![
        "| Traffic | Real cores | lbsim | Error |".to_owned(),
        "|---|--:|--:|--:|".to_owned(),
    ];
    for row in &file.rows {
        let mut scenario = parse_scenario(&file.scenario, &[&row.lbsim]);
        scenario.nodes.cpu.per_request_ns = per_request_ns as u64;
        let result = simulate(&scenario, 0, Options::default(), &|_| {}).expect("no trace");
        let metric = MetricId::PeakNodeCores.metric();
        let computed = metric.compute(&scenario, &result).expect("a value");

        let real = mean(&runs, &row.cell, |run| run.cores);
        let error_percent = 100.0 * (computed / real - 1.0);
        lines.push(format!(
            "| {} | {real:.2} | {computed:.2} | {error_percent:+.0}% |",
            row.title
        ));

        let direction = if computed > real { "high" } else { "low" };
        let error = format!("{:.0}% too {direction}", error_percent.abs());
        check_value(SUMMARY, &format!("cpu-{}", row.cell), &error);
    }
    check_table("cpu", &lines);
}
