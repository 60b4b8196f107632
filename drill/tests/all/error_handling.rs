//! Compares retries, passive health checks and affinity with measurements of real proxies.
//!
//! Unlike the cells of [`recorded_cells`](crate::recorded_cells), these have no hand-written lbsim
//! settings. The file that the real proxy ran is imported, so a run checks both the importer and
//! the engine.

use lbsim_import::proxy::{ConfigFiles, import_upstream};
use lbsim_import::settings::{at, merge_into, take};
use rayon::prelude::*;
use serde::Deserialize;
use sim_core::config::Model;
use sim_core::config::fault_schedule::{CrashMode, ServerChange};
use sim_core::config::params::RunParams;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::columns::metric;
use toml::{Table, Value};

use crate::accuracy_page::{PAGE, assert_quoted};
use crate::real::{self, REAL};
use crate::recorded_cells::{Cell, parse_scenario};

/// The measured columns of a recording. Each is a percentage of the requests.
const METRICS: [&str; 3] = ["failed_percent", "extra_percent", "duplicate_percent"];
/// The number of simulated runs. The first has the same requests as the recording.
const RUNS: u32 = 16;
/// The tolerance of `lbsim-drill verify`: this many percentage points, plus [`RELATIVE_TOLERANCE`].
pub const ABSOLUTE_TOLERANCE: f64 = 0.5;
/// The part of the tolerance that is a fraction of the simulated mean.
const RELATIVE_TOLERANCE: f64 = 0.15;
/// A recording is a single run, so it may also lie this many standard deviations of the simulated
/// runs from their mean.
const STANDARD_DEVIATIONS: f64 = 3.0;

/// One run of a real proxy: a row of a CSV file.
#[derive(Deserialize)]
struct Recording {
    cell: String,
    test: String,
    failed_percent: f64,
    extra_percent: f64,
    duplicate_percent: f64,
    /// Why the simulation is known to differ. Empty if it agrees.
    otherwise: String,
}

/// The value of one metric that other runs are compared with.
struct Expectation {
    mean: f64,
    standard_deviation: f64,
}

impl Expectation {
    fn from_runs(values: &[f64]) -> Self {
        let count = values.len() as f64;
        let mean = values.iter().sum::<f64>() / count;
        let squares = values.iter().map(|value| (value - mean) * (value - mean));
        Self {
            mean,
            standard_deviation: (squares.sum::<f64>() / (count - 1.0)).sqrt(),
        }
    }

    /// Returns the largest difference between two runs that agree.
    fn tolerance(&self) -> f64 {
        verify_tolerance(self.mean).max(STANDARD_DEVIATIONS * self.standard_deviation)
    }
}

/// Returns by how many percentage points `lbsim-drill verify` lets a real value differ from `percent`.
pub fn verify_tolerance(percent: f64) -> f64 {
    ABSOLUTE_TOLERANCE + RELATIVE_TOLERANCE * percent.abs()
}

/// Returns the scenario of a calibration file with the load balancer that is imported from `cell`.
fn import_cell(file: &Table, cell: &Value, test: &Value) -> Model {
    let text = file["scenario"].as_str().expect("a text");
    let server_count = parse_scenario(text, &[]).servers[0].count;
    let (name, configuration) = real::configuration(file, cell, server_count);
    let files = ConfigFiles::parse_one(name, &configuration).expect("a known format");
    import_scenario(&files.expect("a valid configuration"), file, test)
}

/// Returns the scenario of a calibration file with the load balancer that is imported from `files`,
/// and with the overrides of `test`.
pub fn import_scenario(files: &ConfigFiles, file: &Table, test: &Value) -> Model {
    let text = file["scenario"].as_str().expect("a text");
    let imported = import_upstream(files.upstreams(), None).expect("an upstream");
    let mut settings = imported.settings;
    let mut fleet: Table = text.parse().expect("TOML");
    // The import assumes a request rate, and the file's policy is only a placeholder.
    take(&mut settings, "workload.arrivals");
    take(&mut fleet, "policy");
    let limit = at(&settings, "servers.0.limit").cloned();
    merge_into(&mut settings, fleet);
    let group = settings["servers"][0].as_table_mut().expect("a group");
    group.extend(limit.map(|limit| ("limit".to_owned(), limit)));
    parse_scenario(&settings.to_string(), &[test])
}

