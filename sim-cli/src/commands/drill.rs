//! `lbsim drill`: all accidents on a fleet, and the line of configuration that helps.

#![expect(
    clippy::disallowed_types,
    reason = "how long it takes is about real time, results are not"
)]

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use bench_harness::execute::Executor;
use bench_harness::files::{SCENARIOS, SWEEPS};
use bench_harness::simulate::{EarlierRuns, Task};
use bench_harness::sweep::plan::Plan;
use lbsim_analysis::scenario::{self, Overrides, has_any, parse_override};
use lbsim_import::proxy::edit::Configured;
use lbsim_import::{Files, Imported, Known};
use lbsim_render::drill::{self, Difference, Drill, Fleet, Simulate, json, summary, text};
use lbsim_render::error::{CliError, EXIT_TEMPORARY};
use lbsim_render::format::number;
use lbsim_render::html;
use serde_json::{Value, json};
use sim_core::config::{ConfigError, Scenario, TraceConfig};
use sim_core::document::did_you_mean;
use sim_core::report::{Inputs, Results};
use tempfile::TempDir;

use super::import::{self, Reading};
use crate::input::Given;
use crate::kubernetes::Cluster;
use crate::simulate::simulate;
use crate::terminal::{self, say};

/// Longer work is announced [s].
const LONG_S: f64 = 60.0;
/// So many times as long as the runs of all accidents take all that follows, about.
const LEFT: f64 = 10.0;
/// Longer files are logs [bytes].
const SCENARIO_MAX: u64 = 1 << 20;
/// What an imported scenario and its requests are called.
const IMPORTED: &str = "what was imported";
const REQUESTS: &str = "requests.csv";
/// Most changed lines that are named.
const UNREAD_MAX: usize = 10;
/// Heading of options.
const CLUSTER: &str = "On Kubernetes";

#[derive(clap::Args)]
pub struct DrillArgs {
    /// A scenario: a file, one of `lbsim list samples`, or - for standard input; or the logs and the configuration of a fleet, as
    /// `lbsim import` takes them
    #[arg(value_name = "FILE", default_value = "quickstart")]
    files: Vec<PathBuf>,
    /// Replace a value: nodes.count=16, servers.0.capacity=8, policy=random
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_override)]
    set: Vec<(String, String)>,
    /// Show only what is better or worse than in this scenario, or with this configuration in place of the last one; fail if the
    /// objective breaks in an accident in which it holds there
    #[arg(long, value_name = "FILE")]
    against: Option<PathBuf>,
    /// Number of threads; it does not change the results [default: all cores]
    #[arg(long, value_name = "T")]
    threads: Option<usize>,
    /// File for a report: the results as a page that a browser shows without lbsim
    #[arg(long, value_name = "FILE", conflicts_with = "against")]
    html: Option<PathBuf>,
    /// Print one JSON object and nothing else
    #[arg(long)]
    json: bool,
    #[command(flatten, next_help_heading = "Of logs and configurations")]
    reading: Reading,
    /// A Deployment, as kubectl and Prometheus know it; without a name all of the namespace, the worst first
    #[arg(long, value_name = "DEPLOYMENT", requires = "prometheus", conflicts_with_all = ["files", "backend"])]
    #[arg(num_args = 0..=1, default_missing_value = "", help_heading = CLUSTER)]
    cluster: Option<String>,
    /// Where Prometheus answers: http://localhost:9090
    #[arg(long, value_name = "URL", requires = "cluster", help_heading = CLUSTER)]
    prometheus: Option<String>,
    /// The namespace [default: that of kubectl's context]
    #[arg(long, short, value_name = "NAME", requires = "cluster", help_heading = CLUSTER)]
    namespace: Option<String>,
}

/// What a fleet has beside its scenario if that was imported for the drill.
#[derive(Default)]
struct Source {
    file: Option<Configured>,
    imported: Imported,
    /// What was read, and what is to be checked.
    notes: String,
    /// It has the requests of the logs.
    _folder: Option<TempDir>,
}

impl Source {
    /// An answer with the notes.
    fn noted(&self, answer: String, is_json: bool) -> String {
        if !is_json || self.notes.is_empty() {
            return answer + &self.notes;
        }
        let mut answer: Value = answer.parse().expect("it is JSON");
        answer["notes"] = self.notes.as_str().into();
        format!("{answer}\n")
    }
}

