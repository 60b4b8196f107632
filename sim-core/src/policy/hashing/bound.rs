//! Consistent hashing with bounded loads: limits each server to `hash_balance_factor` percent of
//! its fair share of one load balancer's in-flight requests. Requests for a full server go to
//! others.
//!
//! With `n` requests in flight, `slots = ceil((n + 1) * factor)` are divided by weight among the
//! usable servers, and each gets at least one. The two implementations differ in the details:
//!
//! * HAProxy (`next`) rounds the shares so that they sum to `slots`. A server has room while
//!   `in_flight < share`. Overflow goes to the next server on the ring, and some server always has
//!   room.
//! * Envoy (`jump`) rounds each share up. A server has room while `in_flight <= share`. Overflow
//!   tries the servers in a pseudo-random order that depends on the key. If none has room, the
//!   least overloaded one is used.
//!
//! Cost: O(1) if the first server has room. Otherwise it is O(servers tried) with `next`, and
//! O(servers) with `jump` or after a change of the usable servers. Source: Mirrokni, Thorup and
//! Zadimoghaddam, "Consistent hashing with bounded loads", SODA 2018.

use std::sync::Arc;

use crate::util::ids::ServerId;
use crate::util::rng::{SeedableRng, SimRng, uniform_below};

/// Where a request goes if its server is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum Overflow {
    /// To the next server in hash order, as in HAProxy and the paper.
    Next,
    /// To a server in a pseudo-random order that depends on the key, as in Envoy.
    Jump,
}

/// The state of the load bound at one load balancer.
#[derive(Clone, Debug)]
pub(crate) struct LoadBound {
    /// The `hash_balance_factor` in percent, at least 100.
    factor: u32,
    overflow: Overflow,
    /// The weight of each server.
    weights: Arc<[f64]>,
    total_weight: f64,
    /// The load balancer's in-flight requests to all servers.
    in_flight: u64,
    /// Whether each server may be used.
    usable: Vec<bool>,
    /// For each server, the total weight of the usable servers with lower IDs. It is cleared when
    /// `usable` changes.
    weight_before: Vec<f64>,
    /// Total weight of the usable servers. It is valid while `weight_before` is not empty.
    usable_weight: f64,
    /// Scratch space for shuffling the usable servers.
    order: Vec<ServerId>,
}

impl LoadBound {
    /// Creates a bound with no usable servers and no requests in flight.
    pub(crate) fn new(factor: u32, overflow: Overflow, weights: &Arc<[f64]>) -> Self {
        Self {
            factor,
            overflow,
            weights: Arc::clone(weights),
            total_weight: weights.iter().sum(),
            in_flight: 0,
            usable: vec![false; weights.len()],
            weight_before: Vec::new(),
            usable_weight: 0.0,
            order: Vec::new(),
        }
    }

    /// Counts a request that was sent.
    pub(crate) const fn record_send(&mut self) {
        self.in_flight += 1;
    }

    /// Counts a request that has ended.
    pub(crate) const fn record_end(&mut self) {
        self.in_flight -= 1;
    }

    /// Marks a server as usable or not. Returns whether that was a change.
    pub(crate) fn set_usable(&mut self, server: ServerId, is_usable: bool) -> bool {
        let has_changed = std::mem::replace(&mut self.usable[server], is_usable) != is_usable;
        if has_changed {
            self.weight_before.clear();
        }
        has_changed
    }

    /// Returns the number of slots to divide among the usable servers.
    const fn slots(&self) -> f64 {
        ((self.in_flight + 1) * self.factor as u64).div_ceil(100) as f64
    }

    /// A quick, conservative test: returns whether a server with `in_flight` requests has room even
    /// if all servers are usable, which gives it the fewest slots.
    pub(crate) fn has_room(&self, server: ServerId, in_flight: u32) -> bool {
        let in_flight = f64::from(in_flight);
        let fewest = self.slots() * self.weights[server] / self.total_weight;
        match self.overflow {
            Overflow::Next => in_flight < fewest.floor().max(1.0),
            Overflow::Jump => in_flight <= fewest.ceil().max(1.0),
        }
    }

    /// Returns the server for a key that hashes to `first`, which may be full.
    ///
    /// `sequence` yields the servers in hash order, usable or not. `in_flight` returns the load
    /// balancer's in-flight requests to a server.
    pub(crate) fn select(
        &mut self,
        hash: u64,
        first: ServerId,
        mut sequence: impl Iterator<Item = ServerId>,
        in_flight: impl Fn(ServerId) -> u32,
    ) -> ServerId {
        if self.weight_before.is_empty() {
            self.sum_usable_weights();
        }

        let slots = self.slots();
        match self.overflow {
            Overflow::Next => sequence
                .find(|&server| {
                    self.usable[server]
                        && u64::from(in_flight(server)) < self.rounded_share(server, slots)
                })
                .unwrap_or(first),
            Overflow::Jump => self.jump(hash, first, slots, in_flight),
        }
    }

    /// Fills the empty `weight_before`, and sets `usable_weight`.
    fn sum_usable_weights(&mut self) {
        self.usable_weight = 0.0;
        for (&is_usable, weight) in self.usable.iter().zip(&*self.weights) {
            self.weight_before.push(self.usable_weight);
            self.usable_weight += if is_usable { *weight } else { 0.0 };
        }
    }

