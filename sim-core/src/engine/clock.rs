//! The clock: decides which tick comes next, and which systems have work in that tick.

use std::ops::BitOrAssign;

use bevy_ecs::prelude::Resource;

use super::components::{NextWakeup, View};
use super::parallelism::Parallelism;
use crate::params::RunParams;
use crate::policy::view::FailureCutoff;
use crate::util::time::Nanos;

/// The tick or quantum that is reported when nothing is pending.
pub(crate) const NEVER: u64 = u64::MAX;

/// A set of kinds of work. A system runs only in the ticks in which its kind of work is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DueWork(u16);

impl DueWork {
    /// No work.
    pub(crate) const NONE: Self = Self(0);
    /// Rare work, such as a fault, for which a system has called [`Clock::control_at`].
    pub(crate) const RARE: Self = Self(1);
    /// Heartbeats are sent, or their time in transit ends.
    pub(crate) const HEARTBEATS: Self = Self(1 << 1);
    /// Heartbeats have arrived in this step.
    pub(crate) const ARRIVALS: Self = Self(1 << 2);
    /// A node has a message from a peer, a gossip round or a membership timer.
    pub(crate) const GOSSIP: Self = Self(1 << 3);
    /// A node's health monitor has a timer, a result or a changed view.
    pub(crate) const HEALTH: Self = Self(1 << 4);
    /// An interval of the herding measurement has ended.
    pub(crate) const HERDING: Self = Self(1 << 5);
    /// Another measurement is due.
    pub(crate) const SAMPLING: Self = Self(1 << 6);
    /// All the work above. A tick with any of this work is a control step.
    pub(crate) const CONTROL: Self = Self((1 << 7) - 1);
    /// The next requests must be read from the trace.
    pub(crate) const TRACE: Self = Self(1 << 7);
    /// A server or a node may have a request event.
    pub(crate) const REQUESTS: Self = Self(1 << 8);
    /// All kinds of work.
    pub(crate) const ALL: Self = Self((1 << 9) - 1);
    /// The work that makes a step too costly for
    /// [`take_cheap_steps`](super::systems::event_loop::cheap_steps::take_cheap_steps).
    pub(crate) const COSTLY: Self = Self(
        Self::ALL.0
            & !(Self::HEARTBEATS.0
                | Self::ARRIVALS.0
                | Self::GOSSIP.0
                | Self::HERDING.0
                | Self::REQUESTS.0),
    );

    /// Returns whether this set contains any of `work`.
    pub(crate) const fn has(self, work: Self) -> bool {
        self.0 & work.0 != 0
    }
}

impl BitOrAssign for DueWork {
    fn bitor_assign(&mut self, other: Self) {
        self.0 |= other.0;
    }
}

/// The tick to which the clock has advanced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextTick {
    /// The start of the tick.
    pub(crate) start_ns: Nanos,
    /// The work that is due at the start of the tick. Its systems can add more.
    pub(crate) work: DueWork,
    /// Whether the run has ended.
    pub(crate) is_finished: bool,
}

/// The quantum in which each kind of work is due next, or [`NEVER`].
#[derive(Clone, Copy, Debug)]
struct DueQuanta {
    // This work is done on time.
    all: u64,
    heartbeats: u64,
    gossip: u64,
    health: u64,
    trace: u64,
    // This work is routine.
    load_reports: u64,
    sampling: u64,
    herding: u64,
}

impl DueQuanta {
    const NEVER: Self = Self {
        all: NEVER,
        heartbeats: NEVER,
        gossip: NEVER,
        health: NEVER,
        trace: NEVER,
        load_reports: NEVER,
        sampling: NEVER,
        herding: NEVER,
    };

    /// Returns the first quantum with work that must be done on time.
    fn first_on_time(&self) -> u64 {
        let messages = self.heartbeats.min(self.gossip);
        self.all.min(messages).min(self.health).min(self.trace)
    }

    /// Returns the first quantum with routine work that must be done before any later step.
    fn first_routine(&self) -> u64 {
        self.load_reports.min(self.sampling)
    }