/// A scenario and how its runs are made.
pub struct Drilled<'a> {
    pub given: Given,
    pub set: &'a Overrides,
    pub threads: Option<usize>,
    pub is_quiet: bool,
    pub earlier: EarlierRuns,
}

pub fn drill(args: &DrillArgs) -> Result<ExitCode, CliError> {
    args.html.as_deref().map_or(Ok(()), html::check)?;
    let drilled = |given| Drilled {
        given,
        set: &args.set,
        threads: args.threads,
        is_quiet: args.json,
        earlier: EarlierRuns::default(),
    };
    let (text, fails) = match args.cluster.as_deref().zip(args.prometheus.as_deref()) {
        Some(("", _)) if args.html.is_some() || args.against.is_some() => {
            return Err(
                "--html and --against are for one Deployment: --cluster NAME"
                    .to_owned()
                    .into(),
            );
        }
        Some(("", prometheus)) => (
            all(
                args,
                &Cluster::new(args.namespace.as_deref(), prometheus)?,
                &drilled,
            )?,
            false,
        ),
        None if let Some(old) = args.against.as_deref().filter(|old| !is_scenario(old)) => {
            let [(old, before, kept), (new, after, source)] = changed(args, old)?;
            let unread = unread([&kept, &source]);
            let (text, fails) = drilled(after).against(&drilled(before), [old, new], &unread)?;
            (source.noted(text, args.json), fails)
        }
        named => {
            let (given, source) = match named {
                Some((name, prometheus)) => {
                    let cluster = Cluster::new(args.namespace.as_deref(), prometheus)?;
                    let found = deployment(args, &cluster, name)?;
                    found.map_err(|problem| format!("--cluster {name}: {problem}"))?
                }
                None => opened(args)?,
            };
            let new = drilled(given);
            let (text, fails) = match &args.against {
                None => new.with_fleet(|fleet| new.drill(fleet, args.html.as_deref(), &source))?,
                Some(old) => {
                    let old = drilled(Given::find(old, &[SCENARIOS])?);
                    new.against(&old, [old.name(), new.name()], "")?
                }
            };
            (source.noted(text, args.json), fails)
        }
    };
    terminal::write(&text).map_err(|error| CliError::new(EXIT_TEMPORARY, &error))?;
    Ok(ExitCode::from(u8::from(fails)))
}

/// The inner error: why nothing can be said of this one.
fn deployment(
    args: &DrillArgs,
    cluster: &Cluster<'_>,
    name: &str,
) -> Result<Result<(Given, Source), String>, String> {
    let known = Known {
        backend: Some(name.to_owned()),
        ..args.reading.known()
    };
    Ok(cluster
        .files(name)?
        .and_then(|files| imported(files, &known)))
}

/// What hurts each Deployment most, and what helps; the worst first.
fn all<'a>(
    args: &DrillArgs,
    cluster: &Cluster<'_>,
    drilled: &dyn Fn(Given) -> Drilled<'a>,
) -> Result<String, CliError> {
    let (mut found, mut left_out) = (Vec::new(), Vec::new());
    for name in &cluster.deployments {
        match deployment(args, cluster, name)? {
            Ok((given, _)) => {
                let drilled = drilled(given);
                let told = |text: &str| drilled.tell(&format!("{name}: {text}"));
                let drill = drilled.with_fleet(|fleet| {
                    let guesses = drill::guesses(fleet)
                        .into_iter()
                        .map(|own| (own, Vec::new()));
                    Ok(Drill {
                        guesses: guesses.collect(),
                        ..drill::advice(fleet, &told)?
                    })
                })?;
                found.push((name, drill));
            }
            Err(problem) => left_out.push((name, problem)),
        }
    }
    let harm = |drill: &Drill| {
        drill
            .hurting()
            .next()
            .map(|row| drill.objective.harm(&row.points[0]))
    };
    found.sort_by(|(_, a), (_, b)| harm(b).unwrap_or(-1.0).total_cmp(&harm(a).unwrap_or(-1.0)));
    if args.json {
        let found = found
            .iter()
            .map(|(name, own)| json!({ "name": name, "drill": json::json(own) }));
        let left_out = left_out
            .iter()
            .map(|(name, why)| json!({ "name": name, "why": why }));
        let [found, left_out]: [Vec<_>; 2] = [found.collect(), left_out.collect()];
        return Ok(format!(
            "{}\n",
            json!({ "deployments": found, "left_out": left_out })
        ));
    }
    let found = found.iter().map(|(name, drill)| {
        let guessed = text::careful(drill.guesses.iter().map(|(guess, _)| guess));
        (*name, summary::accident(drill) + &guessed)
    });
    let left_out = left_out
        .into_iter()
        .map(|(name, why)| (name, format!("Left out: {why}.")));
    let all = found
        .chain(left_out)
        .map(|(name, text)| format!("{name}\n  {}\n\n", text.trim_end().replace('\n', "\n  ")));
    Ok(all.collect::<String>() + "`--cluster NAME` shows all accidents of one, and its reserve\n")
}

