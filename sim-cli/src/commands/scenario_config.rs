//! Finds the proxy configuration that accompanies a scenario, so that a drill can edit it.

use std::path::PathBuf;

use lbsim_analysis::scenario::{Overrides, display_name};
use lbsim_drill::analysis::UserConfig;
use lbsim_import::proxy::{ConfigFiles, Format};
use lbsim_import::{SourceFile, sanitize_name};
use lbsim_runner::files::sample_config;
use lbsim_study::Study;
use sim_core::UserError;

use super::import::open_inputs;
use crate::input::ScenarioInput;

/// The configuration of the proxy that a scenario simulates.
pub struct ScenarioConfig {
    /// The files, and the upstream that has the name of the scenario.
    pub config: UserConfig,
    /// The path below `data/`, if the configuration is that of a built-in example.
    example_path: Option<&'static str>,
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
        let example = sample_config(&given.file).filter(|_| paths.is_empty());
        if paths.is_empty() && example.is_none() {
            return Ok(None);
        }
        let Ok((scenario, _)) = given.parse(overrides) else {
            return Ok(None);
        };
        if let Some((path, text)) = example {
            // After `--set policy=nginx`, for example, the file no longer applies.
            let config = select(&parse_example(text), &scenario).ok();
            return Ok(config.map(|config| Self {
                config,
                example_path: Some(path),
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
            example_path: None,
        }))
    }

    /// Returns whether the user passed the files, as opposed to those of a built-in example.
    pub const fn is_from_user(&self) -> bool {
        self.example_path.is_none()
    }

    /// Says where to get the file of a built-in example, or that a user's file is not simulated.
    pub fn note(&self) -> Option<String> {
        let name = self.config.files.files().next()?.name();
        Some(match self.example_path {
            Some(path) => {
                format!("For this example's {name}, copy data/{path} from lbsim's repository.")
            }
            None => format!(
                "The current results come from the scenario, not from {name}. After you edit that \
                 file, update the scenario with `lbsim import`."
            ),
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
        .with_help("create a matching scenario with `lbsim import`")),
        _ => Ok(config),
    }
}
