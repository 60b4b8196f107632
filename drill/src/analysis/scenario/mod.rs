//! A scenario as the drill reads it: what the simulator reads, and the table `[drill]`, which the
//! simulator skips.

mod assumptions;
mod table;

use std::ops::Deref;
use std::sync::LazyLock;

use lbsim_runner::error::ConfigResult;
use lbsim_runner::study::{Document, Study};
use sim_core::config::ConfigError;
use sim_core::config::keys::KeyDoc;
use sim_core::settings::did_you_mean;
use sim_core::settings::prelude::*;
use sim_core::settings::toml_tree::format_key;

pub use self::table::{
    BUILT_IN_TESTS, DrillConfig, FailureTest, PLACEHOLDERS, Placeholder, Protocol, ServiceSettings,
    Verdict,
};

settings! {
    /// The top level of a scenario file, without the keys of the simulator.
    pub struct TopLevel {
        /// The settings of `lbsim-drill`. `lbsim` skips this table.
        "drill" => drill: DrillConfig = DrillConfig::default(), Table;
    }
}

/// The keys of `[drill]`, in listing order.
pub static KEYS: LazyLock<Vec<KeyDoc>> = LazyLock::new(|| {
    let mut keys = Vec::new();
    TopLevel::default().keys(&mut KeyVisitor::List(&mut keys, ""));
    keys
});

/// A [`Study`] with its table `[drill]`. It dereferences to the study.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// What the simulator reads.
    pub study: Study,
    /// The table `[drill]`, without the assumptions that the user has replaced.
    pub drill: DrillConfig,
}

impl Deref for Scenario {
    type Target = Study;

    fn deref(&self) -> &Study {
        &self.study
    }
}

impl Scenario {
    /// Adds the table `[drill]` of `document` to the `study` that was resolved from it.
    ///
    /// # Errors
    /// Returns the errors in that table, in source order.
    pub fn new(study: Study, document: &Document) -> ConfigResult<Self> {
        let root = document.root();
        let check = |top: &TopLevel| reference_errors(&top.drill, &study, root);
        let TopLevel { mut drill } = study.read_skipped(document, check)?;
        drill.assumptions.retain(|it| it.is_in_effect(root));
        Ok(Self { study, drill })
    }

    /// Resolves a document that names no files and no custom policies.
    pub fn from_document(document: &Document) -> ConfigResult<Self> {
        Self::new(Study::from_document(document)?, document)
    }

    /// Returns the settings of the service with this number, in which the front tier has 0.
    pub fn service_settings(&self, number: usize) -> &ServiceSettings {
        static DEFAULT: LazyLock<ServiceSettings> = LazyLock::new(ServiceSettings::default);
        let Some(index) = number.checked_sub(1) else {
            return &self.drill.front;
        };
        let name = &self.dependencies[index].name;
        let stated = self.drill.dependencies.iter().find(|(it, _)| it == name);
        stated.map_or(&DEFAULT, |(_, settings)| settings)
    }
}

/// Returns an error for each key and each dependency that `drill` names and the scenario lacks.
fn reference_errors(drill: &DrillConfig, study: &Study, root: &Value) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    for (index, assumption) in drill.assumptions.iter().enumerate() {
        if !assumption.has_known_key(root) {
            let key = format!("drill.assumptions.{index}.key");
            let fix = "correct the key or remove the assumption; `lbsim list keys` shows all keys";
            errors.push(ConfigError::new(key, "is not a scenario key").fix(fix));
        }
    }
    let names: Vec<&str> = study.dependencies.iter().map(|it| &*it.name).collect();
    for (name, _) in &drill.dependencies {
        if !names.contains(&name.as_str()) {
            let key = format!("drill.dependency.{}", format_key(name));
            errors.push(ConfigError {
                fix: did_you_mean(name, &names),
                ..ConfigError::new(key, "the scenario has no dependency of this name")
            });
        }
    }
    errors
}

#[cfg(test)]
mod tests {
    use lbsim_import::proxy::KeptSetting;

    use super::*;

    const FILE: &str = "name = 'x'
        duration = '10s'
        workload.arrivals.poisson.rate = '50/s'
        servers = [{ concurrency = 4, service_time.constant.mean = '10ms', calls = 'db' }]
        dependency.db.servers = [{ concurrency = 4, service_time.constant.mean = '1ms' }]
        [drill]\n";

    fn parse(table: &str) -> ConfigResult<Scenario> {
        Scenario::from_document(&Document::parse(&format!("{FILE}{table}"), &[])?)
    }

    #[test]
    fn each_service_has_its_settings() {
        let scenario = parse("keep = ['policy']\ndependency.db.protocol = 'other'").expect("valid");
        let [front, database] = [0, 1].map(|number| scenario.service_settings(number));
        assert_eq!(front.keep, [KeptSetting::Policy]);
        assert_eq!(front.protocol, Protocol::Http);
        assert_eq!(database.keep, []);
        assert_eq!(database.protocol, Protocol::Other);
    }

    #[test]
    fn an_invalid_key_gives_one_located_error() {
        for (line, key) in [
            ("protocl = 'other'", "drill.protocl"),
            ("health_check_path = 'up'", "drill.health_check_path"),
            (
                "dependency.db.protocol = 'htp'",
                "drill.dependency.db.protocol",
            ),
            ("dependency.bd.protocol = 'http'", "drill.dependency.bd"),
        ] {
            let errors = parse(line).expect_err(line);
            let [error] = &errors[..] else {
                panic!("{errors:#?}");
            };
            assert!(error.key == key && error.span.is_some(), "{error:?}");
        }
    }
}
