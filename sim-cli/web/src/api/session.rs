//! The scenario that the user has opened. Scenarios from the page may name the files that it and the samples name, and no others.

use std::path::{Path, PathBuf};

use bench_harness::error::Checked;
use bench_harness::files::{self, SCENARIOS};
use bench_harness::film;
use bench_harness::sweep::plan::Plan;
use lbsim_import::trace::Traces;
use serde_json::{Value, json};
use sim_core::config::{Arrivals, ConfigError, PolicyConfig, Scenario, TraceConfig};
use sim_core::model::arrivals::TraceSource;
use sim_core::report::Inputs;

use lbsim_analysis::scenario::{self, Overrides, measured, parse};

/// What `lbsim ui` shows if no file is named.
pub const START: &str = include_str!("start.toml");
/// The first of them that a scenario with one policy has not is compared with it.
const OTHERS: [&str; 2] = ["round_robin", "haproxy_leastconn"];

pub struct Session {
    file: PathBuf,
    toml: String,
    /// Files that it names.
    named: Vec<String>,
    pub traces: Traces,
}

impl Session {
    pub fn new(file: Option<&Path>) -> Result<Self, String> {
        let toml = file.map_or_else(|| Ok(START.to_owned()), scenario::read)?;
        let named = named_files(&toml);
        let file = file.unwrap_or(Path::new("")).to_owned();
        Ok(Self {
            file,
            toml,
            named,
            traces: lbsim_analysis::traces(),
        })
    }

    /// The scenario of the user, if there is one.
    pub fn own(&self) -> Option<Value> {
        let name = self.file.file_name()?.to_string_lossy();
        Some(json!({ "name": name, "toml": self.toml }))
    }

    pub fn scenario(&self, toml: &str) -> Checked<Scenario> {
        self.read(toml, &[])
    }

    /// The same with the policies named in `sides`, which have the parameters that the scenario gives them. By default its
    /// first two, or its only one and another.
    pub fn compared(&self, toml: &str, sides: &[String]) -> Checked<Scenario> {
        let given = self.scenario(toml)?;
        let names = given.policies.iter().map(PolicyConfig::name);
        let sides: Vec<&str> = match sides {
            [] => names
                .chain(
                    OTHERS
                        .into_iter()
                        .filter(|other| *other != given.policies[0].name()),
                )
                .take(2)
                .collect(),
            sides => sides.iter().map(String::as_str).collect(),
        };
        // Bounds may be on other policies.
        let overrides = [
            ("policy", json!(sides).to_string()),
            ("expect", "{}".to_owned()),
        ];
        let mut scenario =
            self.read(toml, &overrides.map(|(key, value)| (key.to_owned(), value)))?;
        scenario.adopt(given);
        Ok(scenario)
    }

    /// A scenario with other values for some keys.
    pub fn read(&self, toml: &str, overrides: &Overrides) -> Checked<Scenario> {
        let read = |name: &str| {
            let text = files::read(&self.path(name)?);
            text.map_err(|error| format!("cannot read {name}: {error}"))
        };
        let check = |scenario: &Scenario| match &scenario.workload.arrivals {
            Arrivals::Trace(trace) => {
                let problem = self.path(&trace.file).err()?;
                Some(ConfigError::new("workload.arrivals.trace.file", problem))
            }
            _ => film::error(scenario),
        };
        let scenario = parse(toml, overrides, &read, &check)?;
        let file = self.home(&scenario);
        measured(scenario, &file, &self.traces)
    }

    /// The file that a scenario's trace lies beside.
    fn home(&self, scenario: &Scenario) -> PathBuf {
        let beside = match &scenario.workload.arrivals {
            Arrivals::Trace(trace) => self.namer(&trace.file),
            _ => None,
        };
        beside.unwrap_or_else(|| self.file.clone())
    }

    /// The scenario that names a file: that of the user, or a sample.
    fn namer(&self, name: &str) -> Option<PathBuf> {
        let has = |named: &[String]| named.iter().any(|named| named == name);
        if has(&self.named) {
            return Some(self.file.clone());
        }
        let sample = files::samples(SCENARIOS).find(|sample| has(&named_files(sample.text)))?;
        files::sample(SCENARIOS, sample.name)
    }

    pub fn plan(&self, scenario: Scenario, toml: &str) -> Checked<Plan> {
        let inputs = Inputs {
            scenario: toml.to_owned(),
            ..Inputs::default()
        };
        let file = self.home(&scenario);
        Plan::of_scenario(scenario, inputs, &file)
    }

    /// A plan of scenarios that were made of this text, each with its name.
    pub fn plan_of(&self, scenarios: Vec<(String, Scenario)>, toml: &str) -> Checked<Plan> {
        let inputs = Inputs {
            scenario: toml.to_owned(),
            ..Inputs::default()
        };
        let first = scenarios.first();
        let file = first.map_or_else(|| self.file.clone(), |(_, scenario)| self.home(scenario));
        Plan::of_scenarios("accident", scenarios, inputs, &file)
    }

    pub fn trace(&self, config: &TraceConfig) -> Result<Box<dyn TraceSource>, String> {
        self.traces.open(&self.path(&config.file)?, config)
    }

    fn path(&self, name: &str) -> Result<PathBuf, String> {
        let beside = self.namer(name).ok_or_else(|| {
            format!("`{name}` is not read here: only files that the opened scenario names are")
        })?;
        Ok(beside.with_file_name(name))
    }
}

/// The samples by the question that they answer.
pub fn samples() -> Vec<Value> {
    let samples = files::questions()
        .into_iter()
        .flat_map(|(question, samples)| {
            samples.into_iter().map(move |sample| {
            let about = files::about(sample.text);
            json!({ "name": sample.name, "about": about, "group": question, "toml": sample.text })
        })
        });
    samples.collect()
}

/// The values of all keys `file` in a scenario. The page shows what is wrong with a text that is not TOML.
fn named_files(toml: &str) -> Vec<String> {
    files_in("", &toml.parse::<toml::Table>().unwrap_or_default().into())
}

fn files_in(key: &str, value: &toml::Value) -> Vec<String> {
    match value {
        toml::Value::String(name) if key == "file" => vec![name.clone()],
        toml::Value::Table(all) => all
            .iter()
            .flat_map(|(key, one)| files_in(key, one))
            .collect(),
        toml::Value::Array(all) => all.iter().flat_map(|one| files_in("", one)).collect(),
        _ => Vec::new(),
    }
}
