//! `lbsim verify`: runs a failure test on the user's real proxy and compares it with the simulation.
//!
//! The proxy runs on loopback between emulated clients and servers, once with the current
//! configuration and once with the change that `lbsim drill` recommends.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use bench_harness::execute::Progress;
use bench_harness::files::{self, SCENARIOS, read_error_message};
use bench_harness::simulate::RunCache;
use comfy_table::{LineStyle, Table, TableStyle};
use lbsim_analysis::drill::{
    self, Change, DrillReport, DrillTarget, Placeholder, TestResult, p99_ms,
};
use lbsim_analysis::scenario::{Overrides, display_name, parse_override};
use lbsim_import::proxy::{self, select_upstream};
use lbsim_render::error::CliError;
use lbsim_render::text::drill::changes::short_name;
use lbsim_render::text::drill::format::{millis, percent};
use lbsim_render::text::drill::steps::labeled_steps;
use lbsim_verify::{
    AddedDirective, Experiment, Proxy, ProxyKind, SourceConfig, Trial, TrialResult,
    check_supported, system, version,
};
use sim_core::config::{FailureTest, Scenario};
use sim_core::metrics::Point;
use sim_core::settings::nearest;

use super::drill::DrillContext;
use crate::input::ScenarioInput;
use crate::terminal::progress::while_running;
use crate::terminal::{self, signals};

/// The number of concurrent runs of each configuration when a single test is run.
const RUNS: u32 = 3;
/// The total request rate that one core can emulate with accurate timing.
const MAX_RATE_PER_CORE: f64 = 2_500.0;
/// A fleet is not scaled down below this size, because one server would be too large a part of it.
const MIN_SERVERS: u32 = 10;
/// The maximum number of load balancers in a run. Each one is a process.
const MAX_NODES: u32 = 4;
/// The maximum number of concurrent proxy processes. Caddy and Traefik keep hundreds of idle
/// connections each, and 28 of them exhausted a limit of 20,000 open files.
const MAX_PROCESSES: usize = 16;
/// If requests are sent later than this, the machine was too busy for accurate timing.
const MAX_LATENESS_MS: f64 = 3.0;
/// The real and the simulated error rate disagree if they differ by more than this, plus
/// [`RELATIVE_TOLERANCE`] times the simulated rate. Smaller differences can be due to chance.
const ABSOLUTE_TOLERANCE: f64 = 5e-3;
/// The part of the tolerance that grows with the simulated error rate.
const RELATIVE_TOLERANCE: f64 = 0.15;
/// The network delay to an emulated server. It affects the result: the sooner a crashed server
/// refuses a connection, the less loaded it appears.
const LOOPBACK_DELAY: &str = "{ constant.mean = '50us' }";
/// The resolution of the progress bar.
const PROGRESS_STEPS: u64 = 1_000_000;

#[derive(clap::Args)]
pub struct VerifyArgs {
    /// The scenario: a file, one of `lbsim list samples`, or - for standard input
    #[arg(value_name = "SCENARIO")]
    scenario: PathBuf,
    /// The proxy configuration, such as haproxy.cfg; copies of it run on this machine only
    #[arg(value_name = "CONFIG")]
    configuration: PathBuf,
    /// The failure test to run, as `lbsim drill` names it [default: the one with the worst impact]
    #[arg(long, value_name = "NAME")]
    test: Option<String>,
    /// Run every failure test that can be emulated, once each
    #[arg(long, conflicts_with = "test")]
    all: bool,
    /// Path of the proxy binary [default: the installed one]
    #[arg(long, value_name = "PATH")]
    proxy_bin: Option<PathBuf>,
    /// Override a scenario key: nodes.count=16, servers.0.concurrency=8
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_override)]
    set: Vec<(String, String)>,
}

/// The user's proxy configuration file, and the fleet in it that the scenario describes.
struct Configuration {
    name: String,
    text: String,
    fleet: proxy::Upstream,
    system: &'static ProxyKind,
}

/// One failure test with one configuration, and its simulated and real results.
struct Case<'a> {
    test: &'a FailureTest,
    /// The recommended change, or the empty change for the current configuration.
    change: &'a Change,
    simulated: Point,
    real: Vec<TrialResult>,
}

