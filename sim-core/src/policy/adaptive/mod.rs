//! Adaptive routing from heartbeats without herding: available, then below capacity, then fast.
//!
//! For each request the node (one load balancer) compares a few available servers: two drawn in
//! proportion to their estimated throughput, and two that have just responded quickly. A server
//! that is predicted to have a free slot beats one that is not. Otherwise the lower cost wins: see
//! [`Adaptive::score`]. `docs/explanation/adaptive.md` explains each rule and measures what it
//! contributes.
//!
//! A selection takes O(1) expected time, and heartbeats cost nothing because the policy does not
//! implement [`Policy::on_heartbeat`]. It reads a server's newest heartbeat from the view when it
//! compares that server, so the order of merges cannot change a result.
//!
//! Related work: Dahlin, "Interpreting stale load information" (2000), for aging reports;
//! Mitzenmacher, Prabhakar and Shah, "Load balancing with memory" (2002), for remembered
//! candidates; gRFC A58 for weights; Prequal (NSDI 2024) for counting errors as load.

mod estimates;

use std::collections::VecDeque;

use super::prelude::*;
use estimates::{FleetEstimate, Load, ServerEstimate};

/// Number of quick responders that are compared for each request, newest first.
const RESPONDERS_COMPARED: usize = 2;
/// Number of quick responders that are remembered, so that a burst of requests finds free slots.
const RESPONDERS_KEPT: usize = 16;
/// A response is quick if it took at most this many typical service times. With exponential service
/// times, 92% of the responses that did not wait are quick.
const QUICK_RESPONSE: f32 = 2.5;
/// Number of rejected weighted draws after which a uniform draw is used. A typical draw succeeds
/// half of the time.
const WEIGHTED_DRAWS: u32 = 64;

// Costs are in units of utilization: 1 is one request in every slot. The factors were chosen on the
// fleets of `data/sweeps/adaptive-grid.toml` and `adaptive-limits.toml`.

/// Cost per unit of slowness above 1, where slowness is a server's service time divided by the
/// typical one.
const SLOWNESS_COST: f32 = 0.7;
/// Slowness counts up to this factor, so that a long queue costs more than any slowness.
const MAX_SLOWNESS: f32 = 3.0;
/// Cost of each service time by which the node's last response from a server was late.
const LATENESS_COST: f32 = 0.07;
/// Width of the noise, in standard deviations of the load of a server with Poisson arrivals.
const NOISE_WIDTH: f32 = 0.15;
/// Load that is added for each failed response per successful one.
const FAILURE_LOAD: f32 = 2.0;

settings! {
    /// Settings of the `adaptive` policy.
    #[derive(Copy)]
    pub struct AdaptiveConfig {
        /// Number of servers drawn for each request. More choices get closer to the best server,
        /// but load balancers pick the same one more often.
        "choices" => choices: u32 = 2, count(1..=100).with_unit("servers");
        /// Move a reported load toward the fleet's mean as its heartbeat ages. If false, load
        /// balancers herd.
        "age_reports" => age_reports: bool = true, Flag;
        /// Also compare servers that have just responded quickly, in addition to the drawn ones.
        "reuse_responders" => reuse_responders: bool = true, Flag;
        /// Include the response times that the load balancer measures in the cost. If false,
        /// incorrect latency reports are believed.
        "response_times" => response_times: bool = true, Flag;
        /// Draw fast servers more often and give them a lower cost.
        "prefer_fast" => prefer_fast: bool = true, Flag;
        /// Add a little noise to each cost, so that load balancers do not all react to the same
        /// small differences.
        "noise" => noise: bool = true, Flag;
        /// Count failed responses as load. If false, a server that fails fast attracts requests.
        "count_failures" => count_failures: bool = true, Flag;
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: bool = false, CapacityGate;
    }
}

impl Parameters for AdaptiveConfig {
    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(Adaptive::new(*self, context))
    }
}

#[derive(Debug)]
struct Adaptive {
    config: AdaptiveConfig,
    servers: Vec<ServerEstimate>,
    fleet: FleetEstimate,
    /// Servers that have responded quickly, newest last. An entry is good for one request.
    responders: VecDeque<u32>,
    /// The most recently selected server. It is cleared when a request is sent.
    selected: Option<ServerId>,
    /// Whether the last request went to the server that this policy selected. Requests on a
    /// persistent connection or in a sticky session do not. Their responses free no slot, because
    /// the client will be back, and their times say little about a long-lived choice.
    routes_requests: bool,
    /// Number of servers to select from, as of the last selection.
    pool_size: u32,
    quantum_ns: Nanos,
    round_trip_ns: f32,
}

/// A server's rank in a selection. Lower is better; the derived order compares `is_full` first.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
struct Score {
    /// No slot is predicted to be free, or the server appears to hang.
    is_full: bool,
    cost: f32,
}

/// How a server became a candidate in a selection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Drawn,
    Responder,
}

impl Adaptive {
    fn new(config: AdaptiveConfig, context: &PolicyContext) -> Self {
        Self {
            config,
            servers: vec![ServerEstimate::default(); context.servers as usize],
            fleet: FleetEstimate::default(),
            responders: VecDeque::with_capacity(RESPONDERS_KEPT),
            selected: None,
            routes_requests: true,
            pool_size: context.servers,
            quantum_ns: context.ticks.quantum_ns,
            round_trip_ns: context.round_trip_ns as f32,
        }
    }

