//! Compares error rates with those of the experiment `failure_tests`.

use rayon::prelude::*;
use serde::Deserialize;
use sim_core::config::Scenario;
use sim_core::engine::simulation::{Options, simulate};

use super::schedule::Schedule;
use super::{Cell, RealProxy, scenario};
use crate::accuracy_page::{SUMMARY, check_table, check_value, simulates_all_runs};
use crate::cell_files::{find_wrong_mark, read_cells, read_rows};

/// The most runs with which a failure test is simulated. Some error rates depend on the timing of a
/// single health check, so they vary widely.
const MAX_FAILURE_RUNS: u32 = 16;
/// The seeds with which a real proxy repeats a failure test.
const REAL_FAILURE_SEEDS: [u64; 2] = [2, 3];

/// One run of a real proxy, with the requests of seed 1: a row of `failure_tests/measured.csv`.
#[derive(Deserialize)]
struct FailureTest {
    cell: String,
    test: String,
    failed_percent: f64,
    /// Why the simulation is known to differ.
    otherwise: Option<String>,
}

impl FailureTest {
    /// Returns by how many percentage points an error rate may differ from the recorded rate.
    fn tolerance(&self) -> f64 {
        0.3 + 0.15 * self.failed_percent
    }

    /// Repeats the test in lbsim or on `proxy`, and returns the error rate of each run in percent.
    fn measure(&self, proxy: Option<&RealProxy>, file: &toml::Table) -> Vec<f64> {
        let settings = &file["cells"][&self.cell];
        let mut scenario = scenario(file, &[&file["tests"][&self.test], &settings["lbsim"]]);
        let schedule = Schedule::new(1, 240.0, 200.0, scenario.duration_ns);
        let Some(proxy) = proxy else {
            return self.simulate_runs(&scenario, &schedule);
        };

        let requests = schedule.all();
        let cell = Cell {
            file,
            settings,
            label: &format!("{},{}", self.cell, self.test),
        };
        let mut percents = Vec::new();
        for seed in REAL_FAILURE_SEEDS {
            scenario.seed = seed;
            percents.extend((proxy.measure)(
                cell,
                &scenario,
                &requests,
                &["failed_percent"],
            ));
        }
        percents
    }

    /// Returns the error rate of each simulated run in percent.
    fn simulate_runs(&self, scenario: &Scenario, schedule: &Schedule) -> Vec<f64> {
        let mut percents = Vec::new();
        for replication in 0..MAX_FAILURE_RUNS {
            let options = Options {
                trace: Some(Box::new(schedule.clone())),
                ..Options::default()
            };
            let result = simulate(scenario, replication, options, &|_| {}).expect("a valid trace");
            percents.push(100.0 * result.measured.error_rate());

            // Noise matters only near the tolerance, and in the table of the known differences.
            let gap = (average(&percents) - self.failed_percent).abs();
            if self.otherwise.is_none() && gap <= self.tolerance() / 2.0 {
                break;
            }
        }
        percents
    }
}

fn average(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Compares the error rates in `failure_tests/measured.csv`, and checks the table of the known differences.
pub fn check_failure_tests(proxy: Option<&RealProxy>) {
    let file = read_cells("failure_tests/scenario.toml");
    let mut rows: Vec<FailureTest> = read_rows("failure_tests/measured.csv");
    let agreeing = rows.iter().filter(|row| row.otherwise.is_none()).count();
    let total = format!("{agreeing} of {}", rows.len());
    // A new row is measured before the docs can count it.
    if proxy.is_none() {
        check_value(SUMMARY, "failure_tests", &total);
    }

    if let Some(proxy) = proxy {
        // Most known differences depend on how or when the fault ended, which a new run does not repeat.
        rows.retain(|row| row.otherwise.is_none());
        rows.retain(|FailureTest { cell, test, .. }| {
            (proxy.is_selected)(&format!("{cell} {test}"), &file["cells"][cell])
        });
    } else if !simulates_all_runs() {
        rows = rows.into_iter().step_by(5).collect();
    }
    let runs: Vec<_> = rows
        .par_iter()
        .map(|row| row.measure(proxy, &file))
        .collect();

    let mut lines = vec![
        "| Cell | Test | Error rate | Range of the simulated runs | Likely cause |".to_owned(),
        "|---|---|--:|--:|---|".to_owned(),
    ];
    let mut problems = Vec::new();
    for (row, percents) in rows.iter().zip(runs) {
        let mean = average(&percents);
        let lowest = percents.iter().copied().fold(f64::MAX, f64::min);
        let highest = percents.iter().copied().fold(0.0, f64::max);
        let case = format!(
            "`{}` | `{}` | {:.2}% ({mean:.2}%) | {lowest:.2}% to {highest:.2}%",
            row.cell, row.test, row.failed_percent
        );

        let agrees = (mean - row.failed_percent).abs() <= row.tolerance();
        problems.extend(find_wrong_mark(&case, agrees, row.otherwise.is_some()));
        if let Some(cause) = &row.otherwise {
            lines.push(format!("| {case} | {cause} |"));
        }
    }

    assert!(problems.is_empty(), "{problems:#?}");
    if proxy.is_none() {
        check_table("failure_tests", &lines);
    }
}