    /// Returns the work that is due by `quantum`, and forgets its times. Its systems report new times
    /// when they run.
    #[inline]
    fn take(&mut self, quantum: u64) -> DueWork {
        let mut due = DueWork::NONE;
        let mut take = |next: &mut u64, work: DueWork| {
            if *next <= quantum {
                *next = NEVER;
                due |= work;
            }
        };
        take(&mut self.all, DueWork::ALL);
        take(&mut self.heartbeats, DueWork::HEARTBEATS);
        take(&mut self.gossip, DueWork::GOSSIP);
        take(&mut self.health, DueWork::HEALTH);
        take(&mut self.trace, DueWork::TRACE);
        take(&mut self.load_reports, DueWork::HEARTBEATS);
        take(&mut self.sampling, DueWork::SAMPLING);
        take(&mut self.herding, DueWork::HERDING);
        due
    }
}

/// The current tick, how many tasks it runs in, and when each system must run again.
///
/// A *tick* is the time step of the simulation, and is no longer than the shortest network delay. A
/// *quantum* is a whole number of ticks, and its first tick is called a *boundary*. The control
/// schedule runs only on boundaries.
///
/// Each system reports when it next has work to do. The clock jumps to the earliest of these times,
/// and only the systems that have work then run. The cost of a run therefore depends on its number of
/// events, not on its duration.
///
/// *Routine* work, such as periodic heartbeats, recurs whether or not anything happens. The clock
/// defers routine work to the last boundary before the next event, where all of it is done in one
/// step. However, after a control step for other work, such as a fault, routine work runs on time
/// until the fleet has *settled*. A fleet has settled once every server has been heard from and no
/// node has changed the status of a server in the meantime.
#[derive(Resource, Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Clock {
    /// The number of the current tick, from 0.
    pub(crate) tick: u64,
    /// The tick to whose start `completion` has run the servers.
    servers_reached_tick: u64,
    /// The number of the quantum that contains the current tick, from 0.
    pub(crate) quantum: u64,
    /// Whether the current tick is the first of its quantum.
    pub(crate) is_boundary: bool,
    /// Which heartbeats are recent enough to count in the current quantum.
    pub(crate) failure_cutoff: FailureCutoff,
    /// The oldest quantum whose heartbeats still counted when this control step became due. A server
    /// that a node last heard from earlier has been silent.
    pub(crate) cutoff_quantum: u32,
    /// Whether heartbeats have been deferred to this control step.
    pub(crate) has_late_heartbeats: bool,
    /// How many tasks the systems split the current tick into.
    pub(crate) parallelism: Parallelism,
    /// The length of a tick. With the event loop, the tick length in [`RunParams`] can differ,
    /// because it is set to the length of one slot of the timing wheels.
    pub(crate) tick_ns: Nanos,
    ticks_per_quantum: u64,
    /// Time 0 of the scenario on the engine's clock.
    pub(crate) lead_in_ns: Nanos,
    /// The work of the current tick.
    due: DueWork,
    /// The work that needs no step of its own, and is done in the next control step.
    next_step_work: DueWork,
    next_quanta: DueQuanta,
    next_requests_tick: u64,
    /// Whether every control step runs all systems, because one of them observes the others.
    runs_all_systems: bool,
    /// For how many quanta heartbeats stay on time after a change, or `None` if they always do.
    settling_quanta: Option<u64>,
    /// The quantum from which the fleet counts as settled. Routine work that is due earlier is not
    /// deferred.
    settled_quantum: u64,
    /// Whether requests wait at any node. Every change of a view can then let a request proceed, so no routine work
    /// is deferred, and the request schedule runs after each control step.
    pub(crate) has_waiting_requests: bool,
    /// Whether the measurement window is over, so that any request event can end the run.
    is_draining: bool,
    /// How often the clock has advanced.
    #[cfg(test)]
    pub(crate) jumps: u32,
    /// The most time by which [`Self::now_ns`] has advanced at once.
    #[cfg(test)]
    pub(crate) longest_jump_ns: Nanos,
}

