//! A timing wheel: records by the tick in which they are due.
//!
//! Invariants
//! 1. `base` is the first tick that has not been taken; nothing is filed before it, but in a tick that is open.
//! 2. A record due in `[base, base + slots)` is in the bucket `tick % slots` or in `overflow`; `refile_at` is the
//!    earliest tick in `overflow`.
//! 3. Buckets are chains of pooled blocks, so memory follows the number of records. The block freed last is reused
//!    first: it is in the cache.
//!
//! Filing is O(1), taking a bucket O(records). The records of a bucket come in no particular order.

#![expect(
    clippy::inline_always,
    reason = "a call costs 20 instructions: it saves every register"
)]

use std::collections::BTreeMap;

use super::event_order::insertion_sort;

const NONE: u32 = u32::MAX;
/// Records in one block: 256 bytes for the 16-byte records of the hot path.
const BLOCK: usize = 16;
/// More records than this are not sorted by insertion.
const FEW: usize = 12;

#[derive(Clone, Debug)]
pub struct Wheel<T> {
    mask: u64,
    base: u64,
    buckets: Vec<Bucket>,
    /// One bit a bucket: it holds records.
    occupied: Vec<u64>,
    /// One bit a word of `occupied`: it is not 0. So `next_due` takes a few steps, however far ahead that is.
    busy: Vec<u64>,
    /// The pool: block `b` is `records[b * BLOCK..][..BLOCK]`.
    records: Vec<T>,
    next_block: Vec<u32>,
    free: u32,
    /// Records that were far ahead, by revolution of the wheel.
    overflow: BTreeMap<u64, Vec<(u64, T)>>,
    refile_at: u64,
    /// Those of the tick that is open. The first `sorted` of them are in order, the next one last.
    present: Vec<T>,
    sorted: usize,
}

/// A chain of blocks, all full but the last.
#[derive(Clone, Copy, Debug)]
struct Bucket {
    first: u32,
    /// Index of the next record in the pool. A multiple of `BLOCK`: the last block is full, or there is none.
    cursor: u32,
}

const EMPTY: Bucket = Bucket {
    first: NONE,
    cursor: 0,
};

impl<T: Copy + Default> Wheel<T> {
    /// Records up to `horizon` ticks ahead need no overflow, unless that is above 2^16.
    pub fn new(horizon: u64) -> Self {
        let slots = horizon.clamp(64, 1 << 16).next_power_of_two();
        Self {
            mask: slots - 1,
            base: 0,
            buckets: vec![EMPTY; slots as usize],
            occupied: vec![0; (slots / 64) as usize],
            busy: vec![0; (slots / 64).div_ceil(64) as usize],
            records: Vec::new(),
            next_block: Vec::new(),
            free: NONE,
            overflow: BTreeMap::new(),
            refile_at: u64::MAX,
            present: Vec::new(),
            sorted: 0,
        }
    }

    /// Files `record` under `tick`, which is open or has not been taken yet.
    #[inline(always)]
    pub fn push(&mut self, tick: u64, record: T) {
        *self.place(tick) = record;
    }

    /// Where a record under `tick` is written. The record itself is no argument: the calls of cold functions would
    /// force every record onto the stack.
    #[inline(always)]
    fn place(&mut self, tick: u64) -> &mut T {
        if tick.wrapping_sub(self.base) > self.mask {
            if tick >= self.base {
                return self.place_far(tick);
            }
            debug_assert!(tick + 1 == self.base, "tick {tick} was taken");
            return self.present.push_mut(T::default());
        }
        let slot = (tick & self.mask) as usize;
        let cursor = &mut self.buckets[slot].cursor;
        let mut at = *cursor;
        if at.is_multiple_of(BLOCK as u32) {
            at = self.grow(slot);
        } else {
            *cursor = at + 1;
        }
        &mut self.records[at as usize]
    }

    /// Files many records under one tick: a block at a time.
    #[inline]
    pub fn push_all(&mut self, tick: u64, records: impl ExactSizeIterator<Item = T>) {
        let mut records = records;
        if tick - self.base > self.mask {
            return records.for_each(|record| *self.place_far(tick) = record);
        }
        let slot = (tick & self.mask) as usize;
        while records.len() > 0 {
            let mut start = self.buckets[slot].cursor;
            if start.is_multiple_of(BLOCK as u32) {
                start = self.grow(slot);
            }
            let room = BLOCK - start as usize % BLOCK;
            let end = start + room.min(records.len()) as u32;
            for (place, record) in self.records[start as usize..end as usize]
                .iter_mut()
                .zip(&mut records)
            {
                *place = record;
            }
            self.buckets[slot].cursor = end;
        }
    }