fn opened(args: &DrillArgs) -> Result<(Given, Source), String> {
    let known = args.reading.known();
    match &args.files[..] {
        [file] if is_scenario(file) => {
            let has_load = known.slots.is_some() || known.rate.is_some();
            if has_load || known.backend.is_some() || !known.fields.is_empty() {
                let problem =
                    "--slots, --rate, --backend and --field are for logs and configurations";
                return Err(format!("{problem}: in a scenario, --set replaces a value"));
            }
            Ok((Given::find(file, &[SCENARIOS, SWEEPS])?, Source::default()))
        }
        files => {
            if let Some(file) = files
                .iter()
                .find(|file| file.is_file() && is_scenario(file))
            {
                let help = "drill it alone, or the logs and the configuration without it";
                return Err(format!("{} is a scenario: {help}", file.display()));
            }
            imported(import::opened(files)?, &known)
        }
    }
}

/// The fleet with the configuration `old` in place of its last one, and as it is; each with the name of that file.
fn changed(args: &DrillArgs, old: &Path) -> Result<[(String, Given, Source); 2], String> {
    let name = |file: &Path| file.display().to_string();
    let is_imported = !args
        .files
        .iter()
        .any(|file| is_scenario(file) && file.is_file());
    let files = if is_imported {
        import::opened(&args.files)?
    } else {
        Files::default()
    };
    let Some((new, _)) = files.texts.last().cloned() else {
        let help = "compare two whole configurations or two scenarios";
        let old = old.display();
        return Err(format!(
            "--against {old} is no scenario, and the other files have no configuration: {help}"
        ));
    };
    let others = args.files.iter().filter(|file| name(file) != new).cloned();
    let before = import::opened(&others.chain([old.to_owned()]).collect::<Vec<_>>())?;
    if before.texts.len() < files.texts.len() {
        return Err(format!(
            "--against {} is no configuration that lbsim knows",
            old.display()
        ));
    }
    let (before, kept) = imported(before, &args.reading.known())?;
    let (after, source) = imported(files, &args.reading.known().after(&kept.imported))?;
    Ok([(name(old), before, kept), (new, after, source)])
}

/// Lists the changed lines that have no effect on the simulation, by number and directive name.
/// Their values are never printed: these are the lines that hold passwords and tokens.
fn unread([old, new]: [&Source; 2]) -> String {
    let (Some(before), Some(after)) = (&old.file, &new.file) else {
        return String::new();
    };
    let is_same = old.imported.settings == new.imported.settings;
    let changed = [(after, before), (before, after)]
        .into_iter()
        .flat_map(|(file, other)| {
            let numbers = file.lines_not_in(other).into_iter();
            numbers
                .filter(move |number| is_same || file.ignores(*number))
                .map(|number| {
                    let name = file.directive_name(number).map(|name| format!(": {name}"));
                    format!(
                        "  line {number} of {}{}\n",
                        file.name,
                        name.unwrap_or_default()
                    )
                })
        });
    let changed: Vec<String> = changed.take(UNREAD_MAX + 1).collect();
    if changed.is_empty() {
        return String::new();
    }
    let more = if changed.len() > UNREAD_MAX {
        "  and more\n"
    } else {
        ""
    };
    let lines = changed[..changed.len().min(UNREAD_MAX)].concat();
    format!(
        "lbsim does not simulate these changed lines. Review them yourself; values are not shown:\n\
         {lines}{more}"
    )
}

