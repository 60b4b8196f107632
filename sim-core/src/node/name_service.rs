//! Service discovery: tells the nodes which servers join, drain, leave or return, in scenarios
//! without heartbeats.
//!
//! All nodes learn of a change at the same time, `discovery.delay` after it happens. Announcements
//! have the form of heartbeats but carry no load. If the server list is a static file, there are no
//! announcements.

use crate::base::ids::ServerId;
use crate::config::fault_schedule::{Change, End, Planned};
use crate::config::setup::Setup;
use crate::messages::{Report, Stage};

/// Returns the changes that service discovery observes, and its delay in quanta.
fn observed_changes(setup: &Setup) -> (&[Planned<Change>], u64) {
    match setup.health.discovery.delay_ns {
        Some(delay_ns) if !setup.heartbeat.is_on => {
            (&setup.plan.servers, setup.ticks.quantum_from(delay_ns))
        }
        _ => (&[], 0),
    }
}

/// Returns the lifecycle state to announce for a change, or `None` if it is not announced.
fn stage(setup: &Setup, change: Change) -> Option<Stage> {
    match change {
        Change::Crash(End::Refusing) if setup.health.discovery.tells_crashes => {
            Some(Stage::Draining)
        }
        Change::Recover if setup.health.discovery.tells_crashes => Some(Stage::Serving),
        Change::Join | Change::Resume | Change::Open => Some(Stage::Serving),
        Change::Drain => Some(Stage::Draining),
        Change::Leave => Some(Stage::Leaving),
        _ => None,
    }
}

/// Returns one announcement for each server that a change affects.
fn reports(setup: &Setup, planned: &Planned<Change>) -> Vec<Report> {
    let Some(stage) = stage(setup, planned.change) else {
        return Vec::new();
    };
    let version = planned.quantum.max(1) as u32;
    let heartbeat = |server| Report {
        server,
        version,
        sent_quantum: version,
        capacity: setup.limits[server as usize],
        stage,
        ..Report::default()
    };
    (planned.first..planned.end).map(heartbeat).collect()
}

/// Returns the announcements that reach the nodes in `quantum`, newest first.
pub fn announced(setup: &Setup, quantum: u64) -> Vec<Report> {
    let (changes, delay) = observed_changes(setup);
    if changes.is_empty() {
        return Vec::new();
    }
    let until = |quantum| changes.partition_point(|planned| planned.quantum + delay < quantum);
    let due = changes[until(quantum)..until(quantum + 1)].iter().rev();
    due.flat_map(|planned| reports(setup, planned)).collect()
}

/// Returns the first quantum after `quantum` in which a change reaches the nodes.
pub fn next_due(setup: &Setup, quantum: u64) -> Option<u64> {
    let (changes, delay) = observed_changes(setup);
    changes
        .iter()
        .map(|planned| planned.quantum + delay)
        .find(|&due| due > quantum)
}

/// Returns the initial server list of a node that starts in `quantum`: the latest announcement of
/// each server. The list is empty if the servers send heartbeats.
pub fn known(setup: &Setup, quantum: u64) -> Vec<Report> {
    if setup.heartbeat.is_on {
        return Vec::new();
    }
    let configured = Planned {
        quantum: 0,
        first: 0,
        end: setup.configured,
        change: Change::Join,
    };
    let (changes, delay) = observed_changes(setup);
    let past = changes
        .iter()
        .take_while(|planned| planned.quantum + delay < quantum);
    let announcements = [&configured]
        .into_iter()
        .chain(past)
        .flat_map(|planned| reports(setup, planned));
    let mut newest = vec![None; setup.servers as usize];
    announcements
        .for_each(|heartbeat| newest[ServerId(heartbeat.server).index()] = Some(heartbeat));
    newest.into_iter().flatten().collect()
}
