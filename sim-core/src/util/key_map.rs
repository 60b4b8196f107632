//! A hash map for lookups on the hot path.

#![expect(
    clippy::disallowed_types,
    reason = "the hasher is deterministic, and the map is never iterated"
)]

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use super::rng::mix;

/// A map from `u64` keys to values. Unlike a B-tree, it stops allocating once it has grown.
///
/// Never iterate over it, because the order depends on the platform.
pub(crate) type KeyMap<T> = HashMap<u64, T, BuildHasherDefault<KeyHasher>>;

/// A cheap, deterministic hasher for keys.
#[derive(Debug, Default)]
pub(crate) struct KeyHasher(u64);

impl Hasher for KeyHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes
            .iter()
            .fold(self.0, |hash, byte| mix(hash ^ u64::from(*byte)));
    }

    fn write_u64(&mut self, key: u64) {
        self.0 = mix(self.0 ^ key);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
