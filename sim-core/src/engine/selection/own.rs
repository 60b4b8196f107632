//! What a node does by itself.

use super::NodeLoop;
use crate::base::time::Nanos;
use crate::node::requests::InFlight;
use crate::policy::Policy;

impl NodeLoop<'_, dyn Policy> {
    /// When the next timer is due, a request has waited too long, or a client in a closed loop sends.
    #[inline]
    pub(super) fn own_ns(&self) -> Nanos {
        let InFlight { timers, waiting, .. } = &*self.in_flight;
        timers.next_ns().min(waiting.next_ns()).min(self.traffic.next_client_ns())
    }

    /// Handles the first of these.
    pub(super) fn take_own(&mut self, at_ns: Nanos) {
        let InFlight { timers, waiting, .. } = &mut *self.in_flight;
        if at_ns == timers.next_ns()
            && let Some(timer) = timers.take()
        {
            self.handle_timer(&timer);
        } else if at_ns == waiting.next_ns()
            && let Some(request) = waiting.requests.pop_front()
        {
            self.end(at_ns, &request, self.in_flight.waiting.outcome, None);
        } else {
            self.take_client();
        }
    }

    fn take_client(&mut self) {
        let Some(clients) = &mut self.traffic.clients else { return };
        let Some((arrived_ns, client)) = clients.take() else { return };
        let arrival = clients.ask(client, arrived_ns);
        self.meters.arrive(self.setup, arrived_ns);
        self.take_arrival(&arrival, Some(client));
    }
}