impl Clock {
    /// Creates the clock at tick 0, in which all systems run.
    pub(crate) fn new(
        params: &RunParams,
        parallelism: Parallelism,
        settling_quanta: Option<u64>,
    ) -> Self {
        let failure_cutoff = FailureCutoff::on_boundary(&params.context, 0);
        Self {
            tick: 0,
            servers_reached_tick: 0,
            quantum: 0,
            is_boundary: true,
            failure_cutoff,
            cutoff_quantum: failure_cutoff.quantum_at(0),
            has_late_heartbeats: false,
            parallelism,
            tick_ns: params.context.ticks.tick_ns,
            ticks_per_quantum: params.context.ticks.quantum_ns / params.context.ticks.tick_ns,
            lead_in_ns: params.context.lead_in_ns,
            due: DueWork::ALL,
            next_step_work: DueWork::NONE,
            next_quanta: DueQuanta::NEVER,
            next_requests_tick: NEVER,
            // An animation shows single messages.
            runs_all_systems: params.attempts_per_message.is_some(),
            settling_quanta,
            settled_quantum: settling_quanta.unwrap_or(0),
            has_waiting_requests: false,
            is_draining: false,
            #[cfg(test)]
            jumps: 0,
            #[cfg(test)]
            longest_jump_ns: 0,
        }
    }

    /// Returns the simulated time in nanoseconds: the start of the current tick. It is 0 until the scenario's
    /// `lead_in` is over.
    pub const fn now_ns(&self) -> Nanos {
        self.engine_ns().saturating_sub(self.lead_in_ns)
    }

    /// Returns the start of the current tick on the engine's clock, which also counts the lead-in.
    pub(crate) const fn engine_ns(&self) -> Nanos {
        self.tick * self.tick_ns
    }

    /// Records that the servers have run to the end of the current tick.
    #[inline]
    pub(crate) const fn record_servers_finished_tick(&mut self) {
        self.servers_reached_tick = self.tick + 1;
    }

    /// Returns the time up to which the servers have run.
    pub(crate) fn servers_now_ns(&self) -> Nanos {
        self.tick.max(self.servers_reached_tick) * self.tick_ns
    }

    /// Returns the length of a quantum.
    pub(crate) const fn quantum_ns(&self) -> Nanos {
        self.ticks_per_quantum * self.tick_ns
    }

    /// Returns the first quantum that starts after `at_ns`.
    pub(crate) const fn quantum_after(&self, at_ns: Nanos) -> u64 {
        at_ns / self.quantum_ns() + 1
    }

    /// Makes every control step run all systems, and keeps all heartbeats on time.
    pub(crate) const fn run_all_systems(&mut self) {
        self.runs_all_systems = true;
        self.settling_quanta = None;
    }

    /// Makes all systems run at the start of `quantum`, or earlier. This is always correct, and the
    /// methods for one kind of work only save time.
    pub(crate) fn control_at(&mut self, quantum: u64) {
        self.next_quanta.all = self.next_quanta.all.min(quantum);
    }

    /// Makes all systems run at the start of the next quantum.
    pub(crate) fn control_at_next_boundary(&mut self) {
        self.control_at(self.quantum + 1);
    }

    /// Makes [`DueWork::HEARTBEATS`] due in `quantum`, without deferring it.
    pub(crate) fn heartbeats_at(&mut self, quantum: u64) {
        self.next_quanta.heartbeats = self.next_quanta.heartbeats.min(quantum);
    }

    /// Makes [`DueWork::HEARTBEATS`] due in `quantum`, as routine work if this run allows that.
    pub(crate) fn load_reports_at(&mut self, quantum: u64) {
        if self.settling_quanta.is_some() {
            self.next_quanta.load_reports = self.next_quanta.load_reports.min(quantum);
        } else {
            self.heartbeats_at(quantum);
        }
    }

    /// Makes [`DueWork::GOSSIP`] due in `quantum`.
    pub(crate) fn gossip_at(&mut self, quantum: u64) {
        self.next_quanta.gossip = self.next_quanta.gossip.min(quantum);
    }