    /// Draws an eligible server in proportion to its weight, by rejection sampling.
    fn draw(&self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<u32> {
        let gate = self.config.capacity_gate;
        for _ in 0..WEIGHTED_DRAWS {
            let server = candidates.draw(stream);
            if stream.random::<f32>() < self.servers[server as usize].weight
                && candidates.is_eligible(server, gate)
            {
                return Some(server);
            }
        }
        candidates.draw_eligible(gate, stream)
    }

    /// Updates the estimates of a server from the view, and scores it.
    ///
    /// The cost is the predicted utilization plus three terms. Slowness is weighted by how well the
    /// node knows the load, because preferring a fast server is safe only if the node would see it
    /// fill up. Lateness is weighted by the remaining uncertainty. Noise separates nodes that have
    /// the same reports.
    #[expect(clippy::inline_always, reason = "each caller has a constant `source`")]
    #[inline(always)]
    fn score(
        &mut self,
        candidates: &Candidates<'_>,
        server: u32,
        source: Source,
        stream: &mut SimRng,
    ) -> Score {
        let Self { config, fleet, .. } = self;
        let (state, at_ns) = (candidates.state(server), candidates.at_ns());
        let estimate = &mut self.servers[server as usize];
        let load = Load::from_state(state);
        estimate.read_report(state, load, fleet, self.quantum_ns);
        let known_service_ns = estimate.service_ns(fleet);
        let service_ns = known_service_ns.unwrap_or(fleet.service_ns);
        let slowness = if config.prefer_fast {
            service_ns / fleet.service_ns
        } else {
            1.0
        };
        if source == Source::Drawn {
            let failure_rate = estimate.failure_rate(fleet);
            let throughput = load.slots / slowness * (1.0 - failure_rate);
            fleet.add_server(load, known_service_ns, throughput, failure_rate);
            estimate.weight = fleet.weight(throughput);
        }
        let failure_rate = estimate.excess_failure_rate(fleet);

        let sent_ns = Nanos::from(state.sent_quantum) * self.quantum_ns;
        let age_ns = if config.age_reports {
            at_ns.saturating_sub(sent_ns)
        } else {
            0
        };
        let age = estimates::to_f32(age_ns) / service_ns;
        let utilization = load.local
            + fleet.predict_remote(load.remote, age)
            + FAILURE_LOAD * failure_rate / (1.0 - failure_rate);

        // This is 0 with a single node or a fresh report, and at most 1.
        let uncertainty = fleet.remote_share * estimates::fast_min(age, 1.0);
        let mut cost = utilization
            + (1.0 - uncertainty)
                * SLOWNESS_COST
                * (estimates::fast_min(slowness, MAX_SLOWNESS) - 1.0)
            + uncertainty * LATENESS_COST * estimate.lateness(at_ns, service_ns);
        if source == Source::Responder {
            // The prediction is that of an average server, but this one has just freed a slot.
            cost -= uncertainty * estimates::fast_min(1.0 / load.slots, fleet.remote);
        }
        if config.noise {
            cost += stream.random::<f32>() * NOISE_WIDTH * fleet.remote_share / load.slots.sqrt();
        }
        let is_stalled =
            config.count_failures && estimate.is_stalled(state.local_in_flight, at_ns, fleet);
        Score {
            is_full: utilization >= 1.0 || is_stalled,
            cost,
        }
    }
}

impl Policy for Adaptive {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        self.pool_size = candidates.server_count();
        let (mut lowest, mut best) = (
            Score {
                is_full: true,
                cost: f32::INFINITY,
            },
            None,
        );
        let mut offer = |score: Score, server: u32| {
            if score < lowest {
                (lowest, best) = (score, Some(server));
            }
        };
        let mut with_room = [None; RESPONDERS_COMPARED];
        for kept in &mut with_room {
            let Some(server) = self.responders.pop_back() else {
                break;
            };
            if candidates.is_eligible(server, self.config.capacity_gate) {
                let score = self.score(candidates, server, Source::Responder, stream);
                offer(score, server);
                *kept = (!score.is_full).then_some(server);
            }
        }
        for _ in 0..self.config.choices {
            let Some(server) = self.draw(candidates, stream) else {
                break;
            };
            offer(
                self.score(candidates, server, Source::Drawn, stream),
                server,
            );
        }
        self.selected = best.map(ServerId);
        // Put back the responders that still have room, except the entry that was just used.
        let mut unused = best;
        for server in with_room.into_iter().rev().flatten() {
            if unused.take_if(|selected| *selected == server).is_none() {
                self.responders.push_back(server);
            }
        }
        self.selected
    }

    fn on_send(&mut self, server: ServerId, state: &ServerState, at_ns: Nanos) {
        self.routes_requests = self.selected.take() == Some(server);
        self.fleet.rounds += 1.0 / f64::from(self.pool_size.max(1));
        self.servers[server.index()].add_request(at_ns, state.local_in_flight);
    }

    fn on_response(&mut self, server: ServerId, _: &ServerState, response: &AttemptResult) {
        let estimate = &mut self.servers[server.index()];
        let latency_ns = estimate.response_time_ns(response.at_ns, self.round_trip_ns);
        let is_quick = latency_ns <= QUICK_RESPONSE * self.fleet.service_ns;
        // An attempt that is abandoned early carries no information, because a hedge may just have
        // been faster. One that is abandoned late is a failure, and the only sign that a server
        // hangs.
        if response.status.is_none() && is_quick {
            return;
        }
        if self.config.count_failures {
            estimate.add_outcome(!response.is_ok(), &self.fleet);
        }
        if !response.is_ok() || !self.routes_requests {
            return;
        }
        if self.config.response_times {
            estimate.add_response_time(latency_ns, response.at_ns, &self.fleet);
        }
        if is_quick && self.config.reuse_responders {
            if self.responders.len() == RESPONDERS_KEPT {
                self.responders.pop_front();
            }
            self.responders.push_back(server.0);
        }
    }
}

#[cfg(test)]
mod tests;