/// Runs `lbsim verify`.
pub fn verify(args: &VerifyArgs) -> Result<ExitCode, CliError> {
    let given = ScenarioInput::find(&args.scenario, &[SCENARIOS])?;
    let (scenario, _) = given
        .parse(&args.set)
        .map_err(|errors| given.error(&errors))?;
    let configuration = Configuration::new(&args.configuration, &scenario.name)?;
    let version = version(configuration.system, args.proxy_bin.as_deref())?;
    let (set, scaling_note) = scale_down(&scenario, &args.set);
    let context = DrillContext {
        given,
        threads: None,
        is_quiet: false,
        earlier: RunCache::default(),
    };
    let text = context.with_target(&set, |target| {
        configuration.check_matches(target)?;
        let current = &target.builder.current;
        let baseline = target.builder.build(target.baseline(), current);
        let baseline = baseline.map_err(|errors| context.given.error(&errors))?;
        check_supported(&baseline)
            .map_err(|reason| format!("this fleet can only be simulated: {reason}"))?;
        let named = args
            .test
            .as_deref()
            .map(|name| find_test(target, name))
            .transpose()?;
        let report = drill::recommend(target, &|event| context.show_progress("", &event))?;
        let recommended = report.best().map(|best| &best.change);
        let changes: Vec<&Change> = std::iter::once(current).chain(recommended).collect();
        let tests = match named {
            Some(test) => vec![test],
            None => select_tests(&report, args.all),
        };
        let mut cases = simulate_cases(target, &tests, &changes)?;
        let left_out = configuration.prove(args.proxy_bin.as_deref(), &mut cases)?;
        Ok(format_comparison(&cases, &version)
            + &configuration.describe_copies(recommended, &left_out)
            + &scaling_note
            + &explain_skipped_tests(&report, args.all))
    })?;
    terminal::print(&text)
}

impl Configuration {
    /// Reads a configuration file and selects the fleet that best matches the name `fleet`.
    fn new(path: &Path, fleet: &str) -> Result<Self, CliError> {
        let name = display_name(path);
        let text = files::read(path).map_err(|error| read_error_message(path, &error))?;
        let fleets = proxy::read(&text);
        let fleets = fleets.ok_or_else(|| format!("{name} configures no load balancer"))?;
        let fleets = fleets.map_err(|error| format!("{name}, {error}"))?;
        let selected =
            select_upstream(&fleets, Some(fleet)).filter(|selected| !selected.servers.is_empty());
        let selected = selected.ok_or_else(|| format!("{name} lists no servers"))?;
        let system = system(selected.system);
        let system =
            system.ok_or_else(|| format!("{name}: lbsim cannot start {} yet", selected.system))?;
        Ok(Self {
            name,
            fleet: selected.clone(),
            system,
            text,
        })
    }

    /// Checks that the scenario models the same proxy as this configuration.
    fn check_matches(&self, target: &DrillTarget<'_>) -> Result<(), String> {
        let Self { name, system, .. } = self;
        if target.builder.system == system.name {
            return Ok(());
        }
        let other = target.builder.base.policies[0].name();
        Err(format!(
            "{name} is of {}, and the scenario has {other}; `lbsim import access.log {name} > fleet.toml` writes one that fits",
            system.title
        ))
    }

