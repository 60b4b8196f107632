//! The registry system: a central registry receives the heartbeats, and pushes changes of status to
//! the nodes. The logic is in [`crate::node::registry`].

use super::prelude::*;

/// Returns whether the heartbeats go to a registry.
pub(crate) const fn is_needed(params: &RunParams) -> bool {
    params.has_registry
}

/// Lets the registry process its heartbeats and timeouts, and merges its pushes into every view.
pub(crate) fn registry(
    params: Res<RunParams>,
    mut clock: ResMut<Clock>,
    statuses: Res<NodeStatuses>,
    mut registry: ResMut<Registry>,
    mut recorders: ResMut<Recorders>,
    shards: Query<&Heartbeats>,
    nodes: Query<(&mut View, &mut PolicyState, &mut NodeCounters)>,
) {
    let (params, quantum) = (&*params, clock.quantum);
    let arrived = columns(shards).iter().flat_map(|shard| &shard.to_one.due);
    let heartbeats = arrived.map(|&(_, heartbeat)| heartbeat).collect();
    recorders.registry_heartbeats += registry.advance(params, quantum, heartbeats);
    for_each_row(1, columns(nodes), |id, (view, policy_state, counters)| {
        if statuses.is_running(id as u32) {
            registry.update_node(view, policy_state, counters);
        }
    });
    clock.control_at(registry.next_due(params, quantum).unwrap_or(NEVER));
}
