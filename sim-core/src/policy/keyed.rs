//! Policies that look up the request's key in a table: the first eligible server for it, with an optional limit on the
//! load of one server ([`crate::model::hashing::bound`]). O(log table) while most servers are eligible.
//!
//! One table for the run, over all its servers. An ineligible server is skipped: its keys move, and no others.

use std::sync::Arc;

use super::prelude::*;
use super::ranking::Watch;
use crate::model::hashing::bound::{Bound, Overflow};
use crate::model::hashing::{Hasher, Spread};

settings! {
    #[derive(Copy, Eq)]
    pub struct KeyedConfig {
        /// Most that one server gets of the node's requests in flight, of its share by weight. Lower: hot keys
        /// spread over more servers.
        "hash_balance_factor" => hash_balance_factor: Option<u32> = None,
            Or("off", count(100..=100_000).of("%"));
        /// Which server gets the keys of a full one: the next on the way (HAProxy), or one of a random order that the
        /// key decides (Envoy, which also lets one more request in). jump: the overflow of a hot server does not
        /// fill its neighbour.
        "overflow" => overflow: Overflow = Overflow::Next,
            Words(&[("next", Overflow::Next), ("jump", Overflow::Jump)]);
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

#[derive(Debug)]
pub struct Keyed<T> {
    table: Arc<T>,
    hasher: Hasher,
    bound: Option<Bound>,
    watch: Watch,
    capacity_gate: bool,
}

impl<T: Spread> Keyed<T> {
    pub fn new(fleet: &Fleet, table: Arc<T>, config: &KeyedConfig) -> Self {
        let KeyedConfig {
            hash_balance_factor,
            overflow,
            capacity_gate,
        } = *config;
        let bound = |factor| Bound::new(factor, overflow, &fleet.weights);
        let bound = hash_balance_factor.map(bound);
        Self {
            table,
            hasher: fleet.hasher,
            bound,
            watch: Watch::default(),
            capacity_gate,
        }
    }
}

impl<T: Spread + std::fmt::Debug + Send + Sync> Policy for Keyed<T> {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut Stream) -> Option<ServerId> {
        let gate = self.capacity_gate;
        let hash = self.hasher.key(candidates.key());
        let is_eligible = |&server: &u32| candidates.is_eligible(server, gate);
        let mut in_table = self.table.way(hash);
        let first = in_table
            .by_ref()
            .take(BLIND_DRAWS as usize)
            .find(is_eligible)
            .or_else(|| {
                // The rest of the table is long.
                let count = candidates.eligible(gate).count() as u64;
                let place = hash.checked_rem(count)? as usize;
                // A server without a place in the table gets keys when no other is eligible.
                in_table
                    .find(is_eligible)
                    .or_else(|| candidates.eligible(gate).nth(place))
            })?;
        let Some(bound) = &mut self.bound else {
            return Some(ServerId(first));
        };
        let own = |server| candidates.state(server).own;
        if bound.has_room(first, own(first)) {
            return Some(ServerId(first));
        }
        self.watch
            .update(candidates, |server| bound.set(server, is_eligible(&server)));
        Some(ServerId(bound.settle(
            hash,
            first,
            self.table.way(hash),
            own,
        )))
    }

    fn watch(&mut self) -> Option<&mut Watch> {
        Some(&mut self.watch)
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.bound.iter_mut().for_each(Bound::send);
        self.watch.note(server);
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        self.bound.iter_mut().for_each(Bound::end);
        self.watch.note_response(server, state, response);
    }
}
