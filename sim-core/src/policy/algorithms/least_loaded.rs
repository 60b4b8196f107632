//! Selects the least loaded of all eligible servers, also known as join-the-shortest-queue or least
//! connections.
//!
//! This implements [`two_choices`](super::two_choices) with `choices = "all"` and uses its `signal`
//! and `ties` settings.
//!
//! Cost: O(log servers). Source: Winston 1977; `FULL_SCAN` in Envoy's least request policy.

use super::two_choices::{LoadMetric, TwoChoicesConfig};
use crate::policy::common::ranking::Ranking;
use crate::policy::prelude::*;

/// The `two_choices` policy with `choices = "all"` at one load balancer.
#[derive(Debug)]
pub(crate) struct LeastLoaded {
    /// Provides the load signal and the capacity gate.
    pub config: TwoChoicesConfig,
    /// The servers, ordered by load.
    pub ranking: Ranking,
}

impl Policy for LeastLoaded {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let TwoChoicesConfig {
            signal,
            capacity_gate,
            ..
        } = self.config;
        self.ranking
            .choose(candidates, capacity_gate, stream, |server, state| {
                (signal.load(candidates, server, state).into(), 0)
            })
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        self.ranking.tracker.mark_view_change(server, state);
    }

    fn tracks_reports(&self) -> bool {
        self.config.capacity_gate.is_on() || self.config.signal != LoadMetric::Own
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.ranking.tracker.mark(server);
    }

    fn on_response(&mut self, server: ServerId, _: &ServerState, _: &AttemptResult) {
        self.ranking.tracker.mark(server);
    }
}
