//! The `[servers.N.autoscale]` table: adjusts the number of servers in a group to its load.

use crate::config::{Scenario, ServerGroup};
use crate::settings::prelude::*;
use crate::util::time::{Nanos, SECOND};

settings! {
    /// An autoscaler with the algorithm, limits and defaults of the Kubernetes HPA. On servers
    /// without `cores`, the utilization of the workers takes the place of CPU utilization.
    #[derive(Copy)]
    pub struct Autoscale {
        /// Target utilization of the `cores`. Without them it applies to the workers.
        "target" => target_percent: u32 = 60, PERCENT, "required";
        /// Minimum number of servers.
        "min" => min: Option<u32> = None, optional(count(1..).with_unit("servers")), "servers.N.count";
        /// Maximum number of servers.
        "max" => max: u32 = 20, count(1..).with_unit("servers"), "required";
        /// Time from the decision to add a server until it accepts requests.
        "start" => start_ns: Nanos = 30 * SECOND, TIME;
        /// Time between scaling decisions. Each uses the mean load of the interval before the last.
        "every" => every_ns: Nanos = 15 * SECOND, INTERVAL;
        /// Relative deviation from the target within which nothing is changed.
        "tolerance" => tolerance_ppm: u32 = 100_000, at_least(0.0).to(1.0);
        /// Scale-down stabilization window: servers are removed only if fewer would have been
        /// enough for this long.
        "down_after" => down_after_ns: Nanos = 300 * SECOND, TIME;
        /// Limits on how fast servers are added.
        "up" => up: Option<ScaleUp> = None,
            optional_table(Table), "to twice as many, or to 4, in each decision";
        => Self::check;
    }

    /// The HPA's `behavior.scaleUp`, with its default limits.
    #[derive(Copy, Eq)]
    pub struct ScaleUp {
        /// Period in which the group can at most double, or grow by 4 servers if that is more.
        "every" => every_ns: Nanos = 15 * SECOND, POSITIVE_TIME;
    }
}

/// A utilization percentage.
const PERCENT: CustomType<u32> = CustomType {
    unit: "in use",
    range_text: "1% to 100%",
    read: percent,
    write: |percent| Some(format!("{percent}%").into()),
};

/// Reads a whole percentage from 1 to 100, such as `"60%"`. Kubernetes has no fractional
/// ones.
fn percent(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<u32> {
    let (parsed, suggestion) = match &item.node.value {
        Value::Text(text) => (
            text.strip_suffix('%').and_then(|n| n.trim().parse().ok()),
            None,
        ),
        Value::Integer(number) => (None, number.and_then(|number| number.try_into().ok())),
        Value::Float(share) if *share >= 0.0 => (None, Some((share * 100.0).round() as u32)),
        _ => (None, None),
    };
    let [parsed, suggestion] = [parsed, suggestion].map(|n| n.filter(|n| (1..=100).contains(n)));
    if parsed.is_none() {
        let error = reader.reject(item, "must be a whole percentage");
        error.allowed = Some("\"1%\" to \"100%\"".to_owned());
        error.fix = suggestion.map(|n| format!("write \"{n}%\""));
    }
    parsed
}

impl Autoscale {
    fn check(&self, checker: &mut Checker) {
        let max_percent = 100_000_000 / (1_000_000 + u64::from(self.tolerance_ppm));
        let message = ErrorMessage::new(
            "is too high: with this tolerance, even 100% utilization would not add a server",
        )
        .allowed(format!("at most {max_percent}%"));
        let is_valid = u64::from(self.target_percent) <= max_percent;
        checker.check(is_valid, "target", &["tolerance"], message);
    }
}

impl ServerGroup {
    /// Returns the number of servers that the autoscaler can add to the initial ones.
    pub(crate) fn spare(&self) -> u32 {
        self.autoscale
            .map_or(0, |autoscale| autoscale.max.saturating_sub(self.count))
    }

    /// Checks that the initial count lies within the autoscaler's bounds.
    pub(super) fn check_size(&self, checker: &mut Checker) {
        let Some(Autoscale { min, max, .. }) = self.autoscale else {
            return;
        };
        let min_count = min.unwrap_or(self.count).max(1);
        let default = if min.is_none() { " (count)" } else { "" };
        let message =
            ErrorMessage::new("is below `min`").allowed(format!("at least {min_count}{default}"));
        checker.check(
            min_count <= max,
            "autoscale.max",
            &["count", "autoscale.min"],
            message,
        );
        let message = ErrorMessage::new("is outside the autoscaler's range")
            .allowed(format!(
                "{min_count} to {max} (autoscale.min to autoscale.max)"
            ))
            .help("change `count`, which is the initial size, or change the range");
        let is_valid = (min_count..=max).contains(&self.count);
        checker.check(is_valid, "count", &["autoscale"], message);
    }
}

impl Scenario {
    /// Returns whether any group has an autoscaler.
    pub fn is_autoscaled(&self) -> bool {
        self.servers.iter().any(|group| group.autoscale.is_some())
    }

    /// Returns each group that an autoscaler can grow, with the number of servers that it can add.
    pub(super) fn spare_groups(&self) -> impl Iterator<Item = (u32, &ServerGroup)> {
        let groups = self.servers.iter().map(|group| (group.spare(), group));
        groups.filter(|(spare, _)| *spare > 0)
    }
}

/// The run parameters of an autoscaled group.
#[derive(Clone, Debug)]
pub(crate) struct ScaledGroup {
    /// The autoscaler's settings.
    pub config: Autoscale,
    /// Minimum number of servers.
    pub min: u32,
    /// Number of servers at the start.
    pub count: u32,
    /// IDs of all servers that the group can have, in the order in which they are added.
    pub ids: Vec<u32>,
    /// The denominator of a server's utilization: its concurrency limit. It is 1 if the server
    /// reports the used fraction of its cores.
    pub slots: u32,
    /// Time for which a removed server still accepts requests.
    pub grace_ns: Nanos,
}

impl ScaledGroup {
    /// Returns the run parameters of every autoscaled group in `scenario`.
    pub(crate) fn from_scenario(scenario: &Scenario) -> Vec<Self> {
        let scaled = scenario.servers.iter().filter_map(|group| {
            let config = group.autoscale?;
            let ranges = scenario
                .groups_by_id()
                .filter(|(_, other)| std::ptr::eq(*other, group));
            Some(Self {
                config,
                min: config.min.unwrap_or(group.count),
                count: group.count,
                ids: ranges.flat_map(|(ids, _)| ids).collect(),
                slots: if group.behavior.cores.is_some() {
                    1
                } else {
                    group.concurrency
                },
                grace_ns: scenario.notification_delay_ns().unwrap_or(0),
            })
        });
        scaled.collect()
    }
}
