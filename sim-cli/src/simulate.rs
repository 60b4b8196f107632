//! Runs simulations for commands: shows the progress, stops on a signal, and reports errors.

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

use lbsim_report::exit_codes::EXIT_TEMPORARY;
use lbsim_runner::execute::{Executor, Runs};
use lbsim_runner::plan::Plan;
use lbsim_runner::settle::NextRuns;
use lbsim_runner::store::{Access, ExecuteOrSaveError, MovedResults, ResultsDir};
use lbsim_runner::sweep::Sweep;
use lbsim_runner::util::error::StoreError;
use sim_core::UserError;

use crate::error::CliError;
use crate::terminal::progress::run_with_progress;
use crate::terminal::{print_status, signals};

/// Converts an error from reading or saving results into a `CliError`. If the error is temporary,
/// adds a hint that the same command will continue from the saved runs.
pub fn store_error(error: StoreError) -> CliError {
    if !error.is_temporary() {
        return error.into();
    }
    let help = "finished runs are saved; run the same command again to resume";
    CliError::new(EXIT_TEMPORARY, UserError::from(error).with_help(help))
}

/// Creates or opens the results directory `out`, and locks it. Says so if earlier results were moved.
///
/// # Errors
/// The directory cannot be created, or contains unrelated files or results.
pub fn open_results(out: &Path, sweep: &Sweep, access: Access<'_>) -> Result<ResultsDir, CliError> {
    let directory =
        ResultsDir::open(out, sweep, access, || announce_wait(out)).map_err(store_error)?;
    if let Some(moved) = directory.moved() {
        announce_move(moved);
    }
    Ok(directory)
}

/// Tells the user where their earlier results are now.
pub fn announce_move(MovedResults { path, build }: &MovedResults) {
    let results = if build.is_current() {
        "the earlier results".to_owned()
    } else {
        format!("the results of {build}")
    };
    print_status(format_args!(
        "Moved {results} to `{}`. You can delete that directory.",
        path.display()
    ));
}

/// Tells the user that this command is waiting for another command to unlock `directory`.
pub fn announce_wait(directory: &Path) {
    print_status(format_args!(
        "Waiting for another command that uses `{}`.",
        directory.display()
    ));
}

/// Executes the runs `next` of `plan`, and shows their progress unless `is_quiet` is set. `out` supplies the runs that it
/// has saved, and must have started this stage.
///
/// # Errors
/// A signal such as Ctrl-C stops the runs, or [`ResultsDir::resume`] fails.
pub fn simulate(
    plan: &Plan,
    next: NextRuns,
    out: Option<&mut ResultsDir>,
    executor: &Executor,
    is_quiet: bool,
) -> Result<Runs, CliError> {
    executor.progress.stage.store(next.stage, Relaxed);
    let saves_runs = out.is_some();
    let run = || match out {
        Some(out) => out.resume(plan, executor),
        None => executor.run(plan, next.ids, |_, _| Ok(())),
    };

    signals::install_handlers(&executor.stop)?;
    let runs = if is_quiet {
        run()
    } else {
        run_with_progress(&executor.progress, run)
    };
    match runs {
        Ok(Some(runs)) => Ok(runs),
        Ok(None) => {
            if saves_runs {
                print_status(
                    "Stopped. Finished runs are saved; run the same command again to resume.",
                );
            }
            Err(signals::interruption())
        }
        Err(ExecuteOrSaveError::Execute(error)) => Err(error.into()),
        Err(ExecuteOrSaveError::Store(error)) => Err(store_error(error)),
    }
}
