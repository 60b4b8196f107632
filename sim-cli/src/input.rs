//! Reads the scenario file that a command is given, and the files and traces that it refers to.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use lbsim_analysis::scenario::{
    Overrides, display_name, find, is_sweep, read, resolve, with_trace_statistics,
};
use lbsim_import::proxy::Format;
use lbsim_import::{SourceFile, check_is_rendered};
use lbsim_render::error::CliError;
use lbsim_runner::animation::{self, Animation};
use lbsim_runner::error::ConfigResult;
use lbsim_runner::execute::Executor;
use lbsim_runner::files::ReferencedFiles;
use lbsim_runner::results::Inputs;
use lbsim_runner::results_dir;
use lbsim_runner::sweep::plan::{Plan, base_settings};
use lbsim_study::{Document, Study};
use lbsim_trace::Traces;
use sim_core::UserError;
use sim_core::config::{ConfigError, CustomPolicy, TraceConfig};
use sim_core::model::arrivals::TraceSource;

/// The unparsed text of a scenario or sweep file, and access to its traces.
pub struct ScenarioInput {
    /// The path of the file, which may refer to an embedded sample.
    pub file: PathBuf,
    /// The path in error messages. It differs from `file` if that is temporary.
    pub shown_path: PathBuf,
    /// The content of the file.
    pub text: String,
    /// Opens traces and counts the lines in them that had to be skipped.
    pub traces: Traces,
    /// The policies that the scenario may name besides the built-in ones.
    pub custom_policies: Vec<CustomPolicy>,
}

/// Fails if `path` is one of the files in a results directory.
pub fn reject_results_file(path: &Path) -> Result<(), UserError> {
    let directory = match path.parent() {
        Some(directory) if directory != Path::new("") => directory,
        _ => Path::new("."),
    };
    if !path.is_file() || !results_dir::is_result_file(path) {
        return Ok(());
    }
    Err(
        UserError::new(format!("{} holds results, not a scenario", path.display()))
            .with_file(path.display())
            .with_help(format!(
                "pass its directory: `lbsim sweep {}`",
                directory.display()
            )),
    )
}

impl ScenarioInput {
    /// Reads a file or, if there is none at `path`, the sample of that name in
    /// `sample_directories`.
    pub fn find(
        path: &Path,
        sample_directories: &[&str],
        custom: &[CustomPolicy],
    ) -> Result<Self, UserError> {
        let file = find(path.to_owned(), sample_directories);
        Self::new(file.map_err(|error| error.in_file(path.display()))?, custom)
    }

    /// Reads a file.
    pub fn new(file: PathBuf, custom: &[CustomPolicy]) -> Result<Self, UserError> {
        reject_results_file(&file)?;
        Ok(Self {
            text: read(&file)?,
            shown_path: file.clone(),
            file,
            traces: lbsim_analysis::traces(),
            custom_policies: custom.to_vec(),
        })
    }

    /// Returns the keys of the scenario, or those that all points of a sweep start from. Returns `None`
    /// for an invalid file, whose errors the command reports later.
    pub fn settings(&self) -> Option<toml::Table> {
        let settings = if is_sweep(&self.text) {
            base_settings(&self.text, self.file.parent()?)?
        } else {
            self.text.parse().ok()?
        };
        settings.contains_key("servers").then_some(settings)
    }

    /// Parses the text of the scenario, and applies the overrides to it.
    pub fn document(&self, overrides: &Overrides) -> ConfigResult<Document> {
        Document::parse(&self.text, overrides).map_err(|errors| {
            if !self.is_proxy_config() {
                return errors;
            }
            let problem = "this is a proxy configuration, not a scenario";
            let fix = "convert the file to a scenario with `lbsim import FILE`, or run failure \
                       tests on it with `lbsim drill FILE`";
            vec![ConfigError::new("", problem).fix(fix)]
        })
    }

