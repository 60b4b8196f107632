//! Simulates the recorded runs of the commissioned rule, of routing by load reports, of network faults, of retries and of registries.
//!
//! Each experiment has a CSV file of measurements, and a TOML file with its scenario and the rows of
//! its table in `RESULTS.md`.

use lbsim_report::format::number::count;
use lbsim_validation::accuracy_page::{check_table, simulates_all_runs};
use lbsim_validation::cell_files::{find_wrong_mark, read_cells, read_rows};
use lbsim_validation::recorded_cells::parse_scenario;
use rayon::prelude::*;
use serde::Deserialize;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::columns::metric;
use toml::Value;

/// The simulated runs per row. They estimate the standard deviation of one run to about 16%.
const REPLICATIONS: u32 = 20;
/// Two means disagree if they are further apart than this many standard errors. Chance does that in
/// under 1% of the comparisons.
const MAX_STANDARD_ERRORS: f64 = 3.0;

/// A TOML file: the `header` and the `rows` of a table in `RESULTS.md`, the `metrics` to compare, and the
/// `scenario` of lbsim.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TableFile {
    header: Vec<String>,
    metrics: Vec<String>,
    scenario: String,
    rows: Vec<Row>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    title: String,
    /// The cells whose real runs are averaged.
    cells: Vec<String>,
    /// Replaces the file's list.
    metrics: Option<Vec<String>>,
    /// Overrides of the scenario.
    lbsim: Value,
    /// Why the simulation is known to differ.
    otherwise: Option<String>,
    /// Whether the row is simulated also without `LBSIM_COMPLETE`.
    #[serde(default)]
    always: bool,
}

/// A row of a CSV file.
#[derive(Deserialize)]
struct Measurement {
    cell: String,
    metric: String,
    value: f64,
}

/// The values of one metric in the real and in the simulated runs.
struct Comparison {
    real: Vec<f64>,
    simulated: Vec<f64>,
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

impl Comparison {
    /// Returns whether chance explains the difference of the means. There are too few real runs to
    /// estimate their variance, so it is taken to be that of the simulated ones.
    fn agrees(&self) -> bool {
        let real_runs = self.real.len() as f64;
        let runs = self.simulated.len() as f64;
        let center = mean(&self.simulated);
        let deviations = self.simulated.iter().map(|value| value - center);
        let variance = deviations.map(|gap| gap * gap).sum::<f64>() / (runs - 1.0);
        let standard_error = (variance / real_runs + variance / runs).sqrt();
        (mean(&self.real) - center).abs() <= MAX_STANDARD_ERRORS * standard_error
    }

    /// Formats the real and the simulated mean, in bold if they disagree.
    fn format_means(&self) -> String {
        let bold = if self.agrees() { "" } else { "**" };
        let real = count(mean(&self.real));
        let simulated = count(mean(&self.simulated));
        format!("{bold}{real} ({simulated}){bold}")
    }

    fn format_real_range(&self) -> String {
        let values = || self.real.iter().copied();
        let lowest = count(values().fold(f64::INFINITY, f64::min));
        let highest = count(values().fold(0.0, f64::max));
        if lowest == highest {
            lowest
        } else {
            format!("{lowest} to {highest}")
        }
    }
}

/// Simulates `row`, and returns one comparison per metric.
fn compare(file: &TableFile, row: &Row, measurements: &[Measurement]) -> Vec<Comparison> {
    let scenario = parse_scenario(&file.scenario, &[&row.lbsim]);
    let run = |replication| simulate(&scenario, replication, Options::default(), &|_| {});
    let runs: Result<Vec<_>, _> = (0..REPLICATIONS).into_par_iter().map(run).collect();
    let runs = runs.expect("no trace");
    let compare_metric = |name: &String| {
        let real: Vec<f64> = measurements
            .iter()
            .filter(|measured| measured.metric == *name && row.cells.contains(&measured.cell))
            .map(|measured| measured.value)
            .collect();
        assert!(!real.is_empty(), "{:?} have no `{name}`", row.cells);
        let metric = metric(name).expect(name);
        let simulated = runs
            .iter()
            .map(|result| metric.compute(&scenario, result).expect(name))
            .collect();
        Comparison { real, simulated }
    };
    let metrics = row.metrics.as_ref().unwrap_or(&file.metrics);
    metrics.iter().map(compare_metric).collect()
}

/// Checks the table `name`, and that exactly the rows with a known difference disagree.
fn check_recording(name: &str, toml_file: &str, csv_file: &str) {
    let file: TableFile = read_cells(toml_file).try_into().expect(toml_file);
    let measurements: Vec<Measurement> = read_rows(csv_file);
    let mut lines = vec![
        format!("| {} |", file.header.join(" | ")),
        format!("|---|{}", "--:|".repeat(file.header.len() - 1)),
    ];
    let mut problems = Vec::new();
    for row in file
        .rows
        .iter()
        .filter(|row| row.always || simulates_all_runs())
    {
        let comparisons = compare(&file, row, &measurements);
        let mut cells = vec![
            row.title.clone(),
            comparisons[0].real.len().to_string(),
            comparisons[0].format_real_range(),
        ];
        cells.extend(comparisons.iter().map(Comparison::format_means));
        let line = format!("| {} |", cells.join(" | "));
        let agrees = comparisons.iter().all(Comparison::agrees);
        problems.extend(find_wrong_mark(&line, agrees, row.otherwise.is_some()));
        lines.push(line);
    }
    check_table(name, &lines);
    assert!(problems.is_empty(), "{toml_file}: {problems:#?}");
}

/// Checks the table that has the same name as the directory of its experiment.
fn check_experiment(name: &str) {
    check_recording(
        name,
        &format!("{name}/scenario.toml"),
        &format!("{name}/measured.csv"),
    );
}

#[test]
fn the_commissioned_rule_matches_a_real_program() {
    check_experiment("commission");
}

#[test]
fn a_crash_costs_as_many_requests_as_in_a_real_program() {
    check_recording(
        "commission_crash",
        "commission/crash.toml",
        "commission/crash.csv",
    );
}

#[test]
fn herding_matches_real_load_balancers() {
    check_experiment("herding");
}

#[test]
fn network_faults_match_real_haproxy() {
    check_experiment("network_faults");
}

#[test]
fn health_checks_under_packet_loss_match_real_proxies() {
    check_recording(
        "lossy_checks",
        "network_faults/checks.toml",
        "network_faults/checks.csv",
    );
}

#[test]
fn retry_storms_match_real_clients() {
    check_experiment("retries");
}

#[test]
fn the_registry_matches_real_etcd_and_consul() {
    check_experiment("registry");
}

#[test]
fn means_agree_within_three_standard_errors() {
    // The variance is 2, so the standard error is the root of 2 / 2 + 2 / 2. Three of them are 4.24.
    for (real, agrees) in [(14.2, true), (14.3, false), (5.8, true), (5.7, false)] {
        let comparison = Comparison {
            real: vec![real; 2],
            simulated: vec![9.0, 11.0],
        };
        assert_eq!(comparison.agrees(), agrees, "{real}");
    }
}
