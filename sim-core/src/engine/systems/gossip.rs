//! The gossip system: nodes exchange view updates and membership messages.
//!
//! The protocols are in [`crate::node::gossip`] and [`crate::node::membership`]. A message is
//! processed on a later boundary than the one on which it was sent, so the order in which the nodes
//! run does not matter.

use super::prelude::*;
use crate::config::GossipConfig;
use crate::node::cluster::PeerContext;
use crate::node::gossip::GossipMessage;
use crate::node::peer_messages::{Envelope, Payload, Transmission};

/// Returns whether the nodes send each other messages, for gossip or for membership.
pub(crate) const fn is_needed(setup: &RunParams) -> bool {
    setup.has_peer_messages
}

/// Lets each node process the messages that have arrived and start a gossip round if one is due,
/// then routes the new messages to their inboxes. Parallel over nodes.
pub(crate) fn gossip(
    setup: Res<RunParams>,
    clock: Res<Clock>,
    links: Res<Links>,
    statuses: Res<NodeStatuses>,
    parallelism: Res<Parallelism>,
    mut next_due: ResMut<NextDue>,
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
    let nodes = columns(nodes);
    let next = exchange_messages(
        &setup,
        clock.quantum,
        &links,
        &statuses,
        &parallelism,
        nodes,
    );
    next_due.gossip_at(next);
}

/// The body of [`gossip`]. Returns the next quantum with a message, a round or a probe.
pub(crate) fn exchange_messages(
    setup: &RunParams,
    quantum: u64,
    links: &Links,
    statuses: &NodeStatuses,
    parallelism: &Parallelism,
    (views, policy_states, states, clusters, inboxes, outboxes, counters): (
        &mut [View],
        &mut [PolicyState],
        &mut [GossipState],
        &mut [ClusterView],
        &mut [PeerInbox],
        &mut [PeerOutbox],
        &mut [NodeCounters],
    ),
) -> u64 {
    let nodes = (
        views,
        policy_states,
        &mut *states,
        &mut *clusters,
        &mut *inboxes,
        &mut *outboxes,
        counters,
    );
    for_each_row(parallelism.node_tasks(), nodes, |id, node| {
        let (id, (view, policy_state, state, cluster, inbox, outbox, counters)) = (id as u32, node);
        let context = &mut PeerContext {
            setup,
            statuses,
            quantum,
            outbox,
            counters,
        };
        if statuses.is_up(id) {
            while let Some((from, payload)) = inbox.take(quantum) {
                if !links.is_blocked_between(from, id) {
                    receive(context, from, payload, view, policy_state, state, cluster);
                }
            }
            cluster.tick(context);
            start_exchanges(context, id, view, state, cluster);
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

    let arrivals = inboxes.iter().filter_map(PeerInbox::next_due);
    let rounds = states.iter().filter_map(|state| state.rounds.due);
    let probes = clusters.iter().filter_map(ClusterView::next_due);
    arrivals.chain(rounds).chain(probes).min().unwrap_or(NEVER)
}

/// Processes one message from the node `from`, and replies if the protocol requires it.
fn receive(
    context: &mut PeerContext<'_>,
    from: u32,
    payload: Payload,
    view: &mut View,
    policy_state: &mut PolicyState,
    state: &mut GossipState,
    cluster: &mut ClusterView,
) {
    match (payload, &context.setup.gossip) {
        (Payload::Membership(message), _) => cluster.handle(from, &message, context),
        (Payload::Gossip(message), Some(config)) => {
            let reply = state.receive(config, view, from, &message, |server, server_state| {
                policy_state.on_heartbeat(server, server_state);
            });
            if let Some(reply) = reply {
                send(context, config, from, reply);
            }
        }
        (Payload::Gossip(_), None) => {}
    }
}

/// Starts the exchanges that are due: a regular round, and the first pull of a node that has just
/// joined the cluster.
fn start_exchanges(
    context: &mut PeerContext<'_>,
    id: u32,
    view: &View,
    state: &mut GossipState,
    cluster: &mut ClusterView,
) {
    let PeerContext { setup, quantum, .. } = *context;
    let joined_through = cluster.take_first_contact();
    let Some(config) = &setup.gossip else { return };
    if let Some(peer) = joined_through {
        send(
            context,
            config,
            peer,
            state.pull_request(config, peer, &view.versions),
        );
    }
    if state.rounds.due == Some(quantum) {
        for peer in draw_peers(setup, config, id, cluster, state) {
            send(
                context,
                config,
                peer,
                state.start_exchange(config, peer, &view.versions),
            );
        }
        state.rounds.advance(setup, config, quantum);
    }
}

fn send(context: &mut PeerContext<'_>, config: &GossipConfig, to: u32, message: GossipMessage) {
    let PeerContext {
        setup,
        quantum,
        outbox,
        counters,
        ..
    } = context;
    let transmission = Transmission::new(message.bytes(), config.mtu_bytes.into(), config.loss);
    outbox.send(
        setup,
        counters,
        *quantum,
        to,
        Payload::Gossip(message),
        transmission,
    );
}

/// Draws the peers of `node` for one round: from the members that it believes to be alive, or from
/// all other nodes if the scenario has no membership protocol.
pub(crate) fn draw_peers(
    setup: &RunParams,
    config: &GossipConfig,
    node: u32,
    cluster: &ClusterView,
    state: &mut GossipState,
) -> Vec<u32> {
    let live = cluster.peers();
    let count = live.map_or(setup.nodes - 1, |live| live.len() as u32);
    let peer = |i: u32| live.map_or(i + u32::from(i >= node), |live| live[i as usize]);
    state
        .rounds
        .draw(count, config.fanout)
        .into_iter()
        .map(peer)
        .collect()
}
