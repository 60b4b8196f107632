//! `lbsim run`: simulates one scenario with each of its policies. Unlike `lbsim sweep`, this
//! command fails if `[expect]` or an SLO set by the user is violated, and saves results only with
//! `--out`.

mod request_log;

use std::path::PathBuf;
use std::process::ExitCode;

use lbsim_report::analysis::report::Level;
use lbsim_report::describe::assertions::describe;
use lbsim_report::describe::notes::describe_level;
use lbsim_report::describe::slo::describe_failures;
use lbsim_report::exit_codes::test_exit_code;
use lbsim_report::format::join_with_and;
use lbsim_runner::plan::Shard;
use lbsim_runner::results::slo::SloVerdict;
use lbsim_runner::store::{self, Access, ResultsDir};
use lbsim_runner::sweep::Verb;
use lbsim_runner::util::disk;
use sim_core::UserError;
use sim_core::config::CustomPolicy;

use super::pipeline::{CommandResults, SharedArgs};
use super::setup::PlannedSetup;
use crate::error::CliError;
use crate::input::is_results_directory;
use crate::simulate::{open_results, store_error};
use crate::terminal;

#[derive(clap::Args)]
pub struct RunArgs {
    #[command(flatten)]
    shared: SharedArgs,
    /// Write an access log of the first run of the first policy, with the believed and the true load
    /// of each chosen server
    #[arg(long, value_name = "FILE")]
    log: Option<PathBuf>,
}

impl RunArgs {
    /// Reads and validates the input, and plans the runs. Fails if anything other than the policy
    /// has several values, which requires `lbsim sweep`.
    fn load(&self, custom: &[CustomPolicy]) -> Result<PlannedSetup, CliError> {
        let reject = |problem: &str, help: &str| {
            let error =
                UserError::new(format!("`lbsim run` simulates one scenario, and {problem}"));
            Err(error.with_help(help).into())
        };
        if self.shared.details && self.shared.out.is_none() {
            let error =
                UserError::new("--details writes files, but `lbsim run` has no directory for them");
            return Err(error.with_help("add --out DIR").into());
        }

        let mut paths = self.shared.files.iter();
        if paths.any(|path| is_results_directory(path) && store::has_manifest(path)) {
            return reject("this is a directory of results", "`lbsim sweep` shows them");
        }
        let planned = self.shared.load(Verb::Run, 1, custom)?;
        if !planned.sweep.inputs.versions.is_empty() {
            return reject("several are given", "compare them with `lbsim sweep`");
        }
        if planned.sweep.kind.is_league() {
            return reject(
                "this is a sweep of generated fleets",
                "name one, such as fleet-17",
            );
        }
        let axes: Vec<_> = planned
            .sweep
            .file
            .varied_keys()
            .map(|axis| format!("`{}`", axis.key))
            .collect();
        let problem = match &axes[..] {
            [] => return Ok(planned),
            [axis] => format!("{axis} is an axis"),
            _ => format!("{} are axes", join_with_and(&axes)),
        };
        reject(&problem, "give each axis one value, or use `lbsim sweep`")
    }

    /// Writes the files that `--out` and `--log` ask for, and returns their descriptions.
    fn write_files(
        &self,
        command: &CommandResults<'_>,
        out: Option<&ResultsDir>,
    ) -> Result<Vec<String>, CliError> {
        let mut files = Vec::new();
        if let Some(out) = out {
            command.write(out)?;
            files.push(command.describe_files(out.path()));
        }
        if let Some(log) = &self.log {
            request_log::write(
                log,
                &command.results.points[0].first_scenario,
                &command.input,
            )?;
            files.push(format!("{} (access log)", log.display()));
        }
        Ok(files)
    }
}

/// Runs `lbsim run`. Exits with 1 if a check in the scenario's `[expect]` table fails, or if the
/// user has set an SLO and a policy does not meet it.
///
/// # Errors
/// The input is invalid, a run fails or is interrupted, or the output cannot be written.
pub fn run(args: &RunArgs, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    let shared = &args.shared;
    let mut planned = args.load(custom)?;

    if let Some(log) = &args.log {
        disk::check_replaceable(log, lbsim_trace::RequestLog::HEADER)?;
    }
    let access = Access {
        metrics: &shared.planned_metrics(&planned.sweep)?,
        has_experiments: shared.why,
        ..Access::default()
    };
    let mut out = match &shared.out {
        Some(out) => Some(open_results(out, &planned.sweep, access)?),
        None => None,
    };

    shared.warn_before_runs(&planned.sweep);
    let plan = &mut planned.sweep.plan;
    let runs = shared.execute(plan, Shard::ALL, out.as_mut(), |plan, _, directory| {
        directory.copy_missing(plan, &[]).map_err(store_error)
    })?;
    let command = CommandResults::new(shared, planned, &runs)?;

    let failed_checks: Vec<_> = command
        .report
        .assertions
        .iter()
        .filter(|check| !check.pass)
        .collect();

    if shared.quiet {
        for warning in describe_level(&command.report, Level::Warning) {
            terminal::print_status(format_args!("warning: {}", warning.to_terminal()));
        }
    }
    let text = if shared.quiet && !shared.json {
        let mut text = describe_failures(&command.report);
        text.extend(
            failed_checks
                .iter()
                .map(|check| describe(check).to_terminal() + "\n"),
        );
        text
    } else {
        command.format(shared.out.as_deref())
    };
    command.print_then_write(&text, || args.write_files(&command, out.as_ref()))?;

    let mut verdicts = command
        .report
        .rows
        .iter()
        .filter_map(|row| row.slo.verdict());
    let has_passed = failed_checks.is_empty() && verdicts.all(|it| it == SloVerdict::Met);
    Ok(test_exit_code(has_passed))
}
