//! A priority queue for items whose keys take few distinct values, such as connection counts.
//!
//! Items with the same key form a bucket, ordered by rank. If the rank is a counter, the first item
//! is the one that has had the smallest key for the longest time.
//!
//! An update takes O(1) time if the item moves to a neighboring key and gets the highest rank so
//! far. Otherwise it searches the keys and then the bucket linearly.

use super::tournament_tree::to_ordered_bits;

/// Items ordered by key, then rank, then index.
///
/// Each bucket is a circular linked list with a head, and the heads form another circular list in
/// key order. Circular lists need no branches for their ends.
#[derive(Clone, Debug)]
pub(crate) struct BucketQueue {
    /// List nodes: first the items, then one for each head.
    members: Vec<Member>,
    /// Number of items, which is also the index in `members` of the node of head 0.
    items: u32,
    /// Bucket heads. Head 0 is a sentinel between the highest key and the lowest. Only the heads of
    /// non-empty buckets are linked.
    heads: Vec<Head>,
    /// Indices of the heads that can be reused.
    unused: Vec<u32>,
}

/// A node in the circular list of one bucket.
#[derive(Clone, Copy, Debug, Default)]
struct Member {
    rank: u64,
    before: u32,
    after: u32,
    /// Index of the bucket's head, or [`SENTINEL`] if the item has no key.
    head: u32,
}

/// A node in the circular list of buckets.
#[derive(Clone, Copy, Debug, Default)]
struct Head {
    /// The bucket's key, encoded by [`to_ordered_bits`].
    key: u64,
    lower: u32,
    higher: u32,
}

const NO_KEY: u64 = u64::MAX;
/// The index of the head that belongs to no bucket. Its key is [`NO_KEY`].
const SENTINEL: u32 = 0;

impl BucketQueue {
    /// Creates a queue for the items `0..items`. No item has a key yet.
    pub(crate) fn new(items: usize) -> Self {
        let members = vec![Member::default(); items + 1];
        let heads = vec![Head {
            key: NO_KEY,
            ..Head::default()
        }];
        Self {
            members,
            items: items as u32,
            heads,
            unused: Vec::new(),
        }
    }

    /// Sets the `(key, rank)` of an item, or removes the item from the queue for `None`.
    ///
    /// Returns whether anything changed.
    #[inline]
    pub(crate) fn set(&mut self, item: u32, new: Option<(f64, u64)>) -> bool {
        // An item outside the queue is in no list. It has rank 0 and points to the head `SENTINEL`,
        // whose key is `NO_KEY`, so one comparison covers items inside and outside the queue.
        let (key, rank) = match new {
            Some((key, rank)) => (to_ordered_bits(key), rank),
            None => (NO_KEY, 0),
        };
        let old = self.members[item as usize];
        if (self.heads[old.head as usize].key, old.rank) == (key, rank) {
            return false;
        }

        // The search starts at the old bucket, so it must come before that bucket is removed.
        let head = if key == NO_KEY {
            SENTINEL
        } else {
            self.find_or_add_head(key, old.head)
        };

        if old.head != SENTINEL {
            self.leave_bucket(old, head);
        }
        if head == SENTINEL {
            self.members[item as usize] = Member {
                rank,
                head,
                ..Member::default()
            };
        } else {
            self.join_bucket(item, head, rank);
        }
        true
    }

    /// Takes `member` out of the list of its bucket. If that leaves the bucket empty, removes the
    /// bucket too, unless it is the bucket `next_head` that the member is about to join.
    #[expect(clippy::inline_always, reason = "a call adds 1% to a request")]
    #[inline(always)]
    fn leave_bucket(&mut self, member: Member, next_head: u32) {
        self.link(member.before, member.after);

        // In a circular list, both neighbors of the only item are the head.
        let was_alone = member.before == member.after;
        if was_alone && member.head != next_head {
            let Head { lower, higher, .. } = self.heads[member.head as usize];
            self.link_heads(lower, higher);
            self.unused.push(member.head);
        }
    }

    /// Inserts `item`, which must not be in any list, into the bucket `head` in order of `rank`.
    #[inline]
    fn join_bucket(&mut self, item: u32, head: u32, rank: u64) {
        let (before, after) = self.find_neighbors(head, rank, item);
        self.members[before as usize].after = item;
        self.members[after as usize].before = item;
        self.members[item as usize] = Member {
            rank,
            before,
            after,
            head,
        };
    }

    /// Returns the members of the bucket `head` that belong before and after `item` with `rank`.
    #[inline]
    fn find_neighbors(&self, head: u32, rank: u64, item: u32) -> (u32, u32) {
        let mut after = self.items + head;
        let mut before = self.members[after as usize].before;

        // Search backward from the end. The head has rank 0, so the search stops there.
        while let other = self.members[before as usize]
            && other.rank >= rank
            && before < self.items
            && (other.rank, before) > (rank, item)
        {
            after = before;
            before = other.before;
        }
        (before, after)
    }

    /// Returns the item with the smallest key, rank and index, or `None` if no item has a key.
    pub(crate) fn first(&self) -> Option<u32> {
        let lowest_head = self.heads[SENTINEL as usize].higher;
        (lowest_head != SENTINEL).then(|| self.members[(self.items + lowest_head) as usize].after)
    }

    /// Returns the head for `key`, and adds one if there is none. The search starts at head `at`.
    #[inline]
    fn find_or_add_head(&mut self, key: u64, mut at: u32) -> u32 {
        let heads = &self.heads[..];
        let Head {
            key: start_key,
            lower,
            higher,
        } = heads[at as usize];
        // Most updates move an item to a neighboring bucket.
        let next = std::hint::select_unpredictable(key < start_key, lower, higher);
        if heads[next as usize].key == key {
            return next;
        }

        // Find the lowest head with at least this key. The sentinel has the highest possible key.
        while heads[at as usize].key < key {
            at = heads[at as usize].higher;
        }
        while let Head { lower, .. } = heads[at as usize]
            && lower != SENTINEL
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

    /// Adds the head of an empty bucket for `key`, just below the head `higher`.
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
    use crate::util::rng::{Purpose, RngExt, stream};

    #[test]
    fn the_first_item_matches_a_linear_scan() {
        let mut rng = stream(1, 0, Purpose::Policy, 0);
        let mut queue = BucketQueue::new(9);
        let mut entries = [None; 9];
        for _ in 0..5_000 {
            let item = rng.random_range(0..9);
            let new = rng
                .random_bool(0.7)
                .then(|| (rng.random_range(0..3), rng.random_range(0..4)));
            let changes = std::mem::replace(&mut entries[item as usize], new) != new;
            assert_eq!(
                queue.set(item, new.map(|(key, rank)| (f64::from(key), rank))),
                changes
            );
            let first = entries
                .iter()
                .zip(0..)
                .filter_map(|(entry, item)| Some(((*entry)?, item)))
                .min();
            assert_eq!(queue.first(), first.map(|(_, item)| item));
        }
    }
}
