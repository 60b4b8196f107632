//! Loads the fleet that a command line names: a scenario, or configurations and logs to import.

use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::analysis::UserConfig;
use lbsim_import::proxy::Format;
use lbsim_import::{ImportOptions, ImportedScenario, Inputs, SourceFile, check_is_rendered};
use lbsim_report::analysis::scenario::{self, has_any_key, is_sweep};
use lbsim_runner::files::{SCENARIOS, SWEEPS, sample_path};
use lbsim_verify::process::TempDir;
use sim_core::UserError;
use sim_core::config::CustomPolicy;

use super::flags::FleetFlags;
use super::import;
use lbsim_cli::input::{ScenarioInput, reject_results_file};

/// A file of this size or more is taken for a log, and is not read to look for a scenario.
const MAX_SCENARIO_BYTES: u64 = 1 << 20;
/// The name of an imported scenario in messages.
pub const IMPORTED_NAME: &str = "imported scenario";
/// The name of the temporary file with the requests of imported logs.
const TRACE_FILE: &str = "requests.csv";

/// What becomes of the requests in an imported log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LoggedRequests {
    /// The scenario replays them from a temporary file.
    Replay,
    /// The scenario has their mean rate, so it remains valid after the command ends.
    MeanRate,
}

/// A scenario or sweep from the command line.
pub struct Fleet {
    /// The file, or the imported scenario.
    pub given: ScenarioInput,
    /// The keys that the options change.
    pub overrides: Vec<(String, String)>,
    /// `None` if the user gave a scenario.
    pub import: Option<Import>,
}

impl FleetFlags {
    /// Loads a scenario, or imports configurations and logs. Also returns the files that accompany
    /// a scenario.
    pub fn load_with_config(
        &self,
        files: &[PathBuf],
        requests: LoggedRequests,
        custom: &[CustomPolicy],
    ) -> Result<(Fleet, Vec<PathBuf>), UserError> {
        files.iter().try_for_each(|it| reject_results_file(it))?;
        let scenario_file = match files {
            [file] if is_scenario(file) => Some(file),
            files => find_scenario_file(files),
        };
        let others = files.iter().filter(|path| Some(*path) != scenario_file);
        let others: Vec<PathBuf> = others.cloned().collect();
        let inputs = if let Some(file) = scenario_file {
            if let Some(other) = find_scenario_file(&others) {
                return Err(UserError::new(format!(
                    "{} and {} are both scenarios",
                    file.display(),
                    other.display()
                ))
                .with_help("to compare them, use `lbsim-drill NEW --against OLD`"));
            }
            let given = ScenarioInput::find(file, &[SCENARIOS, SWEEPS], custom)?;
            if !is_proxy_config(&given) {
                return Ok((self.apply_to_scenario(given)?, others));
            }
            // It came through a pipe, which cannot be read again.
            import::open_text(file, given.text)?
        } else {
            import::open_inputs(&others)?
        };
        let import = Import::new(inputs, &self.import_options()?, requests)?;
        Ok((self.apply_to_import(import, custom)?, Vec::new()))
    }

    /// Applies the options to a scenario file.
    pub fn apply_to_scenario(&self, given: ScenarioInput) -> Result<Fleet, UserError> {
        if let Some(flag) = self.import.given().next() {
            return Err(UserError::new(format!(
                "{flag} applies to configurations and logs, not to a scenario"
            ))
            .with_help("change the load of a scenario with --rate, --service-time or --servers"));
        }
        Ok(Fleet {
            overrides: self.options.overrides(&given)?,
            given,
            import: None,
        })
    }

    /// Applies the options that the importer has not handled.
    pub fn apply_to_import(
        &self,
        import: Import,
        custom: &[CustomPolicy],
    ) -> Result<Fleet, UserError> {
        let scenario = &import.imported.scenario;
        let given = imported_input(scenario, import.trace_dir.path(), custom);
        let (_, options) = self.split_for_import()?;
        let overrides = options.overrides(&given)?;
        self.warn_about_other_systems(&(&scenario.settings).into());
        Ok(Fleet {
            overrides,
            given,
            import: Some(import),
        })
    }
}