/// Whether a file is neither a log nor a configuration. A pipe cannot be read twice, and what is no file may be a sample.
fn is_scenario(file: &Path) -> bool {
    let is_short = fs::metadata(file).is_ok_and(|own| own.is_file() && own.len() < SCENARIO_MAX);
    let text = is_short
        .then(|| fs::read_to_string(file).ok())
        .flatten()
        .unwrap_or_default();
    // Traefik's files may be TOML too.
    let is_toml = file.extension().is_some_and(|end| end == "toml") && !has_any(&text, &["http"]);
    !file.is_file() || is_toml || has_any(&text, &["servers"])
}

/// The scenario of files, which leaves none behind.
fn imported(mut files: Files, known: &Known) -> Result<(Given, Source), String> {
    let folder = tempfile::tempdir().map_err(|error| format!("no temporary folder: {error}"))?;
    let mut texts = std::mem::take(&mut files.texts);
    let imported = files.import(
        known,
        Some(&mut |requests| {
            import::write(requests, &folder.path().join(REQUESTS)).map(|()| REQUESTS.to_owned())
        }),
    )?;
    let name = imported
        .settings
        .get("name")
        .and_then(toml::Value::as_str)
        .unwrap_or_default();
    // Lines for a chain are of several files.
    let only = texts.pop().filter(|_| texts.is_empty());
    let file = only.and_then(|(file, text)| Configured::new(file, &text, name));
    let open = imported.open.iter().map(|line| format!("to check: {line}"));
    let notes = imported
        .found
        .iter()
        .map(ToString::to_string)
        .chain(open)
        .map(|line| format!("  {line}\n"));
    let notes = format!("\nread from your files\n{}", notes.collect::<String>());
    let (text, traces) = (imported.scenario(), lbsim_analysis::traces());
    let given = Given {
        file: folder.path().join(IMPORTED),
        text,
        traces,
    };
    Ok((
        given,
        Source {
            file,
            imported,
            notes,
            _folder: Some(folder),
        },
    ))
}

