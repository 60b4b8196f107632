//! A timing wheel: a queue of records, grouped by the tick in which they are due.
//!
//! Adding a record takes O(1) time. Taking a tick takes O(records) time and yields them in no
//! particular order.
//!
//! Invariants:
//! 1. `base` is the first tick that has not been taken. No record is added before it, except to
//!    the current tick (see [`TimingWheel::make_current`]).
//! 2. A record due in `[base, base + slots)` is in bucket `tick % slots` or in `overflow`.
//!    `first_overflow_tick` is the earliest tick in `overflow`.
//! 3. A bucket is a linked list of pooled blocks, so memory is proportional to the number of
//!    records. The most recently freed block is reused first, because it is still in the cache.

#![expect(
    clippy::inline_always,
    reason = "a call costs 20 instructions, because it saves every register"
)]

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::event_order::insertion_sort;

/// The block index that ends a list.
const NONE: u32 = u32::MAX;
/// Records per block. For the 16-byte records of the hot path, a block has 256 bytes.
const RECORDS_PER_BLOCK: usize = 16;
/// Up to this many records, an insertion sort is faster than a general sort.
const MAX_INSERTION_SORT_LEN: usize = 12;

/// Records of type `T`, grouped by the tick in which they are due.
#[derive(Clone, Debug)]
pub(crate) struct TimingWheel<T> {
    /// Number of buckets minus 1.
    mask: u64,
    base: u64,
    buckets: Vec<Bucket>,
    /// One bit per bucket, set if the bucket holds records.
    occupied: Vec<u64>,
    /// One bit per word of `occupied`, set if the word is not 0. It lets `next_due` skip long gaps
    /// in a few steps.
    occupied_words: Vec<u64>,
    /// The pool of blocks, stored one after the other.
    records: Vec<T>,
    /// For each block, the next block in its bucket or in the free list.
    next_block: Vec<u32>,
    /// First block of the free list.
    free: u32,
    /// Records that were too far ahead for the buckets, grouped by revolution of the wheel.
    overflow: BTreeMap<u64, Vec<(u64, T)>>,
    first_overflow_tick: u64,
    /// The records of the current tick. The first `sorted` of them are in descending order, so the
    /// next one to take is last.
    current_records: Vec<T>,
    sorted: usize,
}

/// A linked list of blocks. All but the last are full.
#[derive(Clone, Copy, Debug)]
struct Bucket {
    first: u32,
    /// Pool index for the next record. It is a multiple of [`RECORDS_PER_BLOCK`] if a new block is
    /// needed first.
    cursor: u32,
}

const EMPTY: Bucket = Bucket {
    first: NONE,
    cursor: 0,
};

impl<T: Copy + Default> TimingWheel<T> {
    /// Creates a wheel with buckets for `horizon` ticks ahead, up to 2^16. Later records are slower
    /// to add.
    pub(crate) fn new(horizon: u64) -> Self {
        let slots = horizon.clamp(64, 1 << 16).next_power_of_two();
        Self {
            mask: slots - 1,
            base: 0,
            buckets: vec![EMPTY; slots as usize],
            occupied: vec![0; (slots / 64) as usize],
            occupied_words: vec![0; (slots / 64).div_ceil(64) as usize],
            records: Vec::new(),
            next_block: Vec::new(),
            free: NONE,
            overflow: BTreeMap::new(),
            first_overflow_tick: u64::MAX,
            current_records: Vec::new(),
            sorted: 0,
        }
    }

    /// Adds a record that is due in `tick`. The tick must be current or not yet taken.
    #[inline(always)]
    pub(crate) fn push(&mut self, tick: u64, record: T) {
        *self.allocate(tick) = record;
    }

    /// Reserves a cell for a record that is due in `tick`.
    ///
    /// The record is not a parameter, because passing it to the cold functions would force every
    /// record onto the stack.
    #[inline(always)]
    fn allocate(&mut self, tick: u64) -> &mut T {
        if tick.wrapping_sub(self.base) > self.mask {
            if tick >= self.base {
                return self.allocate_in_overflow(tick);
            }
            debug_assert!(tick + 1 == self.base, "tick {tick} was taken");
            return self.current_records.push_mut(T::default());
        }
        let slot = (tick & self.mask) as usize;
        let cursor = &mut self.buckets[slot].cursor;
        let mut at = *cursor;
        if at.is_multiple_of(RECORDS_PER_BLOCK as u32) {
            at = self.grow(slot);
        } else {
            *cursor = at + 1;
        }
        &mut self.records[at as usize]
    }

