//! `[servers.N.autoscale]`: the number of servers follows their load.

use super::{Scenario, ServerGroup};
use crate::base::time::{Nanos, SECOND};
use crate::document::prelude::*;

settings! {
    /// The rule, limits and defaults are those of the Kubernetes HPA for CPU; a busy slot stands for a busy core.
    #[derive(Copy)]
    pub struct Autoscale {
        /// Share of the slots that shall be busy, or of the memory where servers count tokens. Lower: more
        /// servers, and more room for peaks.
        "target" => target_percent: u32 = 60, PERCENT, "required";
        /// Fewest servers. Higher: a peak finds more of them.
        "min" => min: Option<u32> = None, optional(count(1..).of("servers")), "servers.N.count";
        /// Most servers. Higher: bears higher peaks.
        "max" => max: u32 = 20, count(1..).of("servers"), "required";
        /// From the decision until a new server takes requests. Longer: short of servers for longer.
        "start" => start_ns: Nanos = 30 * SECOND, TIME;
        /// Time between two decisions. Each knows the mean load of the interval before the last. Shorter: follows the load
        /// sooner.
        "every" => every_ns: Nanos = 15 * SECOND, INTERVAL;
        /// Distance from the target, as a share of it, that changes nothing. Higher: fewer changes.
        "tolerance" => tolerance_ppm: u32 = 100_000, at_least(0.0).to(1.0);
        /// Servers are removed when so few would have been enough for this long. Shorter: fewer idle servers, more changes.
        "down_after" => down_after_ns: Nanos = 300 * SECOND, TIME;
        "up" => up: Option<ScaleUp> = None, optional(Table), "to twice as many, or to 4, in each decision";
        => Self::check;
    }

    /// `behavior.scaleUp` of the HPA: how fast it may grow, by the larger of both.
    #[derive(Copy, Eq)]
    pub struct ScaleUp {
        /// Servers that are added within `every` at most. More: bears steeper rises.
        "servers" => servers: u32 = 4, count(..).of("servers");
        /// The same as a share of those at its beginning. Higher: bears steeper rises.
        "share" => share_percent: u32 = 100, GROWTH;
        /// The time for which both hold. Shorter: grows faster.
        "every" => every_ns: Nanos = 15 * SECOND, POSITIVE_TIME;
        /// Servers are added when as many would have been enough for this long. Longer: short of servers for longer.
        "after" => after_ns: Nanos = 0, TIME;
    }
}

/// Whole percents above 100 are possible too.
const GROWTH: Special<u32> = Special("", "0% to 10000%", percent::<0, 10_000>, |percent| {
    Written::text(&format!("{percent}%"))
});

const PERCENT: Special<u32> = Special("in use", "1% to 100%", percent::<1, 100>, |percent| {
    Written::text(&format!("{percent}%"))
});

/// Whole percents, as in Kubernetes.
fn percent<const LEAST: u32, const MOST: u32>(
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
) -> Option<u32> {
    let (read, meant) = match &item.node.value {
        Value::Text(text) => (
            text.strip_suffix('%').and_then(|n| n.trim().parse().ok()),
            None,
        ),
        Value::Whole(number) => (None, number.and_then(|number| number.try_into().ok())),
        Value::Float(share) if *share >= 0.0 => (None, Some((share * 100.0).round() as u32)),
        _ => (None, None),
    };
    let [read, meant] = [read, meant].map(|n| n.filter(|n| (LEAST..=MOST).contains(n)));
    if read.is_none() {
        let error = reader.refuse(item, "is no share in whole percents");
        error.allowed = Some(format!("\"{LEAST}%\" to \"{MOST}%\""));
        error.fix = meant.map(|n| format!("write \"{n}%\""));
    }
    read
}

impl Autoscale {
    fn check(&self, checker: &mut Checker) {
        let most = 100_000_000 / (1_000_000 + u64::from(self.tolerance_ppm));
        let message = format_args!(
            "would never add a server: slots are 100 % busy at most, and that is within the tolerance; \
             allowed: at most {most}%"
        );
        let fine = u64::from(self.target_percent) <= most;
        checker.check(fine, "target", &["tolerance"], message);
    }
}

impl ServerGroup {
    /// Servers that the autoscaler may add to those at the start.
    pub(super) fn spare(&self) -> u32 {
        self.autoscale
            .map_or(0, |autoscale| autoscale.max.saturating_sub(self.count))
    }

    pub(super) fn check_size(&self, checker: &mut Checker) {
        let Some(Autoscale { min, max, .. }) = self.autoscale else {
            return;
        };
        let least = min.unwrap_or(self.count).max(1);
        let default = if min.is_none() { " (count)" } else { "" };
        let message = format_args!("is below min; allowed: at least {least}{default}");
        checker.check(
            least <= max,
            "autoscale.max",
            &["count", "autoscale.min"],
            message,
        );
        let message = format_args!(
            "is no size that the autoscaler permits; allowed: {least} to {max} \
             (autoscale.min to autoscale.max); help: the fleet starts with count servers: change it too"
        );
        let fine = (least..=max).contains(&self.count);
        checker.check(fine, "count", &["autoscale"], message);
    }
}

impl Scenario {
    /// Whether there is an autoscaler.
    pub fn is_scaled(&self) -> bool {
        self.servers.iter().any(|group| group.autoscale.is_some())
    }

    /// The groups to which autoscalers may add servers, and how many.
    pub(super) fn spare_groups(&self) -> impl Iterator<Item = (u32, &ServerGroup)> {
        let groups = self.servers.iter().map(|group| (group.spare(), group));
        groups.filter(|(spare, _)| *spare > 0)
    }
}

/// A group with an autoscaler.
#[derive(Clone, Debug)]
pub struct ScaledGroup {
    pub rules: Autoscale,
    pub min: u32,
    /// Number of servers at the start.
    pub count: u32,
    /// Ids of the servers that it may have, in the order in which they are added.
    pub ids: Vec<u32>,
    /// What can be busy: slots, or the memory where servers count tokens.
    pub slots: u32,
    /// How long removed servers still accept requests [ns].
    pub grace_ns: Nanos,
}

impl ScaledGroup {
    pub(super) fn all(scenario: &Scenario) -> Vec<Self> {
        let scaled = scenario.servers.iter().filter_map(|group| {
            let rules = group.autoscale?;
            let own = scenario
                .groups_by_id()
                .filter(|(_, other)| std::ptr::eq(*other, group));
            Some(Self {
                rules,
                min: rules.min.unwrap_or(group.count),
                count: group.count,
                ids: own.flat_map(|(ids, _)| ids).collect(),
                slots: if group.conduct.tokens.is_some() {
                    1
                } else {
                    group.capacity
                },
                grace_ns: scenario.known_after_ns().unwrap_or(0),
            })
        });
        scaled.collect()
    }
}
