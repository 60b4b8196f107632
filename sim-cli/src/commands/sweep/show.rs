//! `lbsim sweep DIR`: shows saved results again, with any other metrics or limits. It simulates only what a new verdict
//! needs, and does not save those runs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use lbsim_runner::execute::Executor;
use lbsim_runner::results::Results;
use lbsim_runner::store::{self, SavedResults, originals};
use lbsim_runner::study::Study;
use lbsim_runner::util::error::StoreError;
use sim_core::UserError;
use sim_core::config::CustomPolicy;
use sim_core::settings::Value;

use super::format_results;
use crate::commands::gate;
use crate::commands::pipeline::{CommandResults, SharedArgs};
use crate::error::CliError;
use crate::input::{REPORT_FILE, ScenarioInput};
use crate::simulate::{announce_move, announce_wait, simulate, store_error};
use crate::terminal::print_status;

/// How [`show`] has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The command is done.
    Shown,
    /// The results need further runs, so nothing was shown.
    NeedsRuns,
}

/// Prints the saved results from the directories on the command line, and updates the report files
/// in the first directory. A call from Python only gets its data frame, and changes no file.
///
/// # Errors
/// The results cannot be read, an option does not apply to them, or it needs further runs of another engine.
pub fn show(args: &SharedArgs, custom: &[CustomPolicy]) -> Result<Outcome, CliError> {
    let directory = &args.files[0];
    let directories: Vec<&Path> = args.files.iter().map(PathBuf::as_path).collect();
    let saved = match store::read(&directories, custom, || announce_wait(directory)) {
        Err(StoreError::NeedsLaterStages) => return Ok(Outcome::NeedsRuns),
        saved => saved.map_err(store_error)?,
    };

    let mut results = saved.results.clone();
    let is_changed = apply_options(args, &mut results)?;
    let build = &saved.results.build;
    let has_limits = args.options.slos().next().is_some();
    if has_limits {
        let points = results.points.iter();
        gate::check_faults_act(points.map(|point| (point.study.has_slo(), &*point.scenario)))?;
    }
    if has_limits && needs_new_runs(&results) {
        if build.is_current() {
            return Ok(Outcome::NeedsRuns);
        }
        let error = UserError::new("--slo changes what the runs measure, so it needs new runs")
            .with_note(build.contrast_with_current())
            .with_help(
                "to simulate all points again with this build, add --out with a new directory",
            );
        return Err(error.into());
    }

    if has_limits {
        confirm_verdicts(args, &saved, &directories, custom, &mut results)?;
    }

    let command = CommandResults::from_saved(args, &saved, results);
    if !build.is_current() && !args.quiet {
        print_status(format_args!("note: {}", build.contrast_with_current()));
    }
    if args.frame.is_requested() {
        args.frame.write(&command)?;
        return Ok(Outcome::Shown);
    }

    command.print_then_write(&format_results(&command, directory)?, || {
        // A failed write is only a warning, because the directory may be read-only.
        if let Err(error) = update_files(&command, &saved, directory, is_changed) {
            print_status(format_args!("warning: {}", UserError::from(error)));
            return Ok(Vec::new());
        }

        let mut descriptions = vec![command.describe_files(directory)];
        if is_changed {
            let original = directory.join(originals::name_original(REPORT_FILE));
            descriptions.push(format!(
                "{} (the report as it was simulated)",
                original.display()
            ));
        } else if !build.is_current() {
            // The rules of this build can give another verdict than the report of an earlier build.
            descriptions[0] += " (as they were simulated)";
        }
        Ok(descriptions)
    })?;
    Ok(Outcome::Shown)
}

/// Gives the points of `results` the stages that the limits in `args` need, if this program can repeat the `saved` runs.
fn confirm_verdicts(
    args: &SharedArgs,
    saved: &SavedResults,
    directories: &[&Path],
    custom: &[CustomPolicy],
    results: &mut Results,
) -> Result<(), CliError> {
    let input = ScenarioInput::from_saved(results.inputs.clone(), custom).into_base();
    if !saved.is_reproducible(&input.loader) {
        // A saved confirmation was for other limits.
        for point in &mut results.points {
            point.confirmation = None;
        }
        return Ok(());
    }

    let add_limits = |study: &mut Study| {
        for slo in args.options.slos() {
            slo.extend(&mut study.slo);
        }
    };
    let judged = saved.judge_again(directories, &input.loader, add_limits, |plan, next| {
        let executor = Executor::new(args.threads.map(usize::from));
        simulate(plan, next, None, &executor, args.quiet || args.json)
    })?;
    results.points = judged.points;
    Ok(())
}

/// Makes the reports in `directory` those of `command`, and keeps the [`originals`]. `is_changed` says that an
/// option has changed what they must show. Also adds any runs and files that the directory lacks.
fn update_files(
    command: &CommandResults<'_>,
    saved: &SavedResults,
    directory: &Path,
    is_changed: bool,
) -> Result<(), StoreError> {
    let names = command.list_report_files();
    let has_originals = || {
        names
            .iter()
            .all(|name| originals::is_in_place(directory, name))
    };
    if !is_changed && saved.is_complete() && has_originals() {
        return Ok(());
    }

    let format_originals =
        || CommandResults::from_saved(command.args, saved, saved.results.clone()).format_reports();
    let update = || {
        for name in names {
            originals::put_back(directory, name)?;
        }
        if !has_originals() {
            let mut files = format_originals().files;
            files.retain(|(name, _)| !originals::is_in_place(directory, name));
            store::write_reports(directory, &files)?;
        }
        if !is_changed {
            return Ok(());
        }

        let files = command.format_reports().files;
        let mut names = names.iter();
        let written = (names
            .clone()
            .try_for_each(|name| originals::set_aside(directory, name)))
        .and_then(|()| store::write_reports(directory, &files));
        if written.is_err() {
            names.try_for_each(|name| originals::put_back(directory, name))?;
        }
        written
    };
    if let Some(moved) = saved.complete(format_originals, update, || announce_wait(directory))? {
        announce_move(&moved);
    }
    Ok(())
}

/// Applies the options to saved `results`, and returns whether that changed them. `--metric` replaces
/// the saved choice of metrics to show, and `--slo` adds limits to the saved SLO.
fn apply_options(args: &SharedArgs, results: &mut Results) -> Result<bool, CliError> {
    let mut is_changed = false;
    if !args.metric.is_empty() {
        let metrics = args.metrics(results.points.iter().map(|point| &*point.scenario))?;
        let saved = results.extra_metrics.iter().map(|metric| metric.name);
        is_changed = saved.ne(metrics.iter().map(|metric| metric.name));
        results.extra_metrics = metrics;
    }
    // The command in the report must repeat the new limits, which need no scenario.
    for change in args
        .options
        .changes(Some(&Value::default()), Path::new(""))?
        .iter()
    {
        results.inputs.changes.push(change.clone());
    }
    for slo in args.options.slos() {
        for point in &mut results.points {
            slo.check_classes(&point.study)?;
            let study = Arc::make_mut(&mut point.study);
            let saved = study.slo.clone();
            slo.extend(&mut study.slo);
            is_changed |= study.slo != saved;
        }
    }
    Ok(is_changed)
}

/// Returns whether the SLO of `results` has other limits than those against which an incident was measured.
fn needs_new_runs(results: &Results) -> bool {
    results.points.iter().any(|point| {
        let (study, scenario) = (&point.study, &point.scenario);
        let has_same_limits = study.limits_to_measure(scenario) == scenario.measured_limits
            && study.has_default_p99_limit() == scenario.has_default_p99_limit;
        !has_same_limits && point.incident().is_some()
    })
}
