//! Runs simulations for commands: shows the progress, stops on a signal, and reports errors.

use std::path::Path;

use lbsim_report::exit_codes::EXIT_TEMPORARY;
use lbsim_runner::execute::Task;
use lbsim_runner::store::saved_runs::Runs;
use lbsim_runner::store::{self, Access, Lock};
use lbsim_runner::sweep::plan::Plan;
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

/// Creates or opens the results directory `out`, and locks it. The caller must keep the lock until
/// all files are written.
///
/// # Errors
/// The directory cannot be created, or contains unrelated files or results.
pub fn open_results(out: &Path, plan: &Plan, access: Access) -> Result<Lock, CliError> {
    store::open(out, plan, access, || announce_wait(out)).map_err(store_error)
}

/// Tells the user that this command is waiting for another command to unlock `directory`.
pub fn announce_wait(directory: &Path) {
    print_status(format_args!(
        "Waiting for another command that uses `{}`.",
        directory.display()
    ));
}

/// Executes the runs of `task`, and shows their progress unless `is_quiet` is set.
///
/// # Errors
/// A signal such as Ctrl-C stops the runs, or [`Task::run`] fails.
pub fn simulate(task: &Task<'_>, is_quiet: bool) -> Result<Runs, CliError> {
    let Task {
        results_dir: out,
        executor,
        ..
    } = *task;
    signals::install_handlers(&executor.stop)?;
    let runs = if is_quiet {
        task.run()
    } else {
        run_with_progress(&executor.progress, || task.run())
    };
    let runs = runs.map_err(store_error)?;
    if runs.is_stopped {
        if out.is_some() {
            print_status("Stopped. Finished runs are saved; run the same command again to resume.");
        }
        return Err(signals::interruption());
    }
    Ok(runs)
}
