//! `lbsim run`: a sweep whose only axis is the policy. It checks the expectations of the scenario, and
//! writes files only with `--out`.

mod request_log;

use std::path::PathBuf;
use std::process::ExitCode;

use lbsim_report::analysis::assertions;
use lbsim_report::error::{CliError, EXIT_TEMPORARY, test_exit_code};
use lbsim_report::format::facts::Facts;
use lbsim_report::format::join_with_and;
use lbsim_report::{json, text};
use lbsim_runner::files;
use lbsim_runner::journal::JOURNAL_DIR;
use lbsim_runner::results_dir::Access;
use lbsim_runner::simulate::Shard;
use sim_core::UserError;
use sim_core::config::CustomPolicy;

use super::pipeline::{CommandResults, SharedArgs};
use super::setup::PlannedSetup;
use super::sweep::is_results_directory;
use crate::simulate::open_results;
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
    /// Reads and validates the inputs. Fails if they vary more than the policy.
    fn load(&self, custom: &[CustomPolicy]) -> Result<PlannedSetup, CliError> {
        let reject = |problem: &str, help: &str| {
            let error =
                UserError::new(format!("`lbsim run` simulates one scenario, and {problem}"));
            Err(error.with_help(help).into())
        };
        let mut paths = self.shared.files.iter();
        if paths.any(|path| is_results_directory(path) && path.join(JOURNAL_DIR).exists()) {
            return reject("this is a directory of results", "`lbsim sweep` shows them");
        }
        let planned = self.shared.load(custom)?;
        if planned.plan.entry.is_some() {
            return reject(
                "this is a sweep of generated fleets",
                "name one, such as fleet-17",
            );
        }
        let axes: Vec<_> = planned
            .plan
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
}

/// Runs `lbsim run`. Exits with 1 if an expectation of the scenario fails.
pub fn run(args: &RunArgs, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    let shared = &args.shared;
    let planned = args.load(custom)?;
    if let Some(log) = &args.log {
        files::check_replaceable(log, request_log::HEADER)?;
    }
    let _lock = match &shared.out {
        Some(out) => Some(open_results(out, &planned.plan, Access::default())?),
        None => None,
    };
    let runs = shared.simulate(&planned, shared.out.as_deref(), Shard::ALL)?;
    let command = CommandResults::new(shared, planned, &runs)?;
    let results = &command.results;
    let mut files = Vec::new();
    if let Some(out) = &shared.out {
        files.push(command.write(out, &runs)?);
    }
    if let Some(log) = &args.log {
        request_log::write(log, &results.points[0].study, &command.input)?;
        files.push(format!("{} (access log)", log.display()));
    }
    // A sweep file changes its base scenario, so the expectations of that do not hold.
    let checks = match results.inputs.sweep {
        Some(_) => Vec::new(),
        None => assertions::evaluate(results),
    };
    let text = if shared.json {
        let skipped = command.input.traces.skipped();
        let why = command.explanation.as_ref();
        let document = json::run::document(results, &checks, &skipped, &command.warnings(), why);
        format!("{document}\n")
    } else if shared.quiet {
        let failed = checks.iter().filter(|check| !check.pass);
        failed
            .map(|check| text::assertions::describe(check) + "\n")
            .collect()
    } else {
        let next = command
            .suggest_why()
            .map_or_else(|| next_options(shared), str::to_owned);
        command.screen(&checks, Facts::new().rows("Wrote", files).row("Next", next))
    };
    terminal::write(&text).map_err(|error| CliError::new(EXIT_TEMPORARY, error))?;
    Ok(test_exit_code(checks.iter().all(|check| check.pass)))
}

/// Names the options that show more.
fn next_options(args: &SharedArgs) -> String {
    if args.why {
        return String::new();
    }
    let options = [
        (!args.verbose).then_some("--verbose for details"),
        args.out
            .is_none()
            .then_some("--out DIR for CSV files and charts"),
    ];
    options.into_iter().flatten().collect::<Vec<_>>().join(", ")
}
