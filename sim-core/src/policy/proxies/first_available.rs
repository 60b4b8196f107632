//! HAProxy's `balance first`: selects the eligible server with the lowest ID.
//!
//! With a `limit` or a capacity gate, the servers fill one after the other. Unlike [`super::pick_first`], the
//! policy returns to an earlier server as soon as that is eligible again.
//!
//! Cost: O(servers before the selected one). Source: HAProxy `src/lb_fas.c`.

use crate::policy::prelude::*;

settings! {
    /// Settings of the `first_available` policy, which comes from HAProxy.
    pub struct FirstAvailableConfig {
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

impl Parameters for FirstAvailableConfig {
    fn build(&self, _: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(self.clone())
    }
}

impl Policy for FirstAvailableConfig {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
        candidates.eligible(self.capacity_gate).next()
    }
}
