//! `lbsim prove`: an accident and the line that helps, on the user's own load balancer, beside the simulation.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use bench_harness::execute::Progress;
use bench_harness::files::{self, SCENARIOS, cannot_read};
use bench_harness::simulate::EarlierRuns;
use comfy_table::{LineStyle, Table, TableStyle};
use lbsim_analysis::scenario::{Overrides, name, parse_override};
use lbsim_import::proxy::{self, chosen};
use lbsim_prove::{File, Line, Program, Proof, Run, System, Trial, is_possible, system, version};
use lbsim_render::drill::{
    self, Change, Drill, Fleet, Placeholder, Row, Simulate, ms, p99_ms, share,
};
use lbsim_render::error::CliError;
use sim_core::config::{Accident, Scenario};
use sim_core::document::nearest;
use sim_core::report::Point;

use super::drill::Drilled;
use crate::input::Given;
use crate::terminal::progress::while_running;
use crate::terminal::{self, say, signals};

/// Runs of each configuration, all at the same time.
const RUNS: u32 = 3;
/// Requests a second that a core carries with true times, those of all runs together.
const MOST_PER_S: f64 = 2_500.0;
/// With fewer, one server would be too large a part of a fleet that is scaled down.
const SERVERS_LEAST: u32 = 10;
/// Load balancers of a run: each is a process.
const NODES_MOST: u32 = 4;
/// The most proxy processes that run concurrently. Caddy and Traefik keep hundreds of idle
/// connections each, and 28 of them exhausted a limit of 20,000 open files.
const PROCESSES_MOST: usize = 16;
/// Times are not true if requests come later [ms].
const LATE_MS: f64 = 3.0;
/// So many more or fewer requests fail really, as a share of all, and of those that fail: more is not by chance.
const DIFFERS: f64 = 5e-3;
const DIFFERS_PART: f64 = 0.15;
/// The way to an emulated server. It matters: the sooner a dead server refuses, the idler it looks.
const LOOPBACK: &str = "{ constant.mean = '50us' }";
/// Steps of the progress.
const STEPS: u64 = 1_000_000;

#[derive(clap::Args)]
pub struct ProveArgs {
    /// The scenario: a file, one of `lbsim list samples`, or - for standard input
    #[arg(value_name = "SCENARIO")]
    scenario: PathBuf,
    /// The configuration of its load balancer, such as haproxy.cfg; copies of it run on this computer alone
    #[arg(value_name = "CONFIG")]
    configuration: PathBuf,
    /// What happens, as `lbsim drill` calls it [default: what hurts most]
    #[arg(long, value_name = "NAME")]
    accident: Option<String>,
    /// Everything happens that can, once each
    #[arg(long, conflicts_with = "accident")]
    all: bool,
    /// The load balancer's program [default: the one that is installed]
    #[arg(long, value_name = "PATH")]
    program: Option<PathBuf>,
    /// Replace a value: nodes.count=16, servers.0.capacity=8
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_override)]
    set: Vec<(String, String)>,
}

/// A configuration of the user, and the fleet in it.
struct Configuration {
    name: String,
    text: String,
    fleet: proxy::Fleet,
    system: &'static System,
}

/// An accident, with one of the configurations.
struct Case<'a> {
    accident: &'a Accident,
    /// That of today, or the help: `A`.
    change: &'a Change,
    simulated: Point,
    real: Vec<Run>,
}

