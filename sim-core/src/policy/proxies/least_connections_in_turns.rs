//! NGINX's `least_conn`: selects the usable server with the fewest local in-flight requests per
//! weight. Smooth weighted round robin breaks ties ([`super::nginx`]).
//!
//! Cost: O(log servers). Source: `ngx_http_upstream_least_conn_module.c`.

use super::nginx::{NginxConfig, Peers, TakeTurn};
use crate::policy::prelude::*;

settings! {
    /// Settings of the `least_connections_in_turns` policy, which comes from NGINX.
    pub struct LeastConnectionsInTurnsConfig {
        /// The settings that all NGINX policies share.
        .. nginx: NginxConfig = NginxConfig::default();
    }
}

impl Parameters for LeastConnectionsInTurnsConfig {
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
        boxed(LeastConnectionsInTurns(Peers::new(context, self.nginx)))
    }
}

#[derive(Debug)]
struct LeastConnectionsInTurns(Peers);

impl Policy for LeastConnectionsInTurns {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
        self.0
            .select_lowest(candidates, TakeTurn::OnTie, |_, server| {
                candidates.state(server).local_in_flight.into()
            })
    }

    fn accept_sticky(&mut self, candidates: &Candidates<'_>, server: ServerId) -> bool {
        self.0.accept_sticky(candidates, server)
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        self.0.on_state_change(server, state);
    }

    fn tracks_reports(&self) -> bool {
        self.0.tracks_reports()
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.0.record_send(server);
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        self.0.tracker.mark(server);
        self.0.on_response(server, state, response);
    }

    fn marked_down_until_ns(&self, server: ServerId) -> Option<Nanos> {
        self.0.marked_down_until_ns(server)
    }
}