    #[cold]
    #[inline(never)]
    fn place_far(&mut self, tick: u64) -> &mut T {
        self.refile_at = self.refile_at.min(tick);
        let far = self.overflow.entry(tick / (self.mask + 1)).or_default();
        far.push((tick, T::default()));
        let last = far.len() - 1;
        &mut far[last].1
    }

    /// Adds a block to a full bucket; returns its first place, which is taken.
    #[inline(never)]
    fn grow(&mut self, slot: usize) -> u32 {
        let block = if self.free == NONE {
            self.records
                .resize(self.records.len() + BLOCK, T::default());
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
            self.busy[word / 64] |= 1 << (word % 64);
        } else {
            let last = (bucket.cursor - 1) as usize / BLOCK;
            self.next_block[last] = block;
        }
        let first = block * BLOCK as u32;
        bucket.cursor = first + 1;
        first
    }

    /// The records under `tick`, by block. Call [`Wheel::advance`] to `tick` first.
    pub fn slices(&self, tick: u64) -> impl Iterator<Item = &[T]> + Clone {
        let bucket = self.buckets[(tick & self.mask) as usize];
        let last = bucket.cursor.wrapping_sub(1) / BLOCK as u32;
        let mut block = bucket.first;
        std::iter::from_fn(move || {
            if block == NONE {
                return None;
            }
            let start = block as usize * BLOCK;
            let end = if block == last {
                bucket.cursor as usize
            } else {
                start + BLOCK
            };
            block = self.next_block[block as usize];
            Some(&self.records[start..end])
        })
    }

    /// Moves the wheel to `tick`. Every bucket before it must have been taken.
    #[inline]
    pub fn advance(&mut self, tick: u64) {
        debug_assert!(tick >= self.base);
        self.base = tick;
        if tick >= self.refile_at {
            self.refile();
        }
    }

    #[cold]
    fn refile(&mut self) {
        // They all fit, because the first of them is due.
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
        self.refile_at = next.map(|&(tick, _)| tick).min().unwrap_or(u64::MAX);
    }

    /// Whether there is a record under `tick`. Call [`Wheel::advance`] first.
    #[inline]
    pub fn has(&self, tick: u64) -> bool {
        self.buckets[(tick & self.mask) as usize].first != NONE
    }

    #[inline]
    pub fn clear(&mut self, tick: u64) {
        let slot = (tick & self.mask) as usize;
        let bucket = std::mem::replace(&mut self.buckets[slot], EMPTY);
        if bucket.first != NONE {
            self.next_block[(bucket.cursor - 1) as usize / BLOCK] = self.free;
            self.free = bucket.first;
            let word = slot / 64;
            self.occupied[word] &= !(1 << (slot % 64));
            if self.occupied[word] == 0 {
                self.busy[word / 64] &= !(1 << (word % 64));
            }
        }
    }

    /// Moves to `tick`, and its records to `out`.
    #[inline]
    pub fn take(&mut self, tick: u64, out: &mut Vec<T>) {
        self.advance(tick);
        for slice in self.slices(tick) {
            out.extend_from_slice(slice);
        }
        self.clear(tick);
    }

    /// Moves to `tick` for somebody who takes its records one by one, and may add to them meanwhile. What is left of the tick
    /// before is dropped.
    #[inline]
    pub fn open(&mut self, tick: u64) {
        self.advance(tick);
        self.present.clear();
        self.sorted = 0;
        if self.has(tick) {
            let mut present = std::mem::take(&mut self.present);
            self.take(tick, &mut present);
            self.present = present;
        }
        self.advance(tick + 1);
    }

    /// The records of the tick that is open, in no particular order.
    pub fn present(&self) -> &[T] {
        &self.present
    }

    /// The first of them.
    #[inline]
    pub fn first(&mut self, less: impl Fn(&T, &T) -> bool) -> Option<&T> {
        if self.sorted < self.present.len() {
            if self.present.len() > 1 {
                self.sort(less);
            }
            self.sorted = self.present.len();
        }
        self.present.last()
    }

