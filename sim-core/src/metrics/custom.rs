//! The metrics that the extensions of a program declare.

use std::sync::OnceLock;

use bevy_ecs::prelude::World;

use crate::util::statistics::Direction;

/// The name of each registered extension, with the metrics that it declares.
pub(crate) static CUSTOM_METRICS: OnceLock<Vec<(&str, &[CustomMetric])>> = OnceLock::new();

/// A number that an [`Extension`](crate::engine::prelude::Extension) reports for each run.
/// Results show its mean over the runs in which it is known. A limit in `[slo]` applies only to the
/// runs that have the extension.
#[derive(Clone, Copy, Debug)]
pub struct CustomMetric {
    /// The name in `--metric`, CSV files and JSON.
    pub name: &'static str,
    /// The unit, such as `requests` or `ms`. A `share` from 0 to 1 is shown as a percentage.
    pub unit: &'static str,
    /// Whether lower or higher values are better, or `None` if the metric cannot rank policies.
    pub better: Option<Direction>,
    /// One sentence for `lbsim list metrics`.
    pub description: &'static str,
    /// Reads the value at the end of a run. `None`, NaN and infinity mean that it is unknown.
    pub read: fn(&World) -> Option<f64>,
}
