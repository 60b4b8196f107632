//! `lbsim sweep DIR OPTIONS`: plans the command that a results directory has saved, with further options.

use std::path::{Path, PathBuf};

use lbsim_runner::store::{self, SavedCommand};
use lbsim_runner::sweep::{Inputs, Verb};
use sim_core::UserError;
use sim_core::config::CustomPolicy;

use crate::commands::pipeline::SharedArgs;
use crate::commands::setup::{PlannedSetup, Setup};
use crate::error::CliError;
use crate::input::ScenarioInput;
use crate::simulate::store_error;
use crate::terminal::print_status;

/// Combines `given` with the command that is saved in its directories. Returns the arguments of
/// the combined command, and its plan.
///
/// The scenario and the sweep file are the saved texts, even if their files have changed since.
///
/// # Errors
/// The directory has no readable command, the combined command is invalid, or a log has changed.
pub fn plan(
    given: &SharedArgs,
    shard_count: u32,
    custom: &[CustomPolicy],
) -> Result<(SharedArgs, PlannedSetup), CliError> {
    let directories: Vec<&Path> = given.files.iter().map(PathBuf::as_path).collect();
    let SavedCommand {
        build,
        mut inputs,
        metrics,
    } = store::read_command(&directories).map_err(store_error)?;

    let mut args = given.clone();
    args.details |= inputs.details;
    inputs.is_factor_speed &= given.options.given().all(|flag| flag != "--rate");
    if args.metric.is_empty() {
        args.metric = metrics;
    }

    let input = ScenarioInput::from_saved(inputs.clone(), custom);
    args.options = given
        .options
        .add_to_saved(&inputs.changes, input.settings().as_ref())?;
    let is_built_in = input.is_built_in();
    let changed_files = input.list_changed_files();
    let setup = Setup::new(input, &args.options, is_built_in)?;
    let planned = args.plan(setup, Verb::Sweep, shard_count)?;
    if given.options.trace().is_none() {
        check_logs_unchanged(&inputs, &planned.sweep.inputs)?;
    }
    for file in changed_files {
        print_status(format_args!(
            "note: `{}` has changed, but this command uses its saved text",
            file.display()
        ));
    }
    if !build.is_current() {
        print_status(format_args!(
            "note: {}, so all runs are simulated again",
            build.contrast_with_current()
        ));
    }
    Ok((args, planned))
}

/// Fails if a log that both commands replay has another content now, as after a rotation.
fn check_logs_unchanged(saved: &Inputs, new: &Inputs) -> Result<(), UserError> {
    for (name, digest) in &new.records.traces {
        if saved
            .records
            .traces
            .get(name)
            .is_some_and(|saved| saved != digest)
        {
            return Err(UserError::new("the log has changed since these results were simulated")
                .in_file(name)
                .with_help("name the earlier log with --trace, or this one to simulate all points again"));
        }
    }
    Ok(())
}
