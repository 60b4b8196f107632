//! Least request, as Envoy and gRPC have it: by the load balancer's own in-flight requests, with weights.
//!
//! Source: Envoy `LEAST_REQUEST` (`LeastRequestLoadBalancer`), gRFC A48.
//!
//! * Equal weights, `n_choices`: of `choices` eligible servers drawn **with replacement** the one with the fewest
//!   in-flight requests; the first drawn wins ties. gRPC always does this. O(choices).
//! * Equal weights, `full_scan`: the fewest of all, ties at random ([`super::least_loaded`]).
//! * Different weights, or with slow starts: earliest deadline first ([`super::edf_weighted_round_robin`]) with the weight
//!   `weight / (in flight + 1)^bias` at the time of a server's turn. O(log servers).
//!
//! Whether a slow start is under way counts only when a server joins or leaves those in use, and what is decided then
//! holds until the next one does. As one counts from the creation of the load balancer too, it begins with deadlines.

use super::edf_weighted_round_robin::{Schedule, ScheduleConfig};
use super::prelude::*;
use super::ranking::Watch;
use super::two_choices::{DrawTies, LoadSignal, TwoChoicesConfig};
use super::weights::WeightsConfig;

settings! {
    pub struct LeastRequestConfig {
        /// How many are drawn, with replacement. More: better with few nodes, closer to a full scan.
        "choices" => choices: u32 = 2, count(2..=1_000).of("servers");
        /// How servers of equal weight are chosen among. full_scan: the least of all, ties at random.
        "selection" => scans_all: bool = false, Words(&[("n_choices", false), ("full_scan", true)]);
        /// Weights that differ are divided by (in flight + 1) to this power. 0: weighted round robin. Higher:
        /// away from busy servers.
        "bias" => bias: f64 = 1.0, at_least(0.0).to(100.0);
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for LeastRequestConfig {
    fn scales_weights(&self) -> bool {
        true
    }

    fn build(&self, fleet: &Fleet, node: NodeId, stream: &mut Stream) -> SelectionIndex {
        let Self {
            choices,
            scans_all,
            bias,
            capacity_gate,
        } = *self;
        let (count, ties) = if scans_all {
            (None, DrawTies::Random)
        } else {
            (Some(choices), DrawTies::First)
        };
        let (replacement, signal) = (Some(true), LoadSignal::Own);
        let equal = TwoChoicesConfig {
            choices: count,
            replacement,
            signal,
            ties,
            capacity_gate,
        }
        .build(fleet, node, stream);
        let weights_differ = fleet
            .weights
            .iter()
            .any(|weight| weight.to_bits() != fleet.weights[0].to_bits());
        if !weights_differ && fleet.slow_start_ns.is_none() {
            return equal;
        }
        let config = ScheduleConfig {
            capacity_gate,
            ..ScheduleConfig::default()
        };
        let schedule = Schedule::new(fleet, &WeightsConfig::default(), config, bias, stream);
        let (until_ns, window_ns) = (
            weights_differ.then_some(Nanos::MAX),
            fleet.slow_start_ns.unwrap_or(0),
        );
        let (healthy, has_deadlines) = (0, true);
        boxed(LeastRequest {
            equal,
            schedule,
            until_ns,
            window_ns,
            healthy,
            has_deadlines,
        })
    }
}

#[derive(Debug)]
struct LeastRequest {
    equal: SelectionIndex,
    schedule: Schedule,
    /// Until then there are deadlines in any case: for a slow start's length from the first selection on, or always.
    until_ns: Option<Nanos>,
    window_ns: Nanos,
    /// Number of servers in use at the last selection.
    healthy: u32,
    has_deadlines: bool,
}

impl LeastRequest {
    fn has_deadlines(&mut self, candidates: &Candidates<'_>) -> bool {
        let at_ns = candidates.at_ns();
        let until_ns = *self.until_ns.get_or_insert(at_ns + self.window_ns);
        let healthy = candidates.healthy();
        let has_slow_starts = candidates.has_slow_starts();
        if std::mem::replace(&mut self.healthy, healthy) != healthy || has_slow_starts {
            self.has_deadlines = has_slow_starts || at_ns < until_ns;
        }
        self.has_deadlines
    }
}

impl Policy for LeastRequest {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        if self.has_deadlines(candidates) {
            self.schedule.choose(candidates, stream)
        } else {
            self.equal.choose(candidates, stream)
        }
    }

    fn watch(&mut self) -> Option<&mut Watch> {
        self.equal.watch()
    }
}
