//! The points for which a plan provides runs.

use std::sync::Arc;

use sim_core::config::Scenario;

use crate::study::audit::SettingsAudit;
use crate::study::{POLICY, Study};

/// A point before it is simulated: one combination of axis values with one policy. Each point
/// becomes a row of `points.csv`.
#[derive(Clone, Debug)]
pub struct PlannedPoint {
    /// The resolved scenario file of this point. Points that share their runs can still differ in
    /// their SLO.
    pub study: Arc<Study>,
    /// The index of the point's policy among the scenarios of `study`.
    ///
    /// The index pairs a point with its baseline, unless the `baseline` rule names a policy: the
    /// second policy is compared with the second policy of the baseline, and so on.
    pub position: usize,
    /// The label of the point's policy. If the same policy runs with different settings, the label
    /// shows what differs: `two_choices(choices=3)`.
    pub label: String,
    /// The number of the point's combination of axis values, or 0 if there are no axes.
    pub combination: u64,
    /// The key and the value of each axis but the policy, such as `("balancers.count", "4")`.
    pub axis_values: Vec<(String, String)>,
    /// The index of the baseline point that this point is compared with, or `None` if there is no
    /// such point. A baseline point refers to itself.
    pub baseline: Option<usize>,
    /// The keys that the user has set but that have no effect on this point, and the defaults that
    /// the point relies on.
    pub audit: Arc<SettingsAudit>,
}

impl PlannedPoint {
    /// Returns a point without axes for each policy of `study`. `labels` names these policies.
    pub fn for_policies(study: Study, labels: Vec<String>) -> Vec<Self> {
        let study = Arc::new(study);
        let point = |(position, label)| Self {
            study: Arc::clone(&study),
            position,
            label,
            combination: 0,
            axis_values: Vec::new(),
            baseline: None,
            audit: Arc::default(),
        };
        (0..study.scenarios.len()).zip(labels).map(point).collect()
    }

    /// Returns the scenario of the point's policy.
    pub fn scenario(&self) -> &Arc<Scenario> {
        &self.study.scenarios[self.position]
    }

    /// Describes the point for messages: `policy = random, heartbeat.interval = 20ms`.
    pub fn describe(&self) -> String {
        let mut parts = vec![format!("{POLICY} = {}", self.label)];
        for (key, value) in &self.axis_values {
            parts.push(format!("{key} = {value}"));
        }
        parts.join(", ")
    }
}

/// Returns the largest number of replications that any of `points` asks for. Their studies can
/// differ, because one that replays a long trace without faults needs fewer by default.
pub fn count_replications(points: &[PlannedPoint]) -> u32 {
    let counts = points.iter().map(|point| point.study.replications);
    counts.max().unwrap_or(0)
}
