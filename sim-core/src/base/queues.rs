//! The item with the least key that has had it for longest, while single keys change.
//!
//! O(log keys) for a change, where few keys are different and an item mostly gets the highest rank so far.

use super::tournament::ordered;

/// Items in the order of key, rank and number: a linked list for each key.
#[derive(Clone, Debug)]
pub struct Queues {
    /// Only those with members, the least key last.
    queues: Vec<Queue>,
    items: Vec<Item>,
}

#[derive(Clone, Copy, Debug)]
struct Queue {
    key: u64,
    first: u32,
    last: u32,
}

#[derive(Clone, Copy, Debug)]
struct Item {
    /// As [`ordered`], or `OUT`.
    key: u64,
    rank: u64,
    before: u32,
    after: u32,
}

const OUT: u64 = u64::MAX;
const NOBODY: u32 = u32::MAX;

impl Queues {
    /// For the items `0..items`, all without a key.
    pub fn new(items: usize) -> Self {
        let item = Item { key: OUT, rank: 0, before: NOBODY, after: NOBODY };
        Self { queues: Vec::new(), items: vec![item; items] }
    }

    /// Gives an item a key and a rank, or neither. Returns whether it had others.
    pub fn set(&mut self, item: u32, new: Option<(f64, u64)>) -> bool {
        let (key, rank) = new.map_or((OUT, 0), |(key, rank)| (ordered(key), rank));
        let old = self.items[item as usize];
        if (old.key, old.rank) == (key, rank) {
            return false;
        }
        if old.key != OUT {
            self.link(old.key, old.before, old.after);
        }
        (self.items[item as usize].key, self.items[item as usize].rank) = (key, rank);
        if key == OUT {
            return true;
        }
        let place = self.place(key);
        if self.queues.get(place).is_none_or(|queue| queue.key != key) {
            self.queues.insert(place, Queue { key, first: NOBODY, last: NOBODY });
        }
        let (mut before, mut after) = (self.queues[place].last, NOBODY);
        while let Some(other) = self.items.get(before as usize)
            && (other.rank, before) > (rank, item)
        {
            (before, after) = (other.before, before);
        }
        self.link_at(place, before, item);
        self.link_at(place, item, after);
        true
    }

    pub fn first(&self) -> Option<u32> {
        self.queues.last().map(|queue| queue.first)
    }

    fn place(&self, key: u64) -> usize {
        self.queues.partition_point(|queue| queue.key > key)
    }

    /// Makes two items neighbours; nobody with nobody ends their queue.
    fn link(&mut self, key: u64, before: u32, after: u32) {
        let place = if before == NOBODY || after == NOBODY { self.place(key) } else { 0 };
        if before == after {
            self.queues.remove(place);
        } else {
            self.link_at(place, before, after);
        }
    }

    /// `place`: of their queue, if one of them is nobody.
    #[inline]
    fn link_at(&mut self, place: usize, before: u32, after: u32) {
        match self.items.get_mut(before as usize) {
            Some(item) => item.after = after,
            None => self.queues[place].first = after,
        }
        match self.items.get_mut(after as usize) {
            Some(item) => item.before = before,
            None => self.queues[place].last = before,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::{Purpose, RngExt, stream};

    #[test]
    fn the_first_is_the_one_that_a_scan_finds() {
        let mut rng = stream(1, 0, Purpose::Policy, 0);
        let (mut queues, mut all) = (Queues::new(9), [None; 9]);
        for _ in 0..5_000 {
            let item = rng.random_range(0..9);
            let new =
                rng.random_bool(0.7).then(|| (rng.random_range(0..3), rng.random_range(0..4)));
            let changes = std::mem::replace(&mut all[item as usize], new) != new;
            assert_eq!(queues.set(item, new.map(|(key, rank)| (f64::from(key), rank))), changes);
            let first = all.iter().zip(0..).filter_map(|(own, item)| Some(((*own)?, item))).min();
            assert_eq!(queues.first(), first.map(|(_, item)| item));
        }
    }
}
