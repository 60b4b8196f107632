//! The requests of closed-loop clients. Such a client waits for the outcome of its request, thinks for a
//! while, and then sends its next request.

use super::NodeStep;
use crate::model::failure::RequestOutcome;
use crate::util::time::Nanos;

impl NodeStep<'_> {
    /// Takes in the request of the client whose think time ends next.
    pub(super) fn on_client_ready(&mut self) {
        let Some(clients) = &mut self.traffic.clients else {
            return;
        };
        let Some((arrived_ns, client)) = clients.pop() else {
            return;
        };
        let arrival = clients.draw_request(client, arrived_ns);
        self.counters.record_arrival(self.params, arrived_ns);
        self.on_arrival(&arrival);
    }

    /// Starts the think time of a closed-loop client whose request has ended.
    pub(super) fn resume_client(
        &mut self,
        at_ns: Nanos,
        client: u32,
        arrived_ns: Nanos,
        outcome: RequestOutcome,
    ) {
        let Some(clients) = &mut self.traffic.clients else {
            return;
        };
        if outcome == RequestOutcome::Ok {
            clients.think(client, at_ns);
        } else {
            // A rejection takes no time, so a client without a think time would never let time advance.
            let earliest_ns = arrived_ns + self.params.context.round_trip_ns as Nanos;
            clients.think_until(client, at_ns, earliest_ns);
        }
    }
}
