//! Runs simulations for commands: shows the progress, stops on a signal, and reports errors.

use std::path::Path;

use bench_harness::error::StoreError;
use bench_harness::execute::Executor;
use bench_harness::folder;
use bench_harness::runs::Runs;
use bench_harness::simulate::Task;
use bench_harness::sweep::plan::{Plan, PlanErrors};
use lbsim_analysis::custom_policies;
use lbsim_analysis::scenario::{Overrides, has_any, is_sweep, name};
use lbsim_render::error::{CliError, EXIT_TEMPORARY};
use lbsim_render::format::errors;
use sim_core::config::{ConfigError, Origin, Scenario};
use sim_core::report::{Inputs, Results};

use crate::terminal::progress::{while_running, while_searching};
use crate::terminal::{say, signals};

/// Converts a storage error into a command failure. A temporary error gets a hint about resuming.
pub fn failed(error: StoreError) -> CliError {
    let mut failure = CliError::from(error);
    if failure.code == EXIT_TEMPORARY {
        failure.text +=
            "every run that was finished is kept: the same command goes on from there\n";
    }
    failure
}

/// Plans a sweep file, and formats its errors for the terminal.
pub fn planned_sweep(file: &Path, text: &str, overrides: &Overrides) -> Result<Plan, CliError> {
    parse_sweep(file, text, overrides).map_err(|invalid| {
        errors::failure(
            (&invalid.base_path, &invalid.base),
            (file, text),
            &invalid.errors,
        )
    })
}

/// Plans the sweep file at `file`, whose content is `text`. If it is in fact a scenario file, the
/// error says so.
pub fn parse_sweep(file: &Path, text: &str, overrides: &Overrides) -> Result<Plan, PlanErrors> {
    let directory = file.parent().unwrap_or(Path::new(""));
    let (sweep, overrides) = (Some(text.to_owned()), overrides.to_vec());
    let inputs = Inputs {
        sweep,
        overrides,
        ..Inputs::default()
    };
    Plan::of_sweep(inputs, directory, custom_policies()).map_err(|plan_errors| {
        if is_sweep(text) || !has_any(text, &["servers"]) {
            return plan_errors;
        }
        let file = name(file);
        let fix = format!(
            "simulate it with `lbsim run {file}`, or write a sweep file with base = \"{file}\""
        );
        let error = ConfigError::new("", "this is a scenario, not a sweep file").fix(fix);
        PlanErrors {
            errors: vec![ConfigError {
                origin: Origin::Overlay,
                ..error
            }],
            ..plan_errors
        }
    })
}

/// Executes a task, and shows its progress unless `is_quiet` is set. Fails if a signal stops it.
pub fn simulate(task: &Task<'_>, is_quiet: bool) -> Result<Runs, CliError> {
    let Task {
        plan,
        folder: out,
        executor,
        ..
    } = *task;
    out.map_or(Ok(()), |out| folder::open(out, plan))
        .map_err(failed)?;
    let interruption = signals::catch(&executor.stop)?;
    // A task with a run cache is one step of a search, whose total length is unknown.
    let runs = match task.earlier {
        Some(_) if !is_quiet => while_searching(&executor.progress, || task.run()),
        _ => while_running(&executor.progress, is_quiet, || task.run()),
    };
    let runs = runs.map_err(failed)?;
    if runs.is_stopped {
        if out.is_some() {
            say("stopped: what was finished is kept, and the same command goes on from there");
        }
        return Err(interruption());
    }
    Ok(runs)
}

/// Simulates a variant of a task's scenario, with the same input files and number of threads.
pub fn simulate_like(task: &Task<'_>, scenario: Scenario) -> Result<Results, CliError> {
    let Plan { inputs, path, .. } = task.plan;
    let inputs = Inputs {
        sweep: None,
        ..inputs.clone()
    };
    let plan = Plan::of_scenario(scenario, inputs, path);
    let plan = plan.map_err(|_| "the trace has gone".to_owned())?;
    let executor = Executor::new(Some(task.executor.threads));
    Ok(simulate(&Task::whole(&plan, &executor, task.traces), false)?.results(&plan))
}