    #[inline(never)]
    fn sort(&mut self, less: impl Fn(&T, &T) -> bool) {
        let Self {
            present, sorted, ..
        } = self;
        if present.len() <= FEW {
            insertion_sort(present, *sorted, |a, b| less(b, a));
        } else if present.len() > *sorted + 1 {
            present.sort_unstable_by(|a, b| less(a, b).cmp(&less(b, a)));
        } else if let Some(new) = present.pop() {
            present.insert(present.partition_point(|other| less(&new, other)), new);
        }
    }

    /// Takes what [`Wheel::first`] has just returned.
    #[inline]
    pub fn take_first(&mut self) -> T {
        self.sorted -= 1;
        self.present.pop().expect("there is a first one")
    }

    /// All records, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        let due = self.base..=self.base + self.mask;
        let near = due.flat_map(|tick| self.slices(tick).flatten());
        near.chain(&self.present)
            .chain(self.overflow.values().flatten().map(|(_, record)| record))
    }

    /// The first tick with a record.
    pub fn next_due(&self) -> Option<u64> {
        let far = Some(self.refile_at).filter(|&tick| tick != u64::MAX);
        self.next_occupied().into_iter().chain(far).min()
    }

    fn next_occupied(&self) -> Option<u64> {
        let from = self.base;
        let slot = from & self.mask;
        let first = (slot / 64) as usize;
        let here = self.occupied[first] >> (slot % 64);
        if here != 0 {
            return Some(from + u64::from(here.trailing_zeros()));
        }
        let words = self.occupied.len();
        // All words after the first, round to the first itself, 64 of them at a time.
        let mut word = first + 1;
        while word <= first + words {
            let at = word & (words - 1);
            let busy = self.busy[at / 64] >> (at % 64);
            if busy == 0 {
                // To the next group of words, or to the first of all.
                word += (64 - at % 64).min(words - at);
                continue;
            }
            let at = at + busy.trailing_zeros() as usize;
            let slot = (at * 64) as u64 + u64::from(self.occupied[at].trailing_zeros());
            return Some(from + (slot.wrapping_sub(from) & self.mask));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::base::rng::{Purpose, RngExt, stream};
    use crate::base::timing_wheel::*;
    use std::collections::BTreeMap;

    /// Random pushes near and far beyond the horizon, compared with a map from tick to records.
    #[test]
    fn every_record_comes_out_in_its_tick() {
        for seed in 0..50 {
            let mut rng = stream(seed, 0, Purpose::Policy, 0);
            let slots = [64, 128, 4_096, 8_192, 1 << 16][seed as usize % 5];
            let mut wheel = Wheel::<u32>::new(slots);
            let mut truth = BTreeMap::<u64, Vec<u32>>::new();
            let mut tick = 0;
            for id in 0..3_000 {
                let due = tick
                    + match rng.random_range(0..10) {
                        0 => rng.random_range(0..20 * slots),
                        1 => rng.random_range(slots - 4..slots + 6),
                        _ => rng.random_range(0..40),
                    };
                let many = if rng.random_bool(0.1) {
                    rng.random_range(2..40)
                } else {
                    1
                };
                let records: Vec<u32> = (id * 100..id * 100 + many).collect();
                truth.entry(due).or_default().extend(&records);
                match records[..] {
                    [one] => wheel.push(due, one),
                    _ => wheel.push_all(due, records.into_iter()),
                }
                if rng.random_bool(0.3) {
                    let next = wheel.next_due();
                    assert_eq!(next, truth.keys().next().copied(), "seed {seed}");
                    tick = if rng.random_bool(0.5) {
                        next.unwrap_or(tick)
                    } else {
                        tick
                    };
                    let mut out = Vec::new();
                    wheel.take(tick, &mut out);
                    let mut due = truth.remove(&tick).unwrap_or_default();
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
        let mut wheel = Wheel::<u32>::new(64);
        for tick in 0..10_000 {
            (0..40).for_each(|i| wheel.push(tick + 3, i));
            wheel.take(tick, &mut Vec::new());
        }
        let blocks = wheel.next_block.len();
        assert!(blocks <= 4 * 3, "{blocks} blocks for 120 pending records");
    }
}
