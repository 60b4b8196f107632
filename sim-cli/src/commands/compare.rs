//! `lbsim compare`: prints the best policy in each setting, with confidence intervals.

mod headroom;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use lbsim_analysis::comparison::{
    CapacityAxis, POLICY_KEY, RankingMetric, TRAFFIC_KEY, comparison_key,
};
use lbsim_analysis::dependencies::has_faults;
use lbsim_analysis::scenario::{Overrides, is_sweep};
use lbsim_render::error::{CliError, EXIT_INTERNAL};
use lbsim_render::format::facts::Facts;
use lbsim_render::json::comparison::ComparisonsJson;
use lbsim_render::text::comparison::{self, parse_ranking_metric};
use lbsim_render::text::run;
use lbsim_render::{html, json, text};
use lbsim_runner::execute::Executor;
use lbsim_runner::results::Results;
use lbsim_runner::results_dir;
use lbsim_runner::simulate::{RunCache, Task};
use lbsim_runner::sweep::plan::Plan;
use lbsim_study::Study;
use sim_core::UserError;
use sim_core::config::{CustomPolicy, TraceConfig};
use sim_core::settings::reader::path_covers;

use super::drill::DrillContext;
use super::fleet::{Fleet, FleetArgs, LoggedRequests};
use crate::folders;
use crate::simulate::{plan_sweep, simulate, store_error};
use crate::terminal::print;

#[derive(clap::Args)]
#[command(mut_arg("slo", |slo| slo.hide(true)))]
pub struct CompareArgs {
    /// Saved results, or a fleet to simulate. Results are the directories of one `lbsim run` or
    /// `lbsim sweep`. A fleet is a scenario, a sweep, or proxy configurations and logs
    #[arg(value_name = "DIR|FILE", required = true)]
    sources: Vec<PathBuf>,
    /// Key and values to compare, such as servers.0.count=20,30,40. Repeat it to simulate every
    /// combination: the first key is compared for each value of the others. For saved results and
    /// sweeps, give one key without values [default: the policy, or the first axis if there is one
    /// policy]
    #[arg(long, value_name = "KEY=VALUES")]
    by: Vec<By>,
    /// Metric to compare, from `lbsim list metrics`. It can be repeated [default: the first one in
    /// the sweep file, else latency_ms_p99]
    #[arg(long, value_name = "NAME")]
    metric: Vec<String>,
    /// Compare the traffic with multiples of it, such as 1.5x,2x
    #[arg(long, value_name = "TIMES", value_delimiter = ',', value_parser = parse_multiplier, conflicts_with = "by")]
    traffic: Vec<f64>,
    /// Number of threads for simulating a file; it does not change the results [default: all cores]
    #[arg(long, value_name = "T")]
    threads: Option<usize>,
    /// Write the results as a self-contained HTML report
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Also show the full setup of the scenario, with the first of the compared values
    #[arg(short, long)]
    verbose: bool,
    /// Print the results as one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    fleet: FleetArgs,
}

/// The argument of `--by`: `KEY` or `KEY=VALUES`.
#[derive(Clone)]
struct By {
    key: String,
    /// The values to simulate, separated by commas.
    values: Option<String>,
}

impl From<String> for By {
    fn from(text: String) -> Self {
        match text.split_once('=') {
            Some((key, values)) => Self {
                key: key.to_owned(),
                values: Some(values.to_owned()),
            },
            None => Self {
                key: text,
                values: None,
            },
        }
    }
}

/// What is needed to simulate further variants of a scenario or sweep file.
struct PlannedFile {
    plan: Plan,
    fleet: Fleet,
}

/// Returns whether `path` is a directory of results, as opposed to a file or a folder of manifests.
/// It takes precedence over an example of the same name.
fn is_results_directory(path: &Path) -> bool {
    path.is_dir() && folders::expand(path).is_err()
}

