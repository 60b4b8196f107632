//! The positions in a schedule at which a program can add systems.

use bevy_ecs::prelude::*;
use bevy_ecs::schedule::{LogLevel, ScheduleBuildSettings};

/// A position in a schedule. Each phase holds the system of the same name, or is empty. The phases
/// run in the order of the variants: first [`Phase::CONTROL`], then [`Phase::REQUESTS`].
///
/// [`Simulation::add_systems`](crate::Simulation::add_systems) adds systems after a phase.
#[derive(SystemSet, Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Phase {
    /// Servers crash, recover, slow down, join and leave.
    ServerFaults,
    /// Clients learn which server holds their session.
    Sessions,
    /// Nodes crash, recover, join and leave.
    NodeFaults,
    /// Servers send heartbeats, or respond to polls.
    Heartbeat,
    /// Nodes merge heartbeats into their views.
    Merge,
    /// A central registry pushes changes of status to the nodes.
    Registry,
    /// Nodes exchange view updates and membership messages.
    Gossip,
    /// Nodes learn the true state of the servers, in runs with an oracle view.
    Oracle,
    /// Nodes send health checks, and eject and readmit servers.
    Health,
    /// Time series and frames are recorded.
    Sampling,
    /// Requests are read from a trace.
    Trace,
    /// Servers admit and complete attempts.
    Completion,
    /// Clients send their retries, and requests for a node that is down go to another node.
    Failover,
    /// Nodes process responses and select a server for each request.
    Selection,
}

impl Phase {
    /// The phases that update what the nodes know, in order. They form a *control step*.
    pub const CONTROL: [Self; 10] = [
        Self::ServerFaults,
        Self::Sessions,
        Self::NodeFaults,
        Self::Heartbeat,
        Self::Merge,
        Self::Registry,
        Self::Gossip,
        Self::Oracle,
        Self::Health,
        Self::Sampling,
    ];

    /// The phases that move requests, in order. In a small fleet, the event loop replaces all of
    /// these phases except [`Phase::Trace`].
    pub const REQUESTS: [Self; 4] = [
        Self::Trace,
        Self::Completion,
        Self::Failover,
        Self::Selection,
    ];

    /// Returns the phases of both schedules, in order.
    pub(in crate::engine) fn all() -> impl Iterator<Item = Self> {
        Self::CONTROL.into_iter().chain(Self::REQUESTS)
    }
}

/// Creates an empty schedule for the engine's systems and added systems.
///
/// The schedule fails to build if two systems access the same data in conflicting ways and no order
/// is set between them, because the results would then depend on the order that Bevy happens to
/// choose.
pub(super) fn strict_schedule() -> Schedule {
    let mut schedule = Schedule::default();
    schedule.set_build_settings(ScheduleBuildSettings {
        ambiguity_detection: LogLevel::Error,
        ..ScheduleBuildSettings::default()
    });
    // No `Commands` are left to apply at the end: the engine uses none, and the commands of an
    // added system are applied right after that system.
    schedule.set_apply_final_deferred(false);
    schedule
}
