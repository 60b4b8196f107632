//! Local Shortest Queue (LSQ): each load balancer estimates the queue of every server, and selects
//! the shortest.
//!
//! Sending a request adds 1 to an estimate. The load in a response or in a probe response replaces
//! it. Load balancers update different servers at different times, so they rarely herd. Heartbeats
//! only detect failures.
//!
//! Cost: O(log servers) per request, response and probe.
//!
//! Source: Vargaftik, Keslassy and Orda, 2020.
//! `docs/reference/policies.md` lists the deviations from the source.

use std::sync::Arc;

use crate::policy::common::ranking::{Ranking, TieBreak};
use crate::policy::prelude::*;

settings! {
    /// Settings of the `lsq` policy (Vargaftik et al., 2020).
    pub struct LsqConfig {
        /// Number of random servers that are probed after each request. With 0, only responses
        /// update the estimates, which needs no extra message.
        "probes" => probes: u32 = 2, count(0..=100);
        /// How to choose among servers with equal estimates. `newest`: the one whose load arrived
        /// last, which is the most likely to be true. `random`: uniformly, as in the paper.
        "ties" => takes_newest: bool = true, Words(&[("newest", true), ("random", false)]);
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

impl Parameters for LsqConfig {
    fn requirements(&self) -> Requirements {
        Requirements {
            probes: self.probes > 0,
            response_signals: true,
            ..Requirements::default()
        }
    }

    fn build(&self, context: &PolicyContext, _: NodeId, stream: &mut SimRng) -> PolicyState {
        boxed(Lsq::new(self.clone(), context, stream))
    }
}

/// The rank of the first load that arrives. Later ones count down from it, and the random initial
/// ranks lie above it. All of them are exact in an `f64`.
const FIRST_RANK: u64 = 1 << 52;

#[derive(Debug)]
struct Lsq {
    config: LsqConfig,
    weights: Arc<[f64]>,
    estimates: Vec<Estimate>,
    ranking: Ranking,
    next_rank: u64,
}

#[derive(Clone, Copy, Debug)]
struct Estimate {
    /// Requests at the server, in service and queued.
    queue: u32,
    /// Lower for a newer load.
    rank: u64,
}

impl Lsq {
    fn new(config: LsqConfig, context: &PolicyContext, stream: &mut SimRng) -> Self {
        let idle = |_| Estimate {
            queue: 0,
            rank: FIRST_RANK + 1 + u64::from(stream.next_u32()),
        };
        let tie_break = if config.takes_newest {
            TieBreak::First
        } else {
            TieBreak::Random
        };
        Self {
            config,
            weights: Arc::clone(&context.weights),
            estimates: (0..context.servers).map(idle).collect(),
            ranking: Ranking::new(context, tie_break),
            next_rank: FIRST_RANK,
        }
    }
}

impl Policy for Lsq {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let gate = self.config.capacity_gate;
        self.ranking
            .choose(candidates, gate, stream, |server, state| {
                let Estimate { queue, rank } = self.estimates[server];
                let queue = f64::from(queue.max(state.local_in_flight));
                ((queue + 1.0) / self.weights[server], rank)
            })
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        self.ranking.tracker.mark_view_change(server, state);
    }

    fn tracks_reports(&self) -> bool {
        self.config.capacity_gate.is_on()
    }

    fn on_response(&mut self, server: ServerId, _: &ServerState, _: &AttemptResult) {
        self.ranking.tracker.mark(server);
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        let estimate = &mut self.estimates[server];
        estimate.queue = estimate.queue.saturating_add(1);
        self.ranking.tracker.mark(server);
    }

    fn on_load_signal(&mut self, signal: &SignalMessage, _: Nanos) {
        self.estimates[signal.server] = Estimate {
            queue: signal.load,
            rank: self.next_rank,
        };
        self.next_rank -= 1;
        self.ranking.tracker.mark(signal.server);
    }

    fn select_probe_targets(
        &mut self,
        candidates: &Candidates<'_>,
        stream: &mut SimRng,
        targets: &mut Vec<ServerId>,
    ) {
        for _ in 0..self.config.probes {
            targets.extend(candidates.draw_other(Gate::Off, targets, stream));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::tests::{candidates, policy_context, view};
    use crate::util::rng::{Purpose, stream};

    /// Returns the servers of four consecutive requests, after the servers have reported `loads`.
    fn selections(weights: [f64; 3], loads: [u32; 3], in_flight: [u32; 3]) -> [u32; 4] {
        let context = PolicyContext {
            weights: weights.into(),
            ..policy_context(3, 1)
        };
        let mut view = view(3, 1);
        let stream = &mut stream(1, 0, Purpose::Policy, 0);
        let mut policy = Lsq::new(LsqConfig::default(), &context, stream);
        // The first selection fills the ranking, so the loads below must update it.
        policy.choose(&candidates(&view, 1, None), stream);
        for (server, load) in (0..).map(ServerId).zip(loads) {
            for _ in 0..in_flight[server] {
                view.edit(&mut policy).begin_retry_reservation(server);
            }
            let signal = SignalMessage {
                server,
                load,
                ..SignalMessage::default()
            };
            policy.on_load_signal(&signal, 0);
        }
        [(); 4].map(|()| {
            let server = policy.choose(&candidates(&view, 1, None), stream).unwrap();
            view.edit(&mut policy).begin_attempt(server, 1);
            server.0
        })
    }

    #[test]
    fn the_lowest_expected_delay_wins_and_each_request_adds_to_it() {
        assert_eq!(selections([1.0; 3], [0, 2, 9], [0; 3]), [0, 0, 1, 0]);
        assert_eq!(selections([1.0, 1.0, 8.0], [0, 2, 9], [0; 3]), [0, 2, 2, 2]);
    }

    #[test]
    fn an_estimate_is_at_least_the_requests_in_flight() {
        assert_eq!(selections([1.0; 3], [0, 2, 9], [4, 0, 0]), [1, 1, 1, 0]);
    }
}
