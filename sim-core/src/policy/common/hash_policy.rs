//! The selection logic that `ring_hash` and `maglev` share: look up the request's key in a table
//! and take the first eligible server.
//!
//! The table covers the load balancer's fleet. An ineligible server is skipped, so only its keys move.
//! Optionally, the load on each server is bounded ([`crate::policy::hashing::bound`]).
//!
//! Cost: one table lookup while most servers are eligible.

use super::fleet_table::FleetTable;
use super::ranking::ChangeTracker;
use crate::policy::hashing::bound::{LoadBound, Overflow};
use crate::policy::hashing::{HashTable, Hasher};
use crate::policy::prelude::*;

settings! {
    /// The settings that the consistent hashing policies share.
    #[derive(Copy, Eq)]
    pub struct HashPolicyConfig {
        /// Upper bound on a server's in-flight requests from one load balancer, as a percentage of
        /// its fair share by weight. A lower bound spreads hot keys over more servers.
        "hash_balance_factor" => hash_balance_factor: Option<u32> = None,
            or_off(count(100..=100_000).with_unit("%"));
        /// Where a request goes if its server is at the load bound. `next`: the next server in hash
        /// order, as in HAProxy. `jump`: a pseudo-random server that depends on the key, as in
        /// Envoy, which also admits one more request per server. `jump` keeps a hot server from
        /// overloading its neighbor.
        "overflow" => overflow: Overflow = Overflow::Next,
            Words(&[("next", Overflow::Next), ("jump", Overflow::Jump)]);
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

/// A consistent hashing policy over a table of type `T`.
#[derive(Debug)]
pub(crate) struct HashPolicy<T> {
    table: FleetTable<T>,
    hasher: Hasher,
    bound: Option<LoadBound>,
    tracker: ChangeTracker,
    capacity_gate: Gate,
}

impl<T: HashTable> HashPolicy<T> {
    /// Creates the policy for one load balancer.
    pub(crate) fn new(
        context: &PolicyContext,
        table: FleetTable<T>,
        config: &HashPolicyConfig,
    ) -> Self {
        let HashPolicyConfig {
            hash_balance_factor,
            overflow,
            capacity_gate,
        } = *config;
        let bound =
            hash_balance_factor.map(|factor| LoadBound::new(factor, overflow, &context.weights));
        Self {
            table,
            hasher: context.hasher,
            bound,
            tracker: ChangeTracker::default(),
            capacity_gate,
        }
    }
}

/// Returns the first eligible server in the table's sequence for `hash`. A server without a table
/// entry is returned only if no server in the table is eligible.
#[inline]
fn first_eligible(
    table: &impl HashTable,
    hash: u64,
    candidates: &Candidates<'_>,
    gate: Gate,
) -> Option<ServerId> {
    let is_eligible = |&server: &ServerId| candidates.is_eligible(server, gate);
    let mut sequence = table.sequence(hash);
    let early_match = sequence
        .by_ref()
        .take(MAX_RANDOM_DRAWS as usize)
        .find(is_eligible);
    if early_match.is_some() {
        return early_match;
    }

    // Walking the rest of the table is slow, so stop here if no server is eligible.
    let eligible_count = candidates.eligible(gate).count() as u64;
    if eligible_count == 0 {
        return None;
    }

    let fallback_position = (hash % eligible_count) as usize;
    sequence
        .find(is_eligible)
        .or_else(|| candidates.eligible(gate).nth(fallback_position))
}

impl<T: HashTable + std::fmt::Debug + Send + Sync + 'static> Policy for HashPolicy<T> {
    /// Selects the first eligible server for the key, unless that server is at the load bound.
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
        let gate = self.capacity_gate;
        let hash = self.hasher.key(candidates.key());
        let table = self.table.get(candidates);
        let first = first_eligible(table, hash, candidates, gate)?;

        let Some(bound) = &mut self.bound else {
            return Some(first);
        };
        let in_flight = |server| candidates.state(server).local_in_flight;
        if bound.has_room(first, in_flight(first)) {
            return Some(first);
        }

        // The quick test has failed. The exact bound depends on which servers are usable.
        self.tracker.update(candidates, |server| {
            bound.set_usable(server, candidates.is_eligible(server, gate))
        });
        let server = bound.select(hash, first, table.sequence(hash), in_flight);
        Some(server)
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        self.tracker.mark_view_change(server, state);
    }

    fn tracks_reports(&self) -> bool {
        self.capacity_gate.is_on()
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.bound.iter_mut().for_each(LoadBound::record_send);
        self.tracker.mark(server);
    }

    fn on_response(&mut self, server: ServerId, _: &ServerState, _: &AttemptResult) {
        self.bound.iter_mut().for_each(LoadBound::record_end);
        self.tracker.mark(server);
    }
}
