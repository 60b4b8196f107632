//! Picks a random item among those with the smallest key, while individual keys change.
//!
//! It suits keys with few distinct values, such as connection counts. An update takes O(log
//! distinct keys) time, or O(distinct keys) if it adds or removes a key. A draw takes O(items / 512).

use super::tournament_tree::to_ordered_bits;
use crate::util::rng::{SimRng, uniform_below};

/// Items grouped by key, with a bit set for each key.
#[derive(Clone, Debug)]
pub(crate) struct MinSet {
    /// The sets that are not empty in ascending order of their keys, as encoded by
    /// [`to_ordered_bits`], each with its index in `sets`.
    order: Vec<(u64, u32)>,
    sets: Vec<BitSet>,
    /// The index of each item's set, or [`NO_SET`].
    set_of: Vec<u32>,
    /// The indices of the empty sets, kept so that a new key does not allocate.
    spare: Vec<u32>,
}

/// Stands for an item without a key.
const NO_SET: u32 = u32::MAX;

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
    /// Adds an item, which must not be a member.
    fn insert(&mut self, item: u32) {
        let word = item as usize / 64;
        self.bits[word] |= 1 << (item % 64);
        self.blocks[word / WORDS_PER_BLOCK] += 1;
        self.len += 1;
    }

    /// Removes an item, which must be a member.
    fn remove(&mut self, item: u32) {
        let word = item as usize / 64;
        self.bits[word] &= !(1 << (item % 64));
        self.blocks[word / WORDS_PER_BLOCK] -= 1;
        self.len -= 1;
    }

    /// Returns the `n`-th member in ascending order, counting from 0.
    fn nth(&self, n: u32) -> Option<u32> {
        let mut to_skip = n;

        let mut word_index = 0;
        for &members in &self.blocks {
            if to_skip < members {
                break;
            }
            to_skip -= members;
            word_index += WORDS_PER_BLOCK;
        }

        while let Some(&word) = self.bits.get(word_index) {
            let members = word.count_ones();
            if to_skip < members {
                return Some(word_index as u32 * 64 + nth_set_bit(word, to_skip));
            }
            to_skip -= members;
            word_index += 1;
        }
        None
    }
}

/// Returns the position of the `n`-th lowest set bit, counting from 0. `word` must have that bit.
#[inline]
fn nth_set_bit(mut word: u64, n: u32) -> u32 {
    for _ in 0..n {
        // Subtracting 1 flips the bits up to the lowest set bit, so this clears only that bit.
        word &= word - 1;
    }
    word.trailing_zeros()
}

impl MinSet {
    /// Creates the structure for the items `0..items`. No item has a key yet.
    pub(crate) fn new(items: usize) -> Self {
        Self {
            order: Vec::new(),
            sets: Vec::new(),
            set_of: vec![NO_SET; items],
            spare: Vec::new(),
        }
    }

    /// Sets the key of an item, or removes the item for `None`. Returns whether anything changed.
    pub(crate) fn set(&mut self, item: u32, key: Option<f64>) -> bool {
        let after = key.map_or(NO_SET, |key| self.find_or_add_set(to_ordered_bits(key)));
        let before = std::mem::replace(&mut self.set_of[item as usize], after);
        if before == after {
            return false;
        }

        if let Some(new_set) = self.set_at(after) {
            new_set.insert(item);
        }
        if let Some(old_set) = self.set_at(before) {
            old_set.remove(item);
            // `draw` reads only the first set in `order`, so no empty set may stay there.
            if old_set.len == 0 {
                self.order.retain(|&(_, index)| index != before);
                self.spare.push(before);
            }
        }
        true
    }

    /// Returns the set at `index`, or `None` for [`NO_SET`].
    #[inline]
    fn set_at(&mut self, index: u32) -> Option<&mut BitSet> {
        // `NO_SET` is beyond every index, so the bounds check needs no second comparison.
        self.sets.get_mut(index as usize)
    }

    /// Returns the index of the set with `key`, which is empty if no item has that key.
    #[inline]
    fn find_or_add_set(&mut self, key: u64) -> u32 {
        let position = self.order.partition_point(|&(other, _)| other < key);
        match self.order.get(position) {
            Some(&(other, index)) if other == key => index,
            _ => self.add_set(position, key),
        }
    }

    #[inline(never)]
    fn add_set(&mut self, position: usize, key: u64) -> u32 {
        let index = self.spare.pop().unwrap_or_else(|| {
            let words = self.set_of.len().div_ceil(64);
            self.sets.push(BitSet {
                len: 0,
                bits: vec![0; words],
                blocks: vec![0; words.div_ceil(WORDS_PER_BLOCK)],
            });
            self.sets.len() as u32 - 1
        });
        self.order.insert(position, (key, index));
        index
    }

    /// Returns a uniformly random item among those with the smallest key, or `None` if no item has
    /// a key.
    ///
    /// Uses no random number if there is no tie.
    pub(crate) fn draw(&self, stream: &mut SimRng) -> Option<u32> {
        let smallest = &self.sets[self.order.first()?.1 as usize];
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
        let mut set = MinSet::new(1_500);
        let mut keys = vec![None; 1_500];
        for step in 0..3_000 {
            // At first, few items have many different keys, so that sets become empty and are reused.
            let (items, distinct) = if step < 500 {
                (8_u32, 20_u8)
            } else {
                (1_500, 4)
            };
            let item = changes.random_range(0..items);
            let key = changes
                .random_bool(0.9)
                .then(|| f64::from(changes.random_range(0..distinct)));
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
