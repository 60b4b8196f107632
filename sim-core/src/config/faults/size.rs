//! Refuses faults that are too large to plan.
//!
//! The memory of a run is estimated from its resolved scenario. To resolve a fault, however, lbsim may have
//! to list the affected machines, which can already exhaust the memory. This check comes before any such list.

use super::fault_schedule::CrashMode;
use super::{Fault, FaultKind, Targets};
use crate::config::timing::UNKNOWN_DURATION_NS;
use crate::config::{ConfigError, Scenario};
use crate::settings::reader::MemoryLimit;
use crate::util::format::format_bytes;

/// Listing this many machines takes only milliseconds. A scenario with such faults is always resolved, so
/// that a sweep can simulate its other points even if this one does not fit into memory.
const ALWAYS_LISTED_MACHINES: f64 = 100_000.0;
/// A low estimate of the memory for one listed machine in the schedule of the faults.
const LISTED_MACHINE_BYTES: f64 = 50.0;
/// A lower bound on the memory of one server during a run.
const MIN_SERVER_BYTES: f64 = 1_150.0;
/// A lower bound on the memory of one server in the view of one load balancer.
const MIN_VIEW_BYTES: f64 = 24.0;

impl Scenario {
    /// Returns a lower bound on the memory of a run, which holds for any policy and any traffic.
    fn min_fleet_bytes(&self) -> f64 {
        let per_server = MIN_SERVER_BYTES + f64::from(self.nodes.count) * MIN_VIEW_BYTES;
        self.count_all_servers() * per_server
    }

    /// Counts the servers of all groups. In an invalid scenario, their number may exceed a `u32`.
    fn count_all_servers(&self) -> f64 {
        self.all_groups().map(|group| f64::from(group.count)).sum()
    }

    /// Returns an error if the faults list many machines, and a run cannot fit into `limit`. The scenario
    /// need not be valid.
    pub(in crate::config) fn check_fault_size(&self, limit: &MemoryLimit) -> Option<ConfigError> {
        let counts = self.faults.iter().map(|fault| fault.count_listed(self));
        let listed: f64 = counts.clone().sum();
        let schedule_bytes = listed * LISTED_MACHINE_BYTES;
        let fleet_bytes = self.min_fleet_bytes();
        let bytes = (fleet_bytes + schedule_bytes) as u64;
        if listed <= ALWAYS_LISTED_MACHINES || bytes <= limit.bytes {
            return None;
        }

        let problem = format!("a run needs at least {} of memory", format_bytes(bytes));
        let error = if schedule_bytes > fleet_bytes {
            let (index, _) = counts.enumerate().max_by(|a, b| a.1.total_cmp(&b.1))?;
            let key = format!("faults.{index}.{}", self.faults[index].kind.name());
            ConfigError::new(key, problem)
                .fix("affect fewer servers, or repeat the fault less often")
        } else {
            let groups = &self.servers;
            let index = (0..groups.len()).max_by_key(|&index| groups[index].count)?;
            ConfigError::new(format!("servers.{index}.count"), problem)
                .fix("simulate fewer servers, or fewer load balancers")
        };
        Some(error.allowed(format!("at most {}", limit.description)))
    }
}

impl Fault {
    /// Estimates how many machines lbsim must list one by one for this fault. Each repeat of a `flap` counts.
    fn count_listed(&self, scenario: &Scenario) -> f64 {
        let servers = scenario.count_all_servers();
        let nodes = f64::from(scenario.nodes.count);

        match (&self.kind, self.kind.changes()) {
            (FaultKind::Network { network }, _) => {
                let selections = [
                    (&network.servers, servers),
                    (&network.nodes, nodes),
                    (&network.remote.servers, servers),
                    (&network.remote.nodes, nodes),
                ];
                let mut listed = 0.0;
                for (targets, total) in selections {
                    if let Some(targets) = targets {
                        listed += targets.count_listed(scenario, total);
                    }
                }
                listed
            }
            (kind, Some((_, targets))) if kind.targets_nodes() => {
                targets.count_listed(scenario, nodes)
            }
            (FaultKind::Restart { surge, .. }, Some((_, targets))) => {
                let restarted = if scenario.zone_names().is_empty() {
                    targets.count_selected(scenario, servers)
                } else {
                    // The order of the restart follows from a list of the zones of all servers.
                    servers
                };
                restarted + f64::from(surge.unwrap_or(0))
            }
            (kind, Some((_, targets))) if kind.is_scheduled_per_server() => {
                let selected = targets.count_selected(scenario, servers);
                let scheduled = selected * self.count_repeats(scenario);
                scheduled.max(targets.count_listed(scenario, servers))
            }
            (_, Some((_, targets @ Targets::Percent(_)))) => {
                targets.count_listed(scenario, servers) * self.count_repeats(scenario)
            }
            (_, Some((_, targets))) => targets.count_listed(scenario, servers),
            (_, None) => 0.0,
        }
    }

    /// Returns how often a `flap` crashes its servers. Returns 1 for other faults, and while the duration
    /// of the run is unknown.
    fn count_repeats(&self, scenario: &Scenario) -> f64 {
        let FaultKind::Flap { period_ns, .. } = self.kind else {
            return 1.0;
        };
        if scenario.duration_ns == UNKNOWN_DURATION_NS {
            return 1.0;
        }
        let rest_ns = scenario.duration_ns.saturating_sub(self.at_ns);
        let length_ns = self.for_ns.map_or(rest_ns, |for_ns| for_ns.min(rest_ns));
        (length_ns / period_ns.max(1)).max(1) as f64
    }
}

