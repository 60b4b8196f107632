//! `lbsim run`: simulates a scenario with all its policies and replications.

mod request_log;

use std::path::PathBuf;
use std::process::ExitCode;

use lbsim_analysis::assertions;
use lbsim_analysis::comparison::RankingMetric;
use lbsim_analysis::dependencies::has_faults;
use lbsim_render::error::{CliError, EXIT_TEMPORARY, test_exit_code};
use lbsim_render::format::facts::Facts;
use lbsim_render::format::{metrics, style};
use lbsim_render::html;
use lbsim_render::text::run::{MetricSelection, RunScreen};
use lbsim_render::{json, text};
use lbsim_runner::execute::Executor;
use lbsim_runner::simulate::Task;
use lbsim_runner::{files, results_dir};
use lbsim_study::Study;
use lbsim_trace::SkippedLines;
use serde::Serialize;
use sim_core::config::{CustomPolicy, TraceConfig};

use super::fleet::{FleetArgs, LoggedRequests};
use super::sweep;
use crate::input::DEFAULT_SCENARIO;
use crate::simulate::{simulate, simulate_variant, store_error};
use crate::terminal;

/// Alternative versions of a scenario are simulated only if the scenario itself takes at most this
/// many seconds on one core.
pub const MAX_VARIANT_TIME_S: f64 = 60.0;

#[derive(clap::Args)]
#[command(mut_arg("slo", |slo| slo.hide(true)))]
#[expect(clippy::struct_excessive_bools, reason = "command-line flags")]
pub struct RunArgs {
    /// A scenario, or proxy configurations and logs. A scenario is a file or a name from `lbsim list
    /// examples`. Use - for standard input
    #[arg(value_name = "FILE", default_value = DEFAULT_SCENARIO)]
    files: Vec<PathBuf>,
    /// Override the number of replications
    #[arg(long, value_name = "R")]
    replications: Option<u32>,
    /// Number of threads; it does not change the results [default: all cores]
    #[arg(long, value_name = "T")]
    threads: Option<usize>,
    /// Directory for the CSV files. The same command resumes after an interruption
    #[arg(short, long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Write an access log of the first run of the first policy, which `lbsim import` can read
    #[arg(long, value_name = "FILE")]
    log: Option<PathBuf>,
    /// Write the results as a self-contained HTML report
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Metric to show, from `lbsim list metrics`; repeatable. Policies are ranked on the first
    #[arg(long, value_name = "NAME")]
    metric: Vec<String>,
    /// Also show a table of all metrics
    #[arg(long, conflicts_with = "metric")]
    all: bool,
    /// Also show the full setup, more metrics and the latency distributions
    #[arg(short, long)]
    verbose: bool,
    /// Print the results as one JSON object
    #[arg(long)]
    json: bool,
    /// Print only the expectations that failed
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    fleet: FleetArgs,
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
    let RunArgs {
        out,
        html,
        json,
        quiet,
        ..
    } = args;
    args.fleet.flags.reject_slo("run")?;
    let fleet = (args.fleet).load(&args.files, LoggedRequests::Replay, custom)?;
    let overrides = sweep::args::overrides(&fleet.overrides, None, args.replications);
    let input = &fleet.given;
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
    let executor = Executor::new(args.threads);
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
    let ranking_metric = RankingMetric::first_of(&requested_metrics);
    let variants = if is_quiet && html.is_none() {
        Facts::new()
    } else {
        compare_fault_variants(&task, ranking_metric)?
    };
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
        let notes = notes(true).append(variants.clone());
        let animation = |scenario: &Study| input.record_animation(scenario, args.threads);
        html::write_report(
            html,
            &results,
            &notes,
            ranking_metric,
            None,
            Some(&animation),
        )?;
    }
    let metrics = match &requested_metrics[..] {
        [] if args.all => Some(MetricSelection::All),
        [] => args.verbose.then_some(MetricSelection::Relevant),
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
            notes: notes(args.verbose).append(variants),
            assertions: &checks,
            metrics,
            is_verbose: args.verbose,
            footer: footer(args),
        };
        screen.render()
    };
    terminal::write(&text).map_err(|error| CliError::new(EXIT_TEMPORARY, error))?;
    Ok(test_exit_code(checks.iter().all(|check| check.pass)))
}

/// Names the files that were written, and the options that show more.
fn footer(args: &RunArgs) -> Facts {
    let files = [
        (&args.out, "CSV files and latency histograms"),
        (&args.html, "report with charts"),
        (&args.log, "access log"),
    ];
    let files = files
        .iter()
        .filter_map(|(path, content)| Some(format!("{} ({content})", path.as_ref()?.display())));
    let options = [
        (!args.verbose).then_some("--verbose for details"),
        args.out.is_none().then_some("--out DIR for CSV files"),
        args.html.is_none().then_some("--html FILE for charts"),
    ];
    let options: Vec<&str> = options.into_iter().flatten().collect();
    let next = (!options.is_empty()).then(|| format!("Run again with {}.", options.join(", ")));
    Facts::new().rows("Wrote", files).rows("Next", next)
}

/// Simulates each variant of the scenario in which a fault behaves differently, and returns a row
/// with the conclusion of each. The ranking may depend on such details.
fn compare_fault_variants(task: &Task<'_>, ranked_on: RankingMetric) -> Result<Facts, CliError> {
    let scenario = &*task.plan.specs[0].scenario;
    if scenario.policies.len() > 1 && !has_faults(scenario) {
        return Ok(Facts::new().row("Note", text::run::NO_FAULTS_NOTE));
    }
    let mut facts = Facts::new();
    for (condition, variant) in scenario.fault_variants() {
        let outcome = if task.plan.estimated_time_s() > MAX_VARIANT_TIME_S {
            "The result may differ. This was not simulated, to save time.".to_owned()
        } else {
            let results = simulate_variant(task, scenario.with_model(variant))?;
            text::run::headline(&results, ranked_on)
        };
        facts.push("Variant", format!("{condition}:\n{outcome}"));
    }
    Ok(facts)
}