    /// Parses and resolves the scenario with overrides applied. See [`Self::resolve`].
    pub fn parse(&self, overrides: &Overrides) -> ConfigResult<(Study, BTreeMap<String, String>)> {
        self.resolve(&self.document(overrides)?)
    }

    /// Resolves the document of this scenario, or one that is derived from it. Also returns the
    /// content of the files that it refers to, by name.
    pub fn resolve(&self, document: &Document) -> ConfigResult<(Study, BTreeMap<String, String>)> {
        let files = self.referenced_files();
        let scenario = self.resolve_with(document, &files).map_err(|errors| {
            if !is_sweep(&self.text) {
                return errors;
            }
            let fix = format!("run it with `lbsim sweep {}`", display_name(&self.file));
            vec![ConfigError::new("", "this is a sweep file, not a scenario").fix(fix)]
        });
        let scenario = with_trace_statistics(scenario?, &self.file, &self.traces)?;
        Ok((scenario, files.texts.into_inner()))
    }

    /// Parses the scenario with overrides applied, without reading its trace.
    pub fn parse_settings(&self, overrides: &Overrides) -> ConfigResult<Study> {
        let document = Document::parse(&self.text, overrides)?;
        self.resolve_with(&document, &self.referenced_files())
    }

    fn referenced_files(&self) -> ReferencedFiles {
        ReferencedFiles {
            path: self.file.clone(),
            ..ReferencedFiles::default()
        }
    }

    fn resolve_with(&self, document: &Document, files: &ReferencedFiles) -> ConfigResult<Study> {
        let (read, custom) = (|name: &str| files.read(name), &self.custom_policies);
        resolve(document, &read, &|_| None, custom)
    }

    /// Returns whether the file is a proxy configuration instead of TOML. A `.toml` file never is,
    /// so that its syntax errors are reported.
    pub fn is_proxy_config(&self) -> bool {
        let file = SourceFile::new("", &self.text);
        self.file.extension().is_none_or(|suffix| suffix != "toml")
            && self.text.parse::<toml::Table>().is_err()
            && (Format::detect(&file).is_some() || check_is_rendered(&file, None).is_err())
    }

    /// Parses the scenario with overrides applied, and plans its runs.
    pub fn plan(&self, overrides: &Overrides) -> Result<Plan, CliError> {
        let plan = self.parse(overrides).and_then(|(scenario, files)| {
            let inputs = Inputs {
                scenario: self.text.clone(),
                overrides: overrides.to_vec(),
                files,
                ..Inputs::default()
            };
            Plan::for_scenario(scenario, inputs, &self.file)
        });
        plan.map_err(|errors| self.error(&errors))
    }

    /// Formats errors in the scenario as a failure that quotes the affected lines.
    pub fn error(&self, errors: &[ConfigError]) -> CliError {
        let file = (&*self.shown_path, &*self.text);
        CliError::invalid_scenario(file, file, errors, &self.custom_policies)
    }

    /// Records an animation of `scenario`, which was parsed from this file, and compresses it with
    /// gzip. Returns `None` if it would be too long or cannot be written.
    pub fn record_animation(&self, scenario: &Study, threads: Option<usize>) -> Option<Vec<u8>> {
        let traces = |config: &TraceConfig| self.open_trace(config);
        let animation = Animation {
            scenario,
            toml: &self.text,
            traces: &traces,
            only_policy: None,
            summarize: lbsim_render::json::point::with_all_metrics,
        };
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        let written = animation::size_error(scenario).is_none()
            && animation::write(&animation, &Executor::new(threads), &mut encoder).is_ok();
        encoder.finish().ok().filter(|_| written)
    }

    /// Opens a trace, whose path is relative to the scenario file.
    pub fn open_trace(&self, config: &TraceConfig) -> Result<Box<dyn TraceSource>, UserError> {
        self.traces
            .open(&self.file.with_file_name(&config.file), config)
    }
}
