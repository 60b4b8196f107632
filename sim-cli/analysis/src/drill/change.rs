//! A change to a load balancer's configuration: the directives that the user writes, and the
//! scenario settings that simulate them.

use lbsim_import::proxy::patch::{ConfigFile, Edit, RecommendedDirective};
use serde::Serialize;
use sim_core::settings::reader::path_covers;
use sim_core::settings::tables::merge_into;
use toml::{Table, Value};

use super::safety::{Hazard, Risk};

/// Separates the directives in the name of a change.
const NAME_SEPARATOR: &str = "  +  ";

/// One line to write into a proxy's configuration.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Directive {
    /// The line, in the syntax of the proxy.
    pub text: String,
    /// In a multi-tier scenario, the name of the tier whose configuration gets the line.
    pub tier: Option<String>,
    /// Where the line belongs, as described to the user: the `where` key of `changes.toml`.
    pub location: String,
    /// Where the line belongs, as an identifier: `cluster` for the table `[envoy.cluster]`.
    pub section: String,
    /// The keys that lead to the section in a YAML file. Empty for other formats.
    pub yaml_path: String,
}

impl Directive {
    /// Returns the values that the user has to fill in before this line can be used.
    pub fn placeholders(&self) -> impl Iterator<Item = Placeholder> {
        [Placeholder::HealthCheckPath, Placeholder::ContainerPort]
            .into_iter()
            .filter(|placeholder| self.text.contains(placeholder.token()))
    }
}

/// A value that a directive needs and that only the user knows.
///
/// lbsim never invents one: a health check with the wrong path or port fails on every server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placeholder {
    /// The URL path that health checks request.
    HealthCheckPath,
    /// The port that the container of a pod listens on.
    ContainerPort,
}

impl Placeholder {
    /// Returns the text that stands in for the value. It has spaces and braces so that proxies
    /// reject it.
    pub const fn token(self) -> &'static str {
        match self {
            Self::HealthCheckPath => "{{your health check path}}",
            Self::ContainerPort => "{{your container port}}",
        }
    }
}

/// A change to the configuration of the load balancers. The current configuration is represented
/// by a change without directives or settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Change {
    /// The directives, joined into one line. It is also the name of the simulated policy.
    pub name: String,
    /// The lines that the user has to write.
    pub directives: Vec<Directive>,
    /// The settings that simulate the directives. For a real proxy they are keys of
    /// `[policy.NAME]`. For one of lbsim's generic policies they are keys of the scenario.
    pub settings: Table,
    /// What the user must know before applying the change.
    pub risks: Vec<Risk>,
    /// Why the change must not be recommended for this fleet. `None` if it is safe.
    pub hazard: Option<Hazard>,
}

impl Change {
    /// Creates a change that is named after its directives and has no risks.
    pub(super) fn new(directives: Vec<Directive>, settings: Table) -> Self {
        let texts: Vec<&str> = directives.iter().map(|line| &*line.text).collect();
        Self {
            name: texts.join(NAME_SEPARATOR),
            directives,
            settings,
            ..Self::default()
        }
    }

    /// Combines two changes. Directives that both have appear once.
    ///
    /// Returns `None` if they give a setting different values, or if one includes the other.
    pub(super) fn combine(&self, other: &Self) -> Option<Self> {
        let (first, second) = (flatten(&self.settings), flatten(&other.settings));
        let conflicts = |setting: &(String, String)| {
            let (key, _) = setting;
            let overlaps = |(other_key, _): &(String, String)| {
                path_covers(other_key, key) || path_covers(key, other_key)
            };
            !first.contains(setting) && first.iter().any(overlaps)
        };
        let includes = |all: &[_], some: &[_]| some.iter().all(|setting| all.contains(setting));
        if second.iter().any(conflicts) || includes(&first, &second) || includes(&second, &first) {
            return None;
        }

        let mut combined = self.clone();
        merge_into(&mut combined.settings, other.settings.clone());
        let (shared, added): (Vec<&Directive>, Vec<&Directive>) = other
            .directives
            .iter()
            .partition(|directive| self.directives.contains(directive));
        if shared.is_empty() {
            combined.name.extend([NAME_SEPARATOR, &other.name]);
        } else {
            for directive in &added {
                combined.name.extend([NAME_SEPARATOR, &directive.text]);
            }
        }
        combined.directives.extend(added.into_iter().cloned());
        let added_risks = other.risks.iter().filter(|risk| !self.risks.contains(risk));
        combined.risks.extend(added_risks.cloned());
        combined.hazard = self.hazard.or(other.hazard);
        Some(combined)
    }

    /// Returns whether the change retries requests that a server may already have processed.
    pub(super) fn replays_requests(&self) -> bool {
        self.risks
            .iter()
            .any(|risk| matches!(risk, Risk::Retries { .. }))
    }

    /// Returns whether the settings contain `key` at any depth.
    pub(super) fn sets(&self, key: &str) -> bool {
        find_nested(&self.settings, key).is_some()
    }

    /// Returns the limit on retries per request, if the change sets one.
    pub(super) fn max_retries(&self) -> Option<i64> {
        find_nested(&self.settings, "retries")?
            .get("max")?
            .as_integer()
    }

    /// Returns the policy that the change switches the front tier to, if any.
    pub(super) fn new_policy(&self) -> Option<&str> {
        self.settings.get("of").and_then(Value::as_str)
    }

    /// Returns whether the user has to fill in a value before the change can be used.
    pub fn has_placeholders(&self) -> bool {
        self.directives
            .iter()
            .any(|directive| directive.placeholders().next().is_some())
    }

    /// Groups adjacent directives that belong in the same location of the same tier.
    pub fn directives_by_location(&self) -> impl Iterator<Item = &[Directive]> {
        self.directives
            .chunk_by(|a, b| a.tier == b.tier && a.location == b.location)
    }

    /// Returns the edits that apply the change to the user's configuration file.
    ///
    /// Returns `None` if the file has no place for the change, or if the change has placeholders.
    pub fn edits(&self, file: &ConfigFile) -> Option<Vec<Edit>> {
        if self.has_placeholders() {
            return None;
        }
        let directives = self
            .directives
            .iter()
            .map(|directive| RecommendedDirective {
                text: &directive.text,
                spot: &directive.section,
                path: &directive.yaml_path,
            });
        file.edits(&directives.collect::<Vec<_>>())
            .filter(|edits| !edits.is_empty())
    }
}

/// Returns the value of `key` in `table` or in a table nested inside it.
fn find_nested<'t>(table: &'t Table, key: &str) -> Option<&'t Value> {
    table.get(key).or_else(|| {
        let mut nested = table.values().filter_map(Value::as_table);
        nested.find_map(|table| find_nested(table, key))
    })
}

/// Converts nested tables to overrides: pairs of a dotted key and a value in TOML syntax.
pub fn flatten(table: &Table) -> Vec<(String, String)> {
    let mut overrides = Vec::new();
    for (key, value) in table {
        match value {
            Value::Table(nested) if !nested.is_empty() => {
                let prefixed = |(inner_key, value)| (format!("{key}.{inner_key}"), value);
                overrides.extend(flatten(nested).into_iter().map(prefixed));
            }
            value => overrides.push((key.clone(), value.to_string())),
        }
    }
    overrides
}
