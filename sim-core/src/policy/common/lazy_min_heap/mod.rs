//! A min-heap with lazy invalidation: finds the eligible server with the lowest key.
//!
//! Every heartbeat changes a key, and a node can receive far more heartbeats than requests. An
//! indexed heap would move an entry for each change. This heap never searches for an entry.
//! It leaves outdated entries in place, and corrects or drops them when they reach the top.
//! It holds only the lowest keys, because a node selects few of the servers between two heartbeats.
//!
//! | Event                       | Work                                 | Cost               |
//! |-----------------------------|--------------------------------------|--------------------|
//! | a key rises                 | none until the entry reaches the top | O(1)               |
//! | a server becomes ineligible | none until the entry reaches the top | O(1)               |
//! | a key falls                 | push a new entry, if the key is low  | O(log n)           |
//! | the top entry is current    | return it                            | O(1)               |
//! | the top entry is outdated   | correct or drop it, and look again   | O(log n)           |
//! | the heap is empty           | refill it from all servers           | O(1) amortized     |
//!
//! Each node that runs `lowest_latency` keeps its own heap, with the reported latency as the key.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use crate::util::rng::SimRng;
use crate::util::ziggurat::Exponential;

/// The value in `keys` for a server without a live entry. It is above every valid key.
const ABSENT: u32 = u32::MAX;

/// The heap is emptied when it reaches this many entries per server. A refill leaves at most one
/// entry per server, so with n servers, its cost is amortized over at least n pushes.
const MAX_ENTRIES_PER_SERVER: usize = 2;

/// A refill keeps one in this many servers. Because that is a fixed fraction, the cost of reading
/// all servers is amortized over the later removals of the kept entries.
const KEPT_ONE_IN: usize = 16;
/// The number of servers that a refill keeps beyond the fraction set by [`KEPT_ONE_IN`], so that
/// small fleets rarely need a refill. The number must be at least 1, because a selection can
/// exclude the best server.
const MIN_KEPT: usize = 8;

/// A min-heap with lazy invalidation, which orders the servers `0..n` by (key, rank, id). Keys must
/// be below `u32::MAX`.
///
/// Invariants:
///
/// 1. An entry is *live* if its key is `keys[server]` and its rank is `ranks[server]`.
/// 2. Every eligible server whose current key is below `limit` has a live entry with at most that
///    key. The caller maintains this by calling [`Self::offer`] when a key falls or a server becomes
///    eligible. So if the top entry is live and current, no eligible server has a lower key.
/// 3. All entries are below `limit`, and there are at most [`MAX_ENTRIES_PER_SERVER`] per server.
///
/// Ranks break ties. If the caller advances them by random, exponentially distributed steps, the
/// ranks of a server form a Poisson process. Such a process has no memory, so each of the tied
/// servers is equally likely to be selected. [`Self::draw_step`] draws such steps.
///
/// # Example
///
/// ```
/// use sim_core::policy::prelude::LazyMinHeap;
///
/// let mut latencies = [30, 10, 20];
/// let mut heap = LazyMinHeap::new(vec![0; 3]);
/// assert_eq!(heap.find_min(None, |server| Some(latencies[server as usize])), Some(1));
///
/// // A key that rises needs no call.
/// latencies[1] = 40;
/// assert_eq!(heap.find_min(None, |server| Some(latencies[server as usize])), Some(2));
/// ```
#[derive(Debug)]
pub struct LazyMinHeap {
    entries: BinaryHeap<Reverse<Entry>>,
    /// Only keys below this limit get an entry. The limit is [`ABSENT`] if the heap holds all
    /// eligible servers, and 0 while the heap waits for a refill.
    limit: u32,
    /// The key of each server's live entry, or [`ABSENT`].
    keys: Vec<u32>,
    /// The rank of each server, which orders servers with the same key.
    ranks: Vec<u64>,
    /// The highest rank that a selected server has had.
    virtual_time: u64,
    /// The live entries of the excluded server, set aside during [`Self::find_min`].
    set_aside: Vec<Reverse<Entry>>,
}

