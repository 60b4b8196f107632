//! Measures the workload `fault-axis`. It goes through the runner, because only the runner can avoid simulating the
//! same scenario twice.

#![expect(
    clippy::disallowed_types,
    reason = "speed is measured against the wall clock"
)]

use std::time::{Duration, Instant};

use lbsim_runner::execute::{Executor, Runs};
use lbsim_runner::plan::Plan;
use lbsim_runner::study::load::Loader;
use lbsim_runner::sweep::{Inputs, Sweep};
use sim_core::config::Scenario;
use sim_core::metrics::MetricId;

use crate::Failure;

/// The faults, which all hit one server in the middle of the run.
const FAULTS: [&str; 3] = ["crash = {}", "crash.mode = 'hang'", "slow.factor = 2"];

/// Runs `scenario` once without a fault and once with each of [`FAULTS`]. Returns the wall time, and the measured
/// requests of all these runs.
///
/// # Errors
/// The sweep is invalid, or a run fails.
pub fn time_sweep(scenario: &Scenario, threads: usize) -> Result<(Duration, u64), Failure> {
    let at_ms = scenario.warmup_ns.midpoint(scenario.duration_ns) / 1_000_000;
    let faults = FAULTS.map(|fault| format!("[{{ at = '{at_ms}ms', {fault} }}]"));
    let inputs = Inputs {
        scenario: format!("replications = 1\n{}", scenario.to_toml()),
        sweep: Some(format!(
            "base = 'fleet.toml'\naxes.faults = [[], {}]",
            faults.join(", ")
        )),
        ..Inputs::default()
    };
    let Ok(sweep) = Sweep::restore(inputs, Loader::default()) else {
        return Err("the faults cannot be applied to this fleet".into());
    };

    let started = Instant::now();
    let runs = run_measured_windows(&sweep.plan, threads)?;
    let wall = started.elapsed();

    let mut requests = 0.0;
    for run in runs.finished.into_values() {
        requests += run.outcome?.value(MetricId::Arrived).unwrap_or_default();
    }
    Ok((wall, requests as u64))
}

/// Executes all runs of `plan`. Callgrind finds this function by its name.
#[inline(never)]
fn run_measured_windows(plan: &Plan, threads: usize) -> Result<Runs, Failure> {
    let runs = Executor::new(Some(threads)).run_all(plan);
    Ok(runs
        .map_err(|error| error.to_string())?
        .expect("nothing stops the executor"))
}
