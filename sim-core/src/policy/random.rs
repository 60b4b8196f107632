//! A uniformly random eligible server: the baseline for all others. O(1).

use super::prelude::*;

settings! {
    pub struct RandomConfig {
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for RandomConfig {
    fn build(&self, _: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        SelectionIndex::Random(self.clone())
    }
}

/// It has no state.
impl Policy for RandomConfig {
    #[inline]
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        candidates
            .draw_eligible(self.capacity_gate, stream)
            .map(ServerId)
    }
}