impl Drilled<'_> {
    fn name(&self) -> String {
        match &self.given.file {
            file if file == Path::new("-") => "standard input".to_owned(),
            file if file.ends_with(IMPORTED) => IMPORTED.to_owned(),
            file => scenario::name(file),
        }
    }

    pub fn plan(&self, scenarios: Vec<(String, Scenario)>) -> Result<Plan, CliError> {
        let inputs = Inputs {
            scenario: self.given.text.clone(),
            ..Inputs::default()
        };
        let plan = Plan::of_scenarios("accident", scenarios, inputs, &self.given.file);
        plan.map_err(|errors| self.given.wrong(&errors))
    }

    pub fn simulate(&self, plan: &Plan) -> Result<Results, CliError> {
        let executor = Executor::new(self.threads);
        let traces = |config: &TraceConfig| self.given.trace(config);
        let whole = Task::whole(plan, &executor, &traces);
        let task = Task {
            earlier: Some(&self.earlier),
            ..whole
        };
        Ok(simulate(&task, self.is_quiet)?.results(plan))
    }

    fn tell(&self, text: &str) {
        if !self.is_quiet {
            say(text);
        }
    }

    /// What `work` makes of the fleet.
    fn with_fleet<T>(
        &self,
        work: impl FnOnce(&Fleet<'_>) -> Result<T, CliError>,
    ) -> Result<T, CliError> {
        let read = |set: &Overrides| self.given.read(set).map(|(scenario, _)| scenario);
        let is_first = Cell::new(true);
        let simulate: &Simulate<'_> = &|scenarios| {
            let begin = Instant::now();
            let results = self.simulate(&self.plan(scenarios)?)?;
            let left_s = LEFT * begin.elapsed().as_secs_f64();
            if is_first.replace(false) && !self.is_quiet && left_s > LONG_S {
                say(format_args!(
                    "this takes about {} more",
                    number::span(left_s)
                ));
            }
            Ok(results)
        };
        let fleet = Fleet::new(&self.given.text, self.set, &read, simulate);
        work(&fleet.map_err(|errors| self.given.wrong(&errors))?)
    }

    /// The answer, and whether an accident that must do no harm does.
    fn drill(
        &self,
        fleet: &Fleet<'_>,
        html: Option<&Path>,
        source: &Source,
    ) -> Result<(String, bool), CliError> {
        let must = self.must(fleet)?;
        let told = |text: &str| self.tell(text);
        let drill = Drill {
            file: source.file.clone(),
            ..drill::drill(fleet, &told)?
        };
        let failed = drill
            .broken(0)
            .into_iter()
            .filter(|row| must.contains(row))
            .collect::<Vec<_>>();
        if let Some(html) = html {
            let film = |scenario: &Scenario| self.given.film(scenario, self.threads);
            html::write_drill(html, &drill, fleet, &self.given.text, &film)?;
        }
        let text = if self.is_quiet {
            format!("{}\n", json::json(&drill))
        } else {
            // A pipe is read only once.
            let is_file = self.given.file != Path::new("-");
            // The controller of an Ingress has no file of the user.
            let has_file = fleet.scenario.servers[0].pre_stop_ns.is_none();
            let system = lbsim_prove::system(fleet.system).filter(|_| is_file && has_file);
            let proof = system.map(|system| {
                let file = source.file.as_ref().map_or(system.file, |file| &file.name);
                let (first, scenario) = match &*source.notes {
                    "" => ("", self.name()),
                    _ => (
                        "after `lbsim import ... > fleet.toml`, ",
                        "fleet.toml".to_owned(),
                    ),
                };
                let title = system.title;
                format!("{first}`lbsim prove {scenario} {file}` tries it on your own {title}\n")
            });
            text::text(&drill) + &end(&drill, &failed, html) + &proof.unwrap_or_default()
        };
        Ok((text, !failed.is_empty()))
    }

    /// Numbers of the accidents that `[drill]` names.
    fn must(&self, fleet: &Fleet<'_>) -> Result<Vec<usize>, CliError> {
        let names = fleet
            .accidents
            .iter()
            .map(|accident| accident.name.as_str());
        let names: Vec<&str> = names.collect();
        let number = |name: &String| {
            let found = names.iter().position(|known| known == name);
            found.ok_or_else(|| {
                let error =
                    ConfigError::new("drill.must", format!("there is no accident `{name}` here"));
                let fix = did_you_mean(name, &names);
                self.given.wrong(&[ConfigError {
                    fix,
                    ..error.allowed(names.join("; "))
                }])
            })
        };
        fleet.scenario.drill.must.iter().map(number).collect()
    }

    /// What differs from an old scenario, and whether the objective breaks where it did not.
    fn against(
        &self,
        old: &Self,
        [old_name, name]: [String; 2],
        unread: &str,
    ) -> Result<(String, bool), CliError> {
        let set = self.set;
        let read = [old, self].map(|own| move |set: &Overrides| Ok(own.given.read(set)?.0));
        let simulate = [old, self].map(|own| move |scenarios| own.simulate(&own.plan(scenarios)?));
        let before = Fleet::new(&old.given.text, &[], &read[0], &simulate[0]);
        let before = before.map_err(|errors| old.given.wrong(&errors))?;
        let after = Fleet::new(&self.given.text, set, &read[1], &simulate[1]);
        let after = after.map_err(|errors| self.given.wrong(&errors))?;
        self.must(&after)?;
        let (objective, differences) = drill::against([&before, &after])?;
        let fails = differences.iter().any(Difference::fails);
        let set: Vec<String> = set
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        let with = if set.is_empty() { "" } else { " with " };
        let names = [old_name, name + with + &set.join(", ")];
        let table = unread.to_owned() + &text::differences(&names, &objective, &differences);
        let careful = text::careful(drill::guesses(&after).iter());
        let text = if self.is_quiet {
            let mut answer = json::differences(&objective, &differences);
            let sentences = table.split("\n\n").next().unwrap_or_default();
            answer["text"] = format!("{}\n{careful}", sentences.trim_end()).into();
            format!("{answer}\n")
        } else {
            table + &careful
        };
        Ok((text, fails))
    }
}

fn end(drill: &Drill, failed: &[usize], html: Option<&Path>) -> String {
    let names = failed
        .iter()
        .map(|row| drill.rows[*row].accident.name.as_str());
    let names = names.collect::<Vec<_>>().join("; ");
    let failed = if names.is_empty() {
        String::new()
    } else {
        format!("\nFAIL  must do no harm: {names}\n")
    };
    match html {
        Some(html) => format!("{failed}\nthe report is in {}\n", html.display()),
        None => format!(
            "{failed}\nadd --html FILE for a report to send, with a film of each accident that hurts\n"
        ),
    }
}
