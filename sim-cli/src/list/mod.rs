//! The reference data of lbsim: examples, keys, policies, faults and metrics.
//!
//! The data comes from the same declarations that the simulator uses. `lbsim list` prints the data
//! as text or JSON, and the pages in `docs/reference` are generated from it.

mod policies;
pub(crate) mod schema;
pub(crate) mod search;
pub mod terms;
pub(crate) mod text;

use lbsim_runner::study::KEYS;
use lbsim_runner::sweep;
use lbsim_runner::util::files::{self, ExampleFile, SCENARIOS, SWEEPS};
use serde::Serialize;
use sim_core::config::keys::KeyDoc;
use sim_core::config::{CustomPolicy, FaultKind, PolicyConfig};
use sim_core::metrics::declared_metrics;
use sim_core::settings::prelude::{SettingsEnum, Shape};
use sim_core::util::statistics::Direction;

pub use policies::{Applies, Input, Paper, Policy, PolicyKind, ProxySetting, policies};

/// The prefix of the scenario keys of a fault, as in `faults.N.crash.servers`.
const FAULT_PATH: &str = "faults.N";

/// A built-in scenario or sweep file, which commands accept by name.
#[derive(Serialize)]
pub struct Example {
    /// The name to pass to a command.
    pub name: &'static str,
    /// Whether the example is a scenario file or a sweep file.
    pub kind: ExampleKind,
    /// The heading under which a scenario is listed, such as `Start here`. `None` for a sweep.
    pub topic: Option<String>,
    /// The first sentence of the comment at the top of the file.
    pub description: String,
}

/// The type of file that an [`Example`] is.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ExampleKind {
    /// A file for `lbsim run` and `lbsim sweep`.
    Scenario,
    /// A file for `lbsim sweep`.
    Sweep,
}

impl Example {
    fn new(file: ExampleFile, kind: ExampleKind, topic: Option<String>) -> Self {
        Self {
            name: file.name,
            kind,
            topic,
            description: files::description(file.text),
        }
    }

    /// Returns the heading under which the example is listed.
    pub fn heading(&self) -> &str {
        self.topic.as_deref().unwrap_or("Sweeps")
    }

    /// Returns the path of the file, relative to the root of the repository.
    pub fn path(&self) -> String {
        let directory = match self.kind {
            ExampleKind::Scenario => SCENARIOS,
            ExampleKind::Sweep => SWEEPS,
        };
        format!("data/{directory}/{}.toml", self.name)
    }
}

/// Lists the built-in scenarios by topic, followed by the built-in sweeps.
pub fn examples() -> Vec<Example> {
    let mut examples = Vec::new();
    for (topic, group) in files::examples_by_question() {
        let example = |file| Example::new(file, ExampleKind::Scenario, Some(topic.clone()));
        examples.extend(group.into_iter().map(example));
    }
    let sweeps = files::examples(SWEEPS);
    examples.extend(sweeps.map(|file| Example::new(file, ExampleKind::Sweep, None)));
    examples
}

/// A key of a scenario or sweep file.
#[derive(Clone, Serialize)]
pub struct Key {
    /// The dotted path of the key, such as `servers.N.count`. `N` stands for a list index, and any
    /// other uppercase word stands for a name.
    #[serde(rename = "key")]
    pub path: &'static str,
    /// What the key does.
    pub description: &'static str,
    /// Whether the key must be set whenever its enclosing TOML table is present.
    pub required: bool,
    /// The default value, or a description of it. `None` if the key is required or has no default.
    pub default: Option<&'static str>,
    /// A description of the allowed values.
    pub allowed: Option<&'static str>,
    /// The unit of the value.
    pub unit: Option<&'static str>,
    /// The TOML structure of the value, such as a table or a list of tables.
    #[serde(skip)]
    pub shape: Shape,
}

impl From<&KeyDoc> for Key {
    fn from(key: &KeyDoc) -> Self {
        let non_empty = |text: &'static str| Some(text).filter(|text| !text.is_empty());
        Self {
            path: key.path,
            description: key.meaning,
            required: key.is_required(),
            default: non_empty(key.default).filter(|_| !key.is_required()),
            allowed: non_empty(key.range),
            unit: non_empty(key.unit),
            shape: key.shape,
        }
    }
}

