//! NGINX's `random two least_conn`: selects the less loaded of two servers drawn by weight.
//!
//! Servers are drawn in proportion to their weights until two distinct usable ones are found. The
//! first wins if it has fewer local in-flight requests per weight; otherwise the second wins. After
//! more than 20 unsuccessful draws, the policy falls back to smooth weighted round robin
//! ([`super::nginx`]).
//!
//! Cost: O(1). Source: `ngx_http_upstream_random_module.c`.

use super::nginx::{MAX_TRIES, NginxConfig, Peers};
use crate::policy::algorithms::weighted_random::WeightedDraw;
use crate::policy::prelude::*;

settings! {
    /// Settings of the `weighted_two_choices` policy, which comes from NGINX.
    pub struct WeightedTwoChoicesConfig {
        /// The settings that all NGINX policies share.
        .. nginx: NginxConfig = NginxConfig::default();
    }
}

impl Parameters for WeightedTwoChoicesConfig {
    fn requirements(&self) -> Requirements {
        Requirements {
            own_requests: true,
            ..Requirements::default()
        }
    }

    fn detects_failures(&self) -> bool {
        true
    }

    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        let peers = Peers::new(context, self.nginx);
        boxed(WeightedTwoChoices {
            peers,
            draw: WeightedDraw::new(context),
        })
    }
}

#[derive(Debug)]
struct WeightedTwoChoices {
    peers: Peers,
    draw: WeightedDraw,
}

impl Policy for WeightedTwoChoices {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let peers = &mut self.peers;
        let mut first = None;
        let mut tries = if candidates.server_count() < 2 {
            MAX_TRIES + 1
        } else {
            0
        };
        while tries <= MAX_TRIES {
            let server = self.draw.draw(candidates, stream)?;
            if first == Some(server) || !peers.is_usable(candidates, server) {
                tries += 1;
            } else if let Some(first) = first {
                let in_flight = |server| f64::from(candidates.state(server).local_in_flight);
                let is_first_less = in_flight(server) * peers.weight(first)
                    > in_flight(first) * peers.weight(server);
                let server = if is_first_less { first } else { server };
                peers.record_selection(server, candidates.at_ns());
                return Some(server);
            } else {
                first = Some(server);
            }
        }
        peers.choose(candidates, stream)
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

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.peers.tracker.mark(server);
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        self.peers.on_response(server, state, response);
    }

    fn marked_down_until_ns(&self, server: ServerId) -> Option<Nanos> {
        self.peers.marked_down_until_ns(server)
    }
}
