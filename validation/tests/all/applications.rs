//! Compares forecasts with measurements of real application servers, and checks the tables of
//! `RESULTS.md`. Each scenario was fitted to the log of the normal traffic only.

use lbsim_report::format::number::percentage;
use lbsim_validation::accuracy_page::{RECORD, SUMMARY, check_table, check_value};
use lbsim_validation::cell_files::{build_scenario, locate, read_cells, read_rows};
use rayon::prelude::*;
use serde::Deserialize;
use sim_core::config::Arrivals;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::columns::metric;
use sim_core::util::format::unique;
use toml::Table;

/// The phases whose mean and p99 latency are compared, each with its relative tolerance.
const LATENCY_PHASES: [(&str, f64); 2] = [("x1", 0.15), ("x1.6", 0.1)];
/// The phases whose failed requests are compared.
const FAILURE_PHASES: [&str; 2] = ["kill", "stop"];
/// A forecast may be off by this many failed requests, or by [`FAILED_RELATIVE_TOLERANCE`].
const FAILED_TOLERANCE: f64 = 2.0;
const FAILED_RELATIVE_TOLERANCE: f64 = 0.03;

/// A row of `measured.csv`, or the same values of a simulated run.
#[derive(Deserialize)]
struct Measurement {
    fleet: String,
    phase: String,
    per_s: f64,
    failed: f64,
    mean_ms: f64,
    p99_ms: f64,
}

/// A measured value and its forecast.
struct Forecast {
    measured: f64,
    simulated: f64,
    tolerance: f64,
}

impl Forecast {
    fn is_miss(&self) -> bool {
        (self.simulated - self.measured).abs() > self.tolerance
    }

    /// Formats the measured value with the forecast in parentheses, in bold if it is a miss.
    fn to_cell(&self) -> String {
        let bold = if self.is_miss() { "**" } else { "" };
        format!("{bold}{:.0} ({:.0}){bold}", self.measured, self.simulated)
    }
}

/// The forecasts for one fleet. Those of a phase that was not measured are missing.
struct FleetForecasts<'f> {
    name: &'f str,
    title: &'f str,
    /// Whether all servers wait for the same lock, which the scenario does not describe.
    has_shared_lock: bool,
    latencies: Vec<Forecast>,
    failures: Vec<Forecast>,
}

/// Simulates the requests of a measured phase.
fn replay(file: &Table, measured: &Measurement) -> Measurement {
    let scenario = build_scenario(file, &measured.fleet, &measured.phase);
    let Arrivals::Trace(trace) = &scenario.workload.arrivals else {
        panic!("every fleet replays its requests");
    };
    let path = locate(&format!("applications/{}/{}", measured.fleet, trace.file));
    let traces = lbsim_runner::study::load::traces();
    let summary = traces.summarize(&path, trace).expect("a trace");
    let requests = traces.open(&path, &summary.complete(trace));
    let options = Options {
        trace: Some(requests.expect("a trace")),
        ..Options::default()
    };
    let result = simulate(&scenario, 0, options, &|_| {}).expect("a trace without errors");
    let value = |name| {
        let metric = metric(name).expect(name);
        metric.compute(&scenario, &result).expect(name)
    };
    Measurement {
        fleet: measured.fleet.clone(),
        phase: measured.phase.clone(),
        per_s: value("goodput_per_s"),
        failed: (result.measured.error_rate() * result.measured.arrived as f64).round(),
        mean_ms: value("latency_ms_mean"),
        p99_ms: value("latency_ms_p99"),
    }
}

fn forecast_fleet<'f>(file: &'f Table, name: &'f str, rows: &[Measurement]) -> FleetForecasts<'f> {
    let find = |phase: &str| {
        let mut rows = rows.iter();
        rows.find(|row| row.fleet == name && row.phase == phase)
    };
    let cell = &file["cells"][name];
    let mut fleet = FleetForecasts {
        name,
        title: cell["title"].as_str().expect("a text"),
        has_shared_lock: cell.get("has_shared_lock").is_some(),
        latencies: Vec::new(),
        failures: Vec::new(),
    };

    for (phase, relative_tolerance) in LATENCY_PHASES {
        let Some(real) = find(phase) else {
            continue;
        };
        let run = replay(file, real);
        for (measured, simulated) in [(real.mean_ms, run.mean_ms), (real.p99_ms, run.p99_ms)] {
            fleet.latencies.push(Forecast {
                measured,
                simulated,
                tolerance: relative_tolerance * measured,
            });
        }
    }

    for real in FAILURE_PHASES.into_iter().filter_map(find) {
        fleet.failures.push(Forecast {
            measured: real.failed,
            simulated: replay(file, real).failed,
            tolerance: FAILED_TOLERANCE.max(FAILED_RELATIVE_TOLERANCE * real.failed),
        });
    }
    fleet
}

fn format_row(title: &str, forecasts: &[Forecast], columns: usize) -> String {
    let mut cells: Vec<String> = forecasts.iter().map(Forecast::to_cell).collect();
    cells.resize(columns, "n/a".to_owned());
    format!("| {title} | {} |", cells.join(" | "))
}

fn format_tables(fleets: &[FleetForecasts<'_>]) -> Vec<String> {
    let mut lines = vec![
        "| Fleet | Mean | p99 | Mean at 1.6x | p99 at 1.6x |".to_owned(),
        "|---|--:|--:|--:|--:|".to_owned(),
    ];
    let latency_columns = 2 * LATENCY_PHASES.len();
    for fleet in fleets {
        lines.push(format_row(fleet.title, &fleet.latencies, latency_columns));
    }
    lines.extend([
        String::new(),
        "| Fleet | Failed after SIGKILL | Failed during 15 s of SIGSTOP |".to_owned(),
        "|---|--:|--:|".to_owned(),
    ]);
    for fleet in fleets.iter().filter(|fleet| !fleet.failures.is_empty()) {
        lines.push(format_row(
            fleet.title,
            &fleet.failures,
            FAILURE_PHASES.len(),
        ));
    }
    lines
}

#[test]
fn the_record_has_the_forecasts_for_real_application_servers() {
    let file = read_cells("applications/fleets.toml");
    let rows: Vec<Measurement> = read_rows("applications/measured.csv");
    let names = unique(rows.iter().map(|row| row.fleet.as_str())).into_par_iter();
    let fleets: Vec<FleetForecasts<'_>> = names
        .map(|name| forecast_fleet(&file, name, &rows))
        .collect();
    check_table("applications", &format_tables(&fleets));

    let mut missed = Vec::new();
    for fleet in fleets.iter().filter(|fleet| !fleet.has_shared_lock) {
        let forecasts = fleet.latencies.iter().chain(&fleet.failures);
        missed.extend(
            forecasts
                .filter(|forecast| forecast.is_miss())
                .map(|_| fleet.name),
        );
    }
    assert_eq!(missed, ["jvm"], "{RECORD} discusses only this miss");

    let mut excesses = Vec::new();
    for fleet in fleets.iter().filter(|fleet| fleet.has_shared_lock) {
        let is_saturated = |row: &&Measurement| row.fleet == fleet.name && row.phase == "sat";
        let saturated = rows.iter().find(is_saturated).expect("a closed loop");
        let capacity_per_s = build_scenario(&file, fleet.name, "x1").capacity_per_s();
        excesses.push(percentage(capacity_per_s / saturated.per_s - 1.0));
    }
    check_value(SUMMARY, "shared-lock", &excesses.join(" and "));
}
