//! Tables that spread keys over servers: the ring, Maglev's table, and the highest random weight.
//!
//! A run has one table for all its servers, those that faults add included. A server that may not be
//! used (down, draining, not yet there, outside the node's subset) is skipped. So if a server fails, its
//! keys and no others move, to servers that the hash selects as if at random; they move back when it
//! returns.
//!
//! The positions of servers in a table follow from the seed and the replication: all policies of a
//! scenario have the same, and chance averages out over replications.

pub mod bound;
pub mod maglev;
pub mod ring;

use std::any::Any;
use std::sync::{Arc, OnceLock};

use crate::base::rng::mix;

pub use maglev::Maglev;
pub use ring::Ring;

/// The table of a run, built by the first node that needs it. A run has one policy, so one kind of table.
#[derive(Clone, Debug, Default)]
pub struct SharedTable(Arc<OnceLock<Arc<dyn Any + Send + Sync>>>);

impl SharedTable {
    pub fn get<T: Send + Sync + 'static>(&self, build: impl FnOnce() -> T) -> Arc<T> {
        let table = self.0.get_or_init(|| Arc::new(build()));
        Arc::clone(table).downcast().expect("a run has one policy")
    }
}

/// A table that gives every hash a way through the servers.
pub trait Spread {
    /// The servers a hash leads to, one after the other: all that have a place, any number of times.
    fn way(&self, hash: u64) -> impl Iterator<Item = u32> + '_;
}

/// Hashes of one run: another salt gives other ones.
#[derive(Clone, Copy, Debug)]
pub struct Hasher(u64);

impl Hasher {
    pub const fn new(salt: u64) -> Self {
        Self(mix(salt))
    }

    /// Where a key points to.
    #[inline]
    pub const fn key(&self, key: u64) -> u64 {
        mix(mix(key) ^ self.0)
    }

    /// The `number`-th hash of a server.
    #[inline]
    pub const fn server(&self, server: u32, number: u64) -> u64 {
        // Apart from keys: no key may point at a server's place for sure.
        mix(mix(((server as u64) << 32) ^ !self.0) ^ number)
    }
}

#[cfg(test)]
mod tests {
    use crate::model::hashing::*;

    /// Goal: if a server fails, its keys move and no others, about evenly to all others.
    fn only_its_keys_move(table: &impl Spread, hasher: Hasher) {
        let mut heirs = [0_u32; 10];
        for key in 0..90_000 {
            let hash = hasher.key(key);
            let before = table.way(hash).next().unwrap();
            let after = table.way(hash).find(|&server| server != 7).unwrap();
            assert!(
                before == 7 || after == before,
                "key {key} moved from {before} to {after}"
            );
            heirs[after as usize] += u32::from(before == 7);
        }
        assert_eq!(heirs[7], 0);
        // About 1000 each of 9000.
        let even = |keys: &u32| (800..1_200).contains(keys);
        assert_eq!(
            heirs.iter().filter(|keys| even(keys)).count(),
            9,
            "{heirs:?}"
        );
    }

    #[test]
    fn only_the_keys_of_a_lost_server_move() {
        let hasher = Hasher::new(5);
        only_its_keys_move(&Maglev::new(&[1.0; 10], 65_537, &hasher), hasher);
        only_its_keys_move(&Ring::new(&[1.0; 10], 200_000, 8_388_608, &hasher), hasher);
    }
}