/// Simulates one run and returns its [`METRICS`].
fn simulate_run(scenario: &Model, replication: u32) -> [f64; 3] {
    let result = simulate(scenario, 0, replication, Options::default(), &|_| {}).expect("no trace");
    let value = |name| {
        metric(name)
            .expect(name)
            .compute(scenario, &result)
            .unwrap_or(0.0)
    };
    // A hung server receives requests, but one that has exited does not.
    let changes = RunParams::new(&scenario.resolved_for(0), 0, 0).plan.servers;
    let exit = ServerChange::Crash(CrashMode::Exit);
    let refused = if changes.iter().any(|planned| planned.change == exit) {
        value("dispatched_dead_total")
    } else {
        0.0
    };
    let requests = result.measured.arrived as f64;
    [
        result.measured.error_rate(),
        (value("dispatched_total") - refused) / requests - 1.0,
        value("duplicates") / requests,
    ]
    .map(|fraction| 100.0 * fraction)
}

/// Compares a recording with the simulation, or with a new run of the real proxy. Returns the
/// problem if there is one.
fn check_recording(file: &Table, recording: &Recording) -> Option<String> {
    let label = format!("{},{}", recording.cell, recording.test);
    let cell = &file["cells"][&recording.cell];
    let test = &file["tests"][&recording.test];
    let repeated = REAL.is_some().then(|| {
        let fleet = parse_scenario(file["scenario"].as_str().expect("a text"), &[test]);
        let cell = Cell {
            file,
            settings: cell,
            label: &label,
        };
        real::measure(cell, &fleet, &[], &METRICS)
    });
    let scenario = import_cell(file, cell, test);
    let runs: Vec<_> = (0..RUNS)
        .map(|replication| simulate_run(&scenario, replication))
        .collect();
    let simulated = [0, 1, 2].map(|metric| {
        Expectation::from_runs(&runs.iter().map(|run| run[metric]).collect::<Vec<_>>())
    });
    let recorded = [
        recording.failed_percent,
        recording.extra_percent,
        recording.duplicate_percent,
    ];
    let measured = repeated.unwrap_or_else(|| {
        let means = simulated.each_ref().map(|simulated| simulated.mean);
        let tolerances = simulated.each_ref().map(Expectation::tolerance);
        println!("{label}: {means:.2?} ± {tolerances:.2?} simulated, {recorded:.2?} recorded");
        means.to_vec()
    });
    let differences: Vec<String> = (0..METRICS.len())
        .filter(|&i| (measured[i] - recorded[i]).abs() > simulated[i].tolerance())
        .map(|i| format!("{} is {:.2}, not {}", METRICS[i], measured[i], recorded[i]))
        .collect();
    let should_differ = REAL.is_none() && !recording.otherwise.is_empty();
    match (differences.is_empty(), should_differ) {
        (false, false) => Some(format!("{label}: {}", differences.join("; "))),
        (true, true) => Some(format!("{label} agrees, so remove its `otherwise`")),
        _ => None,
    }
}

/// Checks the recordings in `NAME.csv`, whose cells are in `NAME.toml`.
fn check_file(name: &str) {
    let [cells, rows] = ["toml", "csv"].map(|extension| {
        let path = format!("../data/calibration/{name}.{extension}");
        std::fs::read_to_string(&path).expect(&path)
    });
    let file: Table = cells.parse().expect("TOML");
    let rows = csv::Reader::from_reader(rows.as_bytes()).into_deserialize();
    let mut recordings: Vec<Recording> = rows.map(|row| row.expect("a row")).collect();
    let agreeing = recordings.iter().filter(|it| it.otherwise.is_empty());
    let claim = format!("{} of {} runs", agreeing.count(), recordings.len());
    assert_quoted(&claim, &[PAGE]);
    recordings.retain(|Recording { cell, test, .. }| {
        let name = format!("{cell} {test}");
        match *REAL {
            Some(_) => real::is_selected(&name, &file["cells"][cell]),
            None => real::is_named(&name),
        }
    });
    // A real run takes seconds, so any idle thread must be able to take the next one.
    let problems: Vec<String> = real::sample(recordings)
        .par_iter()
        .with_max_len(1)
        .filter_map(|recording| check_recording(&file, recording))
        .collect();
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn retries_and_ejections_match_real_proxies() {
    check_file("error_handling");
}

#[test]
fn bad_urls_match_real_proxies() {
    check_file("bad_url");
}

#[test]
fn affinity_matches_real_proxies() {
    check_file("affinity");
}

#[test]
fn the_tolerance_is_that_of_verify_unless_runs_vary_more() {
    let tolerance = |runs: [f64; 3]| Expectation::from_runs(&runs).tolerance();
    assert!((tolerance([9.5, 10.0, 10.5]) - 2.0).abs() < 1e-9);
    assert!((tolerance([9.0, 10.0, 11.0]) - 3.0).abs() < 1e-9);
}