/// Fails if an argument asks for a simulation. `source` names what cannot be simulated differently.
fn reject_new_axes(args: &CompareArgs, source: &str, help: &str) -> Result<(), UserError> {
    let problem = if !args.traffic.is_empty() {
        "--traffic"
    } else if args.by.iter().any(|by| by.values.is_some()) {
        "--by KEY=VALUES"
    } else if args.by.len() > 1 {
        "a second --by"
    } else {
        return Ok(());
    };
    Err(UserError::new(format!("{problem} needs a scenario, not {source}")).with_help(help))
}

/// Reads the results in the directories that the arguments name.
fn read_results(args: &CompareArgs, custom: &[CustomPolicy]) -> Result<Results, CliError> {
    const HELP: &str = "pass the scenario or sweep file instead of its results";
    reject_new_axes(args, "saved results", HELP)?;
    let set = (!args.fleet.set.is_empty()).then_some("--set");
    if let Some(flag) = args.fleet.flags.given().chain(set).next() {
        let problem = format!("{flag} cannot change results that were already simulated");
        return Err(UserError::new(problem).with_help(HELP).into());
    }
    let directories: Vec<&Path> = args.sources.iter().map(PathBuf::as_path).collect();
    results_dir::read(&directories, custom).map_err(store_error)
}

/// Parses a traffic multiplier such as `1.5x`.
fn parse_multiplier(text: &str) -> Result<f64, String> {
    let factor = text.trim().trim_end_matches('x').parse().ok();
    let factor = factor.filter(|factor| (1e-3..=1e3).contains(factor));
    factor.ok_or_else(|| "expected factors such as 1.5x,2x".to_owned())
}

/// Rejects a comparison of server counts or traffic levels if the utilization of the servers is
/// only an assumption. The outcome would depend entirely on that assumption.
fn check_utilization_is_known(by: &str, scenario: &Study) -> Result<(), CliError> {
    let assumptions = scenario.load_assumptions();
    if assumptions.is_empty() || CapacityAxis::from_key(by).is_none() {
        return Ok(());
    }
    let problem = format!("cannot compare `{by}`, because the load of the servers is only assumed");
    let mut error = UserError::new(problem);
    for assumption in assumptions {
        error = error
            .with_note(format!("assumed {assumption}"))
            .with_help(assumption.hint.clone())
            .with_help(format!(
                "give the real value with --set {}=VALUE",
                assumption.key
            ));
    }
    Err(error.into())
}

/// Resolves the metrics that `--metric` names.
fn requested_metrics(
    args: &CompareArgs,
    scenario: &Study,
) -> Result<Vec<RankingMetric>, UserError> {
    args.metric
        .iter()
        .map(|name| parse_ranking_metric(name, scenario))
        .collect()
}