/// Returns whether `input` is a proxy configuration instead of TOML. A `.toml` file never is, so that
/// its syntax errors are reported.
fn is_proxy_config(input: &ScenarioInput) -> bool {
    let file = SourceFile::new("", &input.text);
    input.file.extension().is_none_or(|suffix| suffix != "toml")
        && input.text.parse::<toml::Table>().is_err()
        && (Format::detect(&file).is_some() || check_is_rendered(&file, None).is_err())
}

/// Presents an imported scenario as a file in `directory`, without writing it.
pub fn imported_input(
    imported: &ImportedScenario,
    directory: &Path,
    custom: &[CustomPolicy],
) -> ScenarioInput {
    ScenarioInput {
        file: directory.join(IMPORTED_NAME),
        shown_path: IMPORTED_NAME.into(),
        text: imported.to_toml(),
        traces: lbsim_report::analysis::traces(),
        custom_policies: custom.to_vec(),
    }
}

/// Returns the first of `paths` that is a regular file with a scenario, or the name of an example.
pub fn find_scenario_file(paths: &[PathBuf]) -> Option<&PathBuf> {
    let is_example =
        |path: &Path| !path.exists() && sample_path(SCENARIOS, &path.to_string_lossy()).is_some();
    paths
        .iter()
        .find(|path| path.is_file() && is_scenario(path) || is_example(path))
}

/// Returns whether `path` is a scenario or a sweep, as opposed to a log or a proxy configuration.
///
/// Anything but a regular file counts as a scenario: it may be the name of an example, or a pipe,
/// which cannot be inspected without consuming it. A folder counts only if an example has its name.
pub fn is_scenario(path: &Path) -> bool {
    if path.is_dir() {
        return scenario::find(path.to_owned(), &[SCENARIOS, SWEEPS]).is_ok();
    }
    if !path.is_file() {
        return true;
    }
    let text = match fs::metadata(path) {
        Ok(metadata) if metadata.len() < MAX_SCENARIO_BYTES => {
            scenario::read(path).unwrap_or_default()
        }
        _ => String::new(),
    };
    // Traefik's configuration can be TOML too. It has an `http` table.
    let is_toml = path.extension().is_some_and(|suffix| suffix == "toml");
    is_toml && !has_any_key(&text, &["http"]) || has_any_key(&text, &["servers"]) || is_sweep(&text)
}

/// A finished import, and the file that its scenario replays.
pub struct Import {
    /// The scenario and the configuration files.
    pub imported: lbsim_import::Import,
    /// Holds the requests of the logs, and deletes them when it is dropped.
    pub trace_dir: Rc<TempDir>,
}

impl Import {
    /// Returns the configuration files and the imported backend. `None` if only logs were imported.
    pub fn user_config(&self) -> Option<UserConfig> {
        UserConfig::new(&self.imported.config, self.imported.upstream()?)
    }

    /// Imports `files` without leaving anything on disk.
    pub fn new(
        files: Inputs,
        known: &ImportOptions,
        requests: LoggedRequests,
    ) -> Result<Self, UserError> {
        let trace_dir = TempDir::new()
            .map_err(|error| format!("cannot create a temporary directory: {error}"))?;
        let imported = match requests {
            LoggedRequests::MeanRate => files.import(known, None)?,
            LoggedRequests::Replay => files.import(
                known,
                Some(&mut |requests| {
                    import::write(requests, &trace_dir.path().join(TRACE_FILE))?;
                    Ok(TRACE_FILE.to_owned())
                }),
            )?,
        };
        Ok(Self {
            imported,
            trace_dir: Rc::new(trace_dir),
        })
    }
}
