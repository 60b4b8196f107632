//! `lbsim run`: simulates a scenario with all its policies and replications.

mod request_log;

use std::path::PathBuf;
use std::process::ExitCode;

use bench_harness::execute::Executor;
use bench_harness::simulate::Task;
use bench_harness::{files, results_dir};
use lbsim_analysis::assertions;
use lbsim_analysis::comparison::RankingMetric;
use lbsim_import::trace::SkippedLines;
use lbsim_render::error::{CliError, EXIT_TEMPORARY, test_exit_code};
use lbsim_render::format::metrics;
use lbsim_render::html;
use lbsim_render::text::run::MetricSelection;
use lbsim_render::{json, text};
use serde::Serialize;
use sim_core::config::{Scenario, TraceConfig};

use super::sweep;
use crate::input::ScenarioArgs;
use crate::simulate::{simulate, simulate_variant, store_error};
use crate::terminal;

/// Alternative versions of a scenario are simulated only if the scenario itself takes at most this
/// many seconds on one core.
pub const MAX_VARIANT_TIME_S: f64 = 60.0;

#[derive(clap::Args)]
pub struct RunArgs {
    #[command(flatten)]
    scenario: ScenarioArgs,
    /// Override the seed of the scenario
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Override the number of replications
    #[arg(long, value_name = "R")]
    replications: Option<u32>,
    /// Number of threads; it does not change the results [default: all cores]
    #[arg(long, value_name = "T")]
    threads: Option<usize>,
    /// Directory for the results; the same command resumes after an interruption
    #[arg(short, long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Write an access log of the first run of the first policy, which `lbsim import` can read
    #[arg(long, value_name = "FILE")]
    log: Option<PathBuf>,
    /// Write the results as a self-contained HTML report
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Metric to show, from `lbsim list metrics`; may be repeated. The first decides the best
    /// policy
    #[arg(long, value_name = "NAME")]
    metric: Vec<String>,
    /// Show all metrics
    #[arg(long, conflicts_with = "metric")]
    all: bool,
    /// Print one JSON object and nothing else
    #[arg(long)]
    json: bool,
    /// Print only the expectations that failed
    #[arg(short, long)]
    quiet: bool,
}

/// The fields that `lbsim run` adds to the manifest of a results directory.
#[derive(Serialize)]
struct ManifestExtras<'a> {
    /// The first lines of the summary, which name the best policy.
    answer: &'a str,
    notes: String,
    traces: &'a [SkippedLines],
}

/// Runs `lbsim run`. Exits with 1 if an expectation of the scenario fails.
pub fn run(args: &RunArgs) -> Result<ExitCode, CliError> {
    let RunArgs {
        scenario,
        out,
        html,
        json,
        quiet,
        ..
    } = args;
    let overrides = sweep::args::overrides(&scenario.set, args.seed, args.replications);
    let input = scenario.open()?;
    let plan = input.plan(&overrides)?;
    let requested_metrics = args
        .metric
        .iter()
        .map(|name| metrics::resolve(name, &plan.specs[0].scenario));
    let requested_metrics = requested_metrics.collect::<Result<Vec<_>, _>>()?;
    html.as_deref().map_or(Ok(()), html::prepare_output)?;
    args.log.as_ref().map_or(Ok(()), |file| {
        files::check_replaceable(file, request_log::HEADER)
    })?;
    // The load of each server over time appears only in the results directory.
    let server_series = out.is_some();
    let executor = Executor {
        record_server_series: server_series,
        ..Executor::new(args.threads)
    };
    let (out, is_quiet) = (out.as_deref(), *quiet || *json);
    let open = |config: &TraceConfig| input.open_trace(config);
    let task = Task {
        results_dir: out,
        ..Task::new(&plan, &executor, &open)
    };
    let runs = simulate(&task, is_quiet)?;
    let (results, skipped) = (runs.results(&plan), input.traces.skipped());
    if let Some(log) = &args.log {
        request_log::write(log, &results.points[0].scenario, &input)?;
    }
    let checks = assertions::evaluate(&results);
    let ranking_metric = RankingMetric::for_results(&results, &requested_metrics);
    let headline = text::run::headline(&results, ranking_metric);
    let variants = if is_quiet && html.is_none() {
        String::new()
    } else {
        compare_fault_variants(&task, ranking_metric)?
    };
    if let Some(out) = out {
        let extras = ManifestExtras {
            answer: &headline,
            notes: text::run::notes(&results, &skipped),
            traces: &skipped,
        };
        results_dir::write(out, &results, &runs, extras).map_err(store_error)?;
    }
    if let Some(html) = html {
        let notes = text::run::notes(&results, &skipped) + &variants;
        let animation = |scenario: &Scenario| input.record_animation(scenario, args.threads);
        html::write_report(
            html,
            &results,
            &notes,
            ranking_metric,
            None,
            Some(&animation),
        )?;
    }
    let selection = match &requested_metrics[..] {
        [] if args.all => MetricSelection::All,
        [] => MetricSelection::Relevant,
        named => MetricSelection::Named(named),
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
        let written = [
            out.map(|out| format!("files are in {}", out.display())),
            html.as_ref()
                .map(|html| format!("the report is in {}", html.display())),
        ];
        let written: Vec<String> = written.into_iter().flatten().collect();
        let end = if !written.is_empty() {
            &written.join(", ")
        } else if files::is_embedded(&input.file) {
            "this was a sample: `lbsim list samples` has more, `lbsim new` describes your fleet"
        } else {
            "add --html FILE for a report to send, --out DIR for CSV files, HDR histograms and a manifest"
        };
        headline
            + &variants
            + &text::run::details(&results, &checks, &skipped, selection)
            + &format!("\n{end}\n")
    };
    terminal::write(&text).map_err(|error| CliError::new(EXIT_TEMPORARY, &error))?;
    Ok(test_exit_code(checks.iter().all(|check| check.pass)))
}

/// Simulates each variant of the scenario in which a fault behaves differently, and returns the
/// best policy of each as text. The ranking may depend on such details.
fn compare_fault_variants(
    task: &Task<'_>,
    ranking_metric: RankingMetric,
) -> Result<String, CliError> {
    let scenario = &*task.plan.specs[0].scenario;
    if scenario.policies.len() > 1 && scenario.is_fault_free() {
        return Ok(text::run::NO_FAULTS_NOTE.to_owned());
    }
    let mut text = String::new();
    for (description, variant) in scenario.fault_variants() {
        let headline = if task.plan.estimated_time_s() > MAX_VARIANT_TIME_S {
            "not simulated here, for it takes long\n".to_owned()
        } else {
            text::run::headline(&simulate_variant(task, variant)?, ranking_metric)
        };
        text += &[description, ": ", &headline].concat();
    }
    Ok(text)
}
