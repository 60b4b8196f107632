//! The least loaded of all servers: join the shortest queue, or least connections. O(log servers).
//!
//! Source: Winston 1977; `FULL_SCAN` of Envoy's least request. `choices = "all"` of [`two_choices`](super::two_choices)
//! selects it, with its load signals and ties.

use super::prelude::*;
use super::ranking::{Ranking, Watch};
use super::two_choices::TwoChoicesConfig;

#[derive(Debug)]
pub struct LeastLoaded {
    pub config: TwoChoicesConfig,
    pub ranking: Ranking,
}

impl Policy for LeastLoaded {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let TwoChoicesConfig {
            signal,
            capacity_gate,
            ..
        } = self.config;
        self.ranking
            .choose(candidates, capacity_gate, stream, |_, state| {
                (signal.load(candidates, state).into(), 0)
            })
    }

    fn watch(&mut self) -> Option<&mut Watch> {
        Some(&mut self.ranking.watch)
    }
}
