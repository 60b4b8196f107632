//! A random item among those with the least key, while single keys change.
//!
//! O(log keys) for a change, where few keys are different, and O(items / 512) for a draw.

use std::collections::BTreeMap;

use super::rng::{Stream, below};
use super::tournament::ordered;

/// Items by key.
#[derive(Clone, Debug)]
pub struct Ties {
    /// Only sets with members. By key, as [`ordered`].
    sets: BTreeMap<u64, Set>,
    /// By item.
    keys: Vec<Option<u64>>,
    /// A set that is no longer needed, for the next new key.
    spare: Vec<Set>,
}

#[derive(Clone, Debug)]
struct Set {
    len: u32,
    /// One bit an item.
    bits: Vec<u64>,
    /// Members in each [`BLOCK`] words.
    blocks: Vec<u32>,
}

const BLOCK: usize = 8;

impl Set {
    fn flip(&mut self, item: u32, change: u32) {
        let word = item as usize / 64;
        self.bits[word] ^= 1 << (item % 64);
        let block = &mut self.blocks[word / BLOCK];
        *block = block.wrapping_add(change);
        self.len = self.len.wrapping_add(change);
    }

    /// The `n`-th member, from 0.
    fn nth(&self, mut n: u32) -> Option<u32> {
        let mut skip = |count: u32| {
            let is_before = count <= n;
            n -= if is_before { count } else { 0 };
            is_before
        };
        let block = self.blocks.iter().take_while(|&&count| skip(count)).count();
        let words = self.bits[block * BLOCK..].iter();
        let word = block * BLOCK + words.take_while(|word| skip(word.count_ones())).count();
        let rest = (0..n).fold(*self.bits.get(word)?, |rest, _| rest & (rest - 1));
        Some(word as u32 * 64 + rest.trailing_zeros())
    }
}

impl Ties {
    /// For the items `0..items`, all without a key.
    pub fn new(items: usize) -> Self {
        Self {
            sets: BTreeMap::new(),
            keys: vec![None; items],
            spare: Vec::new(),
        }
    }

    /// Gives an item a key, or none. Returns whether it had another.
    pub fn set(&mut self, item: u32, key: Option<f64>) -> bool {
        let Self { sets, keys, spare } = self;
        let key = key.map(ordered);
        let before = std::mem::replace(&mut keys[item as usize], key);
        if before == key {
            return false;
        }
        if let Some(key) = key {
            let empty = || {
                let words = keys.len().div_ceil(64);
                let blocks = vec![0; words.div_ceil(BLOCK)];
                spare.pop().unwrap_or_else(|| Set {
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

    /// `None` if no item has a key. Draws nothing if only one has the least.
    pub fn draw(&self, stream: &mut Stream) -> Option<u32> {
        let (_, least) = self.sets.first_key_value()?;
        least.nth(if least.len > 1 {
            below(stream, least.len)
        } else {
            0
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::{Purpose, RngExt, stream};

    /// Against a scan with the same random numbers; the items fill several blocks.
    #[test]
    fn the_item_drawn_is_that_of_a_scan() {
        let mut changes = stream(1, 0, Purpose::Chaos, 0);
        let mut draws = stream(1, 0, Purpose::Policy, 0);
        let (mut ties, mut keys) = (Ties::new(1_500), vec![None; 1_500]);
        for _ in 0..3_000 {
            let item = changes.random_range(0..1_500_u32);
            let key = changes
                .random_bool(0.9)
                .then(|| f64::from(changes.random_range(0..4_u8)));
            let before = std::mem::replace(&mut keys[item as usize], key);
            assert_eq!(ties.set(item, key), before != key);

            let least = keys.iter().flatten().copied().min_by(f64::total_cmp);
            let tied = (0..)
                .zip(&keys)
                .filter(|(_, key)| key.is_some() && **key == least);
            let tied: Vec<u32> = tied.map(|(item, _)| item).collect();
            let drawn = ties.draw(&mut draws.clone());
            let place = if tied.len() > 1 {
                below(&mut draws, tied.len() as u32)
            } else {
                0
            };
            assert_eq!(drawn, tied.get(place as usize).copied());
        }
    }
}