    /// Runs all cases on the real proxy, with the same requests as in the simulation. Returns the
    /// parts of the configuration that its copies omit.
    fn prove(
        &self,
        program: Option<&Path>,
        cases: &mut [Case<'_>],
    ) -> Result<Vec<String>, CliError> {
        let (mut left_out, file) = (
            Vec::new(),
            SourceConfig {
                text: &self.text,
                upstream: &self.fleet,
            },
        );
        let stop = Arc::new(AtomicBool::new(false));
        let interruption = signals::install_handlers_without_force_exit(&stop)?;
        // All cases have the same number of runs and about the same request rate.
        let Case {
            simulated: Point { scenario, runs, .. },
            ..
        } = &cases[0];
        let by_rate = max_total_rate() / scenario.offered_per_s().unwrap_or(1.0);
        let concurrency = (by_rate as usize).min(MAX_PROCESSES / scenario.nodes.count as usize);
        let concurrency = (concurrency / runs.len()).max(2);
        for cases in cases.chunks_mut(concurrency) {
            let trials = cases.iter().flat_map(Case::trials).collect::<Vec<_>>();
            let progress = Progress::default();
            progress.runs.store(trials.len() as u64, Relaxed);
            progress.running.store(trials.len() as u64, Relaxed);
            progress.cost_ns.store(PROGRESS_STEPS, Relaxed);
            let proof = Experiment {
                programs: &[Proxy {
                    system: self.system,
                    path: program,
                    file,
                }],
                trials,
                stop: &stop,
                on_progress: &|share| {
                    progress
                        .done_ns
                        .store((share * PROGRESS_STEPS as f64) as u64, Relaxed);
                },
            };
            let proved = while_running(&progress, false, || lbsim_verify::run(&proof));
            if stop.load(Relaxed) {
                return Err(interruption());
            }
            let proved = proved.map_err(|problem| format!("{}: {problem}", self.name))?;
            let mut runs = proved.runs.into_iter();
            for case in cases {
                case.real = runs.by_ref().take(case.simulated.runs.len()).collect();
            }
            left_out = proved.omitted;
        }
        Ok(left_out)
    }

    /// Describes what was run: the recommended lines, and what the copies of the file omit.
    fn describe_copies(&self, recommended: Option<&Change>, left_out: &[String]) -> String {
        let lines = recommended.map_or_else(
            || "`lbsim drill` advises no line.\n".to_owned(),
            |change| labeled_steps(0, change, None),
        );
        let lacks = match left_out {
            [] => String::new(),
            all => format!("; the copy lacks {}", all.join(", ")),
        };
        let proxy::Upstream { kind, name, .. } = &self.fleet;
        format!(
            "\n{lines}\nOf {} only {kind} {name} was copied{lacks}.\n",
            self.name
        )
    }
}

impl Case<'_> {
    /// Returns one real run for each simulated replication.
    fn trials(&self) -> impl Iterator<Item = Trial> {
        let lines = self.change.directives.iter();
        // Emulated servers respond to a health check at any path.
        let lines = lines.map(|line| AddedDirective {
            section: line.section.clone(),
            text: line.text.replace(Placeholder::HealthCheckPath.token(), "/"),
        });
        let lines: Vec<AddedDirective> = lines.collect();
        let runs = self.simulated.runs.iter();
        runs.map(move |run| {
            Trial::new(
                &self.simulated.scenario,
                run.replication,
                &[],
                lines.clone(),
            )
        })
    }
}

/// Returns the total request rate that this machine can emulate with accurate timing.
fn max_total_rate() -> f64 {
    MAX_RATE_PER_CORE * thread::available_parallelism().map_or(1, usize::from) as f64
}

/// Scales the fleet down, at the same utilization, if this machine cannot emulate all of it.
///
/// Returns `set` with the necessary overrides appended, and a note for the user. The note is empty
/// if the fleet is unchanged.
fn scale_down(scenario: &Scenario, set: &Overrides) -> (Vec<(String, String)>, String) {
    let (mut set, mut smaller) = (set.to_vec(), scenario.clone());
    let rate = scenario.offered_per_s().unwrap_or(0.0);
    let share = (max_total_rate() / f64::from(2 * RUNS) / rate).min(1.0);
    if share >= 1.0 && scenario.nodes.count <= MAX_NODES {
        return (set, String::new());
    }
    let servers = scenario.configured_count();
    let share_of_servers = share
        .max(f64::from(MIN_SERVERS) / f64::from(servers))
        .min(1.0);
    let scale = |count: u32, share: f64| ((f64::from(count) * share).round() as u32).max(1);
    // Scales a count in place, zone by zone if it has zones, and returns its TOML value.
    let scale_count = |count: &mut u32, by_zone: &[(String, u32)], share: f64| {
        if by_zone.is_empty() {
            *count = scale(*count, share);
            return count.to_string();
        }
        let zones = by_zone
            .iter()
            .map(|(zone, count)| (zone, scale(*count, share).min(*count)));
        *count = zones.clone().map(|(_, count)| count).sum();
        let zones: Vec<String> = zones
            .map(|(zone, count)| format!("{zone:?} = {count}"))
            .collect();
        format!("{{ {} }}", zones.join(", "))
    };
    let mut change = |key: String, value: String| set.push((key, value));
    for (number, group) in smaller.servers.iter_mut().enumerate() {
        group.concurrency = scale(group.concurrency, share / share_of_servers);
        change(
            format!("servers.{number}.count"),
            scale_count(&mut group.count, &group.by_zone, share_of_servers),
        );
        change(
            format!("servers.{number}.concurrency"),
            group.concurrency.to_string(),
        );
    }
    let mut nodes = scenario.nodes.count;
    let share_of_nodes = (f64::from(MAX_NODES) / f64::from(nodes)).min(1.0);
    change(
        "nodes.count".to_owned(),
        scale_count(&mut nodes, &scenario.nodes.by_zone, share_of_nodes),
    );
    let remaining = smaller.slots() as f64 / scenario.slots() as f64;
    smaller.scale_load(remaining);
    change(
        "workload.arrivals".to_owned(),
        smaller.scaled_arrivals_toml(1.0, 0, 0),
    );
    let text = format!(
        "\nThe fleet is too large for this computer. Both real and simulated are {nodes} of {} load balancers and {} of {servers} servers, with {} of the slots and of the {rate:.0} requests/s.\n",
        scenario.nodes.count,
        smaller.configured_count(),
        percent(remaining),
    );
    (set, text)
}

