//! The merge system: each node merges the heartbeats that have arrived into its view.
//!
//! The newer of two heartbeats wins (see [`crate::policy::view`]), so the order of merging does
//! not matter. The exception is conflicting heartbeats of the same version, which false reports
//! can produce. Those are sorted first.

use std::iter;

use super::prelude::*;
use crate::messages::{Heartbeat, addressed_to};
use crate::node::service_discovery;
use crate::policy::{Policy, with_policy};
use crate::util::ids::ServerId;

/// Merges the heartbeats of this quantum into every [`View`], and passes each change on to the
/// node's policy and to gossip. Parallel over nodes.
pub(crate) fn merge(
    params: Res<RunParams>,
    mut clock: ResMut<Clock>,
    links: Res<Links>,
    statuses: Res<NodeStatuses>,
    shards: Query<&Heartbeats>,
    nodes: Query<(
        &mut View,
        &mut PolicyState,
        &mut GossipState,
        &mut NodeCounters,
    )>,
) {
    let (shards, nodes) = (columns(shards), columns(nodes));
    let next = merge_heartbeats(&params, &clock, &links, &statuses, shards, nodes);
    clock.control_at(next);
}

/// The body of [`merge`]. Returns the next quantum in which service discovery announces a server.
pub(crate) fn merge_heartbeats(
    params: &RunParams,
    clock: &Clock,
    links: &Links,
    statuses: &NodeStatuses,
    shards: &[Heartbeats],
    nodes: (
        &mut [View],
        &mut [PolicyState],
        &mut [GossipState],
        &mut [NodeCounters],
    ),
) -> u64 {
    let oldest_live = clock.freshness.oldest_live(clock.now_ns());
    let announced = service_discovery::announcements(params, clock.quantum);
    let has_heartbeats = shards
        .iter()
        .any(|shard| !shard.to_all.due.is_empty() || !shard.to_one.due.is_empty());
    // Nodes normally read the broadcasts in place. They need a copy to filter or sort them.
    let copies_broadcasts = !params.plan.heartbeats.is_empty()
        || params.reports.trust.is_some()
        || !links.all_connected();

    let tasks = if has_heartbeats {
        clock.parallelism.node_tasks()
    } else {
        1
    };
    for_each_row(
        tasks,
        nodes,
        |id, (view, policy_state, gossip, counters)| {
            let id = id as u32;
            view.start_control_step(oldest_live);
            if !statuses.is_running(id) {
                return;
            }
            if !announced.is_empty() {
                merge_into_view(view, policy_state, &announced);
            }
            if !has_heartbeats {
                return;
            }
            let mut inbox: Vec<Heartbeat> = Vec::new();
            for shard in shards {
                let direct = addressed_to(&shard.to_one.due, id, |&(node, _)| node);
                inbox.extend(direct.iter().map(|&(_, heartbeat)| heartbeat));
            }
            if copies_broadcasts {
                inbox.extend(shards.iter().flat_map(|shard| &shard.to_all.due));
                inbox.retain(|heartbeat| !links.is_blocked_to_node(heartbeat.server, id));
            }
            // A monitor publishes the first heartbeat that shows a change, so the order matters.
            if copies_broadcasts || params.has_status_reports {
                inbox.sort_by_key(Heartbeat::sort_key);
            }
            let broadcasts = if copies_broadcasts { &[] } else { shards };
            let broadcasts = broadcasts.iter().map(|shard| &shard.to_all.due);
            for heartbeats in iter::once(&inbox).chain(broadcasts) {
                merge_into_view(view, policy_state, heartbeats);
                gossip.on_heartbeats(params, clock.quantum, heartbeats, view, policy_state);
                counters.reports += heartbeats.len() as u64;
            }
        },
    );
    service_discovery::next_due(params, clock.quantum).unwrap_or(NEVER)
}

/// Merges `heartbeats` into one view. Notifies the policy of each heartbeat that is newer than what
/// the view held.
#[inline]
pub(crate) fn merge_into_view(
    view: &mut View,
    policy_state: &mut PolicyState,
    heartbeats: &[Heartbeat],
) {
    if view.prefetch(heartbeats) {
        policy_state.prefetch_for_heartbeats(heartbeats);
    }
    with_policy!(policy_state, policy => merge_each(view, policy, heartbeats));
}

#[inline]
fn merge_each<P: Policy + ?Sized>(view: &mut View, policy: &mut P, heartbeats: &[Heartbeat]) {
    for heartbeat in heartbeats {
        if view.merge(heartbeat) {
            policy.on_heartbeat(
                ServerId(heartbeat.server),
                &view.states[ServerId(heartbeat.server)],
            );
        }
    }
}
