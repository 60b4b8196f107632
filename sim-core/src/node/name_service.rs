//! What load balancers are told of servers where these send no heartbeats: which were added, drain, leave or are back.
//!
//! A name service tells all load balancers at the same time, `discovery.delay` after the change. It knows no load. Where the list
//! of servers is a file, nobody tells them.

use crate::base::ids::ServerId;
use crate::config::fault_schedule::{Change, End, Planned};
use crate::config::setup::Setup;
use crate::messages::{Report, Stage};

/// The changes that load balancers are told of, and how many quanta later.
fn told(setup: &Setup) -> (&[Planned<Change>], u64) {
    match setup.health.discovery.delay_ns {
        Some(delay_ns) if !setup.heartbeat.is_on => {
            (&setup.plan.servers, setup.ticks.quantum_from(delay_ns))
        }
        _ => (&[], 0),
    }
}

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

fn reports(setup: &Setup, planned: &Planned<Change>) -> Vec<Report> {
    let Some(stage) = stage(setup, planned.change) else {
        return Vec::new();
    };
    let version = planned.quantum.max(1) as u32;
    let report = |server| Report {
        server,
        version,
        sent_quantum: version,
        capacity: setup.limits[server as usize],
        stage,
        ..Report::default()
    };
    (planned.first..planned.end).map(report).collect()
}

/// What is told in this quantum, the newest first.
pub fn announced(setup: &Setup, quantum: u64) -> Vec<Report> {
    let (changes, delay) = told(setup);
    if changes.is_empty() {
        return Vec::new();
    }
    let until = |quantum| changes.partition_point(|planned| planned.quantum + delay < quantum);
    let told = changes[until(quantum)..until(quantum + 1)].iter().rev();
    told.flat_map(|planned| reports(setup, planned)).collect()
}

/// When something is told next after `quantum`.
pub fn next_due(setup: &Setup, quantum: u64) -> Option<u64> {
    let (changes, delay) = told(setup);
    changes
        .iter()
        .map(|planned| planned.quantum + delay)
        .find(|&told| told > quantum)
}

/// What a load balancer is told that starts now: each server in its newest state.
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
    let (changes, delay) = told(setup);
    let told = changes
        .iter()
        .take_while(|planned| planned.quantum + delay < quantum);
    let told = [&configured]
        .into_iter()
        .chain(told)
        .flat_map(|planned| reports(setup, planned));
    let mut newest = vec![None; setup.servers as usize];
    told.for_each(|report| newest[ServerId(report.server).index()] = Some(report));
    newest.into_iter().flatten().collect()
}
