//! Requests that wait at a load balancer.
//!
//! They are tried on every boundary and after every response. The first one goes to the server that the policy selects, if
//! that has free capacity in the view; after [`MISSES`] selections without, all keep waiting. So a server that comes back
//! gets only what it can serve (see also [`crate::node::health::pacing`]). Without `on_no_server.queue` they wait only for one of
//! `max_connections`, and then go on as if they had just arrived.

use super::NodeLoop;
use crate::base::time::Nanos;
use crate::config::OnNoServer;
use crate::model::result::Outcome;
use crate::node::health::pacing::MISSES;
use crate::node::requests::waiting::ClientRequest;
use crate::policy::Policy;

impl NodeLoop<'_, dyn Policy> {
    /// Whether a new request is one too many. Then it has ended, or waits for a connection.
    #[inline]
    pub(super) fn meets_limit(&mut self, request: &ClientRequest) -> bool {
        let under_way = self.in_flight.len + self.in_flight.waiting.requests.len();
        if self.setup.health.most_under_way().is_some_and(|most| under_way >= most) {
            self.meters.over_limit += 1;
            self.end(request.arrived_ns, request, Outcome::Rejected, None);
        } else if self.setup.health.has_no_connection(under_way) {
            self.rules.track.detection.queued += 1;
            self.in_flight.waiting.requests.push_back(*request);
        } else {
            return false;
        }
        true
    }

    #[inline]
    pub(super) fn serve_waiting(&mut self, at_ns: Nanos) {
        if !self.in_flight.waiting.requests.is_empty() {
            self.try_waiting(at_ns);
        }
    }

    #[inline(never)]
    fn try_waiting(&mut self, at_ns: Nanos) {
        let mut misses = 0;
        while misses < MISSES
            && !self.setup.health.has_no_connection(self.in_flight.len)
            && let Some(&request) = self.in_flight.waiting.requests.front()
        {
            let connected = self.rules.connected(request.connection, at_ns);
            if !matches!(self.setup.health.on_no_server, OnNoServer::Queue { .. }) {
                self.in_flight.waiting.requests.pop_front();
                let bound = connected.or_else(|| self.keeper(at_ns, request.session, None));
                match bound.or_else(|| self.choose_first(at_ns, &request)) {
                    Some(server) => self.open(at_ns, &request, server),
                    None => self.end(at_ns, &request, Outcome::Rejected, None),
                }
                continue;
            }
            let chosen = connected.or_else(|| self.choose(at_ns, &request, None));
            let Some(server) = chosen else { return };
            let state = &self.view.states[server];
            let room = u32::from(state.capacity).saturating_sub(self.view.load(state));
            if room == 0 {
                misses += 1;
                continue;
            }
            self.in_flight.waiting.requests.pop_front();
            self.open(at_ns, &request, server);
            if let Some(pacing) = &mut self.rules.pacing {
                pacing.send(server, room, self.view);
            }
        }
    }
}
