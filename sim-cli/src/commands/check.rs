//! `lbsim check`: validates a scenario or sweep file and prints a summary.

use std::collections::BTreeMap;
use std::process::ExitCode;

use bench_harness::execute::Job;
use bench_harness::json::to_line;
use bench_harness::runs::Runs;
use bench_harness::sweep::plan::Plan;
use lbsim_analysis::scenario::is_sweep;
use lbsim_render::error::{CliError, EXIT_BAD_INPUT};
use lbsim_render::format::number;
use lbsim_render::format::{errors, join_truncated};
use lbsim_render::{json, text};
use serde::Serialize;
use sim_core::config::{ConfigError, PolicyConfig, Scenario};
use sim_core::metrics::memory;
use sim_core::util::time::seconds;

use crate::input::{ScenarioArgs, ScenarioInput};
use crate::simulate::parse_sweep;
use crate::terminal::print;

#[derive(clap::Args)]
pub struct CheckArgs {
    #[command(flatten)]
    scenario: ScenarioArgs,
    /// Print one JSON object and nothing else: the summary, or all errors
    #[arg(long)]
    json: bool,
}

/// The output of `lbsim check --json` for a valid sweep file.
#[derive(Serialize)]
#[serde(tag = "kind", rename = "sweep")]
struct SweepSummary<'a> {
    name: &'a str,
    points: usize,
    runs: u64,
    /// The values of each axis, by its key.
    axes: BTreeMap<&'a str, &'a [String]>,
    policies: Vec<&'a str>,
    /// The estimated time of all runs on one core.
    time_s: f64,
}

/// The output of `lbsim check --json` for a valid scenario file.
#[derive(Serialize)]
#[serde(tag = "kind", rename = "scenario")]
struct ScenarioSummary<'a> {
    name: &'a str,
    seed: u64,
    replications: u32,
    duration_s: f64,
    /// `None` if a pilot run determines the warmup.
    warmup_s: Option<f64>,
    nodes: u32,
    servers: u32,
    /// The total concurrency of all servers.
    slots: u64,
    capacity_per_s: f64,
    requests_per_s: Option<f64>,
    /// The mean request rate as a fraction of the capacity.
    load: Option<f64>,
    /// The peak request rate as a fraction of the capacity.
    load_peak: Option<f64>,
    policies: Vec<&'a str>,
    faults: Vec<String>,
    /// The estimated peak memory of one run.
    memory_bytes: u64,
    /// The estimated time of all runs on one core.
    time_s: f64,
}

/// Runs `lbsim check`.
pub fn check(args: &CheckArgs) -> Result<ExitCode, CliError> {
    let ScenarioArgs { file: path, set } = &args.scenario;
    let report_errors = |base: errors::Source, file: errors::Source, errors: &[ConfigError]| {
        if !args.json {
            return Err(errors::to_cli_error(base, file, errors));
        }
        print(&format!("{}\n", json::errors::document(base, file, errors)))?;
        Ok(ExitCode::from(EXIT_BAD_INPUT))
    };
    let input = match args.scenario.open() {
        Err(problem) if args.json => {
            let source = (&**path, "");
            return report_errors(source, source, &[ConfigError::new("", &*problem)]);
        }
        opened => opened?,
    };
    let ScenarioInput { file, text, .. } = &input;
    if is_sweep(text) {
        match parse_sweep(file, text, set) {
            Ok(plan) if args.json => print(&sweep_json(&plan)),
            Ok(plan) => print(&sweep_text(&plan)),
            Err(invalid) => report_errors(
                (&invalid.base_path, &invalid.base),
                (file, text),
                &invalid.errors,
            ),
        }
    } else {
        match input.parse(set) {
            Ok((scenario, _)) if args.json => print(&scenario_json(&scenario)),
            Ok((scenario, _)) => print(&text::scenario::summary(&scenario)),
            Err(errors) => report_errors((file, text), (file, text), &errors),
        }
    }
}

fn sweep_text(plan: &Plan) -> String {
    let Plan {
        file,
        replications,
        points,
        ..
    } = plan;
    let [points, runs] = [(points.len() as u64, "point"), (plan.run_count(), "run")]
        .map(|(count, noun)| number::pluralize(count, noun));
    let at_least = if replications.targets.is_empty() {
        ""
    } else {
        " at least"
    };
    let time = number::rough_duration(plan.estimated_time_s());
    let axes = file
        .keys()
        .map(|key| format!("  {} = {}\n", key.key, join_truncated(&key.texts)));
    format!(
        "sweep {}: {points}, {runs}{at_least}, about {time} of one core\n{}",
        file.name,
        axes.collect::<String>()
    )
}

fn sweep_json(plan: &Plan) -> String {
    let axes = plan
        .file
        .keys()
        .map(|axis| (axis.key.as_str(), axis.texts.as_slice()));
    to_line(&SweepSummary {
        name: &plan.file.name,
        points: plan.points.len(),
        runs: plan.run_count(),
        axes: axes.collect(),
        policies: Runs::default().results(plan).policies(),
        time_s: plan.estimated_time_s(),
    })
}

fn scenario_json(scenario: &Scenario) -> String {
    let rate = scenario.offered_per_s();
    let runs = scenario.policies.len() as f64 * f64::from(scenario.replications);
    to_line(&ScenarioSummary {
        name: &scenario.name,
        seed: scenario.seed,
        replications: scenario.replications,
        duration_s: seconds(scenario.duration_ns),
        warmup_s: (!scenario.warmup_auto).then(|| seconds(scenario.warmup_ns)),
        nodes: scenario.nodes.count,
        servers: scenario.server_count(),
        slots: scenario.slots(),
        capacity_per_s: scenario.capacity_per_s(),
        requests_per_s: rate,
        load: rate.map(|rate| rate / scenario.capacity_per_s()),
        load_peak: scenario
            .peak_per_s()
            .map(|(rate, _)| rate / scenario.capacity_per_s()),
        policies: scenario.policies.iter().map(PolicyConfig::name).collect(),
        faults: scenario.describe_faults(),
        memory_bytes: memory::estimate(scenario).total_bytes,
        time_s: runs * Job::estimate(scenario).cost_ns as f64 / 1e9,
    })
}