impl FaultKind {
    /// Returns whether the schedule has an entry for each affected server, and not only for each range of IDs.
    const fn is_scheduled_per_server(&self) -> bool {
        match self {
            Self::Crash { mode, .. } | Self::Flap { mode, .. } => {
                matches!(mode, CrashMode::Unreachable)
            }
            Self::Restart { .. } | Self::Remove { .. } => true,
            _ => false,
        }
    }
}

impl Targets {
    /// Returns the number of selected machines among `total`. A zone counts as all of them.
    fn count_selected(&self, scenario: &Scenario, total: f64) -> f64 {
        match self {
            Self::Count(count) => f64::from(*count).min(total),
            Self::Smallest => total.min(1.0),
            Self::Ids(ids) => (ids.len() as f64).min(total),
            Self::Percent(percent) => total * percent.min(100.0) / 100.0,
            Self::Group(name) => {
                let groups = scenario
                    .all_groups()
                    .filter(|group| group.name.as_ref() == Some(name));
                let count = groups
                    .map(|group| f64::from(group.count))
                    .reduce(|a, b| a + b);
                count.unwrap_or(total)
            }
            Self::NodesIn(_) => total,
        }
    }

    /// Returns how many of `total` machines must be listed to find the selected ones. A range of IDs needs no list.
    fn count_listed(&self, scenario: &Scenario, total: f64) -> f64 {
        let is_range = match self {
            Self::Count(_) | Self::Smallest | Self::Ids(_) => true,
            Self::Percent(percent) => *percent >= 100.0,
            Self::Group(name) => !scenario.zone_names().contains(&name.as_str()),
            Self::NodesIn(_) => false,
        };
        if is_range {
            0.0
        } else {
            self.count_selected(scenario, total)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ServerGroup;
    use crate::tests::base_scenario_with;

    /// Returns the key of the error for `fault` under a limit of 1 GiB. The fleet grows to `count` servers
    /// only after it has been resolved.
    fn find_refused_key(keys: &str, fault: &str, count: u32) -> Option<String> {
        let mut scenario = base_scenario_with(&format!(
            "duration = '100s'\nfaults = [{{ at = '0s', {fault} }}]\n{keys}"
        ));
        scenario.servers = vec![ServerGroup {
            count,
            ..scenario.servers[0].clone()
        }];
        let limit = MemoryLimit {
            bytes: 1 << 30,
            description: String::new(),
        };
        scenario.check_fault_size(&limit).map(|error| error.key)
    }

    #[test]
    fn only_faults_that_list_many_servers_of_an_oversized_fleet_are_refused() {
        let zones = "servers.0.count = { a = 5, b = 5 }\nbalancers.count = { a = 1, b = 1 }";
        for (keys, fault, count, is_refused) in [
            ("", "restart = {}", 100_000_000, true),
            ("", "restart = {}", 200_000, false),
            ("", "restart.servers = 2", 100_000_000, false),
            (zones, "restart.servers = 2", 100_000_000, true),
            (zones, "crash.servers = 'a'", 100_000_000, true),
            ("", "remove.servers = '90%'", 100_000_000, true),
            ("", "crash.servers = '100%'", 100_000_000, false),
            (
                "",
                "crash = { servers = '100%', mode = 'unreachable' }",
                100_000_000,
                true,
            ),
            ("", "network.servers = '50%'", 100_000_000, true),
            ("", "slow.servers = '1%'", 10_000_000, false),
            ("", "slow.servers = '1%'", 10_000_100, true),
        ] {
            let expected = is_refused.then_some("servers.0.count");
            let key = find_refused_key(keys, fault, count);
            assert_eq!(key.as_deref(), expected, "{fault} of {count}");
        }
    }

    #[test]
    fn the_lower_bound_is_just_below_the_estimate_for_the_smallest_policy() {
        for nodes in [1, 100] {
            let scenario = base_scenario_with(&format!(
                "policy = 'random'\nservers.0.count = 100000\nbalancers.count = {nodes}\n\
                 workload.arrivals.poisson.rate = '1/s'"
            ));
            let estimate = crate::metrics::memory::estimate(&scenario).total_bytes as f64;
            let ratio = scenario.min_fleet_bytes() / estimate;
            assert!((0.8..=1.0).contains(&ratio), "{nodes}: {ratio}");
        }
    }

    #[test]
    fn the_extra_servers_of_a_surge_count() {
        let mut scenario = base_scenario_with("faults = [{ restart = {} }]");
        if let FaultKind::Restart { surge, .. } = &mut scenario.faults[0].kind {
            *surge = Some(90);
        }
        assert_eq!(scenario.faults[0].count_listed(&scenario) as u32, 100);
    }

    /// 1,000 repeats for 50,000 servers take 2.5 GB.
    #[test]
    fn each_repeat_of_a_flap_counts() {
        for (keys, expected) in [
            ("servers = '50%', period = '100ms'", Some("faults.0.flap")),
            ("servers = '50%', period = '1s'", None),
            ("servers = '100%', period = '100ms'", None),
        ] {
            let key = find_refused_key("", &format!("flap = {{ {keys} }}"), 100_000);
            assert_eq!(key.as_deref(), expected, "{keys}");
        }
    }
}
