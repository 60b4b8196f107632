//! `lbsim run`: simulates a scenario with all its policies and replications.

mod request_log;

use std::path::PathBuf;
use std::process::ExitCode;

use lbsim_report::analysis::assertions;
use lbsim_report::analysis::scenario::is_sweep;
use lbsim_report::error::{CliError, EXIT_TEMPORARY, test_exit_code};
use lbsim_report::format::facts::Facts;
use lbsim_report::format::{shell_quote, style};
use lbsim_report::html;
use lbsim_report::text::run::{MetricSelection, RunScreen};
use lbsim_report::{json, text};
use lbsim_runner::journal::JOURNAL_DIR;
use lbsim_runner::simulate::Task;
use lbsim_runner::study::Study;
use lbsim_runner::{files, results_dir};
use lbsim_trace::SkippedLines;
use serde::Serialize;
use sim_core::UserError;
use sim_core::config::{CustomPolicy, TraceConfig};
use sim_core::metrics::MetricId;

use super::experiment::{Experiment, ExperimentArgs};
use super::sweep::is_results_directory;
use crate::simulate::{simulate, store_error};
use crate::terminal;

#[derive(clap::Args)]
#[command(mut_arg("by", |by| by.hide(true)), mut_arg("traffic", |traffic| traffic.hide(true)))]
pub struct RunArgs {
    #[command(flatten)]
    shared: ExperimentArgs,
    /// Write an access log of the first run of the first policy, with the believed and the true load
    /// of each chosen server
    #[arg(long, value_name = "FILE")]
    log: Option<PathBuf>,
    /// Also show a table of all metrics
    #[arg(long, conflicts_with = "metric")]
    all: bool,
}

/// The fields that `lbsim run` adds to the manifest of a results directory.
#[derive(Serialize)]
struct ManifestExtras<'a> {
    /// The sentences that name the best policy.
    conclusion: String,
    notes: String,
    traces: &'a [SkippedLines],
}

/// Runs `lbsim run`. Exits with 1 if an expectation of the scenario fails.
pub fn run(args: &RunArgs, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    let shared = &args.shared;
    let ExperimentArgs {
        out,
        html,
        json,
        quiet,
        ..
    } = shared;
    let experiment = load_one_scenario(shared, custom)?;
    let input = &experiment.input;
    let plan = input.plan(&experiment.overrides)?;
    let requested_metrics = shared.metrics(&plan.specs[0].scenario)?;
    html.as_deref().map_or(Ok(()), html::prepare_output)?;
    args.log.as_ref().map_or(Ok(()), |file| {
        files::check_replaceable(file, request_log::HEADER)
    })?;
    let executor = shared.executor();
    let (out, is_quiet) = (out.as_deref(), *quiet || *json);
    let open = |config: &TraceConfig| input.open_trace(config);
    let task = Task {
        results_dir: out,
        ..Task::new(&plan, &executor, &open)
    };
    let runs = simulate(&task, is_quiet)?;
    let (mut results, skipped) = (runs.results(&plan), input.traces.skipped());
    results.extra_metrics.clone_from(&requested_metrics);
    if let Some(log) = &args.log {
        request_log::write(log, &results.points[0].scenario, input)?;
    }
    let checks = assertions::evaluate(&results);
    let ranking_metric = requested_metrics
        .first()
        .copied()
        .unwrap_or(MetricId::LatencyMsP99.metric());
    let notes = |is_verbose| text::run::notes(&results, &skipped, is_verbose);
    if let Some(out) = out {
        let extras = ManifestExtras {
            conclusion: text::run::headline(&results, ranking_metric),
            notes: style::plain(&notes(true).to_string()),
            traces: &skipped,
        };
        results_dir::write(out, &results, &runs, extras).map_err(store_error)?;
    }
    if let Some(html) = html {
        let notes = notes(true);
        let animation = |scenario: &Study| input.record_animation(scenario, Some(executor.threads));
        let report = html::run_report(&results, &notes, ranking_metric, &animation);
        files::write_atomically(html, |file| file.write_all(report.as_bytes()))?;
    }
    let metrics = match &requested_metrics[..] {
        [] if args.all => Some(MetricSelection::All),
        [] => shared.verbose.then_some(MetricSelection::Relevant),
        named => Some(MetricSelection::Named(named)),
    };
    let text = if *json {
        format!("{}\n", json::run::document(&results, &checks, &skipped))
    } else if *quiet {
        checks
            .iter()
            .filter(|check| !check.pass)
            .map(|check| text::assertions::describe(check) + "\n")
            .collect()
    } else {
        let screen = RunScreen {
            results: &results,
            ranked_on: ranking_metric,
            notes: notes(shared.verbose),
            assertions: &checks,
            metrics,
            is_verbose: shared.verbose,
            footer: Facts::new()
                .row("Assumed", &experiment.assumed)
                .append(footer(args)),
        };
        experiment.introduction() + &screen.render()
    };
    terminal::write(&text).map_err(|error| CliError::new(EXIT_TEMPORARY, error))?;
    Ok(test_exit_code(checks.iter().all(|check| check.pass)))
}

/// Loads the scenario. If the arguments ask for a grid, the error has the `lbsim sweep` command.
fn load_one_scenario(
    args: &ExperimentArgs,
    custom: &[CustomPolicy],
) -> Result<Experiment, UserError> {
    let problem = if args
        .files
        .iter()
        .any(|path| is_results_directory(path) && path.join(JOURNAL_DIR).exists())
    {
        "this is a directory of results".to_owned()
    } else {
        let experiment = args.load(custom)?;
        match experiment.axes.first() {
            _ if is_sweep(&experiment.input.text) => "this is a sweep file".to_owned(),
            Some(axis) => format!("`{}` is an axis", axis.key),
            None if args.column_key().is_some() => "--by names an axis".to_owned(),
            None => return Ok(experiment),
        }
    };
    let arguments: Vec<_> = std::env::args_os()
        .skip(2)
        .map(|it| shell_quote(&it.to_string_lossy()))
        .collect();
    let error = UserError::new(format!("`lbsim run` simulates one scenario, and {problem}"));
    Err(error.with_help(format!(
        "use this command:\n    lbsim sweep {}",
        arguments.join(" ")
    )))
}

/// Names the files that were written, and the options that show more.
fn footer(args: &RunArgs) -> Facts {
    let shared = &args.shared;
    let files = [
        (&shared.out, "CSV files and latency histograms"),
        (&shared.html, "report with charts"),
        (&args.log, "access log"),
    ];
    let files = files
        .iter()
        .filter_map(|(path, content)| Some(format!("{} ({content})", path.as_ref()?.display())));
    let options = [
        (!shared.verbose).then_some("--verbose for details"),
        shared.out.is_none().then_some("--out DIR for CSV files"),
        shared.html.is_none().then_some("--html FILE for charts"),
    ];
    let options: Vec<&str> = options.into_iter().flatten().collect();
    let next = (!options.is_empty()).then(|| options.join(", "));
    Facts::new().rows("Wrote", files).rows("Next", next)
}
