//! Measures the workloads `gate` and `crash-study`, whose cost depends on the stages and the baselines that the runner
//! chooses.

#![expect(
    clippy::disallowed_types,
    reason = "speed is measured against the wall clock"
)]

use std::time::{Duration, Instant};

use lbsim_runner::execute::Executor;
use lbsim_runner::results::Results;
use lbsim_runner::study::load::Loader;
use lbsim_runner::sweep::{Inputs, Sweep};
use sim_core::metrics::MetricId;

use crate::Failure;

/// Simulates all stages of the file `scenario`. Returns the wall time, and the measured requests of as many runs as the
/// first stage has. Any further run therefore raises the cost per request.
///
/// # Errors
/// The scenario is invalid, or a run fails.
pub fn time_stages(scenario: String, threads: usize) -> Result<(Duration, u64), Failure> {
    let inputs = Inputs {
        scenario,
        ..Inputs::default()
    };
    let Ok(sweep) = Sweep::restore(inputs, Loader::default()) else {
        return Err("the crash cannot be applied to this fleet".into());
    };

    let started = Instant::now();
    let results = run_measured_windows(&sweep, threads)?;
    let wall = started.elapsed();

    let point = &results.points[0];
    if let Some(Err(error)) = point
        .runs
        .iter()
        .map(|run| &run.outcome)
        .find(|it| it.is_err())
    {
        return Err(error.clone().into());
    }
    let first_stage = point.select_judged(MetricId::Arrived.metric());
    let requests = first_stage.observed(MetricId::Arrived) * f64::from(sweep.plan.replications);
    Ok((wall, requests as u64))
}

/// Executes all stages of `sweep`. Callgrind finds this function by its name.
#[inline(never)]
fn run_measured_windows(sweep: &Sweep, threads: usize) -> Result<Results, Failure> {
    let results = sweep.simulate(&Executor::new(Some(threads)));
    Ok(results
        .map_err(|error| error.to_string())?
        .expect("nothing stops the executor"))
}