    #[cold]
    #[inline(never)]
    fn allocate_in_overflow(&mut self, tick: u64) -> &mut T {
        self.first_overflow_tick = self.first_overflow_tick.min(tick);
        let far = self.overflow.entry(tick / (self.mask + 1)).or_default();
        far.push((tick, T::default()));
        let last = far.len() - 1;
        &mut far[last].1
    }

    /// Appends a block to a bucket, reserves its first cell, and returns the pool index of that
    /// cell.
    #[inline(never)]
    fn grow(&mut self, slot: usize) -> u32 {
        let block = if self.free == NONE {
            self.records
                .resize(self.records.len() + RECORDS_PER_BLOCK, T::default());
            self.next_block.push(NONE);
            (self.next_block.len() - 1) as u32
        } else {
            let block = self.free;
            self.free = self.next_block[block as usize];
            self.next_block[block as usize] = NONE;
            block
        };
        let bucket = &mut self.buckets[slot];
        if bucket.first == NONE {
            bucket.first = block;
            let word = slot / 64;
            self.occupied[word] |= 1 << (slot % 64);
            self.occupied_words[word / 64] |= 1 << (word % 64);
        } else {
            let last = (bucket.cursor - 1) as usize / RECORDS_PER_BLOCK;
            self.next_block[last] = block;
        }
        let first = block * RECORDS_PER_BLOCK as u32;
        bucket.cursor = first + 1;
        first
    }

    /// Iterates over the records due in `tick`, one slice per block. Call [`Self::advance`] first.
    pub(crate) fn slices(&self, tick: u64) -> impl Iterator<Item = &[T]> + Clone {
        let bucket = self.buckets[(tick & self.mask) as usize];
        let last = bucket.cursor.wrapping_sub(1) / RECORDS_PER_BLOCK as u32;
        let mut block = bucket.first;
        std::iter::from_fn(move || {
            if block == NONE {
                return None;
            }
            let start = block as usize * RECORDS_PER_BLOCK;
            let end = if block == last {
                bucket.cursor as usize
            } else {
                start + RECORDS_PER_BLOCK
            };
            block = self.next_block[block as usize];
            Some(&self.records[start..end])
        })
    }

    /// Moves the wheel to `tick`. All earlier buckets must be empty.
    #[inline]
    pub(crate) fn advance(&mut self, tick: u64) {
        debug_assert!(tick >= self.base);
        self.base = tick;
        if tick >= self.first_overflow_tick {
            self.drain_overflow();
        }
    }

    /// Moves the earliest revolution of `overflow` into the buckets.
    #[cold]
    fn drain_overflow(&mut self) {
        // The earliest of these records is due now, so all of them are within one revolution.
        for (tick, record) in self
            .overflow
            .pop_first()
            .into_iter()
            .flat_map(|(_, due)| due)
        {
            self.push(tick, record);
        }
        let next = self
            .overflow
            .first_key_value()
            .into_iter()
            .flat_map(|(_, next)| next);
        self.first_overflow_tick = next.map(|&(tick, _)| tick).min().unwrap_or(u64::MAX);
    }

    /// Returns whether a record is due in `tick`. Call [`Self::advance`] first.
    #[inline]
    pub(crate) fn has(&self, tick: u64) -> bool {
        self.buckets[(tick & self.mask) as usize].first != NONE
    }

    /// Discards the records due in `tick` and frees their blocks.
    #[inline]
    pub(crate) fn clear(&mut self, tick: u64) {
        let slot = (tick & self.mask) as usize;
        let bucket = std::mem::replace(&mut self.buckets[slot], EMPTY);
        if bucket.first != NONE {
            self.next_block[(bucket.cursor - 1) as usize / RECORDS_PER_BLOCK] = self.free;
            self.free = bucket.first;
            let word = slot / 64;
            self.occupied[word] &= !(1 << (slot % 64));
            if self.occupied[word] == 0 {
                self.occupied_words[word / 64] &= !(1 << (word % 64));
            }
        }
    }

