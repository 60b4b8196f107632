//! Loads the fleet that a command line names: a scenario, or configurations and logs to import.
//!
//! `run`, `sweep`, `drill` and `ui` all detect their files here.

use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use lbsim_analysis::scenario::{self, has_any_key, is_sweep, parse_override};
use lbsim_drill::analysis::UserConfig;
use lbsim_drill::text;
use lbsim_import::{ImportOptions, ImportedScenario, Inputs};
use lbsim_process::TempDir;
use lbsim_render::format::errors::option_error;
use lbsim_runner::files::{SCENARIOS, SWEEPS, sample_path};
use sim_core::UserError;
use sim_core::config::{CustomPolicy, Origin};
use sim_core::settings::reader::path_covers;

use super::flags::{FLEET_HEADING, FlagOverride, FleetFlags};
use super::import;
use crate::input::{ScenarioInput, reject_results_file};
use crate::terminal::print_status;

/// A file of this size or more is taken for a log, and is not read to look for a scenario.
const MAX_SCENARIO_BYTES: u64 = 1 << 20;
/// The name of an imported scenario in messages.
pub const IMPORTED_NAME: &str = "imported scenario";
/// The name of a scenario that only options describe.
const GENERATED_NAME: &str = "fleet";
/// The name of the temporary file with the requests of imported logs.
const TRACE_FILE: &str = "requests.csv";

/// The options of every command that simulates a fleet.
#[derive(Clone, clap::Args)]
pub struct FleetArgs {
    #[command(flatten)]
    pub flags: FleetFlags,
    /// Override any scenario key, such as heartbeat.interval=1s. See `lbsim list keys`
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_override)]
    #[arg(help_heading = FLEET_HEADING)]
    pub set: Vec<(String, String)>,
}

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

impl Fleet {
    /// Prints what the import assumed, if there was one.
    pub fn report_import(&self) {
        if let Some(import) = &self.import {
            print_status(text::import::report(&import.imported.scenario, false));
        }
    }
}

impl FleetArgs {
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
                .with_help("to compare them, use `lbsim drill NEW --against OLD`"));
            }
            let given = ScenarioInput::find(file, &[SCENARIOS, SWEEPS], custom)?;
            if !given.is_proxy_config() {
                return Ok((self.apply_to_scenario(given)?, others));
            }
            // It came through a pipe, which cannot be read again.
            import::open_text(file, given.text)?
        } else {
            import::open_inputs(&others)?
        };
        let import = Import::new(inputs, &self.flags.import_options()?, requests)?;
        Ok((self.apply_to_import(import, custom)?, Vec::new()))
    }

    /// Loads a scenario, or imports configurations and logs.
    pub fn load(
        &self,
        files: &[PathBuf],
        requests: LoggedRequests,
        custom: &[CustomPolicy],
    ) -> Result<Fleet, UserError> {
        let (fleet, others) = self.load_with_config(files, requests, custom)?;
        if let Some(other) = others.first() {
            return Err(UserError::new(format!(
                "{} cannot be combined with a scenario",
                other.display()
            ))
            .with_help("pass either the scenario, or configurations and logs"));
        }
        Ok(fleet)
    }

    /// Applies the options to a scenario or sweep file.
    pub fn apply_to_scenario(&self, given: ScenarioInput) -> Result<Fleet, UserError> {
        let flags = match given.settings() {
            Some(settings) => self.flags.overrides_for(&settings)?,
            None => Vec::new(),
        };
        Ok(Fleet {
            overrides: combine(&flags, &self.set, &given)?,
            given,
            import: None,
        })
    }

    /// Builds the scenario that `lbsim new` would write for these options.
    pub fn generate(&self, custom: &[CustomPolicy]) -> Result<Fleet, UserError> {
        let given = ScenarioInput {
            file: format!("{GENERATED_NAME}.toml").into(),
            shown_path: "scenario from the options".into(),
            text: super::new::scenario_text(GENERATED_NAME, &self.flags.wizard_inputs()?)?,
            traces: lbsim_analysis::traces(),
            custom_policies: custom.to_vec(),
        };
        let flags = self.flags.overrides_besides_load(&toml::Table::new());
        Ok(Fleet {
            overrides: combine(&flags, &self.set, &given)?,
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
        let given = imported_input(&import.imported.scenario, import.trace_dir.path(), custom);
        let settings = &import.imported.scenario.settings;
        let flags = self.flags.overrides_besides_load(settings);
        let overrides = combine(&flags, &self.set, &given)?;
        self.flags.warn_about_other_systems(settings);
        Ok(Fleet {
            overrides,
            given,
            import: Some(import),
        })
    }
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
        traces: lbsim_analysis::traces(),
        custom_policies: custom.to_vec(),
    }
}

/// Returns the overrides of `flags`, followed by those of `--set`. Fails if `--set` would undo an
/// option, or if the scenario does not allow the value of an option.
pub fn combine(
    flags: &[FlagOverride],
    set: &[(String, String)],
    given: &ScenarioInput,
) -> Result<Vec<(String, String)>, UserError> {
    for FlagOverride { flag, key, .. } in flags {
        if let Some((other, _)) = set.iter().find(|(other, _)| path_covers(other, key)) {
            return Err(
                UserError::new(format!("{flag} and --set {other} both set `{key}`"))
                    .with_help("omit one of them"),
            );
        }
    }
    let pairs = flags
        .iter()
        .map(|it| (it.key.clone(), it.value.to_string()));
    let overrides: Vec<_> = pairs.chain(set.iter().cloned()).collect();
    if flags.is_empty() || is_sweep(&given.text) {
        return Ok(overrides);
    }
    // The command would report these errors as those of a `--set` that the user never typed.
    for error in given.parse_settings(&overrides).err().unwrap_or_default() {
        let is_cause = |it: &&FlagOverride| {
            error.origin == Origin::Override(format!("{}={}", it.key, it.value))
        };
        if let Some(FlagOverride { flag, .. }) = flags.iter().find(is_cause) {
            return Err(option_error(flag, &error, &given.custom_policies));
        }
    }
    Ok(overrides)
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