impl LazyMinHeap {
    /// Creates a heap with one server per element of `ranks`. The first selection fills it.
    pub fn new(ranks: Vec<u64>) -> Self {
        Self {
            entries: BinaryHeap::with_capacity(MAX_ENTRIES_PER_SERVER * ranks.len() + 1),
            limit: 0,
            keys: vec![ABSENT; ranks.len()],
            ranks,
            virtual_time: 0,
            set_aside: Vec::new(),
        }
    }

    /// Draws an initial rank, or a step for [`Self::advance_rank`].
    ///
    /// The step is exponential with mean 1, in fixed point with 24 fractional bits, so a 64-bit
    /// rank lasts for 2^40 selections.
    pub fn draw_step(stream: &mut SimRng) -> u64 {
        (Exponential::default().draw(stream) * f64::from(1 << 24)) as u64
    }

    /// Records that `server` is eligible and that its key is now `key`. This takes O(1) unless the
    /// key has fallen and is among the lowest.
    #[inline]
    pub fn offer(&mut self, server: u32, key: u32) {
        if key < self.limit && key < self.keys[server as usize] {
            self.push(server, key);
        }
    }

    /// Returns the eligible server with the lowest (key, rank, id), other than `exclude`. The
    /// server stays in the heap.
    ///
    /// `current_key` returns the key of a server now, or `None` if it is not eligible. A server
    /// that is seen to be ineligible leaves the heap until it is offered again.
    ///
    /// Entries may be outdated, and are corrected or dropped only when they reach the top. Servers
    /// whose keys have reached `limit` stay out of the heap until it runs empty and is refilled.
    #[inline]
    pub fn find_min(
        &mut self,
        exclude: Option<u32>,
        current_key: impl Fn(u32) -> Option<u32>,
    ) -> Option<u32> {
        let best = loop {
            if self.entries.is_empty() && self.limit != ABSENT {
                self.refill(&current_key);
            }
            let Some(mut top) = self.entries.peek_mut() else {
                break None;
            };
            let Reverse(entry) = *top;
            let server = entry.server();
            let index = server as usize;

            let is_superseded =
                entry.key() != self.keys[index] || entry.rank() != self.ranks[index];
            if is_superseded {
                PeekMut::pop(top);
                continue;
            }
            if Some(server) == exclude {
                self.set_aside.push(PeekMut::pop(top));
                continue;
            }

            match current_key(server) {
                Some(key) if key == entry.key() => break Some(server),
                // The key has changed. The heap moves the corrected entry when `top` is dropped.
                Some(key) if key < self.limit => {
                    self.keys[index] = key;
                    *top = Reverse(Entry::new(key, entry.rank(), server));
                }
                // The server is not eligible, or its key has reached the limit.
                _ => {
                    self.keys[index] = ABSENT;
                    PeekMut::pop(top);
                }
            }
        };

        // The exclusion applies only to this call.
        while let Some(entry) = self.set_aside.pop() {
            self.entries.push(entry);
        }
        best
    }

    /// Advances the rank of `server` by `step`, which moves it back among the servers with the same
    /// key. `server` must be the server that [`Self::find_min`] has just returned.
    #[inline]
    pub fn advance_rank(&mut self, server: u32, step: u64) {
        let rank = &mut self.ranks[server as usize];
        // A server that was ineligible for a while does not catch up on the turns that it missed.
        self.virtual_time = self.virtual_time.max(*rank);
        *rank = self.virtual_time + step;
        if let Some(mut top) = self.entries.peek_mut()
            && top.0.server() == server
        {
            *top = Reverse(Entry::new(top.0.key(), *rank, server));
            return;
        }
        // The excluded server is on top again, so this entry cannot be changed in place.
        let key = std::mem::replace(&mut self.keys[server as usize], ABSENT);
        self.push(server, key);
    }

