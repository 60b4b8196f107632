//! Servers send heartbeats.
//!
//! A heartbeat is sent on the first quantum boundary after it is due, and merged on the first one after it arrives: less
//! than two quanta late.

use super::state::{Run, Shard, Tick};
use crate::base::ids::ServerId;
use crate::config::setup::Setup;
use crate::messages::load_signal::Notice;
use crate::model::result::Condition;
use crate::server::heartbeats::{Heartbeats, arrival_quantum, next_due_ns, quantum_after, send};

pub fn run(tick: &mut Tick<'_>, quantum: u64) -> u64 {
    let Run { setup, clock, .. } = &*tick.run;
    tick.shards.for_each(clock.parallel, &|_, shard| beat(setup, quantum, shard));
    let next = tick.shards.heartbeats.iter().map(|Heartbeats { due, to_all, to_one, .. }| {
        let first = |due: Option<u64>| due.unwrap_or(u64::MAX);
        first(due.next_due())
            .min(first(to_all.pending.next_due()))
            .min(first(to_one.pending.next_due()))
    });
    next.fold(u64::MAX, u64::min)
}

fn beat(setup: &Setup, quantum: u64, shard: Shard<'_>) {
    let Shard { servers, responses, heartbeats } = shard;
    let Heartbeats { due, absent, streams, misreports, to_all, to_one } = heartbeats;
    to_all.open(quantum, |report| setup.places.of(report.server));
    to_one.open(quantum, |&(node, _)| node);
    misreports.advance(setup, quantum, servers.first, servers.first + servers.len);
    let has_signals = setup.needs.notes == Some(Notice::Heartbeats);
    let now_ns = quantum * setup.ticks.quantum_ns;
    // Signals go to one load balancer after the other.
    let is_broadcast = setup.is_broadcast() && !has_signals;
    let delay_ns = setup.server_node.constant_ns().filter(|_| is_broadcast);
    let common_arrival = delay_ns.map(|delay_ns| arrival_quantum(setup, quantum, delay_ns));
    due.open(quantum);
    for place in 0..due.present().len() {
        let (server, due_ns) = due.present()[place];
        let id = ServerId(servers.first + server);
        let stream = &mut streams[server as usize];
        let snapshot = servers.snapshot(setup, server, now_ns);
        if snapshot.up {
            // A poll tells of load, not of health.
            if setup.heartbeat.is_on {
                servers.reported[server as usize] = quantum as u32;
            }
            let mut report = snapshot.report(id, quantum);
            let mut misreport = misreports.of(id);
            if let Some(misreport) = &mut misreport {
                report = misreport.distort(report);
            }
            if let Some(arrival) = common_arrival.filter(|_| misreport.is_none()) {
                to_all.pending.push(arrival, report);
            } else {
                send(setup, id, quantum, stream, misreport, |node, arrival| {
                    if setup.heartbeat.is_on {
                        to_one.pending.push(arrival, (node, report));
                    }
                    if has_signals {
                        let (server, mut cx) = servers.event(setup, server, now_ns, responses);
                        server.tell_with_heartbeat(&mut cx, node, arrival * setup.ticks.quantum_ns);
                    }
                });
            }
            if setup.needs.notes == Some(Notice::Idle) {
                let (server, mut cx) = servers.event(setup, server, now_ns, responses);
                server.settle(&mut cx, None);
            }
        }
        let next_ns = next_due_ns(setup, due_ns, stream);
        let next = quantum_after(setup, next_ns, quantum);
        if servers.condition(server as usize) == Condition::Absent {
            absent.insert(server, (next_ns, next));
        } else {
            due.push(next, (server, next_ns));
        }
    }
}
