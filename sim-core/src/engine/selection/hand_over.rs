//! From a server that only reads prompts to one that writes the answer. A retry begins with the prompt again.

use super::NodeLoop;
use crate::base::time::Nanos;
use crate::model::result::Outcome;
use crate::policy::Policy;

impl NodeLoop<'_, dyn Policy> {
    #[cold]
    pub(super) fn hand_over(&mut self, at_ns: Nanos, slot: u32) {
        let request = self.in_flight.attempts.history(slot).request;
        self.policy.ask_for_decoder(true);
        let server = self.select(at_ns, &request, None);
        self.policy.ask_for_decoder(false);
        match server {
            Some(server) => self.launch(at_ns, slot, server, false),
            None => self.end_request(at_ns, slot, Outcome::Rejected),
        }
    }
}