    /// Returns a usable server's part of the `slots`, which is at least 1. Rounding the running total
    /// instead of each part loses no slot.
    #[inline]
    fn rounded_share(&self, server: ServerId, slots: f64) -> u64 {
        let slots_up_to = |weight: f64| (weight * slots / self.usable_weight) as u64;
        let start = self.weight_before[server];
        let end = start + self.weights[server];
        (slots_up_to(end) - slots_up_to(start)).max(1)
    }

    /// Tries `first`, and then the usable servers in an order that depends on `hash`. Returns the
    /// first server that has room, or else the least overloaded server.
    fn jump(
        &mut self,
        hash: u64,
        first: ServerId,
        slots: f64,
        in_flight: impl Fn(ServerId) -> u32,
    ) -> ServerId {
        // A server has room while its overload is at most 1.
        let overload_of = |server: ServerId| {
            let share = slots * self.weights[server] / self.usable_weight;
            f64::from(in_flight(server)) / share.ceil().max(1.0)
        };
        let mut best_server = first;
        let mut lowest_overload = overload_of(first);

        let usable = (0..)
            .map(ServerId)
            .zip(&self.usable)
            .filter(|(_, is_usable)| **is_usable);
        self.order.clear();
        self.order.extend(usable.map(|(server, _)| server));

        // A Fisher-Yates shuffle that stops as soon as a server has room.
        let mut rng = SimRng::seed_from_u64(hash);
        let mut remaining = self.order.len();
        while lowest_overload > 1.0 && remaining > 0 {
            let drawn = uniform_below(&mut rng, remaining as u32) as usize;
            remaining -= 1;
            self.order.swap(drawn, remaining);

            let server = self.order[remaining];
            let overload = overload_of(server);
            if overload < lowest_overload {
                lowest_overload = overload;
                best_server = server;
            }
        }

        best_server
    }
}

#[cfg(test)]
mod tests {
    use crate::policy::hashing::bound::*;

    /// Sends `requests` requests with one key, and returns how many each server received.
    fn fill(factor: u32, overflow: Overflow, weights: &[f64], requests: u32, key: u64) -> Vec<u32> {
        let mut bound = LoadBound::new(factor, overflow, &weights.into());
        let mut in_flight = vec![0_u32; weights.len()];
        let servers = weights.len() as u32;
        (0..servers)
            .map(ServerId)
            .for_each(|server| assert!(bound.set_usable(server, true)));
        for _ in 0..requests {
            let first = ServerId(key as u32 % servers);
            let sequence = (0..servers).map(|step| ServerId((first.0 + step) % servers));
            let has_room = bound.has_room(first, in_flight[first]);
            let server = bound.select(key, first, sequence, |server| in_flight[server]);
            assert!(
                !has_room || server == first,
                "{first} has room, and {server} is selected"
            );
            bound.record_send();
            in_flight[server] += 1;
        }
        in_flight
    }

    #[test]
    fn no_server_gets_more_than_its_share_of_the_slots() {
        // There are ceil(80 * 1.25) = 100 slots, 12 or 13 per server. Servers fill up in order.
        let in_flight = fill(125, Overflow::Next, &[1.0; 8], 80, 2);
        assert!(
            in_flight.iter().all(|&in_flight| in_flight <= 13),
            "{in_flight:?}"
        );
        assert!(
            in_flight[2] >= 12 && in_flight[3] >= 12 && in_flight[1] < 12,
            "{in_flight:?}"
        );
        // The share is ceil(40 * 1.5) / 4 = 15. Envoy still admits a request at exactly 15.
        let in_flight = fill(150, Overflow::Jump, &[1.0; 4], 40, 1);
        assert!(
            in_flight[1] == 16 && in_flight.iter().all(|&in_flight| in_flight <= 16),
            "{in_flight:?}"
        );
        // A factor close to 100 leaves no slack, so the load follows the weights.
        let weights = [3.0, 1.0, 4.0, 1.0, 5.0, 9.0, 2.0, 6.0];
        for (in_flight, weight) in fill(101, Overflow::Next, &weights, 310, 5)
            .iter()
            .zip(weights)
        {
            assert!(
                (f64::from(*in_flight) - 10.0 * weight).abs() <= 4.0,
                "{in_flight} for {weight}"
            );
        }
    }

    /// The share of an unusable server goes to the others.
    #[test]
    fn unusable_servers_have_no_slots() {
        let mut bound = LoadBound::new(200, Overflow::Next, &[1.0; 3].into());
        (0..8).for_each(|_| bound.record_send());
        let in_flight = |server: ServerId| if server == ServerId(0) { 8 } else { 0 };
        // There are 18 slots: 6 each for three servers, or 9 each for two.
        for (usable, expected) in [([true; 3], 1), ([true, false, true], 0)] {
            (0..)
                .map(ServerId)
                .zip(usable)
                .for_each(|(server, is_usable)| _ = bound.set_usable(server, is_usable));
            assert_eq!(
                bound.select(0, ServerId(0), (0..3).map(ServerId), in_flight),
                ServerId(expected)
            );
        }
    }
}
