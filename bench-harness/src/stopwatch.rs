//! Measures the wall time that a running simulation spends in its core systems.
//!
//! Extra systems read the clock before and after each of them. A third reading measures what the
//! readings themselves cost, which is subtracted. Bevy's cost of calling the system is included.

#![expect(
    clippy::disallowed_types,
    reason = "speed is measured against the wall clock"
)]

use std::time::{Duration, Instant};

use sim_core::engine::prelude::*;

/// A system of the engine that can be timed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoreSystem {
    /// Servers send heartbeats.
    Heartbeat,
    /// Nodes merge heartbeats into their views.
    Merge,
    /// Nodes exchange and merge view updates and membership messages.
    Gossip,
    /// Servers admit and complete attempts.
    Completion,
    /// Nodes process responses and select servers.
    Selection,
}

impl CoreSystem {
    /// All core systems, in the order in which they run.
    pub const ALL: [Self; 5] = [
        Self::Heartbeat,
        Self::Merge,
        Self::Gossip,
        Self::Completion,
        Self::Selection,
    ];

    /// Returns the phase before the system, and the phase of the system.
    fn phases(self) -> (Phase, Phase) {
        let phase = match self {
            Self::Heartbeat => Phase::Heartbeat,
            Self::Merge => Phase::Merge,
            Self::Gossip => Phase::Gossip,
            Self::Completion => Phase::Completion,
            Self::Selection => Phase::Selection,
        };
        let mut pairs = Phase::CONTROL.windows(2).chain(Phase::REQUESTS.windows(2));
        let pair = pairs.find(|pair| pair[1] == phase);
        (pair.expect("no core system starts a schedule")[0], phase)
    }
}

#[derive(Resource)]
struct Stopwatch {
    last_reading: Instant,
    /// The time between the last two readings that had no system between them.
    overhead: Duration,
    /// The time in each [`CoreSystem`].
    totals: [Duration; CoreSystem::ALL.len()],
}

impl Stopwatch {
    /// Returns the time since the last call.
    fn lap(&mut self) -> Duration {
        let previous = std::mem::replace(&mut self.last_reading, Instant::now());
        self.last_reading - previous
    }
}

/// Starts to time `systems`, which must be in the order of [`CoreSystem::ALL`]. No result changes.
/// With `Completion` or `Selection`, a small fleet runs in batches instead of the event loop.
///
/// # Panics
/// The simulation has already advanced.
pub fn attach(simulation: &mut Simulation, systems: &[CoreSystem]) {
    simulation.world_mut().insert_resource(Stopwatch {
        last_reading: Instant::now(),
        overhead: Duration::ZERO,
        totals: Default::default(),
    });
    for &system in systems {
        let (previous, phase) = system.phases();
        simulation
            .add_systems(previous, |mut stopwatch: ResMut<Stopwatch>| {
                stopwatch.lap();
            })
            .add_systems(previous, |mut stopwatch: ResMut<Stopwatch>| {
                stopwatch.overhead = stopwatch.lap();
            })
            .add_systems(phase, move |mut stopwatch: ResMut<Stopwatch>| {
                let time = stopwatch.lap().saturating_sub(stopwatch.overhead);
                stopwatch.totals[system as usize] += time;
            });
    }
}

/// Returns the time spent in `system` since [`attach`].
pub fn read(simulation: &Simulation, system: CoreSystem) -> Duration {
    simulation.world().resource::<Stopwatch>().totals[system as usize]
}