pub fn prove(args: &ProveArgs) -> Result<ExitCode, CliError> {
    let given = Given::find(&args.scenario, &[SCENARIOS])?;
    let (scenario, _) = given
        .read(&args.set)
        .map_err(|errors| given.wrong(&errors))?;
    let own = Configuration::new(&args.configuration, &scenario.name)?;
    let version = version(own.system, args.program.as_deref())?;
    let (set, scaled) = scaled(&scenario, &args.set);
    let drilled = Drilled {
        given,
        set: &set,
        threads: None,
        is_quiet: false,
        earlier: EarlierRuns::default(),
    };
    let simulate: &Simulate<'_> = &|scenarios| drilled.simulate(&drilled.plan(scenarios)?);
    let read = |set: &Overrides| drilled.given.read(set).map(|(scenario, _)| scenario);
    let fleet = Fleet::new(&drilled.given.text, &set, &read, simulate);
    let fleet = fleet.map_err(|errors| drilled.given.wrong(&errors))?;
    own.fits(&fleet)?;
    let calm = fleet.scenario(&fleet.accidents[0], std::slice::from_ref(&fleet.today));
    let calm = calm.map_err(|errors| drilled.given.wrong(&errors))?;
    is_possible(&calm).map_err(|reason| format!("this fleet can only be simulated: {reason}"))?;
    let named = args
        .accident
        .as_deref()
        .map(|name| named(&fleet, name))
        .transpose()?;
    let drill = drill::advice(&fleet, &|text| say(text))?;
    let help = drill.help.first().map(|help| &help.change);
    let changes: Vec<&Change> = std::iter::once(&fleet.today).chain(help).collect();
    let accidents = match named {
        Some(accident) => vec![accident],
        None => worst(&drill, args.all),
    };
    let mut cases = simulated(&fleet, &accidents, &changes)?;
    let left_out = own.prove(args.program.as_deref(), &mut cases)?;
    let text = text(&cases, &version)
        + &own.copied(help, &left_out)
        + &scaled
        + &untried(&drill, args.all);
    terminal::print(&text)
}

impl Configuration {
    fn new(path: &Path, fleet: &str) -> Result<Self, CliError> {
        let name = name(path);
        let text = files::read(path).map_err(|error| cannot_read(path, &error))?;
        let fleets = proxy::read(&text);
        let fleets = fleets.ok_or_else(|| format!("{name} configures no load balancer"))?;
        let fleets = fleets.map_err(|error| format!("{name}, {error}"))?;
        let own = chosen(&fleets, Some(fleet)).filter(|own| !own.servers.is_empty());
        let own = own.ok_or_else(|| format!("{name} lists no servers"))?;
        let system = system(own.system);
        let system =
            system.ok_or_else(|| format!("{name}: lbsim cannot start {} yet", own.system))?;
        Ok(Self {
            name,
            fleet: own.clone(),
            system,
            text,
        })
    }

    /// Whether the scenario is about such a load balancer.
    fn fits(&self, fleet: &Fleet<'_>) -> Result<(), String> {
        let Self { name, system, .. } = self;
        if fleet.system == system.name {
            return Ok(());
        }
        let other = fleet.scenario.policies[0].name();
        Err(format!(
            "{name} is of {}, and the scenario has {other}; `lbsim import access.log {name} > fleet.toml` writes one that fits",
            system.title
        ))
    }

