//! Derives the run parameters for zones, priority levels and the split of traffic among load
//! balancers.

use crate::config::fault_schedule::{NodeChange, Planned};
use crate::config::{NetworkConfig, Scenario};
use crate::model::distribution::{DelayDistribution, DelaySampler};
use crate::model::traffic_split::TrafficSplit;
use crate::policy::view::sets::{ServerSets, SetRule, ZoneRule, Zones};
use crate::util::ids::NodeId;
use crate::util::time::Nanos;

/// Returns whether a load balancer is absent at the start of the run.
pub(crate) fn joins_later(changes: &[Planned<NodeChange>], node: NodeId) -> bool {
    let first = changes
        .iter()
        .find(|planned| (planned.first..planned.end).contains(&node.0));
    first.is_some_and(|planned| planned.change == NodeChange::Join)
}

/// Builds the zone of each server and load balancer, and the number of running load balancers per
/// zone over time. Returns `None` without zones.
pub(crate) fn zones(scenario: &Scenario, changes: &[Planned<NodeChange>]) -> Option<Zones> {
    let names = scenario.zone_names();
    if names.is_empty() {
        return None;
    }

    let node_zones = to_zone_numbers(&scenario.node_zones(), &names);
    let server_zones = to_zone_numbers(&scenario.server_zones(), &names);

    let mut is_up: Vec<bool> = (0..scenario.nodes.count)
        .map(|node| !joins_later(changes, NodeId(node)))
        .collect();
    let initial_counts = count_nodes_up(&node_zones, &is_up, names.len());
    let mut nodes_up_history = vec![(0, initial_counts)];
    for planned in changes {
        let is_running = matches!(planned.change, NodeChange::Recover | NodeChange::Join);
        is_up[planned.first as usize..planned.end as usize].fill(is_running);
        let counts = count_nodes_up(&node_zones, &is_up, names.len());
        nodes_up_history.push((planned.quantum, counts));
    }

    Some(Zones {
        server_zones: server_zones.into(),
        node_zones: node_zones.into(),
        nodes_up_history: nodes_up_history.into(),
        names: names.into_iter().map(str::to_owned).collect(),
    })
}

/// Returns the position of each of `zones` in `names`, or 0 for a zone that is not listed.
fn to_zone_numbers(zones: &[&str], names: &[&str]) -> Vec<u8> {
    zones
        .iter()
        .map(|zone| names.iter().position(|name| name == zone).unwrap_or(0) as u8)
        .collect()
}

/// Counts the running load balancers in each zone. Both slices are indexed by node ID.
fn count_nodes_up(node_zones: &[u8], is_up: &[bool], zone_count: usize) -> Vec<u32> {
    let mut counts = vec![0; zone_count];
    for (&zone, &is_up) in node_zones.iter().zip(is_up) {
        counts[usize::from(zone)] += u32::from(is_up);
    }
    counts
}

/// Partitions the servers by zone or by priority. Returns `None` if load balancers treat all servers
/// alike.
pub(crate) fn sets(scenario: &Scenario, zones: Option<&Zones>) -> Option<ServerSets> {
    if let Some(zones) = zones.filter(|_| scenario.zones != ZoneRule::All) {
        let rule = SetRule::Zones(scenario.zones.clone(), zones.clone());
        return Some(ServerSets {
            set_by_server: zones.server_zones.clone(),
            rule,
        });
    }
    let groups = scenario.groups_by_id();
    let set_indices = groups.flat_map(|(ids, group)| ids.map(|_| group.priority as u8));
    scenario.has_priorities().then(|| ServerSets {
        set_by_server: set_indices.collect(),
        rule: SetRule::Priorities {
            overprovisioning: scenario.priorities.overprovisioning,
            panic_threshold: scenario.health.panic_threshold(),
            counts_silence: scenario.silence_can_cause_panic(),
        },
    })
}

/// Returns the delay sampler for a link whose ends may be in different zones. `inside` is the delay
/// within a zone.
pub(crate) fn link(network: &NetworkConfig, inside: &DelayDistribution) -> DelaySampler {
    match &network.between_zones {
        Some(between) => inside.sampler().with_cross_zone(between.sampler()),
        None => inside.sampler(),
    }
}

/// Returns how arriving requests are split among the load balancers.
pub(crate) fn split(scenario: &Scenario) -> TrafficSplit {
    let nodes = &scenario.nodes;
    let weights = |traffic| scenario.node_weights(traffic);
    let even = || vec![1.0; nodes.count as usize];
    let before = nodes.traffic.as_ref().map(weights);
    match (&nodes.shift, before) {
        (None, None) => TrafficSplit::even(nodes.count),
        (None, Some(before)) => TrafficSplit::uneven([before.clone(), before], Nanos::MAX),
        (Some(shift), before) => TrafficSplit::uneven(
            [before.unwrap_or_else(even), weights(&shift.traffic)],
            shift.at_ns,
        ),
    }
}
