//! HAProxy's `balance first`: selects the eligible server with the lowest ID.
//!
//! With a `limit` or a capacity gate, the servers fill one after the other. Unlike [`super::pick_first`], the
//! policy returns to an earlier server as soon as that is eligible again.
//!
//! Cost: O(log servers) if servers can be full, and otherwise O(unavailable servers before the selected one).
//! Source: HAProxy `src/lb_fas.c`.

use crate::policy::common::ranking::{Ranking, TieBreak};
use crate::policy::prelude::*;

settings! {
    /// Settings of the `first_available` policy, which comes from HAProxy.
    pub struct FirstAvailableConfig {
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

impl Parameters for FirstAvailableConfig {
    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        if !self.capacity_gate.is_on() && !context.skips_at_limit {
            return boxed(self.clone());
        }
        boxed(FirstWithRoom {
            gate: self.capacity_gate,
            ranking: Ranking::new(context, TieBreak::First),
            positions: vec![0; context.servers as usize],
            server_list_changes: None,
        })
    }
}

impl Policy for FirstAvailableConfig {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
        candidates.eligible(self.capacity_gate).next()
    }
}

/// The policy if servers can be full. A scan would then pass most of the servers for each request.
#[derive(Debug)]
struct FirstWithRoom {
    gate: Gate,
    ranking: Ranking,
    /// The position of each server in [`Candidates::servers`]. A subset need not be in the order of the IDs.
    positions: Vec<u32>,
    /// The value of [`Candidates::server_list_changes`] for which `positions` holds.
    server_list_changes: Option<u32>,
}

impl Policy for FirstWithRoom {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let changes = Some(candidates.server_list_changes());
        if self.server_list_changes != changes {
            self.server_list_changes = changes;
            for (position, server) in (0..).zip(candidates.servers()) {
                self.positions[server] = position;
            }
        }

        let rank = |server: ServerId, _: &ServerState| (self.positions[server].into(), 0);
        self.ranking.choose(candidates, self.gate, stream, rank)
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        self.ranking.tracker.mark_view_change(server, state);
    }

    fn tracks_reports(&self) -> bool {
        self.gate.is_on()
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.ranking.tracker.mark(server);
    }

    fn on_response(&mut self, server: ServerId, _: &ServerState, _: &AttemptResult) {
        self.ranking.tracker.mark(server);
    }
}
