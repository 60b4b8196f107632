//! Compares retries, passive health checks and affinity with measurements of real proxies.

use rayon::prelude::*;
use serde::Deserialize;
use sim_core::config::Scenario;
use sim_core::config::fault_schedule::{CrashMode, ServerChange};
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::columns::metric;
use sim_core::params::RunParams;
use toml::Table;

use crate::accuracy_page::{SUMMARY, check_value};
use crate::cell_files::{
    build_scenario, find_wrong_mark, is_named, read_cells, read_rows, tolerance,
};
use crate::recorded_cells::{Cell, RealProxy, parse_scenario};
use crate::scope::is_sampled;

/// The measured columns of a recording. Each is a percentage of the requests.
const METRICS: [&str; 3] = ["failed_percent", "extra_percent", "duplicate_percent"];
/// The number of simulated runs. The first has the same requests as the recording.
const RUNS: u32 = 16;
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

impl Recording {
    /// Returns the first two columns of its row.
    fn label(&self) -> String {
        format!("{},{}", self.cell, self.test)
    }

    /// Returns the recorded [`METRICS`].
    const fn percentages(&self) -> [f64; 3] {
        [
            self.failed_percent,
            self.extra_percent,
            self.duplicate_percent,
        ]
    }
}

/// The mean and the spread of one metric in the simulated runs.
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
        tolerance(self.mean).max(STANDARD_DEVIATIONS * self.standard_deviation)
    }
}

/// Simulates one run and returns its [`METRICS`].
fn simulate_run(scenario: &Scenario, replication: u32) -> [f64; 3] {
    let result = simulate(scenario, replication, Options::default(), &|_| {}).expect("no trace");
    let value = |name| {
        metric(name)
            .expect(name)
            .compute(scenario, &result)
            .unwrap_or(0.0)
    };

    // A hung server receives requests, but one that has exited does not.
    let changes = RunParams::new(scenario, 0).fault_schedule.servers;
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

/// Simulates a recording, and returns what to expect of each of the [`METRICS`].
fn simulate_recording(file: &Table, recording: &Recording) -> [Expectation; 3] {
    let scenario = build_scenario(file, &recording.cell, &recording.test);
    let runs: Vec<_> = (0..RUNS)
        .map(|replication| simulate_run(&scenario, replication))
        .collect();
    std::array::from_fn(|metric| {
        Expectation::from_runs(&runs.iter().map(|run| run[metric]).collect::<Vec<_>>())
    })
}

/// Repeats a recording on the real proxy, and returns its [`METRICS`].
fn repeat_on_proxy(proxy: &RealProxy, file: &Table, recording: &Recording) -> Vec<f64> {
    let test = &file["tests"][&recording.test];
    let fleet = parse_scenario(file["scenario"].as_str().expect("a text"), &[test]);
    let cell = Cell {
        file,
        settings: &file["cells"][&recording.cell],
        label: &recording.label(),
    };
    (proxy.measure)(cell, &fleet, &[], &METRICS)
}

/// Compares a recording with the simulation, or with a new run of the real proxy. Returns the
/// problem if there is one.
fn check_recording(
    proxy: Option<&RealProxy>,
    file: &Table,
    recording: &Recording,
) -> Option<String> {
    let label = recording.label();
    let recorded = recording.percentages();
    let on_proxy = proxy.map(|proxy| repeat_on_proxy(proxy, file, recording));
    let expectations = simulate_recording(file, recording);
    let tolerances = expectations.each_ref().map(Expectation::tolerance);

    // A new run of the proxy takes the place of the simulated means, but has the same tolerances.
    let repeated = on_proxy.unwrap_or_else(|| {
        let means = expectations.each_ref().map(|expectation| expectation.mean);
        println!("{label}: {means:.2?} ± {tolerances:.2?} simulated, {recorded:.2?} recorded");
        means.to_vec()
    });

    let agrees = (0..METRICS.len()).all(|i| (repeated[i] - recorded[i]).abs() <= tolerances[i]);
    let is_marked = proxy.is_none() && !recording.otherwise.is_empty();
    let case = format!("{label}: {METRICS:?} are {repeated:.2?}, really {recorded:?}");
    find_wrong_mark(&case, agrees, is_marked)
}

/// Checks the recordings in the directory `experiment` against lbsim, or against `proxy`.
pub fn check_experiment(proxy: Option<&RealProxy>, experiment: &str) {
    let file = read_cells(&format!("{experiment}/scenario.toml"));
    let mut recordings: Vec<Recording> = read_rows(&format!("{experiment}/measured.csv"));
    let agreeing = recordings
        .iter()
        .filter(|recording| recording.otherwise.is_empty());
    let total = format!("{} of {}", agreeing.count(), recordings.len());
    // A new row is measured before the docs can count it.
    if proxy.is_none() {
        check_value(SUMMARY, experiment, &total);
    }

    recordings.retain(|Recording { cell, test, .. }| {
        let name = format!("{cell} {test}");
        match proxy {
            Some(proxy) => (proxy.is_selected)(&name, &file["cells"][cell]),
            None => is_named(&name),
        }
    });
    if proxy.is_none() && is_sampled() {
        recordings = recordings.into_iter().step_by(5).collect();
    }

    // A real run takes seconds, so any idle thread must be able to take the next one.
    let problems: Vec<String> = recordings
        .par_iter()
        .with_max_len(1)
        .filter_map(|recording| check_recording(proxy, &file, recording))
        .collect();
    assert!(problems.is_empty(), "{problems:#?}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tolerance_widens_if_runs_vary() {
        let tolerance = |runs: [f64; 3]| Expectation::from_runs(&runs).tolerance();
        assert!((tolerance([9.5, 10.0, 10.5]) - 2.0).abs() < 1e-9);
        assert!((tolerance([9.0, 10.0, 11.0]) - 3.0).abs() < 1e-9);
    }
}