impl Key {
    /// Describes the allowed values and their unit. Returns an empty string if the key declares
    /// neither.
    pub fn values(&self) -> String {
        match (self.allowed, self.unit) {
            (Some(allowed), Some(unit)) => format!("{allowed} ({unit})"),
            (allowed, unit) => allowed.or(unit).unwrap_or_default().to_owned(),
        }
    }

    /// Returns the path as a TOML header, such as `[balancers]`, if the value is a table or a list of
    /// tables.
    pub fn header(&self) -> Option<String> {
        match self.shape {
            Shape::Table | Shape::Either(Shape::Words(_), Shape::Table) => {
                Some(format!("[{}]", self.path))
            }
            Shape::Tables => Some(format!("[[{}]]", self.path)),
            _ => None,
        }
    }

    /// Returns a copy of the key without the prefix `table` in its path, such as `count` for
    /// `balancers.count`. Returns `None` if the key is not inside `table`.
    pub fn relative_to(&self, table: &str) -> Option<Self> {
        let path = self.path.strip_prefix(table)?.strip_prefix('.')?;
        Some(Self { path, ..*self })
    }

    /// Splits a key such as `policy.random.capacity_gate` into the policy and the parameter.
    /// Returns `None` for a key outside the table of a policy.
    fn split_policy(&self) -> Option<(&'static str, &'static str)> {
        self.path.strip_prefix("policy.")?.split_once('.')
    }

    /// Returns whether the key is a parameter of a built-in policy or of a fault. Such keys are
    /// listed with their policy or fault instead of in the overview of all keys.
    pub fn is_parameter(&self) -> bool {
        match self.path.split('.').collect::<Vec<_>>()[..] {
            ["policy", name, _, ..] => PolicyConfig::named(name).is_some(),
            ["faults", _, kind, ..] => FaultKind::WORDS.contains(&kind),
            _ => false,
        }
    }
}

/// Lists the keys of a scenario file, including the parameters of custom policies.
pub fn scenario_keys(custom: &[CustomPolicy]) -> Vec<Key> {
    let custom_keys = custom
        .iter()
        .flat_map(|policy| PolicyConfig::Custom(policy.clone()).key_docs());
    KEYS.iter()
        .copied()
        .chain(custom_keys)
        .map(|key| Key::from(&key))
        .collect()
}

/// Lists the keys of a sweep file.
pub fn sweep_keys() -> Vec<Key> {
    sweep::key_reference().iter().map(Key::from).collect()
}

/// A kind of fault that a `[[faults]]` table can inject.
#[derive(Serialize)]
pub struct Fault {
    /// The key that selects this kind of fault in a `[[faults]]` table, such as `crash`.
    pub name: &'static str,
    /// What the fault does.
    pub description: &'static str,
    /// The parameters of the fault, with paths relative to its table: `servers` for
    /// `crash.servers`.
    pub parameters: Vec<Key>,
    /// Whether the fault can be given a duration with `for`.
    pub has_duration: bool,
}

/// Lists the kinds of fault.
pub fn faults() -> Vec<Fault> {
    let fault = |kind: FaultKind| {
        let table = format!("{FAULT_PATH}.{}", kind.word());
        let keys = KEYS.iter().map(Key::from);
        Fault {
            name: kind.word(),
            description: kind.about().trim(),
            parameters: keys.filter_map(|key| key.relative_to(&table)).collect(),
            has_duration: kind.no_duration_hint().is_none(),
        }
    };
    let kinds = FaultKind::WORDS.iter().copied();
    kinds.filter_map(FaultKind::named).map(fault).collect()
}

/// A metric of a run.
#[derive(Serialize)]
pub struct Metric {
    /// The name in CSV files, JSON, `[slo]`, `[expect]` and `--metric`.
    pub name: &'static str,
    /// The unit of the value.
    pub unit: &'static str,
    /// Which values are better: `lower` or `higher`. `None` if the metric cannot rank policies.
    pub better: Option<&'static str>,
    /// What the metric measures.
    pub description: &'static str,
}

/// Lists the metrics in the order of their CSV columns.
pub fn metrics() -> Vec<Metric> {
    let metrics = declared_metrics().map(|metric| Metric {
        name: metric.name,
        unit: metric.unit,
        better: metric.better.map(|better| match better {
            Direction::Less => "lower",
            Direction::More => "higher",
        }),
        description: metric.meaning,
    });
    metrics.collect()
}