    /// Adds a live entry for `server`, which invalidates its previous one.
    fn push(&mut self, server: u32, key: u32) {
        if self.entries.len() >= MAX_ENTRIES_PER_SERVER * self.keys.len() {
            // Dropping the outdated entries would not be enough: a key that returns to an earlier
            // value makes an old entry live again. The next selection refills the heap.
            self.entries.clear();
            self.limit = 0;
            return;
        }
        self.keys[server as usize] = key;
        self.entries.push(Reverse(Entry::new(
            key,
            self.ranks[server as usize],
            server,
        )));
    }

    /// Fills the empty heap with the eligible servers that have the lowest keys, including all ties.
    #[cold]
    fn refill(&mut self, current_key: impl Fn(u32) -> Option<u32>) {
        let entry = |(server, &rank)| Some(Reverse(Entry::new(current_key(server)?, rank, server)));
        let mut entries = std::mem::take(&mut self.entries).into_vec();
        entries.extend((0..).zip(&self.ranks).filter_map(entry));
        let kept = MIN_KEPT + self.keys.len() / KEPT_ONE_IN;
        self.limit = ABSENT;
        if entries.len() > kept {
            let (_, Reverse(last), _) =
                entries.select_nth_unstable_by_key(kept, |entry| entry.0.key());
            self.limit = last.key() + 1;
            entries.retain(|entry| entry.0.key() < self.limit);
        }
        self.keys.fill(ABSENT);
        for Reverse(entry) in &entries {
            self.keys[entry.server() as usize] = entry.key();
        }
        self.entries = entries.into();
        self.set_aside.clear();
    }
}

/// Key, rank and server id, packed from the highest bits down so that one comparison orders them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry(u128);

impl Entry {
    const fn new(key: u32, rank: u64, server: u32) -> Self {
        Self((key as u128) << 96 | (rank as u128) << 32 | server as u128)
    }

    const fn key(self) -> u32 {
        (self.0 >> 96) as u32
    }

    const fn rank(self) -> u64 {
        (self.0 >> 32) as u64
    }