    /// Makes the real runs of all cases, with the same requests as the simulated ones. Returns what the copies lack.
    fn prove(
        &self,
        program: Option<&Path>,
        cases: &mut [Case<'_>],
    ) -> Result<Vec<String>, CliError> {
        let (mut left_out, file) = (
            Vec::new(),
            File {
                text: &self.text,
                fleet: &self.fleet,
            },
        );
        let stop = Arc::new(AtomicBool::new(false));
        let ended = signals::catch_all(&stop)?;
        // All have as many runs, and about as many requests.
        let Case {
            simulated: Point { scenario, runs, .. },
            ..
        } = &cases[0];
        let by_rate = most_per_s() / scenario.offered_per_s().unwrap_or(1.0);
        let at_once = (by_rate as usize).min(PROCESSES_MOST / scenario.nodes.count as usize);
        let at_once = (at_once / runs.len()).max(2);
        for cases in cases.chunks_mut(at_once) {
            let trials = cases.iter().flat_map(Case::trials).collect::<Vec<_>>();
            let progress = Progress::default();
            progress.runs.store(trials.len() as u64, Relaxed);
            progress.running.store(trials.len() as u64, Relaxed);
            progress.cost_ns.store(STEPS, Relaxed);
            let proof = Proof {
                programs: &[Program {
                    system: self.system,
                    path: program,
                    file,
                }],
                trials,
                stop: &stop,
                told: &|share| {
                    progress
                        .done_ns
                        .store((share * STEPS as f64) as u64, Relaxed);
                },
            };
            let proved = while_running(&progress, false, || lbsim_prove::run(&proof));
            if stop.load(Relaxed) {
                return Err(ended());
            }
            let proved = proved.map_err(|problem| format!("{}: {problem}", self.name))?;
            let mut runs = proved.runs.into_iter();
            for case in cases {
                case.real = runs.by_ref().take(case.simulated.runs.len()).collect();
            }
            left_out = proved.left_out;
        }
        Ok(left_out)
    }

    /// What ran: the lines to paste, and what the copies lack.
    fn copied(&self, help: Option<&Change>, left_out: &[String]) -> String {
        let lines = help.map_or_else(
            || "`lbsim drill` advises no line.\n".to_owned(),
            |help| drill::text::paste(1, help),
        );
        let lacks = match left_out {
            [] => String::new(),
            all => format!("; the copy lacks {}", all.join(", ")),
        };
        let proxy::Fleet { kind, name, .. } = &self.fleet;
        format!(
            "\n{lines}\nOf {} only {kind} {name} was copied{lacks}.\n",
            self.name
        )
    }
}

impl Case<'_> {
    fn trials(&self) -> impl Iterator<Item = Trial> {
        let lines = self.change.lines.iter();
        // Emulated servers respond to a health check at any path.
        let lines = lines.map(|line| Line {
            place: line.spot.clone(),
            text: line.text.replace(Placeholder::HealthCheckPath.token(), "/"),
        });
        let lines: Vec<Line> = lines.collect();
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

/// What this computer carries with true times, all runs together [requests/s].
fn most_per_s() -> f64 {
    MOST_PER_S * thread::available_parallelism().map_or(1, usize::from) as f64
}

/// Settings of a smaller fleet that is as busy, if this computer cannot carry the whole one, and what to say about it.
fn scaled(scenario: &Scenario, set: &Overrides) -> (Vec<(String, String)>, String) {
    let (mut set, mut smaller) = (set.to_vec(), scenario.clone());
    let rate = scenario.offered_per_s().unwrap_or(0.0);
    let share = (most_per_s() / f64::from(2 * RUNS) / rate).min(1.0);
    if share >= 1.0 && scenario.nodes.count <= NODES_MOST {
        return (set, String::new());
    }
    let servers = scenario.configured_count();
    let share_of_servers = share
        .max(f64::from(SERVERS_LEAST) / f64::from(servers))
        .min(1.0);
    let part = |count: u32, share: f64| ((f64::from(count) * share).round() as u32).max(1);
    let fewer = |count: &mut u32, by_zone: &[(String, u32)], share: f64| {
        if by_zone.is_empty() {
            *count = part(*count, share);
            return count.to_string();
        }
        let own = by_zone
            .iter()
            .map(|(zone, count)| (zone, part(*count, share).min(*count)));
        *count = own.clone().map(|(_, count)| count).sum();
        let own: Vec<String> = own
            .map(|(zone, count)| format!("{zone:?} = {count}"))
            .collect();
        format!("{{ {} }}", own.join(", "))
    };
    let mut change = |key: String, value: String| set.push((key, value));
    for (number, group) in smaller.servers.iter_mut().enumerate() {
        group.capacity = part(group.capacity, share / share_of_servers);
        change(
            format!("servers.{number}.count"),
            fewer(&mut group.count, &group.by_zone, share_of_servers),
        );
        change(
            format!("servers.{number}.capacity"),
            group.capacity.to_string(),
        );
    }
    let mut nodes = scenario.nodes.count;
    let share_of_nodes = (f64::from(NODES_MOST) / f64::from(nodes)).min(1.0);
    change(
        "nodes.count".to_owned(),
        fewer(&mut nodes, &scenario.nodes.by_zone, share_of_nodes),
    );
    let left = smaller.slots() as f64 / scenario.slots() as f64;
    smaller.scale_load(left);
    change("workload.arrivals".to_owned(), smaller.busier(1.0, 0, 0));
    let text = format!(
        "\nThe fleet is too large for this computer. Both real and simulated are {nodes} of {} load balancers and {} of {servers} servers, with {} of the slots and of the {rate:.0} requests/s.\n",
        scenario.nodes.count,
        smaller.configured_count(),
        drill::share(left),
    );
    (set, text)
}

fn named<'a>(fleet: &'a Fleet<'_>, name: &str) -> Result<&'a Accident, String> {
    let names: Vec<&str> = fleet
        .accidents
        .iter()
        .map(|own| own.name.as_str())
        .collect();
    let found = fleet
        .accidents
        .iter()
        .find(|accident| accident.name == name);
    let accident = found.ok_or_else(|| match nearest(name, &names) {
        Some(meant) => format!("there is no accident `{name}`: did you mean `{meant}`?"),
        None => format!(
            "there is no accident `{name}`; there are: {}",
            names.join("; ")
        ),
    })?;
    scenario(fleet, accident, &fleet.today).map(|_| accident)
}

/// What hurts most today of what can happen to emulated servers, or everything that can.
fn worst(drill: &Drill, all: bool) -> Vec<&Accident> {
    let is_possible = |row: &&Row| possible(&row.accident, &row.points[0].scenario).is_ok();
    let mut rows: Vec<&Row> = drill.rows.iter().filter(is_possible).collect();
    if !all {
        let harm = |row: &&Row| drill.objective.harm(&row.points[0]);
        rows = rows
            .into_iter()
            .max_by(|a, b| harm(a).total_cmp(&harm(b)))
            .into_iter()
            .collect();
    }
    rows.into_iter().map(|row| &row.accident).collect()
}

/// Why accidents were left out: all of them, or those that break the objective.
fn untried(drill: &Drill, all: bool) -> String {
    let broken = drill.broken(0);
    let rows = drill
        .rows
        .iter()
        .enumerate()
        .filter(|(number, _)| all || broken.contains(number));
    let reasons =
        rows.filter_map(|(_, row)| possible(&row.accident, &row.points[0].scenario).err());
    reasons.map(|reason| reason + ".\n").collect()
}

fn possible(accident: &Accident, scenario: &Scenario) -> Result<(), String> {
    let asks_again = accident
        .settings
        .iter()
        .any(|(key, _)| key.starts_with("workload.retries"));
    let reason = if asks_again {
        Err("emulated clients ask once")
    } else {
        is_possible(scenario)
    };
    reason.map_err(|reason| format!("`{}` can only be simulated: {reason}", accident.name))
}

/// As emulated clients and servers can have it.
fn scenario(fleet: &Fleet<'_>, accident: &Accident, change: &Change) -> Result<Scenario, String> {
    let mut here = accident.clone();
    let hops = ["network.node_server", "network.server_node"];
    here.settings
        .extend(hops.map(|key| (key.to_owned(), LOOPBACK.to_owned())));
    let scenario = fleet.scenario(&here, std::slice::from_ref(change));
    let mut scenario = scenario.map_err(|errors| errors[0].to_string())?;
    possible(accident, &scenario)?;
    // They keep no cookies.
    (scenario.sticky, scenario.workload.sessions) = (None, None);
    Ok(scenario)
}

fn simulated<'a>(
    fleet: &Fleet<'_>,
    accidents: &[&'a Accident],
    changes: &[&'a Change],
) -> Result<Vec<Case<'a>>, CliError> {
    let runs = if accidents.len() > 1 { 1 } else { RUNS };
    let cases = accidents
        .iter()
        .flat_map(|own| changes.iter().map(move |change| (*own, *change)));
    let named = |(accident, change): (&Accident, &Change)| {
        let mut scenario = scenario(fleet, accident, change)?;
        (scenario.replications, scenario.replications_max) = (runs, runs);
        Ok((accident.name.clone(), scenario))
    };
    let points = (fleet.simulate)(cases.clone().map(named).collect::<Result<_, String>>()?)?;
    let case = |((accident, change), simulated)| Case {
        accident,
        change,
        simulated,
        real: Vec::new(),
    };
    Ok(cases.zip(points.points).map(case).collect())
}

/// Whether reality is as simulated, all figures, and how far to trust them.
fn text(cases: &[Case<'_>], version: &str) -> String {
    let mut table = Table::new();
    table.load_style(TableStyle::new().header_separator(LineStyle::none().fill('─').junction('─')));
    table.set_header(["", "real\nfail", "\np99", "simulated\nfail", "\np99", ""]);
    let mut sentences = Vec::new();
    let mut differ = 0;
    for case in cases {
        let is_today = case.change.lines.is_empty();
        if is_today {
            table.add_row([&case.accident.name]);
        }
        let [mean, failed] = spread(case.real.iter().map(Run::failed), share);
        let [_, p99] = spread(case.real.iter().map(Run::p99_ms), ms);
        let p99 = if case.real.iter().all(|run| run.took_ns.is_empty()) {
            String::new()
        } else {
            p99
        };
        let simulated = drill::failed(&case.simulated);
        let real = case.real.iter().map(Run::failed).sum::<f64>() / case.real.len() as f64;
        let differs = (real - simulated).abs() > DIFFERS + DIFFERS_PART * simulated;
        differ += usize::from(differs);
        let simulated_p99 = p99_ms(&case.simulated).map_or_else(String::new, ms);
        let title = if is_today { "  today" } else { "  with A" };
        table.add_row([
            title,
            &failed,
            &p99,
            &share(simulated),
            &simulated_p99,
            if differs { "≠" } else { "" },
        ]);
        sentences.push(if is_today {
            format!("{mean} of the requests really fail")
        } else {
            format!("{mean} with `{}`", case.change.brief())
        });
    }
    let sentence = if cases[0].real.len() > 1 {
        let doubt = "\nThe simulation says otherwise (≠). Is the scenario that of this file? `lbsim import` writes one that is.";
        let doubt = if differ > 0 { doubt } else { "" };
        format!(
            "{}: {}.{doubt}",
            cases[0].accident.name,
            sentences.join(", and ")
        )
    } else {
        format!(
            "In {} of {} cases as many requests really fail as simulated.",
            cases.len() - differ,
            cases.len()
        )
    };
    let late_ms = cases
        .iter()
        .flat_map(|case| &case.real)
        .map(Run::late_ms)
        .fold(0.0, f64::max);
    let late = if late_ms > LATE_MS {
        format!(
            "This computer was busy: requests came up to {} late. Try again when it is quiet.\n",
            ms(late_ms)
        )
    } else {
        String::new()
    };
    format!(
        "{sentence}\n{late}\n{}\n{version}, with the requests of the simulation\n",
        table.trim_fmt()
    )
}

/// The mean, and the same with the extremes if they differ: `24 % (22 to 25 %)`.
fn spread(values: impl Iterator<Item = f64>, written: fn(f64) -> String) -> [String; 2] {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let mean = written(values.iter().sum::<f64>() / values.len() as f64);
    let [least, most] = [values[0], values[values.len() - 1]].map(written);
    let unit = most.find(' ').map_or("", |at| &most[at..]);
    let least = least.strip_suffix(unit).unwrap_or(&least);
    let is_one = most.strip_suffix(unit) == Some(least);
    let all = if is_one {
        mean.clone()
    } else {
        format!("{mean} ({least} to {most})")
    };
    [mean, all]
}
