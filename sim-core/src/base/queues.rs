//! The item with the least key that has had it for longest, while single keys change.
//!
//! O(1) for a change, where an item mostly moves to the next key and gets the highest rank so far; otherwise O(keys).

use super::tournament::ordered;

/// Items in the order of key, rank and number: a ring for each key, and a ring of their heads. Rings have no ends that need a branch.
#[derive(Clone, Debug)]
pub struct Queues {
    /// The items, then the heads. The first head has no members: it stands between the highest key and the least one.
    members: Vec<Member>,
    items: u32,
    /// Only those with members are in their ring.
    heads: Vec<Head>,
    unused: Vec<u32>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Member {
    rank: u64,
    before: u32,
    after: u32,
    /// 0: it has no key.
    head: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct Head {
    /// As [`ordered`].
    key: u64,
    lower: u32,
    higher: u32,
}

const OUT: u64 = u64::MAX;

impl Queues {
    /// For the items `0..items`, all without a key.
    pub fn new(items: usize) -> Self {
        let (members, heads) = (
            vec![Member::default(); items + 1],
            vec![Head {
                key: OUT,
                ..Head::default()
            }],
        );
        Self {
            members,
            items: items as u32,
            heads,
            unused: Vec::new(),
        }
    }

    /// Gives an item a key and a rank, or neither. Returns whether it had others.
    #[inline]
    pub fn set(&mut self, item: u32, new: Option<(f64, u64)>) -> bool {
        let (key, rank) = new.map_or((OUT, 0), |(key, rank)| (ordered(key), rank));
        let old = self.members[item as usize];
        if (self.heads[old.head as usize].key, old.rank) == (key, rank) {
            return false;
        }
        let head = if key == OUT {
            0
        } else {
            self.head(key, old.head)
        };
        if old.head != 0 {
            self.link(old.before, old.after);
            if old.before == old.after && old.head != head {
                let Head { lower, higher, .. } = self.heads[old.head as usize];
                self.link_heads(lower, higher);
                self.unused.push(old.head);
            }
        }
        let (mut before, mut after) = (0, 0);
        if head != 0 {
            after = self.items + head;
            before = self.members[after as usize].before;
            // A head has the rank 0.
            while let Member {
                rank: other,
                before: next,
                ..
            } = self.members[before as usize]
                && other >= rank
                && before < self.items
                && (other, before) > (rank, item)
            {
                (before, after) = (next, before);
            }
            self.members[before as usize].after = item;
            self.members[after as usize].before = item;
        }
        self.members[item as usize] = Member {
            rank,
            before,
            after,
            head,
        };
        true
    }

    pub fn first(&self) -> Option<u32> {
        let least = self.heads[0].higher;
        (least != 0).then(|| self.members[(self.items + least) as usize].after)
    }

    /// The head of a key, which is added if there is none. The search begins at `at`.
    #[inline]
    fn head(&mut self, key: u64, mut at: u32) -> u32 {
        let heads = &self.heads[..];
        let Head {
            key: own,
            lower,
            higher,
        } = heads[at as usize];
        let next = std::hint::select_unpredictable(key < own, lower, higher);
        if heads[next as usize].key == key {
            return next;
        }
        while heads[at as usize].key < key {
            at = heads[at as usize].higher;
        }
        while let Head { lower, .. } = heads[at as usize]
            && lower != 0
            && heads[lower as usize].key >= key
        {
            at = lower;
        }
        if heads[at as usize].key == key {
            at
        } else {
            self.add_head(key, at)
        }
    }

    fn add_head(&mut self, key: u64, higher: u32) -> u32 {
        let head = self.unused.pop().unwrap_or_else(|| {
            self.members.push(Member::default());
            self.heads.push(Head::default());
            self.heads.len() as u32 - 1
        });
        self.heads[head as usize].key = key;
        self.link_heads(self.heads[higher as usize].lower, head);
        self.link_heads(head, higher);
        self.link(self.items + head, self.items + head);
        head
    }

    #[inline]
    fn link(&mut self, before: u32, after: u32) {
        self.members[before as usize].after = after;
        self.members[after as usize].before = before;
    }

    fn link_heads(&mut self, lower: u32, higher: u32) {
        self.heads[lower as usize].higher = higher;
        self.heads[higher as usize].lower = lower;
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
            let new = rng
                .random_bool(0.7)
                .then(|| (rng.random_range(0..3), rng.random_range(0..4)));
            let changes = std::mem::replace(&mut all[item as usize], new) != new;
            assert_eq!(
                queues.set(item, new.map(|(key, rank)| (f64::from(key), rank))),
                changes
            );
            let first = all
                .iter()
                .zip(0..)
                .filter_map(|(own, item)| Some(((*own)?, item)))
                .min();
            assert_eq!(queues.first(), first.map(|(_, item)| item));
        }
    }
}
