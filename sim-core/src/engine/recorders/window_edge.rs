//! Counts the events that belong to no request, at both ends of the measurement window.

use crate::metrics::event_counts::EventCounts;
use crate::node::connections::Connections;
use crate::node::counters::NodeCounters;
use crate::node::health::HealthMonitor;
use crate::policy::Policy;
use crate::settings::assumed::Counter;
use crate::util::time::Nanos;

/// The events of a fleet from the start of the run to one end of the measurement window.
#[derive(Clone, Debug, Default)]
pub(crate) struct WindowEdge {
    /// All events so far.
    pub(crate) begun: EventCounts,
    /// The events that are still in effect.
    pub(crate) lasting: EventCounts,
}

impl WindowEdge {
    /// Adds the events of one node up to `now_ns`.
    pub(crate) fn add_node(
        &mut self,
        now_ns: Nanos,
        counters: &NodeCounters,
        health: &HealthMonitor,
        policy: &dyn Policy,
        connections: &Connections,
    ) {
        health.count_events(policy, &mut self.begun, &mut self.lasting);
        self.begun[Counter::FalseSuspicion] += counters.result.members.false_suspicions;
        self.begun[Counter::Connection] += counters.result.connections;
        self.lasting[Counter::Connection] += connections.count_open(now_ns);
    }

    /// Returns the events that have begun since `start`, or were still in effect then.
    pub(super) fn since(&self, start: &Self) -> EventCounts {
        let mut counts = self.begun.since(&start.begun);
        counts.add(&start.lasting);
        counts
    }
}
