//! Picks a random item among those with the smallest key, while individual keys change.
//!
//! It suits keys with few distinct values, such as connection counts. An update takes O(log
//! distinct keys) time, and a draw O(items / 512).

use std::collections::BTreeMap;

use super::rng::{SimRng, uniform_below};
use super::tournament_tree::to_ordered_bits;

/// Items grouped by key, with a bit set for each key.
#[derive(Clone, Debug)]
pub(crate) struct MinSet {
    /// The non-empty sets, by key as encoded by [`to_ordered_bits`].
    sets: BTreeMap<u64, BitSet>,
    /// The encoded key of each item.
    keys: Vec<Option<u64>>,
    /// Empty sets, kept so that a new key does not allocate.
    spare: Vec<BitSet>,
}

/// A set of items that can find its `n`-th member quickly.
#[derive(Clone, Debug)]
struct BitSet {
    len: u32,
    /// One bit per item.
    bits: Vec<u64>,
    /// Number of members in each block of [`WORDS_PER_BLOCK`] words.
    blocks: Vec<u32>,
}

/// Words of a bit set that share one member count. Eight words are one cache line.
const WORDS_PER_BLOCK: usize = 8;

impl BitSet {
    /// Toggles an item. `change` is 1 if that adds it, and `u32::MAX` (minus 1) if it removes it.
    fn flip(&mut self, item: u32, change: u32) {
        let word = item as usize / 64;
        self.bits[word] ^= 1 << (item % 64);
        let block = &mut self.blocks[word / WORDS_PER_BLOCK];
        *block = block.wrapping_add(change);
        self.len = self.len.wrapping_add(change);
    }

    /// Returns the `n`-th member in ascending order, counting from 0.
    fn nth(&self, mut n: u32) -> Option<u32> {
        let mut skip = |count: u32| {
            let is_before = count <= n;
            n -= if is_before { count } else { 0 };
            is_before
        };
        let block = self.blocks.iter().take_while(|&&count| skip(count)).count();
        let words = self.bits[block * WORDS_PER_BLOCK..].iter();
        let word =
            block * WORDS_PER_BLOCK + words.take_while(|word| skip(word.count_ones())).count();
        let rest = (0..n).fold(*self.bits.get(word)?, |rest, _| rest & (rest - 1));
        Some(word as u32 * 64 + rest.trailing_zeros())
    }
}

impl MinSet {
    /// Creates the structure for the items `0..items`. No item has a key yet.
    pub(crate) fn new(items: usize) -> Self {
        Self {
            sets: BTreeMap::new(),
            keys: vec![None; items],
            spare: Vec::new(),
        }
    }

    /// Sets the key of an item, or removes the item for `None`. Returns whether anything changed.
    pub(crate) fn set(&mut self, item: u32, key: Option<f64>) -> bool {
        let Self { sets, keys, spare } = self;
        let key = key.map(to_ordered_bits);
        let before = std::mem::replace(&mut keys[item as usize], key);
        if before == key {
            return false;
        }
        if let Some(key) = key {
            let empty = || {
                let words = keys.len().div_ceil(64);
                let blocks = vec![0; words.div_ceil(WORDS_PER_BLOCK)];
                spare.pop().unwrap_or_else(|| BitSet {
                    len: 0,
                    bits: vec![0; words],
                    blocks,
                })
            };
            sets.entry(key).or_insert_with(empty).flip(item, 1);
        }
        if let Some(before) = before
            && let Some(set) = sets.get_mut(&before)
        {
            set.flip(item, u32::MAX);
            if set.len == 0 {
                spare.extend(sets.remove(&before));
            }
        }
        true
    }

    /// Returns a uniformly random item among those with the smallest key, or `None` if no item has
    /// a key.
    ///
    /// Uses no random number if there is no tie.
    pub(crate) fn draw(&self, stream: &mut SimRng) -> Option<u32> {
        let (_, smallest) = self.sets.first_key_value()?;
        smallest.nth(if smallest.len > 1 {
            uniform_below(stream, smallest.len)
        } else {
            0
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::rng::{Purpose, RngExt, stream};

    /// Uses enough items to fill several blocks, and the same random numbers on both sides.
    #[test]
    fn the_drawn_item_matches_a_linear_scan() {
        let mut changes = stream(1, 0, Purpose::FaultTargets, 0);
        let mut draws = stream(1, 0, Purpose::Policy, 0);
        let (mut set, mut keys) = (MinSet::new(1_500), vec![None; 1_500]);
        for _ in 0..3_000 {
            let item = changes.random_range(0..1_500_u32);
            let key = changes
                .random_bool(0.9)
                .then(|| f64::from(changes.random_range(0..4_u8)));
            let before = std::mem::replace(&mut keys[item as usize], key);
            assert_eq!(set.set(item, key), before != key);

            let smallest = keys.iter().flatten().copied().min_by(f64::total_cmp);
            let tied = (0..)
                .zip(&keys)
                .filter(|(_, key)| key.is_some() && **key == smallest);
            let tied: Vec<u32> = tied.map(|(item, _)| item).collect();
            let drawn = set.draw(&mut draws.clone());
            let index = if tied.len() > 1 {
                uniform_below(&mut draws, tied.len() as u32)
            } else {
                0
            };
            assert_eq!(drawn, tied.get(index as usize).copied());
        }
    }
}