    /// Advances to `tick` and moves its records to the end of `out`.
    #[inline]
    pub(crate) fn take(&mut self, tick: u64, out: &mut Vec<T>) {
        self.advance(tick);
        for slice in self.slices(tick) {
            out.extend_from_slice(slice);
        }
        self.clear(tick);
    }

    /// Advances to `tick` and moves the records of all earlier ticks to the end of `out`.
    pub(crate) fn take_before(&mut self, tick: u64, out: &mut Vec<T>) {
        while let Some(due) = self.next_due().filter(|&due| due < tick) {
            self.take(due, out);
        }
        self.advance(tick);
    }

    /// Advances to `tick` and makes it the current tick, whose records can be taken in order with
    /// [`Self::first`] and [`Self::take_first`].
    ///
    /// Records can still be added to the current tick. Any records left in the previous one are
    /// dropped.
    #[inline]
    pub(crate) fn make_current(&mut self, tick: u64) {
        self.advance(tick);
        self.current_records.clear();
        self.sorted = 0;
        if self.has(tick) {
            let mut current_records = std::mem::take(&mut self.current_records);
            self.take(tick, &mut current_records);
            // Records tend to be added in ascending order, which is the worst case for the sort.
            current_records.reverse();
            self.current_records = current_records;
        }
        self.advance(tick + 1);
    }

    /// Returns the remaining records of the current tick, in no particular order.
    pub(crate) fn current_records(&self) -> &[T] {
        &self.current_records
    }

    /// Returns the smallest record of the current tick according to `less`.
    #[inline]
    pub(crate) fn first(&mut self, less: impl Fn(&T, &T) -> bool) -> Option<&T> {
        if self.sorted < self.current_records.len() {
            if self.current_records.len() > 1 {
                self.sort(less);
            }
            self.sorted = self.current_records.len();
        }
        self.current_records.last()
    }

    /// Sorts the current records in descending order, so that taking the smallest moves no other record.
    #[inline(never)]
    fn sort(&mut self, less: impl Fn(&T, &T) -> bool) {
        let records = &mut self.current_records;
        let precedes = |a: &T, b: &T| less(b, a);

        if records.len() <= MAX_INSERTION_SORT_LEN {
            insertion_sort(records, self.sorted, precedes);
        } else if records.len() > self.sorted + 1 {
            records.sort_unstable_by(|a, b| compare_by(precedes, a, b));
        } else if let Some(new) = records.pop() {
            // Only the last record is new. That can happen after every event of a tick, so a full sort
            // would be too slow.
            let position = records.partition_point(|other| precedes(other, &new));
            records.insert(position, new);
        }
    }

    /// Removes the record that [`Self::first`] has just returned.
    #[inline]
    pub(crate) fn take_first(&mut self) -> T {
        self.sorted -= 1;
        self.current_records
            .pop()
            .expect("`first` returned a record")
    }

    /// Iterates over all records in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        let due = self.base..=self.base + self.mask;
        let near = due.flat_map(|tick| self.slices(tick).flatten());
        near.chain(&self.current_records)
            .chain(self.overflow.values().flatten().map(|(_, record)| record))
    }

    /// Returns the earliest tick in which a record is due, not counting the current tick.
    #[inline]
    pub(crate) fn next_due(&self) -> Option<u64> {
        let near = self.next_occupied().unwrap_or(u64::MAX);
        let next = near.min(self.first_overflow_tick);
        (next != u64::MAX).then_some(next)
    }

    /// Returns the earliest tick whose bucket holds records.
    ///
    /// The buckets form a ring that starts at the tick `base`. `occupied` has one bit per bucket.
    #[inline]
    fn next_occupied(&self) -> Option<u64> {
        let from = self.base;
        let slot = from & self.mask;
        let first_word = (slot / 64) as usize;
        let remaining_bits = self.occupied[first_word] >> (slot % 64);
        if remaining_bits != 0 {
            return Some(from + u64::from(remaining_bits.trailing_zeros()));
        }
        // A small wheel shows in a single word that it is empty.
        if matches!(self.occupied_words[..], [0]) {
            return None;
        }

        let word = self.next_occupied_word(first_word)?;
        let found_slot = (word * 64) as u64 + u64::from(self.occupied[word].trailing_zeros());
        let ticks_ahead = found_slot.wrapping_sub(from) & self.mask;
        Some(from + ticks_ahead)
    }

    /// Returns the index of the next word of `occupied` after `first` that is not 0. The number of words
    /// is a power of two, and `occupied_words` has one bit for each.
    #[inline]
    fn next_occupied_word(&self, first: usize) -> Option<usize> {
        let words = self.occupied.len();
        // Scan the following words 64 at a time, wrapping around to include the first word again.
        let mut word = first + 1;
        while word <= first + words {
            let at = word & (words - 1);
            let occupied_words = self.occupied_words[at / 64] >> (at % 64);
            if occupied_words == 0 {
                // Skip to the next group of 64 words, or wrap around.
                word += (64 - at % 64).min(words - at);
                continue;
            }

            return Some(at + occupied_words.trailing_zeros() as usize);
        }
        None
    }
}

