//! `lbsim sweep`: simulates a grid or a shard of it, or shows saved results again.

mod league;
mod summary;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use lbsim_report::analysis::comparison::Grid;
use lbsim_report::analysis::scenario;
use lbsim_report::error::{CliError, EXIT_INTERNAL};
use lbsim_report::format::facts::Facts;
use lbsim_report::{figure, html, text};
use lbsim_runner::error::StoreError;
use lbsim_runner::files::{SCENARIOS, SWEEPS, write_atomically};
use lbsim_runner::results::Results;
use lbsim_runner::results_dir;
use lbsim_runner::simulate::Task;
use lbsim_runner::sweep::file::POLICY;
use lbsim_runner::sweep::replications::Shard;
use sim_core::UserError;
use sim_core::config::{CustomPolicy, TraceConfig};
use sim_core::metrics::{Metric, MetricId};

use super::experiment::{Experiment, ExperimentArgs};
use crate::simulate::{plan_sweep, simulate, store_error};
use crate::terminal::{self, print_status};

/// The figure in a results directory.
const FIGURE_FILE: &str = "figure.svg";
/// The report in a results directory.
const REPORT_FILE: &str = "report.html";

#[derive(clap::Args)]
#[command(
    mut_arg("files", |files| files.help(
        "A scenario, a sweep file, or results to show again. Without one, the options change a \
         built-in scenario. An option with a list or a range of values is an axis")),
    mut_arg("out", |out| out.help(
        "Directory for the results [default: out/NAME]. The same command resumes after an interruption")),
)]
pub struct SweepArgs {
    #[command(flatten)]
    shared: ExperimentArgs,
    /// Also write time series, and tables of the servers and load balancers, for every run
    #[arg(long)]
    details: bool,
    /// Run only shard I of N, counted from 0; afterwards, run without --shard to write the tables
    #[arg(long, value_name = "I/N", value_parser = parse_shard, conflicts_with = "html")]
    shard: Option<Shard>,
}

/// Runs `lbsim sweep`. Exits with [`EXIT_INTERNAL`] if any run failed.
pub fn sweep(args: &SweepArgs, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    let shared = &args.shared;
    shared
        .html
        .as_deref()
        .map_or(Ok(()), html::prepare_output)?;
    if shared.files.iter().any(|path| is_results_directory(path)) {
        return present(shared, &read_results(args, custom)?, &shared.files[0], None);
    }
    let experiment = shared.load(custom)?;
    let input = &experiment.input;
    let mut plan = plan_sweep(input, &experiment.overrides, &experiment.axes)?;
    if args.details {
        plan = plan.with_details();
    }
    let requested = shared.metrics(&plan.specs[0].scenario)?;
    check_column_key(shared, plan.file.shown_keys().map(|axis| &axis.key))?;
    if plan.entry.is_some() {
        league::check_options(shared)?;
    }
    for warning in text::sweep::describe_shadowed_axes(&plan) {
        print_status(format_args!("warning: {warning}"));
    }
    let out = shared
        .out
        .clone()
        .unwrap_or_else(|| Path::new("out").join(&plan.file.name));
    let (shard, executor) = (args.shard.unwrap_or(Shard::ALL), shared.executor());
    let open = |config: &TraceConfig| input.traces.open(&plan.resolve_path(&config.file), config);
    let task = Task {
        shard,
        results_dir: Some(&out),
        ..Task::new(&plan, &executor, &open)
    };
    let runs = simulate(&task, shared.quiet || shared.json)?;
    for trace in input
        .traces
        .skipped()
        .iter()
        .filter(|trace| trace.skipped_count() > 0)
    {
        print_status(format_args!("warning: trace {trace}"));
    }
    summary::print_failures(&plan, &runs);
    let failures = runs.failures(&plan).count();
    if shard == Shard::ALL {
        let mut results = runs.results(&plan);
        results.extra_metrics = requested;
        results_dir::write(&out, &results, &runs, ()).map_err(store_error)?;
        present(shared, &results, &out, Some(&experiment))?;
    } else if shared.json || !shared.quiet {
        terminal::print(&summary::shard(shard, &runs, failures, shared.json))?;
    }
    Ok(ExitCode::from(if failures > 0 { EXIT_INTERNAL } else { 0 }))
}

