//! The timing of messages that repeat: the heartbeats of a server, and the polls of a node.

use std::collections::BTreeSet;

use super::ids::NodeId;
use super::rng::{RngExt, SimRng};
use super::time::Nanos;
use super::time_grid::TimeGrid;

/// How often one sender repeats a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Period {
    /// The mean time between two messages.
    pub(crate) interval_ns: Nanos,
    /// Each gap is the interval times a uniformly random factor between `1 - jitter` and
    /// `1 + jitter`.
    pub(crate) jitter: f64,
    /// Whether every sender starts after one interval, instead of at a random phase.
    pub(crate) synchronized: bool,
}

impl Period {
    /// Draws the time of a sender's first message.
    pub(crate) fn draw_first_ns(self, stream: &mut SimRng) -> Nanos {
        if self.synchronized {
            self.interval_ns
        } else {
            (stream.random::<f64>() * self.interval_ns as f64) as Nanos
        }
    }

    /// Draws the time of the message after the one at `at_ns`.
    pub(crate) fn draw_next_ns(self, at_ns: Nanos, stream: &mut SimRng) -> Nanos {
        if self.jitter == 0.0 {
            return at_ns + self.interval_ns;
        }
        let factor = 1.0 + self.jitter * (2.0 * stream.random::<f64>() - 1.0);
        at_ns + (self.interval_ns as f64 * factor) as Nanos
    }
}

/// Returns the quantum in which a message due at `due_ns` is sent. It is after `previous`, because
/// a sender sends at most one per quantum.
pub(crate) fn quantum_after(ticks: &TimeGrid, due_ns: Nanos, previous: u64) -> u64 {
    ticks.quantum_from(due_ns).max(previous + 1)
}

/// When each node polls.
#[derive(Clone, Debug)]
pub(crate) struct Polls {
    period: Period,
    /// Each node's random stream for its timing.
    streams: Vec<SimRng>,
    /// The next poll of each node, as `(quantum, node, exact due time)`.
    due: BTreeSet<(u64, NodeId, Nanos)>,
}

impl Polls {
    /// Schedules the first poll of each node. `streams` has one element per node.
    pub(crate) fn new(ticks: &TimeGrid, period: Period, mut streams: Vec<SimRng>) -> Self {
        let due = (0..).map(NodeId).zip(&mut streams).map(|(node, stream)| {
            let due_ns = period.draw_first_ns(stream);
            (quantum_after(ticks, due_ns, 0), node, due_ns)
        });
        Self {
            period,
            due: due.collect(),
            streams,
        }
    }

    /// Returns the nodes that poll in `quantum`, in ID order, and schedules their next polls.
    pub(crate) fn take_due(&mut self, ticks: &TimeGrid, quantum: u64) -> Vec<NodeId> {
        let mut nodes = Vec::new();
        while let Some(&(due, node, due_ns)) = self.due.first()
            && due <= quantum
        {
            self.due.pop_first();
            let next_ns = self.period.draw_next_ns(due_ns, &mut self.streams[node]);
            self.due
                .insert((quantum_after(ticks, next_ns, quantum), node, next_ns));
            nodes.push(node);
        }
        nodes
    }

    /// Returns the quantum of the next poll.
    pub(crate) fn next_due(&self) -> Option<u64> {
        self.due.first().map(|&(quantum, ..)| quantum)
    }
}
