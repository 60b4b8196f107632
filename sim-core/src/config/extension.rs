//! The tables that the extensions of a program add to a scenario.
//!
//! A program registers them once, before it reads a scenario. They are then keys of [`Scenario`], so
//! validation, `--set`, sweeps and the key reference need no code for them.

use std::any::Any;
use std::fmt::Debug;
use std::sync::OnceLock;

use super::{ConfigError, PolicyConfig, Scenario};
use crate::policy::view::sets::ZoneRule;
use crate::settings::KeyDeclaration;
use crate::settings::prelude::*;

/// The table of each registered extension, with its default settings.
pub(crate) static TABLES: OnceLock<Vec<ExtensionConfig>> = OnceLock::new();

/// The name and the settings of an [`Extension`](crate::engine::prelude::Extension).
#[derive(Debug)]
pub struct ExtensionConfig {
    /// The name of its table in scenario files.
    pub name: &'static str,
    pub(crate) description: &'static str,
    pub(crate) settings: Box<dyn AnySettings>,
}

/// The settings of an extension, with their type erased.
pub(crate) trait AnySettings: Any + Settings + Debug + Send + Sync {
    fn clone_box(&self) -> Box<dyn AnySettings>;

    /// Returns how many servers the extension may add, or `None` if it starts no faults.
    fn count_spares(&self) -> Option<u32>;

    /// Returns whether the extension is a protocol.
    fn sends_messages(&self) -> bool;
}

impl Settings for ExtensionConfig {
    fn keys(&mut self, keys: &mut KeyVisitor<'_, '_, '_>) {
        self.settings.keys(keys);
    }
}

impl Clone for ExtensionConfig {
    fn clone(&self) -> Self {
        Self {
            settings: self.settings.clone_box(),
            ..*self
        }
    }
}

impl PartialEq for ExtensionConfig {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && to_value(self) == to_value(other)
    }
}

impl serde::Serialize for ExtensionConfig {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.name, to_value(self)).serialize(serializer)
    }
}

/// Visits the table of each registered extension. `enabled` lists those that the scenario turns on.
pub(super) fn extension_keys(
    enabled: &mut Vec<ExtensionConfig>,
    keys: &mut KeyVisitor<'_, '_, '_>,
) {
    let previous = std::mem::take(enabled);
    for defaults in TABLES.get().into_iter().flatten() {
        let declaration = KeyDeclaration {
            key: defaults.name,
            meaning: defaults.description,
            default_text: "",
        };
        let mut table = previous
            .iter()
            .find(|table| table.name == defaults.name)
            .cloned();
        let kind = optional_table(TableFrom(|| defaults.clone()));
        keys.key(declaration, &mut table, &kind, &|| None);
        enabled.extend(table);
    }
}

impl Scenario {
    /// Returns whether the scenario turns on the extension called `name`.
    pub fn has_extension(&self, name: &str) -> bool {
        self.extensions.iter().any(|table| table.name == name)
    }

    /// Returns whether an extension sends messages of its own between load balancers and servers.
    pub fn has_protocol(&self) -> bool {
        self.extensions
            .iter()
            .any(|table| table.settings.sends_messages())
    }

    /// Checks that a protocol can reach the state of its policy. That takes one instance of the policy per load balancer.
    pub(super) fn check_protocol(&self, checker: &mut Checker) {
        if !self.has_protocol() || !matches!(self.policy.underlying(), PolicyConfig::Custom(_)) {
            return;
        }
        let refuse = |set: &str| {
            ErrorMessage::new(format!(
                "gives a load balancer one policy per {set}, but a protocol can reach only one policy"
            ))
        };
        let has_zone_rule = self.zones != ZoneRule::All && !self.zone_names().is_empty();
        let message = refuse("zone").help("set zones = \"all\", and let your policy prefer a zone");
        checker.check(!has_zone_rule, "zones", &[], message);
        for (index, group) in self.servers.iter().enumerate() {
            let message = refuse("priority").help("remove `priority`");
            let is_valid = group.priority == 0 || !self.has_priorities();
            checker.check(is_valid, &format!("servers.{index}.priority"), &[], message);
        }
    }

    /// Returns whether a run executes a policy or an extension that the program has added to lbsim.
    pub fn has_custom_code(&self) -> bool {
        matches!(self.policy.underlying(), PolicyConfig::Custom(_)) || !self.extensions.is_empty()
    }

    /// Lets the extensions that act start faults, and reserves their spare servers. Returns the errors
    /// of the larger fleet. The scenario must be valid.
    pub(super) fn accept_faults_of_extensions(&mut self) -> Vec<ConfigError> {
        for table in self.extensions.clone() {
            if let Some(count) = table.settings.count_spares()
                && let Err(error) = self.reserve_spare_servers(table.name, count)
            {
                return vec![*error];
            }
        }
        if self.spare_servers.is_empty() {
            return Vec::new();
        }
        self.validation_errors(Vec::new())
    }
}