/// Finds the failure test with this name, and checks that it can be emulated.
fn find_test<'a>(target: &'a DrillTarget<'_>, name: &str) -> Result<&'a FailureTest, String> {
    let names: Vec<&str> = target.tests().map(|test| test.id.as_str()).collect();
    let matching = target.tests().find(|test| test.id == name);
    let test = matching.ok_or_else(|| match nearest(name, &names) {
        Some(suggestion) => format!("there is no accident `{name}`: did you mean `{suggestion}`?"),
        None => format!(
            "there is no accident `{name}`; there are: {}",
            names.join("; ")
        ),
    })?;
    emulated_scenario(target, test, &target.builder.current).map(|_| test)
}

/// Returns the failure tests that can be emulated: all of them, or the one with the worst impact.
fn select_tests(report: &DrillReport, all: bool) -> Vec<&FailureTest> {
    let emulable = report
        .tests
        .iter()
        .filter(|result| check_result(result).is_ok());
    if all {
        return emulable.map(|result| &result.test).collect();
    }
    let worst = emulable.max_by(|a, b| a.current.impact.total_cmp(&b.current.impact));
    Vec::from_iter(worst.map(|result| &result.test))
}

/// Explains why tests cannot be emulated. Without `all`, it covers only tests that violate the SLO.
fn explain_skipped_tests(report: &DrillReport, all: bool) -> String {
    let results = report.tests.iter().filter(|result| all || result.fails());
    let reasons = results.filter_map(|result| check_result(result).err());
    reasons.map(|reason| reason + ".\n").collect()
}

/// Applies [`check_emulable`] to a test that the drill has simulated.
fn check_result(result: &TestResult) -> Result<(), String> {
    check_emulable(&result.test, &result.current.point.scenario)
}

/// Checks that the emulated clients and servers can reproduce a failure test.
fn check_emulable(test: &FailureTest, scenario: &Scenario) -> Result<(), String> {
    let has_client_retries = test
        .settings
        .iter()
        .any(|(key, _)| key.starts_with("workload.retries"));
    let reason = if has_client_retries {
        Err("emulated clients ask once")
    } else {
        check_supported(scenario)
    };
    reason.map_err(|reason| format!("`{}` can only be simulated: {reason}", test.id))
}

/// Builds the scenario of a failure test under the conditions of the emulation.
fn emulated_scenario(
    target: &DrillTarget<'_>,
    test: &FailureTest,
    change: &Change,
) -> Result<Scenario, String> {
    let mut emulated = test.clone();
    let hops = ["network.node_server", "network.server_node"];
    emulated
        .settings
        .extend(hops.map(|key| (key.to_owned(), LOOPBACK_DELAY.to_owned())));
    let scenario = target.builder.build(&emulated, change);
    let mut scenario = scenario.map_err(|errors| errors[0].to_string())?;
    check_emulable(test, &scenario)?;
    // Emulated clients do not keep cookies.
    (scenario.sticky, scenario.workload.sessions) = (None, None);
    Ok(scenario)
}

