//! Runs the systems of one schedule in order, and skips those that have no work.
//!
//! Bevy needs 400 to 1,200 instructions to fetch the parameters of a system, which is more than most systems
//! do in a step of a small fleet. A run condition would not help, because Bevy fetches its parameters too.
//! The engine therefore keeps its systems in a list, and builds a Bevy [`Schedule`] from the list only if a
//! program adds systems of its own.

use bevy_ecs::prelude::*;
use bevy_ecs::system::ScheduleSystem;

use super::phase::{Phase, strict_schedule};
use crate::engine::resources::DueWork;

/// A system of the engine.
struct Entry {
    phase: Phase,
    /// The system runs if any of this work is due.
    work: DueWork,
    system: ScheduleSystem,
}

/// The systems of one schedule, in the order in which they run.
#[derive(Default)]
pub(in crate::engine) struct SystemList {
    entries: Vec<Entry>,
    /// Holds all systems instead of `entries`, once a program has added systems.
    extended: Option<Schedule>,
}

impl SystemList {
    /// Appends a `system` that runs in `phase`, if any of `work` is due.
    pub(super) fn with<M>(
        mut self,
        phase: Phase,
        work: DueWork,
        system: impl IntoSystem<(), (), M>,
    ) -> Self {
        self.entries.push(Entry {
            phase,
            work,
            system: Box::new(IntoSystem::into_system(system)),
        });
        self
    }

    /// Like [`Self::with`], but leaves the system out unless it `is_needed`.
    pub(super) fn with_if<M>(
        self,
        is_needed: bool,
        phase: Phase,
        work: DueWork,
        system: impl IntoSystem<(), (), M>,
    ) -> Self {
        if is_needed {
            self.with(phase, work, system)
        } else {
            self
        }
    }

    /// Prepares the systems to run on `world`.
    pub(super) fn initialize(mut self, world: &mut World) -> Self {
        for entry in &mut self.entries {
            entry.system.initialize(world);
        }
        self
    }

    /// Returns the systems as a Bevy schedule, to which more can be added. From then on, [`Self::run`]
    /// skips no system.
    pub(in crate::engine) fn extend(&mut self) -> &mut Schedule {
        self.extended.get_or_insert_with(|| {
            let systems = self.entries.drain(..);
            let chain = systems
                .map(|entry| entry.system.in_set(entry.phase))
                .reduce(|earlier, next| (earlier, next).chain());
            let mut schedule = strict_schedule();
            schedule.add_systems(chain.expect("a schedule has at least one system"));
            schedule
        })
    }

    /// Runs the systems whose work is `due`. After each system, `find_due` returns the work that is due then,
    /// because a system can add work for later systems. Returns the work that is due at the end.
    #[inline]
    pub(super) fn run(
        &mut self,
        world: &mut World,
        mut due: DueWork,
        mut find_due: impl FnMut(&World) -> DueWork,
    ) -> DueWork {
        if let Some(schedule) = &mut self.extended {
            schedule.run(world);
            return find_due(world);
        }

        for entry in &mut self.entries {
            if due.has(entry.work) {
                let outcome = entry.system.run_without_applying_deferred((), world);
                outcome.expect("the world has all resources");
                due = find_due(world);
            }
        }
        due
    }
}
