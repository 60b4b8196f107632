//! The load reports that a server attaches to its responses (`heartbeat.piggyback`), and the
//! figures in its load signals.
//!
//! A `lie` fault changes them as it changes heartbeats. The other heartbeat faults do not, because
//! they are faults of the heartbeat channel.

use super::ServerSnapshot;
use super::heartbeat_faults::apply_lie;
use crate::config::fault_schedule::HeartbeatChange;
use crate::messages::load_signal::{ResponseReport, SignalMessage};
use crate::params::RunParams;
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

/// Writes the reports of one server.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResponseReporter {
    last_sent_ns: Nanos,
    /// Index of the next change in the schedule of heartbeat faults.
    next_fault: usize,
    /// Factors applied to the reported `[load, latency]`.
    lie: Option<[f64; 2]>,
}

impl ResponseReporter {
    /// Returns the report of a response that `server` sends at `at_ns`. `was_served` says whether a
    /// worker has just finished the request, successfully or not.
    ///
    /// The worker that has completed the request does not count as active, even if it takes the next
    /// one from the queue. Otherwise a node would send requests until a report says "full", and then get
    /// no further report: each busy moment would last until the next heartbeat.
    #[inline]
    pub(crate) fn report(
        &mut self,
        params: &RunParams,
        server: ServerId,
        snapshot: ServerSnapshot,
        was_served: bool,
        at_ns: Nanos,
    ) -> ResponseReport {
        let mut heartbeat = snapshot.to_heartbeat(server, at_ns / params.context.ticks.quantum_ns);
        if was_served {
            let values = &mut heartbeat.values;
            values.active = values.active.min(values.capacity.saturating_sub(1));
        }
        let lie = self.lie_at(params, server, at_ns);
        self.last_sent_ns = at_ns.max(self.last_sent_ns + 1);
        ResponseReport {
            sent_ns: self.last_sent_ns,
            heartbeat: apply_lie(heartbeat, lie),
        }
    }

    /// Returns the signal that its server sends at `at_ns` in place of the true one.
    #[inline]
    pub(crate) fn distort(
        &mut self,
        params: &RunParams,
        actual: SignalMessage,
        at_ns: Nanos,
    ) -> SignalMessage {
        let Some([load, latency]) = self.lie_at(params, actual.server, at_ns) else {
            return actual;
        };
        let scale = |count: u32| (f64::from(count) * load).round() as u32;
        SignalMessage {
            load: scale(actual.load),
            waiting: scale(actual.waiting),
            latency_ns: (f64::from(actual.latency_ns) * latency) as f32,
            ..actual
        }
    }

    /// Returns the factors of the `lie` fault that `server` has at `at_ns`. Times must not decrease.
    fn lie_at(&mut self, params: &RunParams, server: ServerId, at_ns: Nanos) -> Option<[f64; 2]> {
        while let Some(planned) = params.fault_schedule.heartbeats.get(self.next_fault)
            && planned.quantum <= at_ns / params.context.ticks.quantum_ns
        {
            if let HeartbeatChange::Lie(lie) = planned.change
                && (planned.first..planned.end).contains(&server.0)
            {
                self.lie = lie;
            }
            self.next_fault += 1;
        }
        self.lie
    }
}
