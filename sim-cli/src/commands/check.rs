//! `lbsim check`: validates a scenario or sweep file and prints a summary.

use std::process::ExitCode;

use bench_harness::execute::Job;
use bench_harness::runs::Runs;
use bench_harness::sweep::plan::Plan;
use lbsim_analysis::scenario::is_sweep;
use lbsim_render::error::{CliError, EXIT_BAD_INPUT};
use lbsim_render::format::number;
use lbsim_render::format::{errors, listed};
use lbsim_render::text::scenario as fleet;
use serde_json::{Map, Value, json};
use sim_core::base::time::seconds;
use sim_core::config::{ConfigError, PolicyConfig, Scenario};
use sim_core::report::memory;

use crate::input::{Given, ScenarioArgs};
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

pub fn check(args: &CheckArgs) -> Result<ExitCode, CliError> {
    let ScenarioArgs { file: named, set } = &args.scenario;
    let refuse = |base: errors::Source, file: errors::Source, errors: &[ConfigError]| {
        if !args.json {
            return Err(errors::failure(base, file, errors));
        }
        print(&format!("{}\n", errors::json(base, file, errors)))?;
        Ok(ExitCode::from(EXIT_BAD_INPUT))
    };
    let given = match args.scenario.open() {
        Err(problem) if args.json => {
            let named = (&**named, "");
            return refuse(named, named, &[ConfigError::new("", &*problem)]);
        }
        opened => opened?,
    };
    let Given { file, text, .. } = &given;
    let found = if is_sweep(text) {
        let plan = parse_sweep(file, text, set);
        plan.map(|plan| (sweep(&plan), sweep_json(&plan)))
            .map_err(|wrong| (wrong.base_path, wrong.base, wrong.errors))
    } else {
        let scenario = given.read(set);
        scenario
            .map(|(scenario, _)| (fleet::summary(&scenario), summary_json(&scenario)))
            .map_err(|errors| (file.clone(), text.clone(), errors))
    };
    match found {
        Ok((_, object)) if args.json => print(&format!("{object}\n")),
        Ok((text, _)) => print(&text),
        Err((base_path, base, errors)) => refuse((&base_path, &base), (file, text), &errors),
    }
}

fn sweep(plan: &Plan) -> String {
    let Plan {
        file,
        replications,
        points,
        ..
    } = plan;
    let [points, runs] = [(points.len() as u64, "point"), (plan.runs(), "run")]
        .map(|(count, noun)| number::counted(count, noun));
    let at_least = if replications.targets.is_empty() {
        ""
    } else {
        " at least"
    };
    let time = number::span(plan.time_s());
    let axes = file
        .keys()
        .map(|key| format!("  {} = {}\n", key.key, listed(&key.texts)));
    format!(
        "sweep {}: {points}, {runs}{at_least}, about {time} of one core\n{}",
        file.name,
        axes.collect::<String>()
    )
}

fn sweep_json(plan: &Plan) -> Value {
    let axes = plan
        .file
        .keys()
        .map(|key| (key.key.clone(), json!(key.texts)));
    json!({
        "kind": "sweep", "name": plan.file.name, "points": plan.points.len(), "runs": plan.runs(),
        "axes": axes.collect::<Map<_, _>>(),
        "policies": Runs::default().results(plan).policies(),
        "time_s": plan.time_s(),
    })
}

fn summary_json(scenario: &Scenario) -> Value {
    let rate = scenario.offered_per_s();
    let runs = scenario.policies.len() as f64 * f64::from(scenario.replications);
    json!({
        "kind": "scenario",
        "name": scenario.name,
        "seed": scenario.seed,
        "replications": scenario.replications,
        "duration_s": seconds(scenario.duration_ns),
        "warmup_s": (!scenario.warmup_auto).then(|| seconds(scenario.warmup_ns)),
        "nodes": scenario.nodes.count,
        "servers": scenario.server_count(),
        "slots": scenario.slots(),
        "capacity_per_s": scenario.capacity_per_s(),
        "requests_per_s": rate,
        "load": rate.map(|rate| rate / scenario.capacity_per_s()),
        "load_peak": scenario.peak_per_s().map(|(rate, _)| rate / scenario.capacity_per_s()),
        "policies": scenario.policies.iter().map(PolicyConfig::name).collect::<Vec<_>>(),
        "faults": scenario.describe_faults(),
        "memory_bytes": memory::estimate(scenario).bytes,
        // Of all runs, on one core.
        "time_s": runs * Job::new(scenario).cost_ns as f64 / 1e9,
    })
}
