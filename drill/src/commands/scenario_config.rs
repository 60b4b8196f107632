//! Finds the proxy configuration that accompanies a scenario, so that a drill can edit it.

use std::path::PathBuf;

use crate::analysis::UserConfig;
use lbsim_import::proxy::{ConfigFiles, Format};
use lbsim_import::{SourceFile, sanitize_name};
use lbsim_report::analysis::scenario::{Overrides, display_name};
use lbsim_runner::files::{SCENARIOS, sample_path};
use lbsim_runner::study::Study;
use sim_core::UserError;

use super::import::open_inputs;
use lbsim_cli::input::ScenarioInput;

/// The example scenario that has a proxy configuration.
pub const EXAMPLE: &str = "web-shop";
/// That configuration, and its path in the repository.
const EXAMPLE_CONFIG: &str = include_str!("../../examples/web-shop.cfg");
const EXAMPLE_CONFIG_PATH: &str = "drill/examples/web-shop.cfg";

/// The configuration of the proxy that a scenario simulates.
pub struct ScenarioConfig {
    /// The files, and the upstream that has the name of the scenario.
    pub config: UserConfig,
    /// Whether the user passed the files, as opposed to those of the built-in example.
    pub is_from_user: bool,
}

impl ScenarioConfig {
    /// Reads the configuration files in `paths`. Without any, uses the configuration of the example
    /// `given`, if it has one.
    ///
    /// Returns `None` for an invalid scenario, whose errors the drill reports. Fails if the files
    /// are not all configuration, or if they do not match the scenario.
    pub fn load(
        given: &ScenarioInput,
        overrides: &Overrides,
        paths: &[PathBuf],
    ) -> Result<Option<Self>, UserError> {
        if paths.is_empty() && sample_path(SCENARIOS, EXAMPLE).as_ref() != Some(&given.file) {
            return Ok(None);
        }
        let Ok((scenario, _)) = given.parse(overrides) else {
            return Ok(None);
        };
        if paths.is_empty() {
            // After `--set policy=nginx`, for example, the file no longer applies.
            let config = select(&parse_example(EXAMPLE_CONFIG), &scenario).ok();
            return Ok(config.map(|config| Self {
                config,
                is_from_user: false,
            }));
        }
        let inputs = open_inputs(paths)?;
        if inputs.has_measurements() {
            return Err(UserError::new(format!(
                "the scenario {} can only be combined with a proxy configuration",
                display_name(&given.file)
            ))
            .with_help(
                "to use logs or metrics, pass them with the configuration and no scenario",
            ));
        }
        Ok(Some(Self {
            config: select(&inputs.parse_config()?, &scenario)?,
            is_from_user: true,
        }))
    }

    /// Says where to get the file of a built-in example, or that a user's file is not simulated.
    pub fn note(&self) -> Option<String> {
        let name = self.config.files.files().next()?.name();
        Some(if self.is_from_user {
            format!(
                "The current results come from the scenario, not from {name}. After you edit that \
                 file, update the scenario with `lbsim-drill import`."
            )
        } else {
            format!(
                "For this example's {name}, copy {EXAMPLE_CONFIG_PATH} from lbsim's repository."
            )
        })
    }
}

/// Parses the configuration of an example, under the file name that is usual for its proxy.
fn parse_example(text: &str) -> ConfigFiles {
    let format = Format::detect(&SourceFile::new("", text)).expect("an example has a known format");
    let file = SourceFile::new(format.default_file_name(), text);
    ConfigFiles::parse(vec![(format, file)]).expect("an example is valid")
}

/// Selects the upstream of `scenario`, and checks that both are about the same proxy.
fn select(files: &ConfigFiles, scenario: &Study) -> Result<UserConfig, UserError> {
    let name = &scenario.name;
    let config = UserConfig::for_scenario(files, name).ok_or_else(|| {
        let names: Vec<_> = files
            .upstreams()
            .iter()
            .map(|it| sanitize_name(&it.name))
            .collect();
        let help = if names.is_empty() {
            "pass the file that lists the servers".to_owned()
        } else {
            format!("use --set name=NAME with one of: {}", names.join(", "))
        };
        UserError::new(format!(
            "the configuration has no backend with the scenario's name, `{name}`"
        ))
        .with_help(help)
    })?;
    let policy = &scenario.policies[0];
    let system = policy.system().map(|(system, _)| system.id);
    let upstream = config.upstream_in(files);
    match upstream.map(|upstream| upstream.front_tier().unwrap_or(upstream).system) {
        Some(configured) if Some(configured) != system => Err(UserError::new(format!(
            "the scenario uses the policy `{}`, but the configuration is for {}",
            policy.name(),
            configured.system().name
        ))
        .with_help("create a matching scenario with `lbsim-drill import`")),
        _ => Ok(config),
    }
}