/// Compares `a` with `b` in the strict order that `precedes` defines.
#[inline]
fn compare_by<T>(precedes: impl Fn(&T, &T) -> bool, a: &T, b: &T) -> Ordering {
    if precedes(a, b) {
        Ordering::Less
    } else if precedes(b, a) {
        Ordering::Greater
    } else {
        Ordering::Equal
    }
}

#[cfg(test)]
mod tests {
    use crate::util::rng::{Purpose, RngExt, stream};
    use crate::util::timing_wheel::*;
    use std::collections::BTreeMap;

    /// Compares random pushes, within and far beyond the horizon, with a map from tick to records.
    #[test]
    fn every_record_comes_out_in_its_tick() {
        for seed in 0..50 {
            let mut rng = stream(seed, 0, Purpose::Policy, 0);
            let slots = [64, 128, 4_096, 8_192, 1 << 16][seed as usize % 5];
            let mut wheel = TimingWheel::<u32>::new(slots);
            let mut model = BTreeMap::<u64, Vec<u32>>::new();
            let mut tick = 0;

            for id in 0..3_000 {
                let due = tick
                    + match rng.random_range(0..10) {
                        0 => rng.random_range(0..20 * slots),
                        1 => rng.random_range(slots - 4..slots + 6),
                        _ => rng.random_range(0..40),
                    };
                let count = if rng.random_bool(0.1) {
                    rng.random_range(2..40)
                } else {
                    1
                };
                let records: Vec<u32> = (id * 100..id * 100 + count).collect();
                model.entry(due).or_default().extend(&records);
                for record in records {
                    wheel.push(due, record);
                }

                if rng.random_bool(0.3) {
                    let next = wheel.next_due();
                    assert_eq!(next, model.keys().next().copied(), "seed {seed}");
                    tick = if rng.random_bool(0.5) {
                        next.unwrap_or(tick)
                    } else {
                        tick
                    };
                    let mut out = Vec::new();
                    wheel.take(tick, &mut out);
                    let mut due = model.remove(&tick).unwrap_or_default();
                    out.sort_unstable();
                    due.sort_unstable();
                    assert_eq!(out, due, "seed {seed}");
                    tick += 1;
                    wheel.advance(tick);
                }
            }
        }
    }

    #[test]
    fn blocks_are_reused() {
        let mut wheel = TimingWheel::<u32>::new(64);
        for tick in 0..10_000 {
            (0..40).for_each(|i| wheel.push(tick + 3, i));
            wheel.take(tick, &mut Vec::new());
        }
        let blocks = wheel.next_block.len();
        assert!(blocks <= 4 * 3, "{blocks} blocks for 120 pending records");
    }

    /// The short tick uses the insertion sort, and the long tick uses both other methods.
    #[test]
    fn the_current_tick_yields_its_records_in_order_even_if_one_is_added() {
        for len in [5, 40] {
            let mut wheel = TimingWheel::<u32>::new(64);
            let shuffled = (0..len).map(|index| index * 7 % len);
            for record in shuffled.filter(|&record| record != 3) {
                wheel.push(1, record);
            }
            wheel.make_current(1);
            assert_eq!(wheel.first(u32::lt), Some(&0));

            wheel.push(1, 3);
            for expected in 0..len {
                assert_eq!(wheel.first(u32::lt), Some(&expected));
                wheel.take_first();
            }
        }
    }
}
