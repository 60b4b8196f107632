//! The selection logic that `ring_hash` and `maglev` share: look up the request's key in a table
//! and take the first eligible server.
//!
//! One table covers all servers of the run. An ineligible server is skipped, so only its keys move.
//! Optionally, the load on each server is bounded ([`crate::model::hashing::bound`]).
//!
//! Cost: one table lookup while most servers are eligible.

use std::sync::Arc;

use super::prelude::*;
use super::ranking::Watch;
use crate::model::hashing::bound::{Bound, Overflow};
use crate::model::hashing::{Hasher, Spread};

settings! {
    /// The settings that the consistent hashing policies share.
    #[derive(Copy, Eq)]
    pub struct KeyedConfig {
        /// Upper bound on a server's in-flight requests from one load balancer, as a percentage of
        /// its fair share by weight. A lower bound spreads hot keys over more servers.
        "hash_balance_factor" => hash_balance_factor: Option<u32> = None,
            Or("off", count(100..=100_000).of("%"));
        /// Where a request goes if its server is at the load bound. `next`: the next server in hash
        /// order, as in HAProxy. `jump`: a pseudo-random server that depends on the key, as in
        /// Envoy, which also admits one more request per server. `jump` keeps a hot server from
        /// overloading its neighbor.
        "overflow" => overflow: Overflow = Overflow::Next,
            Words(&[("next", Overflow::Next), ("jump", Overflow::Jump)]);
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

/// A consistent hashing policy over a table of type `T`.
#[derive(Debug)]
pub struct Keyed<T> {
    table: Arc<T>,
    hasher: Hasher,
    bound: Option<Bound>,
    tracker: Watch,
    capacity_gate: bool,
}

impl<T: Spread> Keyed<T> {
    /// Creates the policy for one load balancer, using the run's shared `table`.
    pub fn new(context: &Fleet, table: Arc<T>, config: &KeyedConfig) -> Self {
        let KeyedConfig {
            hash_balance_factor,
            overflow,
            capacity_gate,
        } = *config;
        let bound = |factor| Bound::new(factor, overflow, &context.weights);
        let bound = hash_balance_factor.map(bound);
        Self {
            table,
            hasher: context.hasher,
            bound,
            tracker: Watch::default(),
            capacity_gate,
        }
    }
}

impl<T: Spread + std::fmt::Debug + Send + Sync> Policy for Keyed<T> {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut Stream) -> Option<ServerId> {
        let gate = self.capacity_gate;
        let hash = self.hasher.key(candidates.key());
        let is_eligible = |&server: &u32| candidates.is_eligible(server, gate);
        let mut sequence = self.table.way(hash);
        let first = sequence
            .by_ref()
            .take(BLIND_DRAWS as usize)
            .find(is_eligible)
            .or_else(|| {
                // Walking the rest of the table is slow, so stop here if no server is eligible.
                let count = candidates.eligible(gate).count() as u64;
                let position = hash.checked_rem(count)? as usize;
                // Servers without a table entry get keys only if no other server is eligible.
                sequence
                    .find(is_eligible)
                    .or_else(|| candidates.eligible(gate).nth(position))
            })?;
        let Some(bound) = &mut self.bound else {
            return Some(ServerId(first));
        };
        let in_flight = |server| candidates.state(server).own;
        if bound.has_room(first, in_flight(first)) {
            return Some(ServerId(first));
        }
        self.tracker
            .update(candidates, |server| bound.set(server, is_eligible(&server)));
        Some(ServerId(bound.settle(
            hash,
            first,
            self.table.way(hash),
            in_flight,
        )))
    }

    fn watch(&mut self) -> Option<&mut Watch> {
        Some(&mut self.tracker)
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.bound.iter_mut().for_each(Bound::send);
        self.tracker.note(server);
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        self.bound.iter_mut().for_each(Bound::end);
        self.tracker.note_response(server, state, response);
    }
}