    /// Makes [`DueWork::HEALTH`] due in `quantum`.
    pub(crate) fn health_at(&mut self, quantum: u64) {
        self.next_quanta.health = self.next_quanta.health.min(quantum);
    }

    /// Makes [`DueWork::SAMPLING`] due in `quantum`, as routine work.
    pub(crate) fn sampling_at(&mut self, quantum: u64) {
        self.next_quanta.sampling = self.next_quanta.sampling.min(quantum);
    }

    /// Makes [`DueWork::HERDING`] due in `quantum`, as routine work. It counts only attempts, so it
    /// can also be deferred in a fleet that has not settled, and can share a step with messages.
    pub(crate) fn herding_at(&mut self, quantum: u64) {
        self.next_quanta.herding = self.next_quanta.herding.min(quantum);
    }

    /// Makes [`DueWork::TRACE`] due at the start of the quantum that contains `at_ns`.
    pub(crate) fn trace_before(&mut self, at_ns: Nanos) {
        self.next_quanta.trace = self.next_quanta.trace.min(at_ns / self.quantum_ns());
    }

    /// Makes [`DueWork::REQUESTS`] due in `tick`.
    pub(crate) fn requests_at(&mut self, tick: u64) {
        self.next_requests_tick = self.next_requests_tick.min(tick);
    }

    /// Makes [`DueWork::REQUESTS`] due at the start of the quantum that contains `at_ns`.
    pub(crate) fn requests_before(&mut self, at_ns: Nanos) {
        self.requests_at(at_ns / self.quantum_ns() * self.ticks_per_quantum);
    }

    /// Forgets when [`DueWork::REQUESTS`] is due, because its systems are about to report a new time.
    pub(crate) const fn forget_requests(&mut self) {
        self.next_requests_tick = NEVER;
    }

    /// Makes `work` due in the current tick, for the systems that come after the caller.
    pub(crate) fn add_work(&mut self, work: DueWork) {
        self.due |= work;
    }

    /// Makes `work` due in the next control step, whenever that is.
    pub(crate) fn add_work_to_next_step(&mut self, work: DueWork) {
        self.next_step_work |= work;
    }

    /// Makes [`DueWork::HEALTH`] due in the current step if any of `views` has logged a change. Each
    /// system that edits views must call this method, unless its work is [`DueWork::RARE`].
    #[inline]
    pub(crate) fn note_view_updates(&mut self, views: &[View]) {
        if views.iter().any(View::has_updates) {
            self.add_work(DueWork::HEALTH);
        }
    }

    /// Stops deferring routine work until the fleet has settled again.
    pub(crate) fn unsettle(&mut self) {
        self.settled_quantum = self.quantum + self.settling_quanta.unwrap_or(0);
    }

    /// Updates [`Self::has_waiting_requests`] from the `wakeups` of all nodes.
    #[inline]
    pub(crate) fn note_waiting_requests(&mut self, wakeups: &[NextWakeup]) {
        self.has_waiting_requests = wakeups.iter().any(|wakeup| wakeup.has_waiting_requests);
    }

    /// Returns the work of the current tick, including the work that its systems have added so far.
    pub(crate) const fn due_work(&self) -> DueWork {
        self.due
    }

    /// Returns whether `work` is due in the current tick, and removes it, because the caller does it.
    pub(crate) const fn take_work(&mut self, work: DueWork) -> bool {
        let is_due = self.due.has(work);
        self.due.0 &= !work.0;
        is_due
    }

    /// Returns whether a request event comes before any other work.
    pub(crate) fn are_requests_next(&self) -> bool {
        self.next_requests_tick < self.next_due_tick()
    }

    /// Returns the time before which only request events are due, and the run cannot end.
    pub(crate) fn next_due_ns(&self) -> Nanos {
        self.next_due_tick().saturating_mul(self.tick_ns)
    }

    fn next_due_tick(&self) -> u64 {
        let next = &self.next_quanta;
        let quantum = if self.is_draining {
            self.quantum + 1
        } else {
            let routine = next.first_routine().min(next.herding);
            next.first_on_time().min(routine)
        };
        self.future_tick_of(quantum)
    }

