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
    let (shards, nodes) = (columns(shards), columns(nodes));
    let next = push_changes(
        &params,
        clock.quantum,
        &statuses,
        &mut registry,
        &mut recorders,
        shards,
        nodes,
    );
    clock.control_at(next);
}

/// The body of [`registry`]. Returns the next quantum in which the registry has work.
pub(crate) fn push_changes(
    params: &RunParams,
    quantum: u64,
    statuses: &NodeStatuses,
    registry: &mut Registry,
    recorders: &mut Recorders,
    shards: &[Heartbeats],
    nodes: (&mut [View], &mut [PolicyState], &mut [NodeCounters]),
) -> u64 {
    let arrived = shards.iter().flat_map(|shard| &shard.to_one.due);
    let heartbeats = arrived.map(|&(_, heartbeat)| heartbeat).collect();
    recorders.registry_heartbeats += registry.advance(params, quantum, heartbeats);
    for_each_row(1, nodes, |id, (view, policy_state, counters)| {
        if statuses.is_running(id as u32) {
            registry.update_node(view, policy_state, counters);
        }
    });
    registry.next_due(params, quantum).unwrap_or(NEVER)
}
