//! Service discovery: tells the nodes which servers join, drain, leave or return, in scenarios
//! without heartbeats.
//!
//! All nodes learn of a change at the same time, `discovery.delay` after it happens. Announcements
//! have the form of heartbeats but carry no load. If the server list is a static file, there are no
//! announcements.

use crate::config::fault_schedule::{CrashMode, Planned, ServerChange};
use crate::config::setup::RunParams;
use crate::messages::{Heartbeat, Lifecycle};
use crate::util::ids::ServerId;

/// Returns the changes that service discovery observes, and its delay in quanta.
fn observed_changes(setup: &RunParams) -> (&[Planned<ServerChange>], u64) {
    match setup.health.discovery.delay_ns {
        Some(delay_ns) if !setup.heartbeat.is_on => {
            (&setup.plan.servers, setup.ticks.quantum_from(delay_ns))
        }
        _ => (&[], 0),
    }
}

/// Returns the lifecycle state to announce for a change, or `None` if it is not announced.
fn announced_lifecycle(setup: &RunParams, change: ServerChange) -> Option<Lifecycle> {
    match change {
        ServerChange::Crash(CrashMode::Exit) if setup.health.discovery.reports_crashes => {
            Some(Lifecycle::Draining)
        }
        ServerChange::Recover if setup.health.discovery.reports_crashes => Some(Lifecycle::Serving),
        ServerChange::Join | ServerChange::Resume | ServerChange::Open => Some(Lifecycle::Serving),
        ServerChange::Drain => Some(Lifecycle::Draining),
        ServerChange::Leave => Some(Lifecycle::Leaving),
        _ => None,
    }
}

/// Returns one announcement for each server that a change affects.
fn announcements_for(setup: &RunParams, planned: &Planned<ServerChange>) -> Vec<Heartbeat> {
    let Some(lifecycle) = announced_lifecycle(setup, planned.change) else {
        return Vec::new();
    };
    let version = planned.quantum.max(1) as u32;
    let heartbeat = |server| Heartbeat {
        server,
        version,
        sent_quantum: version,
        capacity: setup.assumed_capacities[server as usize],
        lifecycle,
        ..Heartbeat::default()
    };
    (planned.first..planned.end).map(heartbeat).collect()
}

/// Returns the announcements that reach the nodes in `quantum`, newest first.
pub(crate) fn announcements(setup: &RunParams, quantum: u64) -> Vec<Heartbeat> {
    let (changes, delay) = observed_changes(setup);
    if changes.is_empty() {
        return Vec::new();
    }
    let until = |quantum| changes.partition_point(|planned| planned.quantum + delay < quantum);
    let due = changes[until(quantum)..until(quantum + 1)].iter().rev();
    due.flat_map(|planned| announcements_for(setup, planned))
        .collect()
}

/// Returns the first quantum after `quantum` in which a change reaches the nodes.
pub(crate) fn next_due(setup: &RunParams, quantum: u64) -> Option<u64> {
    let (changes, delay) = observed_changes(setup);
    changes
        .iter()
        .map(|planned| planned.quantum + delay)
        .find(|&due| due > quantum)
}

/// Returns the initial server list of a node that starts in `quantum`: the latest announcement of
/// each server. The list is empty if the servers send heartbeats.
pub(crate) fn initial_list(setup: &RunParams, quantum: u64) -> Vec<Heartbeat> {
    if setup.heartbeat.is_on {
        return Vec::new();
    }
    let configured = Planned {
        quantum: 0,
        first: 0,
        end: setup.initial_servers,
        change: ServerChange::Join,
    };
    let (changes, delay) = observed_changes(setup);
    let past = changes
        .iter()
        .take_while(|planned| planned.quantum + delay < quantum);
    let announcements = [&configured]
        .into_iter()
        .chain(past)
        .flat_map(|planned| announcements_for(setup, planned));
    let mut newest = vec![None; setup.servers as usize];
    announcements
        .for_each(|heartbeat| newest[ServerId(heartbeat.server).index()] = Some(heartbeat));
    newest.into_iter().flatten().collect()
}