/// Runs `lbsim compare`.
pub fn compare(args: &CompareArgs, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    args.html.as_deref().map_or(Ok(()), html::prepare_output)?;
    args.fleet.flags.reject_slo("compare")?;
    let (results, planned) = if args.sources.iter().all(|it| is_results_directory(it)) {
        (read_results(args, custom)?, None)
    } else if let Some(directory) = args.sources.iter().find(|it| is_results_directory(it)) {
        let directory = directory.display();
        return Err(UserError::new(format!(
            "the results in {directory} cannot be combined with other inputs"
        ))
        .with_help("pass either result directories of one sweep, or a fleet to simulate")
        .into());
    } else {
        let (results, planned) = simulate_fleet(args, custom)?;
        (results, Some(planned))
    };
    let requested = requested_metrics(args, &results.points[0].scenario)?;
    let metrics = if requested.is_empty() {
        vec![RankingMetric::first_of(&results.metrics)]
    } else {
        requested
    };
    let by = args.by.first().map(|by| by.key.clone());
    let by = by.or_else(|| (!args.traffic.is_empty()).then(|| TRAFFIC_KEY.to_owned()));
    let by = comparison_key(&results, by.as_deref())?;
    check_utilization_is_known(by, &results.points[0].scenario)?;
    let comparisons = metrics
        .iter()
        .map(|metric| lbsim_analysis::comparison::compare(&results, by, *metric))
        .collect::<Result<Vec<_>, _>>()?;
    let mut sizing_notes = Vec::new();
    let mut overload_note = Facts::new();
    // The notes need further runs, and appear only in the text and in the HTML report.
    if let Some(PlannedFile { plan, fleet }) = planned
        && (!args.json || args.html.is_some())
    {
        let given = fleet.given;
        let executor = Executor::new(args.threads);
        let open =
            |config: &TraceConfig| given.traces.open(&plan.resolve_path(&config.file), config);
        let task = Task::new(&plan, &executor, &open);
        overload_note = headroom::overload_note(&task, &results, by)?;
        // The drill sizes the scenario as it is written, which ignores any further axis.
        if !is_sweep(&given.text) && args.by.len() == 1 {
            let context = DrillContext {
                given,
                threads: args.threads,
                is_quiet: args.json,
                earlier: RunCache::default(),
            };
            for setting in &comparisons[0].settings {
                let note = headroom::sizing_note(&context, &fleet.overrides, by, setting)?;
                sizing_notes.push(Facts::new().row("Drill", note));
            }
        }
    }
    let mut scenarios = results.points.iter().map(|point| &point.scenario);
    let has_no_faults = !scenarios.any(|scenario| has_faults(scenario));
    let closing_notes = overload_note.rows("Note", has_no_faults.then_some(run::NO_FAULTS_NOTE));
    if let Some(html) = &args.html {
        let findings = results.scenario().map(|_| run::notes(&results, &[], true));
        let mut notes = findings.unwrap_or_default();
        for (setting, sizing) in comparisons[0].settings.iter().zip(&sizing_notes) {
            if !sizing.is_empty() {
                notes.push("Setting", comparison::setting_label(setting));
                notes = notes.append(sizing.clone());
            }
        }
        let notes = notes.append(closing_notes.clone());
        html::write_report(html, &results, &notes, metrics[0], Some(by), None)?;
    }
    if args.json {
        return print(&json::versioned_line(&ComparisonsJson::new(
            by,
            &comparisons,
        )));
    }
    let mut parts = Vec::new();
    if args.verbose {
        parts.push(text::scenario::summary(&results.points[0].scenario).to_string());
    }
    parts.push(comparison::screen(&comparisons[0], &sizing_notes));
    parts.extend((comparisons[1..].iter()).map(|other| comparison::screen(other, &[])));
    if !closing_notes.is_empty() {
        parts.push(closing_notes.to_string());
    }
    print(&parts.join("\n"))
}

/// Plans a scenario with every combination of the values of `--by`.
fn plan_axes(by: &[By], fleet: &Fleet, custom: &[CustomPolicy]) -> Result<Plan, CliError> {
    let mut axes: Vec<(&str, &str)> = Vec::new();
    for (index, By { key, values }) in by.iter().enumerate() {
        if by[..index].iter().any(|earlier| earlier.key == *key) {
            let help = format!("list all values at once: --by {key}=VALUE,VALUE");
            return Err(UserError::new(format!("--by {key} is given twice"))
                .with_help(help)
                .into());
        }
        match values {
            Some(_) if fleet.overrides.iter().any(|(set, _)| set == key) => {
                let problem = format!("--by varies `{key}`, and another option sets it");
                return Err(UserError::new(problem).with_help("omit one of them").into());
            }
            Some(values) => axes.push((key, values)),
            // The scenario lists the policies.
            None if key == POLICY_KEY => {}
            None => {
                let help = format!("write --by {key}=VALUE,VALUE");
                return Err(
                    UserError::new(format!("--by {key} has no values to compare"))
                        .with_help(help)
                        .into(),
                );
            }
        }
    }
    let Fleet {
        given, overrides, ..
    } = fleet;
    if axes.is_empty() {
        return given.plan(overrides);
    }
    if fleet.import.is_some() {
        // A sweep reads its scenario from a file. This one is in a temporary directory.
        fs::write(&given.file, &given.text)
            .map_err(|error| format!("cannot write a temporary file: {error}"))?;
    }
    // Overrides normally apply after the axes. An override of an enclosing table, such as
    // `policy=nginx` for the axis `policy.nginx.max_fails`, would undo the axis, so it goes first.
    let encloses_axis =
        |set: &str| (axes.iter()).any(|(key, _)| *key != set && path_covers(set, key));
    let (before, after): (Vec<_>, Vec<_>) =
        (overrides.iter().cloned()).partition(|(set, _)| encloses_axis(set));
    let sweep = sweep_file_for(&given.file, &before, &axes);
    plan_sweep(Path::new("--by"), &sweep, &after, custom)
}

