//! Bounded load: no server gets more than `hash_balance_factor` per cent of its share of what a node
//! has in flight; keys of a full server go to others.
//!
//! Mirrokni, Thorup, Zadimoghaddam, "Consistent hashing with bounded loads", 2016. With `total` requests
//! of the node in flight, the one that arrives comes on top: `slots = ceil((total + 1) * factor)` are
//! shared out by weight among the servers that may be used. Two systems do that differently:
//!
//! | | slots of a server, at least 1 | has room while | otherwise |
//! |---|---|---|---|
//! | `HAProxy` (`next`) | rounded so that all together are `slots` | in flight < slots | the next server on the ring |
//! | Envoy (`jump`) | its share, rounded up | in flight <= slots | a random order that the key decides; the least overloaded if no server has room |
//!
//! With `next` there is always a server with room. The node counts its own requests in flight, as both
//! systems do. O(1) if the first server has room, otherwise O(servers looked at); O(servers) after one has become
//! usable or unusable.

use std::sync::Arc;

use crate::base::rng::{SeedableRng, Stream, below};

/// Which server gets the key of a full one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overflow {
    /// The next one on the way that the hash gives: `HAProxy`, and the paper.
    Next,
    /// Servers in a random order that the key decides: Envoy.
    Jump,
}

#[derive(Clone, Debug)]
pub struct Bound {
    /// Per cent, above 100.
    factor: u32,
    overflow: Overflow,
    /// By server, and their sum.
    weights: Arc<[f64]>,
    weight_of_all: f64,
    /// The node's requests in flight, at all servers.
    total: u64,
    /// By server: whether it may be used.
    usable: Vec<bool>,
    /// By server: the weight of all usable ones before it. Empty after a change of `usable`.
    before: Vec<f64>,
    /// Weight of the usable servers.
    weight: f64,
    /// Of the usable servers, while one is sought.
    order: Vec<u32>,
}

impl Bound {
    /// No server is usable.
    pub fn new(factor: u32, overflow: Overflow, weights: &Arc<[f64]>) -> Self {
        Self {
            factor,
            overflow,
            weights: Arc::clone(weights),
            weight_of_all: weights.iter().sum(),
            total: 0,
            usable: vec![false; weights.len()],
            before: Vec::new(),
            weight: 0.0,
            order: Vec::new(),
        }
    }

    pub const fn send(&mut self) {
        self.total += 1;
    }

    pub const fn end(&mut self) {
        self.total -= 1;
    }

    /// Says whether a server may be used; returns whether that is new.
    pub fn set(&mut self, server: u32, is_usable: bool) -> bool {
        let is_new = std::mem::replace(&mut self.usable[server as usize], is_usable) != is_usable;
        if is_new {
            self.before.clear();
        }
        is_new
    }

    /// To share out among the usable servers.
    const fn slots(&self) -> f64 {
        ((self.total + 1) * self.factor as u64).div_ceil(100) as f64
    }

    /// Whether a server with so many of the node's requests in flight would have room with the fewest slots that it can
    /// have: if all servers were usable.
    pub fn has_room(&self, server: u32, own: u32) -> bool {
        let own = f64::from(own);
        let fewest = self.slots() * self.weights[server as usize] / self.weight_of_all;
        match self.overflow {
            Overflow::Next => own < fewest.floor().max(1.0),
            Overflow::Jump => own <= fewest.ceil().max(1.0),
        }
    }