    const fn server(self) -> u32 {
        self.0 as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::rng::{Purpose, RngExt, stream};

    /// Returns a heap in which server `i` has `keys[i]` and ties go to the lowest ID.
    fn heap_with(keys: &[u32]) -> LazyMinHeap {
        let mut heap = LazyMinHeap::new(vec![0; keys.len()]);
        heap.refill(all_eligible(keys));
        heap
    }

    fn all_eligible(keys: &[u32]) -> impl Fn(u32) -> Option<u32> {
        |server| Some(keys[server as usize])
    }

    #[test]
    fn a_key_that_rises_is_corrected_only_at_the_top() {
        let mut heap = heap_with(&[10, 20, 30]);
        heap.offer(0, 25);
        heap.offer(2, 99);
        assert_eq!((heap.entries.len(), &heap.keys[..]), (3, &[10, 20, 30][..]));

        assert_eq!(heap.find_min(None, all_eligible(&[25, 20, 99])), Some(1));
        assert_eq!(heap.keys, [25, 20, 30], "server 2 has not reached the top");
    }

    #[test]
    fn a_key_that_falls_invalidates_the_previous_entry() {
        let mut heap = heap_with(&[10, 20]);
        heap.offer(1, 5);
        assert_eq!(heap.entries.len(), 3);
        assert_eq!(heap.find_min(None, all_eligible(&[10, 5])), Some(1));

        assert_eq!(heap.find_min(None, all_eligible(&[40, 30])), Some(1));
        assert_eq!(heap.entries.len(), 2, "the entry with key 20 was dropped");
    }

    #[test]
    fn an_ineligible_server_leaves_until_it_is_offered_again() {
        let keys = [10, 20];
        let mut heap = heap_with(&keys);
        assert_eq!(
            heap.find_min(None, |server| (server == 1).then_some(20)),
            Some(1)
        );
        assert_eq!(heap.find_min(None, all_eligible(&keys)), Some(1));
        heap.offer(0, 10);
        assert_eq!(heap.find_min(None, all_eligible(&keys)), Some(0));
        assert_eq!(heap.find_min(None, |_| None), None);
    }

    #[test]
    fn an_excluded_server_is_skipped_once() {
        let keys = [10, 20];
        let mut heap = heap_with(&keys);
        assert_eq!(heap.find_min(Some(0), all_eligible(&keys)), Some(1));
        assert_eq!(heap.find_min(None, all_eligible(&keys)), Some(0));
    }

    #[test]
    fn tied_servers_take_turns_as_their_ranks_advance() {
        let keys = [7, 7, 7, 8];
        let mut heap = heap_with(&keys);
        let select = |_| {
            let server = heap
                .find_min(None, all_eligible(&keys))
                .expect("all are eligible");
            heap.advance_rank(server, 1);
            server
        };
        assert_eq!((0..6).map(select).collect::<Vec<_>>(), [0, 1, 2, 0, 1, 2]);
    }

    #[test]
    fn the_heap_is_refilled_at_two_entries_per_server() {
        let mut heap = heap_with(&[100, 100, 100]);
        for key in [99, 98, 97] {
            heap.offer(0, key);
        }
        assert_eq!(heap.entries.len(), 6);
        heap.offer(0, 96);
        assert_eq!(heap.find_min(None, all_eligible(&[96, 100, 100])), Some(0));
        assert_eq!(heap.entries.len(), 3);
    }

    #[test]
    fn only_the_lowest_keys_have_entries() {
        let mut keys: Vec<u32> = (100..260).collect();
        let mut heap = heap_with(&keys);
        assert_eq!((heap.entries.len(), heap.limit), (19, 119));
        heap.offer(150, 119);
        assert_eq!(heap.entries.len(), 19);
        heap.offer(150, 118);
        assert_eq!(heap.entries.len(), 20);

        keys[..19].fill(300);
        assert_eq!(heap.find_min(Some(19), all_eligible(&keys)), Some(20));
    }

    /// Uses few distinct keys, so that ties and keys that return to an earlier value are common.
    #[test]
    fn random_operations_agree_with_a_linear_scan() {
        const SERVERS: u32 = 30;
        let mut rng = stream(1, 0, Purpose::Policy, 0);
        let mut heap = LazyMinHeap::new(vec![0; SERVERS as usize]);
        let mut keys = [None; SERVERS as usize];
        for step in 0..20_000 {
            let server = rng.random_range(0..SERVERS);
            if rng.random_bool(0.8) {
                let key = rng.random_bool(0.8).then(|| rng.random_range(0..6));
                keys[server as usize] = key;
                if let Some(key) = key {
                    heap.offer(server, key);
                }
            } else {
                let exclude = rng.random_bool(0.3).then_some(server);
                let order = |id: u32| Some((keys[id as usize]?, heap.ranks[id as usize], id));
                let expected = (0..SERVERS)
                    .filter(|&id| Some(id) != exclude)
                    .filter_map(order)
                    .min();
                let selected = heap.find_min(exclude, |id| keys[id as usize]);
                assert_eq!(selected, expected.map(|(_, _, id)| id), "step {step}");
                if let Some(id) = selected {
                    heap.advance_rank(id, rng.random_range(1..9));
                }
            }
            assert!(heap.entries.len() <= MAX_ENTRIES_PER_SERVER * SERVERS as usize);
            assert!(heap.entries.iter().all(|entry| entry.0.key() < heap.limit));
            for (id, key) in (0..).zip(keys) {
                if let Some(key) = key
                    && key < heap.limit
                {
                    let index = id as usize;
                    let live = Entry::new(heap.keys[index], heap.ranks[index], id);
                    let is_stored = heap.entries.iter().any(|entry| entry.0 == live);
                    assert!(is_stored && live.key() <= key, "step {step}");
                }
            }
        }
    }
}