/// Simulates the fleet that the arguments name. Also returns its plan, for follow-up runs.
fn simulate_fleet(
    args: &CompareArgs,
    custom: &[CustomPolicy],
) -> Result<(Results, PlannedFile), CliError> {
    let fleet = (args.fleet).load(&args.sources, LoggedRequests::Replay, custom)?;
    let input = &fleet.given;
    let plan = if is_sweep(&input.text) {
        reject_new_axes(args, "a sweep file", "add the values to the sweep's [axes]")?;
        plan_sweep(&input.file, &input.text, &fleet.overrides, custom)?
    } else if args.traffic.is_empty() {
        plan_axes(&args.by, &fleet, custom)?
    } else {
        plan_traffic_levels(&input.plan(&fleet.overrides)?, &args.traffic)?
    };
    // Report invalid arguments before spending time on the simulation.
    let keys = args.by.iter().map(|by| &*by.key);
    for key in keys.chain((!args.traffic.is_empty()).then_some(TRAFFIC_KEY)) {
        check_utilization_is_known(key, &plan.specs[0].scenario)?;
    }
    requested_metrics(args, &plan.specs[0].scenario)?;
    let executor = Executor::new(args.threads);
    let open = |config: &TraceConfig| input.traces.open(&plan.resolve_path(&config.file), config);
    let runs = simulate(&Task::new(&plan, &executor, &open), args.json)?;
    if let Some(failure) = runs.failures(&plan).next() {
        return Err(CliError::new(EXIT_INTERNAL, failure.error));
    }
    Ok((runs.results(&plan), PlannedFile { plan, fleet }))
}

/// Plans the scenario at its current traffic and at each of the multiples in `traffic`.
fn plan_traffic_levels(base: &Plan, traffic: &[f64]) -> Result<Plan, CliError> {
    let scenario = |factor: &f64| {
        let mut scenario = Study::clone(&base.specs[0].scenario);
        scenario.scale_load(*factor);
        let problem = scenario.validate().err();
        let problem = problem.map(|errors| format!("--traffic {factor}x: {}", errors[0]));
        problem.map_or(Ok((format!("{factor}x"), scenario)), Err)
    };
    let others = traffic
        .iter()
        .filter(|factor| (**factor - 1.0).abs() > f64::EPSILON);
    let scenarios = [1.0]
        .iter()
        .chain(others)
        .map(scenario)
        .collect::<Result<_, _>>()?;
    let plan = Plan::for_scenarios(TRAFFIC_KEY, scenarios, base.inputs.clone(), &base.path);
    plan.map_err(|errors| errors[0].to_string().into())
}

/// Writes a sweep file that varies the scenario `base`, with `settings` applied first. Each axis is
/// a key and its values, which are separated by commas.
fn sweep_file_for(base: &Path, settings: &Overrides, axes: &[(&str, &str)]) -> String {
    let is_toml = |text: &str| format!("[{text}]").parse::<toml::Value>().is_ok();
    // On the command line, words and durations may be given without quotes.
    let word = |word: &str| toml::Value::from(word.trim()).to_string();
    let value = |text: &str| {
        if is_toml(text) {
            text.to_owned()
        } else {
            word(text)
        }
    };
    let axis = |&(key, values): &(&str, &str)| {
        let values = if is_toml(values) {
            values.to_owned()
        } else {
            values.split(',').map(value).collect::<Vec<_>>().join(", ")
        };
        format!("\"{key}\" = [{values}]\n")
    };
    let axes = axes.iter().map(axis).collect::<String>();
    let setting = |(key, text): &(String, String)| format!("\"{key}\" = {}\n", value(text));
    let settings = settings.iter().map(setting).collect::<String>();
    let base = toml::Value::from(base.display().to_string());
    format!("name = \"compare\"\nbase = {base}\n[axes]\n{axes}[set]\n{settings}")
}
