//! The scenario that a command is about.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bench_harness::execute::Executor;
use bench_harness::files::{NamedFiles, SCENARIOS, SWEEPS};
use bench_harness::film::{self, Film};
use bench_harness::sweep::plan::{Checked, Plan};
use flate2::Compression;
use flate2::write::GzEncoder;
use lbsim_analysis::scenario::{
    Overrides, find, is_sweep, measured, name, parse, parse_override, read,
};
use lbsim_import::trace::Traces;
use lbsim_render::error::CliError;
use lbsim_render::format::errors;
use sim_core::config::{ConfigError, Scenario, TraceConfig};
use sim_core::model::arrivals::TraceSource;
use sim_core::report::Inputs;

#[derive(clap::Args)]
pub struct ScenarioArgs {
    /// The scenario: a file, one of `lbsim list samples`, or - for standard input
    #[arg(value_name = "SCENARIO", default_value = "quickstart")]
    pub file: PathBuf,
    /// Replace a value: nodes.count=16, servers.0.capacity=8, policy=random
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub set: Vec<(String, String)>,
}

/// A scenario as its file has it, and the requests that it names.
pub struct Given {
    pub file: PathBuf,
    pub text: String,
    pub traces: Traces,
}

impl ScenarioArgs {
    pub fn open(&self) -> Result<Given, String> {
        Given::find(&self.file, &[SCENARIOS, SWEEPS])
    }
}

impl Given {
    /// A file, or else a sample in one of these folders.
    pub fn find(named: &Path, folders: &[&str]) -> Result<Self, String> {
        let file = find(named.to_owned(), folders);
        Self::new(file.map_err(|problem| format!("{}: {problem}", named.display()))?)
    }

    pub fn new(file: PathBuf) -> Result<Self, String> {
        Ok(Self {
            text: read(&file)?,
            file,
            traces: lbsim_analysis::traces(),
        })
    }

    /// The scenario with other values, and the texts of the files that it names.
    pub fn read(&self, set: &Overrides) -> Checked<(Scenario, BTreeMap<String, String>)> {
        let files = NamedFiles {
            path: self.file.clone(),
            ..NamedFiles::default()
        };
        let read = parse(&self.text, set, &|name| files.read(name), &|_| None);
        let scenario = read.map_err(|errors| {
            if !is_sweep(&self.text) {
                return errors;
            }
            let fix = format!("run it with `lbsim sweep {}`", name(&self.file));
            vec![ConfigError::new("", "this is a sweep file, not a scenario").fix(fix)]
        });
        let scenario = measured(scenario?, &self.file, &self.traces)?;
        Ok((scenario, files.texts.into_inner()))
    }

    pub fn plan(&self, set: &Overrides) -> Result<Plan, CliError> {
        let plan = self.read(set).and_then(|(scenario, files)| {
            let (text, overrides) = (self.text.clone(), set.to_vec());
            let inputs = Inputs {
                scenario: text,
                overrides,
                files,
                ..Inputs::default()
            };
            Plan::of_scenario(scenario, inputs, &self.file)
        });
        plan.map_err(|errors| self.wrong(&errors))
    }

    pub fn wrong(&self, errors: &[ConfigError]) -> CliError {
        let file = (&*self.file, &*self.text);
        errors::failure(file, file, errors)
    }

    /// A film of a scenario like it, packed with gzip; `None` if it would be too long.
    pub fn film(&self, scenario: &Scenario, threads: Option<usize>) -> Option<Vec<u8>> {
        let traces = |config: &TraceConfig| self.trace(config);
        let film = Film {
            scenario,
            toml: &self.text,
            traces: &traces,
            run: None,
        };
        let mut packed = GzEncoder::new(Vec::new(), Compression::best());
        let written = film::error(scenario).is_none()
            && film::write(&film, &Executor::new(threads), &mut packed).is_ok();
        packed.finish().ok().filter(|_| written)
    }

    pub fn trace(&self, config: &TraceConfig) -> Result<Box<dyn TraceSource>, String> {
        self.traces
            .open(&self.file.with_file_name(&config.file), config)
    }
}
