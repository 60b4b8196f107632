//! Peak EWMA: of two random servers the one with the lower latency times load. O(1).
//!
//! Source: Finagle `PeakEwma.scala`, tower `load/peak_ewma.rs`; Linkerd's only policy. Signal: the load balancer's own
//! round-trip times and in-flight requests.
//!
//! The cost of a server jumps to a longer round trip at once, and otherwise moves towards the new one: `cost = cost w +
//! rtt (1 - w)`, `w = exp(-dt / tau)`, where `dt` is the time since the cost was last read. Reading counts as a round
//! trip of 0, as in both sources: so costs fall while a server is not used, and it is tried again. The load is `cost
//! (in flight + 1)`; before the first response, with requests in flight, 2^47 ns + in flight, so that a new server gets
//! one request at a time. The first server drawn wins ties.

use super::prelude::*;

/// The load of a server that has not responded but has requests in flight: the largest 64-bit number divided by 2^16.
const UNKNOWN: f64 = (i64::MAX >> 16) as f64;

settings! {
    pub struct PeakEwmaConfig {
        /// Time constant with which old round trips are forgotten. Shorter: slow servers are tried again sooner.
        "tau" => tau_ns: Nanos = 10 * SECOND, POSITIVE_TIME;
        /// What a server is taken to need before it has answered. none: one request at a time until it has.
        "default_rtt" => default_rtt_ns: Option<Nanos> = None, Or("none", POSITIVE_TIME);
        /// What a failed attempt counts as; none: as long as it took. none: a server that fails fast looks fast.
        "failure_penalty" => failure_penalty_ns: Option<Nanos> = None, Or("none", POSITIVE_TIME);
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for PeakEwmaConfig {
    fn needs(&self) -> Needs {
        Needs {
            timed_answers: true,
            ..Needs::default()
        }
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        let cost = Cost {
            ns: self.default_rtt_ns.unwrap_or(0) as f64,
            seen_ns: None,
        };
        boxed(PeakEwma {
            costs: vec![cost; fleet.servers as usize],
            config: self.clone(),
        })
    }
}

#[derive(Debug)]
struct PeakEwma {
    costs: Vec<Cost>,
    config: PeakEwmaConfig,
}

#[derive(Clone, Debug)]
struct Cost {
    ns: f64,
    /// When it was last read or changed.
    seen_ns: Option<Nanos>,
}

impl Cost {
    fn observe(&mut self, rtt_ns: f64, at_ns: Nanos, tau_ns: Nanos) {
        let since_ns = self.seen_ns.map_or(0, |seen_ns| at_ns - seen_ns);
        self.seen_ns = Some(at_ns);
        if rtt_ns > self.ns {
            self.ns = rtt_ns;
        } else if since_ns > 0 {
            let keep = libm::exp(-(since_ns as f64) / tau_ns as f64);
            self.ns = self.ns * keep + rtt_ns * (1.0 - keep);
        }
    }

    fn load(&mut self, in_flight: u32, at_ns: Nanos, tau_ns: Nanos) -> f64 {
        self.observe(0.0, at_ns, tau_ns);
        if self.ns == 0.0 && in_flight > 0 {
            UNKNOWN + f64::from(in_flight)
        } else {
            self.ns * (f64::from(in_flight) + 1.0)
        }
    }
}

impl Policy for PeakEwma {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let PeakEwmaConfig {
            capacity_gate,
            tau_ns,
            ..
        } = self.config;
        candidates.draw_less_loaded(capacity_gate, stream, |server| {
            let in_flight = candidates.state(server).own;
            self.costs[server as usize].load(in_flight, candidates.at_ns(), tau_ns)
        })
    }

    fn on_response(&mut self, server: ServerId, _: &ServerState, response: &AttemptResult) {
        let failed = !matches!(response.status, None | Some(Status::Ok | Status::TimedOut));
        let penalty_ns = self.config.failure_penalty_ns.filter(|_| failed);
        let rtt_ns = penalty_ns.unwrap_or(response.took_ns()) as f64;
        self.costs[server.index()].observe(rtt_ns, response.at_ns, self.config.tau_ns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::float_cmp, reason = "nothing has decayed")]
    fn cost_jumps_up_and_decays() {
        let tau_ns = 1_000;
        let mut cost = Cost {
            ns: 0.0,
            seen_ns: None,
        };
        assert_eq!(cost.load(0, 5, tau_ns), 0.0);
        assert_eq!(cost.load(2, 5, tau_ns), UNKNOWN + 2.0);
        cost.observe(700.0, 10, tau_ns);
        assert_eq!(cost.load(3, 10, tau_ns), 2_800.0);
        // One time constant later 1/e is left, however often the cost was read.
        for at_ns in [300, 500, 1_010] {
            cost.load(0, at_ns, tau_ns);
        }
        assert!((cost.ns - 700.0 / std::f64::consts::E).abs() < 1e-9);
        cost.observe(100.0, 2_010, tau_ns);
        let expected = (700.0 / std::f64::consts::E - 100.0) / std::f64::consts::E + 100.0;
        assert!((cost.ns - expected).abs() < 1e-9);
    }
}
