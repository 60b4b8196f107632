//! `lbsim run`: simulates a scenario with all its policies and replications.

mod request_log;

use std::path::PathBuf;
use std::process::ExitCode;

use bench_harness::execute::Executor;
use bench_harness::simulate::Task;
use bench_harness::{files, folder};
use lbsim_analysis::assertions;
use lbsim_analysis::comparison::RankingMetric;
use lbsim_render::error::{CliError, EXIT_TEMPORARY};
use lbsim_render::format::metrics;
use lbsim_render::html;
use lbsim_render::json::run as json;
use lbsim_render::text::run as summary;
use serde_json::{Map, json};
use sim_core::config::{Scenario, TraceConfig};

use super::sweep;
use crate::input::ScenarioArgs;
use crate::simulate::{failed, simulate, simulate_like};
use crate::terminal;

/// Other accidents than those asked for are simulated only if that takes less than so long on one core [s].
pub const OTHERWISE_MAX_S: f64 = 60.0;

#[derive(clap::Args)]
pub struct RunArgs {
    #[command(flatten)]
    scenario: ScenarioArgs,
    /// Seed, instead of that of the scenario
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Number of replications, instead of that of the scenario
    #[arg(long, value_name = "R")]
    replications: Option<u32>,
    /// Number of threads; it does not change the results [default: all cores]
    #[arg(long, value_name = "T")]
    threads: Option<usize>,
    /// Folder for the results; the same command goes on where it was stopped
    #[arg(short, long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// File for a line about each request of the first policy's first run, which `lbsim import` reads
    #[arg(long, value_name = "FILE")]
    log: Option<PathBuf>,
    /// File for a report: the results as a page that a browser shows without lbsim
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Metric to show, one of `lbsim list metrics`; may be repeated. The first one says which policy is best
    #[arg(long, value_name = "NAME")]
    metric: Vec<String>,
    /// Show all metrics
    #[arg(long, conflicts_with = "metric")]
    all: bool,
    /// Print one JSON object and nothing else
    #[arg(long)]
    json: bool,
    /// Print failed expectations only
    #[arg(short, long)]
    quiet: bool,
}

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
    let given = scenario.open()?;
    let plan = given.plan(&overrides)?;
    let named = args
        .metric
        .iter()
        .map(|name| metrics::named(name, &plan.subjects[0].scenario));
    let named = named.collect::<Result<Vec<_>, _>>()?;
    html.as_deref().map_or(Ok(()), html::check)?;
    args.log.as_ref().map_or(Ok(()), |file| {
        files::check_replaceable(file, request_log::HEADER)
    })?;
    // Only the files have the loads of servers over time.
    let server_series = out.is_some();
    let executor = Executor {
        server_series,
        ..Executor::new(args.threads)
    };
    let (out, is_quiet) = (out.as_deref(), *quiet || *json);
    let open = |config: &TraceConfig| given.trace(config);
    let task = Task {
        folder: out,
        ..Task::whole(&plan, &executor, &open)
    };
    let runs = simulate(&task, is_quiet)?;
    let (results, skipped) = (runs.results(&plan), given.traces.skipped());
    if let Some(log) = &args.log {
        request_log::write(log, &results.points[0].scenario, &given)?;
    }
    let checks = assertions::evaluate(&results);
    let judge = RankingMetric::for_results(&results, &named);
    let answer = summary::answer(&results, judge);
    let otherwise = if is_quiet && html.is_none() {
        String::new()
    } else {
        otherwise(&task, judge)?
    };
    if let Some(out) = out {
        let about = [
            ("answer", answer.as_str().into()),
            ("notes", summary::notes(&results, &skipped).into()),
            ("traces", json!(skipped)),
        ];
        let about = about.map(|(key, value)| (key.to_owned(), value));
        folder::write(out, &results, &runs, Map::from_iter(about)).map_err(failed)?;
    }
    if let Some(html) = html {
        let notes = summary::notes(&results, &skipped) + &otherwise;
        let film = |scenario: &Scenario| given.film(scenario, args.threads);
        html::write(html, &results, &notes, judge, None, Some(&film))?;
    }
    let text = if *json {
        format!("{}\n", json::result_json(&results, &checks, &skipped))
    } else if *quiet {
        checks
            .iter()
            .filter(|check| !check.pass)
            .map(|check| lbsim_render::text::assertions::describe(check) + "\n")
            .collect()
    } else {
        let written = [
            out.map(|out| format!("files are in {}", out.display())),
            html.as_ref()
                .map(|html| format!("the report is in {}", html.display())),
        ];
        let written = written.into_iter().flatten().collect::<Vec<_>>().join(", ");
        let end = match &written[..] {
            "" if files::is_inside(&given.file) => {
                "this was a sample: `lbsim list samples` has more, `lbsim new` describes your fleet"
            }
            "" => {
                "add --html FILE for a report to send, --out DIR for CSV files, HDR histograms and a manifest"
            }
            written => written,
        };
        answer
            + &otherwise
            + &summary::text(&results, &checks, &skipped, &named, args.all)
            + &format!("\n{end}\n")
    };
    terminal::write(&text).map_err(|error| CliError::new(EXIT_TEMPORARY, &error))?;
    Ok(ExitCode::from(u8::from(
        !checks.iter().all(|check| check.pass),
    )))
}

/// The answer for accidents of the other kind, if the scenario does not say which.
fn otherwise(task: &Task<'_>, judge: RankingMetric) -> Result<String, CliError> {
    let scenario = &*task.plan.subjects[0].scenario;
    if scenario.policies.len() > 1 && scenario.is_calm() {
        return Ok(summary::CALM.to_owned());
    }
    let mut text = String::new();
    for (what, other) in scenario.otherwise() {
        let answer = if task.plan.time_s() > OTHERWISE_MAX_S {
            "not simulated here, for it takes long\n".to_owned()
        } else {
            summary::answer(&simulate_like(task, other)?, judge)
        };
        text += &[what, ": ", &answer].concat();
    }
    Ok(text)
}
