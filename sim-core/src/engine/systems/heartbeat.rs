//! The heartbeat system: servers report their load and latency to the nodes.
//!
//! A heartbeat is sent on the first quantum boundary after it is due, and merged on the first
//! boundary after it arrives. Rounding therefore delays it by less than two quanta.

use super::prelude::*;
use crate::messages::load_signal::SignalTrigger;
use crate::model::result::ServerCondition;
use crate::server::heartbeats::{arrival_quantum, next_due_ns, quantum_after, send};
use crate::util::ids::ServerId;

/// Sends the heartbeats that are due, and hands those that arrive now to [`super::merge`].
/// Parallel over shards.
///
/// It writes to [`Servers`] because taking a snapshot brings a server up to date, and to
/// [`Responses`] because some policies get load signals along with heartbeats.
pub(crate) fn heartbeat(
    params: Res<RunParams>,
    mut clock: ResMut<Clock>,
    subscriptions: Res<Subscriptions>,
    shards: Query<(&mut Servers, &mut Responses, &mut Heartbeats)>,
) {
    let (servers, responses, heartbeats) = columns(shards);
    let (params, subscriptions, quantum) = (&*params, &*subscriptions, clock.quantum);
    let shards = (servers, responses, &mut *heartbeats);
    for_each_row(
        clock.parallelism.shard_tasks(),
        shards,
        |_, (servers, responses, heartbeats)| {
            send_from_shard(
                params,
                quantum,
                subscriptions,
                servers,
                responses,
                heartbeats,
            );
        },
    );
    for shard in heartbeats {
        clock.control_at(shard.due.next_due().unwrap_or(NEVER));
        clock.control_at(shard.to_all.pending.next_due().unwrap_or(NEVER));
        clock.control_at(shard.to_one.pending.next_due().unwrap_or(NEVER));
    }
}

/// Sends the heartbeats that are due in one shard, and schedules the next ones.
fn send_from_shard(
    params: &RunParams,
    quantum: u64,
    subscriptions: &Subscriptions,
    servers: &mut Servers,
    responses: &mut Responses,
    heartbeats: &mut Heartbeats,
) {
    let Heartbeats {
        due,
        absent,
        streams,
        faults,
        to_all,
        to_one,
    } = heartbeats;
    to_all.open(quantum, |heartbeat| {
        params.column_layout.position(heartbeat.server)
    });
    to_one.open(quantum, |&(node, _)| node);
    faults.advance(params, quantum, servers.first, servers.first + servers.len);

    let now_ns = quantum * params.ticks.quantum_ns;
    let sends_signals = params.needs.push_signals == Some(SignalTrigger::Heartbeats);
    // A heartbeat that reaches every node at the same time is stored once, not once per node.
    // Load signals are always addressed to one node.
    let is_broadcast = params.is_broadcast() && !sends_signals;
    let broadcast_delay_ns = params.server_node.constant_ns().filter(|_| is_broadcast);
    let broadcast_arrival = broadcast_delay_ns.map(|ns| arrival_quantum(params, quantum, ns));

    due.open(quantum);
    for position in 0..due.open_records().len() {
        let (index, due_ns) = due.open_records()[position];
        let id = ServerId(servers.first + index);
        let stream = &mut streams[index as usize];
        let snapshot = servers.snapshot(params, index, now_ns);
        if snapshot.up {
            // Without heartbeats this is a poll, which carries the load but no health information.
            if params.heartbeat.is_on {
                servers.last_heartbeat_quantum[index as usize] = quantum as u32;
            }
            let mut heartbeat = snapshot.to_heartbeat(id, quantum);
            let mut server_faults = faults.for_server(id);
            if let Some(server_faults) = &mut server_faults {
                heartbeat = server_faults.distort(heartbeat);
            }
            if let Some(arrival) = broadcast_arrival.filter(|_| server_faults.is_none()) {
                to_all.pending.push(arrival, heartbeat.arriving_in(arrival));
            } else {
                send(
                    params,
                    id,
                    subscriptions.of(id),
                    quantum,
                    stream,
                    server_faults,
                    |node, arrival| {
                        if params.heartbeat.is_on {
                            to_one
                                .pending
                                .push(arrival, (node, heartbeat.arriving_in(arrival)));
                        }
                        if sends_signals {
                            let (server, mut cx) =
                                servers.event_server_mut(params, index, now_ns, responses);
                            server.send_with_heartbeat(
                                &mut cx,
                                node,
                                arrival * params.ticks.quantum_ns,
                            );
                        }
                    },
                );
            }
            if params.needs.push_signals == Some(SignalTrigger::Idle) {
                let (server, mut cx) = servers.event_server_mut(params, index, now_ns, responses);
                server.after_change(&mut cx, None);
            }
        }
        let next_ns = next_due_ns(params, due_ns, stream);
        let next_quantum = quantum_after(params, next_ns, quantum);
        if servers.condition(index as usize) == ServerCondition::Absent {
            absent.insert(index, (next_ns, next_quantum));
        } else {
            due.push(next_quantum, (index, next_ns));
        }
    }
}
