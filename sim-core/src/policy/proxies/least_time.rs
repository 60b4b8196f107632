//! NGINX's `least_time`: selects the server with the lowest product of response time and load.
//!
//! The policy uses only the load balancer's own response times and in-flight requests.
//!
//! * A server's mean response time is `round(0.95 * mean + 0.05 * last)` in whole milliseconds.
//!   Only successful responses count.
//! * The mean is halved for every `fail_timeout` + 1 s since the server was last checked, so that
//!   slow servers are tried again. With `inflight`, it is at least the moving average of the age of
//!   the in-flight requests.
//! * Times above 5 s are capped. Others are rounded up to the next 20 ms, so that similar servers
//!   share the requests.
//! * The usable server with the lowest `time * (in_flight + 1) / weight` wins. Smooth weighted
//!   round robin breaks ties ([`super::nginx`]).
//!
//! NGINX's `header` and `last_byte` modes are identical here, because a response arrives in one
//! piece.
//!
//! Cost: O(log servers), or O(servers) with `inflight`. Source:
//! `ngx_http_upstream_least_time_module.c`, open source since 2026.

use super::nginx::{NginxConfig, Peers, TakeTurn};
use crate::policy::prelude::*;

/// NGINX's cap on a response time.
const MAX_TIME_MS: u64 = 5_000;
/// NGINX rounds response times up to a multiple of this.
const STEP_MS: u64 = 20;

settings! {
    /// Settings of the `least_time` policy, which comes from NGINX.
    pub struct LeastTimeConfig {
        /// Count the age of in-flight requests as response time, so that a server that stops
        /// responding is noticed sooner.
        "inflight" => inflight: bool = false, Flag;
        /// The settings that all NGINX policies share.
        .. nginx: NginxConfig = NginxConfig::default();
    }
}

impl LeastTimeConfig {
    /// Returns the time without a check after which a mean response time is halved.
    const fn half_life_ns(&self) -> Nanos {
        self.nginx.fail_timeout_ns + SECOND
    }
}

impl Parameters for LeastTimeConfig {
    fn requirements(&self) -> Requirements {
        Requirements {
            response_times: true,
            ..Requirements::default()
        }
    }

    fn selection_cost(&self) -> SelectionCost {
        if self.inflight {
            SelectionCost::Linear
        } else {
            SelectionCost::Sublinear
        }
    }

    fn detects_failures(&self) -> bool {
        true
    }

    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        let mut peers = Peers::new(context, self.nginx);
        peers.score_decay_ns = Some(self.half_life_ns());
        boxed(LeastTime {
            peers,
            times: vec![Times::default(); context.servers as usize],
            config: self.clone(),
        })
    }
}

#[derive(Debug)]
struct LeastTime {
    peers: Peers,
    times: Vec<Times>,
    config: LeastTimeConfig,
}

/// The response time statistics of one server.
#[derive(Clone, Debug, Default)]
struct Times {
    response_ms: u64,
    /// Mean age of the in-flight requests, averaged over selections.
    inflight_ms: u64,
    /// Sum of the ages of the in-flight requests at `changed_ms`.
    age_sum_ms: u64,
    changed_ms: u64,
    in_flight: u64,
}

/// Returns the updated moving average. A `mean_ms` of 0 means that there is no value yet.
fn average(mean_ms: u64, last_ms: u64) -> u64 {
    let average = (0.05 * last_ms as f64 + 0.95 * mean_ms as f64 + 0.5) as u64;
    if mean_ms == 0 { last_ms } else { average }
}

impl Times {
    fn advance_to(&mut self, at_ms: u64) {
        self.age_sum_ms += (at_ms - self.changed_ms) * self.in_flight;
        self.changed_ms = at_ms;
    }

    /// Returns the response time that selections use: decayed, capped and rounded.
    fn effective_ms(&self, halvings: u64) -> u64 {
        let halved = self
            .response_ms
            .checked_shr(halvings.min(64) as u32)
            .unwrap_or(0);
        let time = if self.in_flight > 0 {
            halved.max(self.inflight_ms)
        } else {
            halved
        };
        if time > MAX_TIME_MS {
            MAX_TIME_MS
        } else {
            time + STEP_MS - time % STEP_MS
        }
    }
}

impl Policy for LeastTime {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
        let Self {
            peers,
            times,
            config,
        } = self;
        if config.inflight {
            let at_ms = candidates.at_ns() / MILLISECOND;
            for server in candidates.servers() {
                let times = &mut times[server];
                if times.in_flight > 0 && peers.is_usable(candidates, server) {
                    let age_ms = times.age_sum_ms / times.in_flight + (at_ms - times.changed_ms);
                    let before_ms = times.inflight_ms;
                    times.inflight_ms = average(before_ms, age_ms);
                    if times.inflight_ms != before_ms {
                        peers.tracker.mark(server);
                    }
                }
            }
        }
        peers.select_lowest(candidates, TakeTurn::OnTie, |peers, server| {
            let halvings =
                peers.since_checked_ns(server, candidates.at_ns()) / config.half_life_ns();
            let time_ms = times[server].effective_ms(halvings);
            (time_ms * (1 + u64::from(candidates.state(server).local_in_flight))) as f64
        })
    }

    fn accept_sticky(&mut self, candidates: &Candidates<'_>, server: ServerId) -> bool {
        self.peers.accept_sticky(candidates, server)
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        self.peers.on_state_change(server, state);
    }

    fn tracks_reports(&self) -> bool {
        self.peers.tracks_reports()
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, at_ns: Nanos) {
        self.peers.record_send(server);
        if self.config.inflight {
            let times = &mut self.times[server];
            times.advance_to(at_ns / MILLISECOND);
            times.in_flight += 1;
        }
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        let took_ms = response.latency_ns() / MILLISECOND;
        let times = &mut self.times[server];
        if self.config.inflight {
            times.advance_to(response.at_ns / MILLISECOND);
            times.in_flight -= 1;
            // Saturate, because rounding to whole milliseconds could take the sum below 0.
            let remaining_ms = times.age_sum_ms.saturating_sub(took_ms);
            times.age_sum_ms = if times.in_flight == 0 {
                0
            } else {
                remaining_ms
            };
        }
        if response.is_ok() {
            times.response_ms = average(times.response_ms, took_ms);
        }
        self.peers.tracker.mark(server);
        self.peers.on_response(server, state, response);
    }

    fn marked_down_until_ns(&self, server: ServerId) -> Option<Nanos> {
        self.peers.marked_down_until_ns(server)
    }
}