    /// The server for a key that points to `first`, which may be full. `way`: the servers from there on, in the order of
    /// the hash, usable or not. `own`: the node's requests in flight at a server.
    pub fn settle(
        &mut self,
        hash: u64,
        first: u32,
        mut way: impl Iterator<Item = u32>,
        own: impl Fn(u32) -> u32,
    ) -> u32 {
        let (slots, weights) = (self.slots(), &self.weights);
        if self.before.is_empty() {
            self.weight = 0.0;
            for (&is_usable, weight) in self.usable.iter().zip(&**weights) {
                self.before.push(self.weight);
                self.weight += if is_usable { *weight } else { 0.0 };
            }
        }
        let total = self.weight;
        match self.overflow {
            Overflow::Next => {
                let upto = |weight: f64| (weight * slots / total) as u64;
                let has_room = |server: u32| {
                    let (place, own) = (server as usize, u64::from(own(server)));
                    let before = self.before[place];
                    let slots = (upto(before + weights[place]) - upto(before)).max(1);
                    self.usable[place] && own < slots
                };
                way.find(|&server| has_room(server)).unwrap_or(first)
            }
            Overflow::Jump => {
                let overload = |server: u32| {
                    let share = slots * weights[server as usize] / total;
                    f64::from(own(server)) / share.ceil().max(1.0)
                };
                let mut best = (overload(first), first);
                let mut order = Stream::seed_from_u64(hash);
                let usable = (0..).zip(&self.usable).filter(|(_, is_usable)| **is_usable);
                self.order.clear();
                self.order.extend(usable.map(|(server, _)| server));
                let mut left = self.order.len();
                // The beginning of a shuffle that is carried on only as far as needed.
                while best.0 > 1.0 && left > 0 {
                    let drawn = below(&mut order, left as u32) as usize;
                    left -= 1;
                    self.order.swap(drawn, left);
                    let server = self.order[left];
                    let overload = overload(server);
                    if overload < best.0 {
                        best = (overload, server);
                    }
                }
                best.1
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::model::hashing::bound::*;

    /// Sends requests with one key until none is left, and returns what every server has.
    fn fill(factor: u32, overflow: Overflow, weights: &[f64], requests: u32, key: u64) -> Vec<u32> {
        let mut bound = Bound::new(factor, overflow, &weights.into());
        let mut own = vec![0_u32; weights.len()];
        let servers = weights.len() as u32;
        (0..servers).for_each(|server| assert!(bound.set(server, true)));
        for _ in 0..requests {
            let first = key as u32 % servers;
            let way = (0..servers).map(|step| (first + step) % servers);
            let has_room = bound.has_room(first, own[first as usize]);
            let server = bound.settle(key, first, way, |server| own[server as usize]);
            assert!(
                !has_room || server == first,
                "{first} has room, and {server} is selected"
            );
            bound.send();
            own[server as usize] += 1;
        }
        own
    }

    #[test]
    fn no_server_gets_more_than_its_share_of_the_slots() {
        // ceil(80 * 1.25) = 100 slots: 12 or 13 each. The next in line are full before others get any.
        let own = fill(125, Overflow::Next, &[1.0; 8], 80, 2);
        assert!(own.iter().all(|&own| own <= 13), "{own:?}");
        assert!(own[2] >= 12 && own[3] >= 12 && own[1] < 12, "{own:?}");
        // ceil(40 * 1.5) / 4 = 15 slots. Envoy lets a server that has no more than that take one.
        let own = fill(150, Overflow::Jump, &[1.0; 4], 40, 1);
        assert!(own[1] == 16 && own.iter().all(|&own| own <= 16), "{own:?}");
        // With a factor so close to 100 that there is no slack, all slots are used.
        let weights = [3.0, 1.0, 4.0, 1.0, 5.0, 9.0, 2.0, 6.0];
        for (own, weight) in fill(101, Overflow::Next, &weights, 310, 5)
            .iter()
            .zip(weights)
        {
            assert!(
                (f64::from(*own) - 10.0 * weight).abs() <= 4.0,
                "{own} for {weight}"
            );
        }
    }

    /// A server out of use counts for nothing: its share goes to the others.
    #[test]
    fn servers_out_of_use_have_no_slots() {
        let mut bound = Bound::new(200, Overflow::Next, &[1.0; 3].into());
        (0..8).for_each(|_| bound.send());
        let own = |server: u32| if server == 0 { 8 } else { 0 };
        // 18 slots: 6 each of three servers, 9 each of two.
        for (usable, expected) in [([true; 3], 1), ([true, false, true], 0)] {
            (0..)
                .zip(usable)
                .for_each(|(server, is_usable)| _ = bound.set(server, is_usable));
            assert_eq!(bound.settle(0, 0, 0..3, own), expected);
        }
    }
}
