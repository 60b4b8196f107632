//! The facts of a run on which a cause rests.

use serde::Serialize;
use toml::Value;

/// A counter, setting or fault of a run. Only this crate can create one, by reading it from a run.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Evidence {
    /// A metric that is above zero.
    #[non_exhaustive]
    Metric {
        /// The name in the reference of metrics.
        name: &'static str,
        /// The unit in the reference of metrics, such as `ms` or `share`.
        unit: &'static str,
        /// The mean over the replications.
        value: f64,
    },
    /// A setting that is in effect.
    #[non_exhaustive]
    Setting {
        /// The dotted path in the scenario.
        key: String,
        /// The value, which may be a default.
        value: Value,
    },
    /// A feature that is not configured.
    #[non_exhaustive]
    Unset {
        /// The scenario key that would enable it.
        key: &'static str,
    },
    /// A fault that was in effect.
    #[non_exhaustive]
    Fault {
        /// The name of its kind in scenario files.
        kind: &'static str,
    },
}

impl Evidence {
    /// Returns a metric as evidence, or `None` unless it is above zero.
    pub(super) fn from_metric(name: &'static str, unit: &'static str, value: f64) -> Option<Self> {
        (value > 0.0).then_some(Self::Metric { name, unit, value })
    }
}