/// Writes the figure and the report to `directory`, and prints the results. `experiment` is `None`
/// for results that were saved earlier.
fn present(
    args: &ExperimentArgs,
    results: &Results,
    directory: &Path,
    experiment: Option<&Experiment>,
) -> Result<ExitCode, CliError> {
    if let (Some(entry), Some(scores)) = (&results.entry, results.league()) {
        let replications = results.replications();
        return league::present(args, &scores, entry, replications, directory);
    }
    let grid = Grid::new(results, args.column_key());
    let default = [
        MetricId::LatencyMsP99,
        MetricId::LatencyMsMean,
        MetricId::ErrorRate,
    ]
    .map(MetricId::metric);
    let metrics: &[&Metric] = match (&results.extra_metrics[..], &results.metrics[..]) {
        ([], []) => &default,
        ([], named) | (named, _) => named,
    };
    let report = html::sweep_report(&grid, metrics);
    if let Some(file) = &args.html {
        write_text(file, &report)?;
    }
    let figure = figure::draw(&grid, &grid.slices[0], metrics[0]);
    let written = write_text(&directory.join(FIGURE_FILE), &figure)
        .and_then(|()| write_text(&directory.join(REPORT_FILE), &report));
    let mut files = Vec::new();
    match written {
        Ok(()) => {
            let tables = if experiment.is_some() {
                "points.csv, "
            } else {
                ""
            };
            files.push(format!(
                "{}: {tables}{FIGURE_FILE}, {REPORT_FILE}",
                directory.display()
            ));
        }
        // Saved results may be read-only.
        Err(error) if experiment.is_none() => {
            print_status(format_args!("warning: {}", UserError::from(error)));
        }
        Err(error) => return Err(store_error(error)),
    }
    if args.json {
        return terminal::print(&summary::json(&grid, metrics[0], directory));
    }
    if args.quiet {
        return Ok(ExitCode::SUCCESS);
    }
    files.extend(args.html.iter().map(|file| file.display().to_string()));
    let footer = Facts::new()
        .rows("Assumed", experiment.map(|it| &it.assumed))
        .rows("Wrote", files);
    let shows_all = args.verbose
        || !args.metric.is_empty()
        || !results.metrics.is_empty() && grid.slices[0].columns.is_none();
    let shown = if shows_all { metrics } else { &metrics[..1] };
    let introduction = experiment.map(Experiment::introduction).unwrap_or_default();
    terminal::print(&(introduction + &text::sweep::screen(&grid, shown, args.verbose, footer)))
}

fn write_text(path: &Path, text: &str) -> Result<(), StoreError> {
    write_atomically(path, |file| file.write_all(text.as_bytes()))
}

/// Returns whether `path` is a directory of results, as opposed to a file or the name of an example.
pub fn is_results_directory(path: &Path) -> bool {
    path.is_dir() && scenario::find(path.to_owned(), &[SCENARIOS, SWEEPS]).is_err()
}

/// Reads the results in the directories that the arguments name.
fn read_results(args: &SweepArgs, custom: &[CustomPolicy]) -> Result<Results, CliError> {
    let shared = &args.shared;
    if !shared.files.iter().all(|path| is_results_directory(path)) {
        let error = UserError::new("saved results cannot be combined with other inputs");
        return Err(error
            .with_help("pass either the directories of one sweep, or a fleet to simulate")
            .into());
    }
    let others = [
        shared.out.is_some().then_some("--out"),
        args.shard.map(|_| "--shard"),
        args.details.then_some("--details"),
    ];
    if let Some(option) = shared
        .simulation_options()
        .chain(others.into_iter().flatten())
        .next()
    {
        let error = UserError::new(format!(
            "{option} cannot change results that were already simulated"
        ));
        return Err(error
            .with_help("add it to the command that wrote them, which reuses the finished runs")
            .into());
    }
    let directories: Vec<&Path> = shared.files.iter().map(PathBuf::as_path).collect();
    let mut results = results_dir::read(&directories, custom).map_err(store_error)?;
    results.extra_metrics = shared.metrics(&results.points[0].scenario)?;
    check_column_key(shared, results.axes.iter())?;
    if let Some(slo) = &shared.options.slo {
        for point in &mut results.points {
            slo.extend(&mut Arc::make_mut(&mut point.scenario).slo);
        }
    }
    Ok(results)
}

/// Fails if a `--by` without values names none of the `axes`.
fn check_column_key<'k>(
    args: &ExperimentArgs,
    axes: impl Iterator<Item = &'k String>,
) -> Result<(), UserError> {
    let axes: Vec<&str> = axes.map(String::as_str).collect();
    match args.column_key() {
        Some(key) if key != POLICY && !axes.contains(&key) => {
            let error = UserError::new(format!("--by {key} has no values, and is not an axis"));
            let error = if axes.is_empty() {
                error
            } else {
                error.with_note(format!("the axes are {}", axes.join(", ")))
            };
            Err(error.with_help(format!("write --by {key}=VALUE,VALUE")))
        }
        _ => Ok(()),
    }
}

fn parse_shard(text: &str) -> Result<Shard, String> {
    let (index, count) = text.split_once('/').unwrap_or_default();
    let shard = index.trim().parse().ok().zip(count.trim().parse().ok());
    let shard = shard.map(|(index, count)| Shard { index, count });
    shard
        .filter(|shard| shard.index < shard.count)
        .ok_or_else(|| {
            "expected INDEX/COUNT with an index from 0 to COUNT - 1, such as 3/20".to_owned()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_counted_from_zero() {
        for (text, expected) in [
            ("3/20", Some((3, 20))),
            ("20/20", None),
            ("3", None),
            ("a/b", None),
            ("", None),
        ] {
            let shard = parse_shard(text).ok();
            assert_eq!(
                shard.map(|Shard { index, count }| (index, count)),
                expected,
                "{text}"
            );
        }
    }
}
