//! Consistent hashing tables that map request keys to servers: a hash ring and a Maglev table.
//!
//! A run has one table for all of its servers, including those that faults add later. A server that
//! cannot be used (down, draining, not yet added or outside the subset) is skipped. When a server
//! fails, only its keys move, spread pseudo-randomly over the other servers, and they move back
//! when it recovers.
//!
//! The positions of the servers depend on the seed and the replication. All policies of a scenario
//! therefore see the same positions, and their effect averages out over replications.

pub(crate) mod bound;
pub(crate) mod maglev;
pub(crate) mod ring;

use std::any::Any;
use std::sync::{Arc, OnceLock};

use crate::util::rng::mix;

pub(crate) use maglev::Maglev;
pub(crate) use ring::Ring;

/// The lookup table of a run, built by the first load balancer that needs it and shared by all.
#[derive(Clone, Debug, Default)]
pub struct SharedTable(Arc<OnceLock<Arc<dyn Any + Send + Sync>>>);

impl SharedTable {
    /// Returns the table, calling `build` if it does not exist yet. Every call must use the same
    /// type `T`, which holds because a run has one policy.
    pub(crate) fn get_or_build<T: Send + Sync + 'static>(
        &self,
        build: impl FnOnce() -> T,
    ) -> Arc<T> {
        let table = self.0.get_or_init(|| Arc::new(build()));
        Arc::clone(table).downcast().expect("a run has one policy")
    }
}

/// A table that maps each hash to a sequence of servers.
pub(crate) trait HashTable {
    /// Returns the servers to try for `hash`, in order. Every server in the table appears at least
    /// once, and may repeat.
    fn sequence(&self, hash: u64) -> impl Iterator<Item = u32> + '_;
}

/// The salted hash functions of one run.
#[derive(Clone, Copy, Debug)]
pub struct Hasher(u64);

impl Hasher {
    /// Creates hash functions that differ for each `salt`.
    pub(crate) const fn new(salt: u64) -> Self {
        Self(mix(salt))
    }

    /// Returns the hash of a request key.
    #[inline]
    pub const fn key(self, key: u64) -> u64 {
        mix(mix(key) ^ self.0)
    }

    /// Returns the hash with index `number` of a server.
    #[inline]
    pub(crate) const fn server(self, server: u32, number: u64) -> u64 {
        // This differs from `key`, so that no key always hashes exactly onto a server's point.
        mix(mix(((server as u64) << 32) ^ !self.0) ^ number)
    }
}

#[cfg(test)]
mod tests {
    use crate::model::hashing::*;

    /// Asserts that when a server fails, only its keys move, and about evenly to all others.
    fn only_its_keys_move(table: &impl HashTable, hasher: Hasher) {
        let mut moved_keys = [0_u32; 10];
        for key in 0..90_000 {
            let hash = hasher.key(key);
            let before = table.sequence(hash).next().unwrap();
            let after = table.sequence(hash).find(|&server| server != 7).unwrap();
            assert!(
                before == 7 || after == before,
                "key {key} moved from {before} to {after}"
            );
            moved_keys[after as usize] += u32::from(before == 7);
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

    #[test]
    fn only_the_keys_of_a_lost_server_move() {
        let hasher = Hasher::new(5);
        only_its_keys_move(&Maglev::new(&[1.0; 10], 65_537, hasher), hasher);
        only_its_keys_move(&Ring::new(&[1.0; 10], 200_000, 8_388_608, hasher), hasher);
    }
}
