//! The present tick, and the next one in which anything can happen: every phase says when it is next due as it ends.

use crate::base::time::Nanos;
use crate::config::setup::Setup;
use crate::node::partitions::Links;
use crate::policy::view::Freshness;

#[derive(Clone, Debug)]
pub struct Clock {
    pub tick: u64,
    tick_ns: Nanos,
    /// Ticks in a quantum.
    per_quantum: u64,
    /// The quantum that starts with this tick, if one does.
    pub boundary: Option<u64>,
    /// Index of the next planned change of servers.
    pub next_fault: usize,
    pub freshness: Freshness,
    pub links: Links,
    /// The next quantum in which load balancers have messages for each other.
    pub next_gossip: u64,
    /// The next quantum in which control phases have anything else to do.
    pub next_control: u64,
    /// The next tick in which request phases have anything to do.
    pub next_request: u64,
    /// Load balancers exchange messages in this tick, and nothing else happens.
    pub only_gossip: bool,
    /// What has happened to requests in this tick.
    pub events: u64,
    pub parallel: bool,
    /// Number of events in a tick from which on phases are split over threads.
    pub parallel_from: u64,
    pub finished: bool,
}

impl Clock {
    pub fn new(setup: &Setup, parallel_from: u64) -> Self {
        Self {
            tick: 0,
            tick_ns: setup.ticks.tick_ns,
            per_quantum: setup.ticks.quantum_ns / setup.ticks.tick_ns,
            boundary: Some(0),
            next_fault: 0,
            links: Links::default(),
            freshness: Freshness::new(&setup.ticks, 0, setup.silence_ns),
            next_gossip: if setup.nodes_talk { 0 } else { u64::MAX },
            next_control: 0,
            next_request: 0,
            only_gossip: false,
            events: 0,
            parallel: parallel_from == 0,
            parallel_from,
            finished: false,
        }
    }

    pub const fn now_ns(&self) -> Nanos {
        self.tick * self.tick_ns
    }

    /// Those of the workers that have a task in this tick.
    pub fn tasks<'w, W>(&self, workers: &'w mut [W]) -> &'w mut [W] {
        let count = if self.parallel { workers.len() } else { 1 };
        &mut workers[..count]
    }

    /// The quantum that starts with this tick, if control phases are due in it.
    pub fn control_due(&self) -> Option<u64> {
        self.boundary.filter(|&quantum| quantum >= self.next_control.min(self.next_gossip))
    }

    /// A request has left something for the control phases: they are due on the boundary after that moment. Returns when they are [ns].
    pub fn call_control(&mut self, at_ns: Nanos) -> Nanos {
        self.next_control = self.next_control.min(at_ns / (self.per_quantum * self.tick_ns) + 1);
        self.next_ns()
    }

    /// The next tick in which anything can happen.
    pub fn next_tick(&self) -> u64 {
        let quantum = self.next_control.min(self.next_gossip);
        let control = quantum.saturating_mul(self.per_quantum);
        self.next_request.min(control).max(self.tick + 1)
    }

    /// When that begins [ns].
    pub fn next_ns(&self) -> Nanos {
        self.next_tick().saturating_mul(self.tick_ns)
    }

    /// Moves to it.
    pub fn close(&mut self, setup: &Setup) {
        self.tick = self.next_tick();
        let quantum = self.tick / self.per_quantum;
        self.boundary = (quantum * self.per_quantum == self.tick).then_some(quantum);
        self.only_gossip = self.tick < self.next_request && quantum < self.next_control;
        self.freshness = Freshness::on_boundary(setup, quantum);
    }

    /// After the measurement window, the run may end on every boundary.
    pub fn may_end(&self, setup: &Setup) -> bool {
        self.now_ns() > setup.window_end_ns && self.boundary.is_some()
    }
}
