//! Envoy's and gRPC's least request policy, which compares local in-flight requests.
//!
//! * With equal weights and `n_choices`, it draws `choices` eligible servers **with replacement**
//!   and selects the one with the fewest in-flight requests. The first one drawn wins ties. gRPC
//!   always works this way. O(choices).
//! * With equal weights and `full_scan`, it selects the server with the fewest of all, breaking
//!   ties at random ([`crate::policy::algorithms::least_loaded`]). O(log servers).
//! * With unequal weights or during slow start, it uses an earliest-deadline-first schedule
//!   ([`super::edf_weighted_round_robin`]) with the weight `weight / (in_flight + 1)^bias`,
//!   evaluated at each server's turn. O(log servers).
//!
//! The policy returns from the schedule to the equal-weight rule only when the number of healthy
//! servers changes while no slow start is in progress. The start of the load balancer also counts
//! as a slow start, so with slow start enabled it begins with the schedule.
//!
//! Source: Envoy `LEAST_REQUEST` (`LeastRequestLoadBalancer`) and gRFC A48.

use std::sync::Arc;

use super::edf_weighted_round_robin::{Schedule, ScheduleConfig};
use crate::policy::algorithms::two_choices::{DrawTies, LoadMetric, Replacement, TwoChoicesConfig};
use crate::policy::common::weights::WeightsConfig;
use crate::policy::prelude::*;

settings! {
    /// Settings of the `least_request` policy, which comes from Envoy and gRPC.
    pub struct LeastRequestConfig {
        /// Number of servers drawn for each request, with replacement (`choice_count` in Envoy).
        "choices" => choices: u32 = 2, count(2..=1_000).with_unit("servers");
        /// How to choose if all weights are equal. `n_choices`: the least loaded of the drawn
        /// servers. `full_scan`: the least loaded of all, with ties broken at random.
        "selection" => scans_all: bool = false, Words(&[("n_choices", false), ("full_scan", true)]);
        /// If weights differ, each is divided by (in-flight requests + 1) to this power
        /// (`active_request_bias` in Envoy). 0 gives plain weighted round robin; higher values
        /// avoid busy servers more.
        "bias" => bias: f64 = 1.0, at_least(0.0).to(100.0);
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

impl Parameters for LeastRequestConfig {
    fn requirements(&self) -> Requirements {
        Requirements {
            own_requests: true,
            ..Requirements::default()
        }
    }

    fn slow_start(&self) -> SlowStartRule {
        SlowStartRule::ScalesWeights
    }

    /// Builds Envoy's two algorithms: the least loaded of several servers for equal weights, and a
    /// weighted schedule otherwise. The schedule is left out if the weights can never differ.
    fn build(&self, context: &PolicyContext, node: NodeId, stream: &mut SimRng) -> PolicyState {
        let Self {
            choices,
            scans_all,
            bias,
            capacity_gate,
        } = *self;

        let (choices, ties) = if scans_all {
            (None, DrawTies::Random)
        } else {
            (Some(choices), DrawTies::First)
        };
        let two_choices = TwoChoicesConfig {
            choices,
            replacement: Replacement::With,
            signal: LoadMetric::Own,
            ties,
            capacity_gate,
        };
        let unweighted = two_choices.build(context, node, stream);

        let can_weights_differ =
            differ(context.weights.iter().copied()) || context.slow_start_ns.is_some();
        if !can_weights_differ {
            return unweighted;
        }

        let config = ScheduleConfig {
            capacity_gate,
            ..ScheduleConfig::default()
        };
        let schedule = Schedule::new(context, &WeightsConfig::default(), config, bias, stream);
        boxed(LeastRequest {
            unweighted,
            schedule,
            weights: Arc::clone(&context.weights),
            weights_differ: false,
            server_list_changes: None,
            slow_start: SlowStartMode::new(context.slow_start_ns.unwrap_or(0)),
        })
    }
}

/// Returns whether any two of `weights` differ.
fn differ(weights: impl Iterator<Item = f64>) -> bool {
    let mut bits = weights.map(f64::to_bits);
    let first = bits.next();
    bits.any(|other| Some(other) != first)
}

#[derive(Debug)]
struct LeastRequest {
    /// The policy for equal weights.
    unweighted: PolicyState,
    schedule: Schedule,
    weights: Arc<[f64]>,
    /// Whether the weights of the listed servers differ, so that the schedule is always used.
    weights_differ: bool,
    /// [`Candidates::server_list_changes`] when that was determined.
    server_list_changes: Option<u32>,
    slow_start: SlowStartMode,
}

impl LeastRequest {
    /// Updates `weights_differ`. That takes O(servers), so it is done only if the list has changed.
    fn compare_weights(&mut self, candidates: &Candidates<'_>) {
        let changes = Some(candidates.server_list_changes());
        if self.server_list_changes != changes {
            self.server_list_changes = changes;
            let weight = |server: ServerId| self.weights[server];
            self.weights_differ = differ(candidates.servers().map(weight));
        }
    }
}

/// Tracks whether slow start makes the policy use the schedule even for equal weights.
#[derive(Debug)]
struct SlowStartMode {
    is_on: bool,
    window_ns: Nanos,
    /// The end of the load balancer's own slow start, one window after its first selection. `None`
    /// before that selection.
    startup_end_ns: Option<Nanos>,
    /// Number of healthy servers at the last selection.
    healthy: u32,
}

impl SlowStartMode {
    const fn new(window_ns: Nanos) -> Self {
        Self {
            is_on: true,
            window_ns,
            startup_end_ns: None,
            healthy: 0,
        }
    }

    /// Updates the mode for a selection at `at_ns` among `healthy` servers.
    fn update(&mut self, at_ns: Nanos, healthy: u32, has_slow_starts: bool) {
        let startup_end_ns = *self.startup_end_ns.get_or_insert(at_ns + self.window_ns);

        if has_slow_starts {
            self.is_on = true;
        } else if healthy != self.healthy {
            // Envoy drops its schedule only when the healthy servers change, so the end of a slow
            // start alone must not turn the mode off.
            self.is_on = at_ns < startup_end_ns;
        }
        self.healthy = healthy;
    }
}

impl Policy for LeastRequest {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        self.compare_weights(candidates);
        self.slow_start.update(
            candidates.at_ns(),
            candidates.unblocked_count(),
            candidates.has_slow_starts(),
        );

        if self.weights_differ || self.slow_start.is_on {
            self.schedule.choose(candidates, stream)
        } else {
            self.unweighted.choose(candidates, stream)
        }
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        self.unweighted.on_state_change(server, state);
    }

    fn tracks_reports(&self) -> bool {
        self.unweighted.tracks_reports()
    }

    fn on_send(&mut self, server: ServerId, state: &ServerState, at_ns: Nanos) {
        self.unweighted.on_send(server, state, at_ns);
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        self.unweighted.on_response(server, state, response);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schedule_outlasts_a_slow_start_until_the_healthy_servers_change() {
        let mut mode = SlowStartMode::new(10);
        for (at_ns, healthy, has_slow_starts, expected) in [
            (5, 4, false, true),
            (14, 3, false, true),
            (15, 3, false, true),
            (15, 4, false, false),
            (20, 4, true, true),
            (40, 4, false, true),
            (41, 3, false, false),
        ] {
            mode.update(at_ns, healthy, has_slow_starts);
            assert_eq!(mode.is_on, expected, "{healthy} servers at {at_ns} ns");
        }
    }
}