/// Simulates each failure test with each configuration. The real runs are still missing.
fn simulate_cases<'a>(
    target: &DrillTarget<'_>,
    tests: &[&'a FailureTest],
    changes: &[&'a Change],
) -> Result<Vec<Case<'a>>, CliError> {
    let runs = if tests.len() > 1 { 1 } else { RUNS };
    let cases = tests
        .iter()
        .flat_map(|test| changes.iter().map(move |change| (*test, *change)));
    let named = |(test, change): (&FailureTest, &Change)| {
        let scenario = emulated_scenario(target, test, change)?;
        Ok((test.id.clone(), scenario))
    };
    let scenarios = cases.clone().map(named).collect::<Result<_, String>>()?;
    let points = target.simulate(scenarios, runs)?;
    let case = |((test, change), simulated)| Case {
        test,
        change,
        simulated,
        real: Vec::new(),
    };
    Ok(cases.zip(points).map(case).collect())
}

/// Formats the comparison: a conclusion, a warning if the timing was inaccurate, and a table.
fn format_comparison(cases: &[Case<'_>], version: &str) -> String {
    let mut table = Table::new();
    table.load_style(TableStyle::new().header_separator(LineStyle::none().fill('─').junction('─')));
    table.set_header(["", "real\nfail", "\np99", "simulated\nfail", "\np99", ""]);
    let mut sentences = Vec::new();
    let mut disagreements = 0;
    for case in cases {
        let is_current = case.change.directives.is_empty();
        if is_current {
            table.add_row([&case.test.id]);
        }
        let FormattedMean {
            plain: mean,
            with_range: failed,
        } = format_mean(case.real.iter().map(TrialResult::error_rate), percent);
        let p99 = format_mean(case.real.iter().map(TrialResult::p99_ms), millis).with_range;
        let p99 = if case.real.iter().all(|run| run.latencies_ns.is_empty()) {
            String::new()
        } else {
            p99
        };
        let simulated = drill::error_rate(&case.simulated);
        let real =
            case.real.iter().map(TrialResult::error_rate).sum::<f64>() / case.real.len() as f64;
        let differs =
            (real - simulated).abs() > ABSOLUTE_TOLERANCE + RELATIVE_TOLERANCE * simulated;
        disagreements += usize::from(differs);
        let simulated_p99 = p99_ms(&case.simulated).map_or_else(String::new, millis);
        let title = if is_current { "  today" } else { "  with A" };
        table.add_row([
            title,
            &failed,
            &p99,
            &percent(simulated),
            &simulated_p99,
            if differs { "≠" } else { "" },
        ]);
        sentences.push(if is_current {
            format!("{mean} of the requests really fail")
        } else {
            format!("{mean} with `{}`", short_name(case.change))
        });
    }
    let sentence = if cases[0].real.len() > 1 {
        let warning = "\nThe simulation says otherwise (≠). Is the scenario that of this file? `lbsim import` writes one that is.";
        let warning = if disagreements > 0 { warning } else { "" };
        format!(
            "{}: {}.{warning}",
            cases[0].test.id,
            sentences.join(", and ")
        )
    } else {
        format!(
            "In {} of {} cases as many requests really fail as simulated.",
            cases.len() - disagreements,
            cases.len()
        )
    };
    let late_ms = cases
        .iter()
        .flat_map(|case| &case.real)
        .map(TrialResult::send_lag_p99_ms)
        .fold(0.0, f64::max);
    let late = if late_ms > MAX_LATENESS_MS {
        format!(
            "This computer was busy: requests came up to {} late. Try again when it is quiet.\n",
            millis(late_ms)
        )
    } else {
        String::new()
    };
    format!(
        "{sentence}\n{late}\n{}\n{version}, with the requests of the simulation\n",
        table.trim_fmt()
    )
}

/// A formatted mean over the real runs.
struct FormattedMean {
    /// The mean alone: `24 %`.
    plain: String,
    /// The mean and the range, unless both ends print the same: `24 % (22 to 25 %)`.
    with_range: String,
}

fn format_mean(values: impl Iterator<Item = f64>, format: fn(f64) -> String) -> FormattedMean {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let mean = format(values.iter().sum::<f64>() / values.len() as f64);
    let [min, max] = [values[0], values[values.len() - 1]].map(format);
    let unit = max.find(' ').map_or("", |at| &max[at..]);
    let min = min.strip_suffix(unit).unwrap_or(&min);
    let is_single_value = max.strip_suffix(unit) == Some(min);
    let with_range = if is_single_value {
        mean.clone()
    } else {
        format!("{mean} ({min} to {max})")
    };
    FormattedMean {
        plain: mean,
        with_range,
    }
}
