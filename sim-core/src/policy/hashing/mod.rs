//! Consistent hashing tables that map request keys to servers: a hash ring and a Maglev table.
//!
//! A table covers the servers that have been added and not removed, and is built again when those
//! change. A server that cannot be used (down, draining or outside the subset) is skipped. When a
//! server fails, only its keys move, spread pseudo-randomly over the other servers, and they move
//! back when it recovers.
//!
//! The positions of the servers depend on the seed and the replication. All policies of a scenario
//! therefore see the same positions, and their effect averages out over replications.

pub(crate) mod bound;
pub(crate) mod homes;
pub(crate) mod maglev;
pub(crate) mod ring;

use crate::util::ids::ServerId;
use crate::util::rng::mix;

pub(crate) use maglev::Maglev;
pub(crate) use ring::{NearestRing, Ring};

/// A table that maps each hash to a sequence of servers.
pub(crate) trait HashTable {
    /// Returns the servers to try for `hash`, in order. Every server in the table appears at least
    /// once, and may repeat.
    fn sequence(&self, hash: u64) -> impl Iterator<Item = ServerId> + '_;
}

/// The salted hash functions of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hasher(u64);

impl Hasher {
    /// Creates hash functions that differ for each `salt`.
    pub(crate) const fn new(salt: u64) -> Self {
        Self(mix(salt))
    }

    /// Returns the hash of a request key.
    #[inline]
    pub(crate) const fn key(self, key: u64) -> u64 {
        mix(mix(key) ^ self.0)
    }

    /// Returns the hash with index `number` of a server.
    #[inline]
    pub(crate) const fn server(self, server: ServerId, number: u64) -> u64 {
        // This differs from `key`, so that no key always hashes exactly onto a server's point.
        mix(mix(((server.0 as u64) << 32) ^ !self.0) ^ number)
    }
}

#[cfg(test)]
mod tests {
    use crate::policy::hashing::*;

    /// Asserts that when a server fails, only its keys move, and about evenly to all others.
    fn only_its_keys_move(table: &impl HashTable, hasher: Hasher) {
        let mut moved_keys = [0_u32; 10];
        for key in 0..90_000 {
            let hash = hasher.key(key);
            let before = table.sequence(hash).next().unwrap();
            let after = table
                .sequence(hash)
                .find(|&server| server != ServerId(7))
                .unwrap();
            assert!(
                before == ServerId(7) || after == before,
                "key {key} moved from {before} to {after}"
            );
            moved_keys[after] += u32::from(before == ServerId(7));
        }
        assert_eq!(moved_keys[7], 0);
        // About 9,000 keys move, so about 1,000 to each server.
        let even = |keys: &u32| (800..1_200).contains(keys);
        assert_eq!(
            moved_keys.iter().filter(|keys| even(keys)).count(),
            9,
            "{moved_keys:?}"
        );
    }

    /// Returns the share of the keys that move when an eleventh server joins. The least is 9%.
    fn moved_share<T: HashTable>(build: impl Fn(&[f64]) -> T, hasher: Hasher) -> f64 {
        let mut weights = [1.0; 11];
        let after = build(&weights);
        weights[4] = 0.0;
        let before = build(&weights);
        let moves = |&hash: &u64| before.sequence(hash).next() != after.sequence(hash).next();
        let hashes = (0..10_000).map(|key| hasher.key(key));
        hashes.filter(moves).count() as f64 / 1e4
    }

    #[test]
    fn few_keys_move_when_a_server_joins() {
        let hasher = Hasher::new(5);
        let maglev = moved_share(|weights| Maglev::new(weights, 65_537, hasher), hasher);
        assert!((0.08..0.105).contains(&maglev), "{maglev}");
        // As in Envoy, the others go from 103 points to 94. A key stays with probability 940 / 1,124.
        let ring = moved_share(|weights| Ring::new(weights, 1_024, 1 << 23, hasher), hasher);
        assert!((0.13..0.19).contains(&ring), "{ring}");
    }

    #[test]
    fn only_the_keys_of_a_lost_server_move() {
        let hasher = Hasher::new(5);
        only_its_keys_move(&Maglev::new(&[1.0; 10], 65_537, hasher), hasher);
        let ring = Ring::new(&[1.0; 10], 200_000, 8_388_608, hasher);
        only_its_keys_move(&ring, hasher);
        only_its_keys_move(&NearestRing(ring), hasher);
    }
}
