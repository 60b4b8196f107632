//! Selects a uniformly random eligible server. This is the baseline for other policies.
//!
//! Cost: O(1) while most servers are eligible.
//!
//! Source: a textbook policy, such as Envoy's `RANDOM`.

use crate::policy::prelude::*;

settings! {
    /// Settings of the `random` policy, which Envoy and many other proxies offer.
    pub struct RandomConfig {
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

impl Parameters for RandomConfig {
    fn build(&self, _: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        PolicyState::Random(self.clone())
    }
}

/// The policy has no state, so its settings serve as the instance.
impl Policy for RandomConfig {
    #[inline]
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        candidates.draw_eligible(self.capacity_gate, stream)
    }
}
