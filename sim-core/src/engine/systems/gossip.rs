//! The gossip system: nodes exchange view updates and membership messages.
//!
//! The protocols are in [`crate::node::gossip`] and [`crate::node::membership`]. A message is
//! processed on a later boundary than the one on which it was sent, so the order in which the nodes
//! run does not matter.

use super::prelude::*;
use crate::node::cluster::PeerContext;
use crate::node::peer_messages::{Envelope, Payload};

/// Returns whether the nodes send each other messages, for gossip or for membership.
pub(crate) const fn is_needed(params: &RunParams) -> bool {
    params.has_peer_messages
}

/// Lets each node process the messages that have arrived and start a gossip round if one is due,
/// then routes the new messages to their inboxes. Parallel over nodes.
pub(crate) fn gossip(
    params: Res<RunParams>,
    mut clock: ResMut<Clock>,
    links: Res<Links>,
    statuses: Res<NodeStatuses>,
    mut subscriptions: ResMut<Subscriptions>,
    nodes: Query<(
        &mut View,
        &mut PolicyState,
        &mut GossipState,
        &mut ClusterView,
        &mut PeerInbox,
        &mut PeerOutbox,
        &mut NodeCounters,
    )>,
) {
    let (views, policy_states, states, clusters, inboxes, outboxes, counters) = columns(nodes);
    let (params, links, statuses, quantum) = (&*params, &*links, &*statuses, clock.quantum);
    let now_ns = quantum * params.ticks.quantum_ns;
    let resumes_ns = |node: u32| params.plan.node_resumes_ns(node, now_ns);
    let nodes = (
        views,
        policy_states,
        &mut *states,
        &mut *clusters,
        &mut *inboxes,
        &mut *outboxes,
        counters,
    );
    for_each_row(clock.parallelism.node_tasks(), nodes, |id, node| {
        let (id, (view, policy_state, state, cluster, inbox, outbox, counters)) = (id as u32, node);
        // The messages for a paused node wait in its inbox, as in a socket buffer.
        if resumes_ns(id).is_some() {
            return;
        }
        let context = &mut PeerContext {
            params,
            statuses,
            quantum,
            outbox,
            counters,
        };
        if statuses.is_up(id) {
            while let Some((from, payload)) = inbox.take(quantum) {
                match payload {
                    _ if links.is_blocked_between(from, id) => {}
                    Payload::Membership(message) => cluster.handle(from, &message, context),
                    Payload::Gossip(message) => {
                        state.receive(context, from, &message, view, policy_state);
                    }
                }
            }
            cluster.tick(context);
            state.tick(context, cluster, view, policy_state);
        } else {
            while inbox.take(quantum).is_some() {}
            // A node that is leaving still has to announce it.
            if statuses.is_running(id) {
                cluster.tick(context);
            }
        }
    });

    for (from, outbox) in (0..).zip(outboxes) {
        for Envelope {
            to,
            arrival,
            sequence,
            payload,
        } in outbox.envelopes.drain(..)
        {
            inboxes[to as usize]
                .pending
                .insert((arrival, from, sequence), payload);
        }
    }

    for cluster in &mut *clusters {
        cluster.subscribe(&mut subscriptions);
    }
    subscriptions.follow_members(params, statuses, clusters);

    let next_due = |node: usize| {
        let (inbox, state, cluster) = (&inboxes[node], &states[node], &clusters[node]);
        match resumes_ns(node as u32) {
            Some(at_ns) => params.ticks.quantum_from(at_ns),
            None => [inbox.next_due(), state.next_due(), cluster.next_due()]
                .map(|due| due.unwrap_or(NEVER))
                .into_iter()
                .fold(NEVER, u64::min),
        }
    };
    clock.gossip_at((0..inboxes.len()).map(next_due).fold(NEVER, u64::min));
}