    /// Returns the first tick of `quantum`, or the tick after the current one if that is later.
    fn future_tick_of(&self, quantum: u64) -> u64 {
        let tick = quantum.saturating_mul(self.ticks_per_quantum);
        tick.max(self.tick + 1)
    }

    /// Returns the next tick with work that cannot be deferred any longer.
    fn next_tick(&self) -> u64 {
        let next = &self.next_quanta;
        let on_time = next.first_on_time();
        let requests = self.next_requests_tick / self.ticks_per_quantum;
        let defer = |due: u64, before: u64| due.max(requests.min(before.saturating_sub(1)));

        let mut routine = next.first_routine();
        if routine >= self.settled_quantum && !self.has_waiting_requests {
            routine = defer(routine, on_time);
        }
        let herding = defer(next.herding, next.all);

        let control_tick = self.future_tick_of(on_time.min(routine).min(herding));
        control_tick.min(self.next_requests_tick.max(self.tick + 1))
    }

    /// Jumps to the next tick in which work is due.
    ///
    /// After the measurement window, a run ends on the first boundary on which every measured request
    /// has an outcome, which `is_done` tells, or at the run's time limit.
    #[inline]
    pub(crate) fn advance(&mut self, params: &RunParams, is_done: impl Fn() -> bool) -> NextTick {
        if self.is_draining {
            // Do not jump past the boundary on which the run can end.
            let earliest_end_ns = if is_done() { 0 } else { params.limit_ns };
            let end_quantum = earliest_end_ns / self.quantum_ns();
            self.control_at(end_quantum.max(self.quantum + 1));
        }

        #[cfg(test)]
        let previous_ns = self.now_ns();
        self.tick = self.next_tick();
        self.quantum = self.tick / self.ticks_per_quantum;
        self.is_boundary = self.quantum * self.ticks_per_quantum == self.tick;
        self.failure_cutoff = FailureCutoff::on_boundary(&params.context, self.quantum);

        self.due = DueWork::NONE;
        if self.is_boundary {
            self.start_quantum(params);
        }
        if self.tick >= self.next_requests_tick || self.due.has(DueWork::TRACE) {
            self.due |= DueWork::REQUESTS;
        }
        if self.due.has(DueWork::REQUESTS) {
            self.forget_requests();
        }

        self.is_draining = self.engine_ns() >= params.window_end_ns;
        let is_finished = self.is_boundary
            && self.engine_ns() > params.window_end_ns
            && (self.engine_ns() >= params.limit_ns || is_done());
        #[cfg(test)]
        if !is_finished {
            self.jumps += 1;
            self.longest_jump_ns = self.longest_jump_ns.max(self.now_ns() - previous_ns);
        }
        NextTick {
            start_ns: self.engine_ns(),
            work: self.due,
            is_finished,
        }
    }

    /// Takes the work that is due on the current boundary, and prepares the control step if there is one.
    #[inline]
    fn start_quantum(&mut self, params: &RunParams) {
        let load_reports_quantum = self.next_quanta.load_reports;
        self.due = self.next_quanta.take(self.quantum);
        if !self.due.has(DueWork::CONTROL) {
            return;
        }

        // A server must not count as silent just because its heartbeats were deferred to this step.
        self.has_late_heartbeats = load_reports_quantum < self.quantum;
        let failure_cutoff = if self.has_late_heartbeats {
            FailureCutoff::on_boundary(&params.context, load_reports_quantum)
        } else {
            self.failure_cutoff
        };
        self.cutoff_quantum = failure_cutoff.quantum_at(0);

        // Rare work may change the fleet. If all systems run, they also report all times again.
        if self.due.has(DueWork::RARE) || self.runs_all_systems {
            self.unsettle();
            self.due = DueWork::ALL;
            self.next_quanta = DueQuanta::NEVER;
        }
        self.due |= std::mem::replace(&mut self.next_step_work, DueWork::NONE);
        if self.has_waiting_requests {
            self.due |= DueWork::REQUESTS;
        }
    }
}
