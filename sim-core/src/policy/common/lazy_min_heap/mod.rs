//! A min-heap with lazy invalidation: finds the eligible server with the lowest key. For
//! `lowest_latency`, a server is *eligible* if it is available and not full.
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

mod entry;
mod refill;
#[cfg(test)]
mod tests;
mod ties;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use self::entry::Entry;

use crate::util::ids::ServerId;

/// The value in `keys` for a server without a live entry. It is above every valid key.
const ABSENT: u32 = u32::MAX;

/// The heap is emptied when it reaches this many entries per server. A refill leaves at most one
/// entry per server, so with n servers, its cost is amortized over at least n pushes.
const MAX_ENTRIES_PER_SERVER: usize = 2;

/// A min-heap with lazy invalidation, which orders the servers `0..n` by (key, rank, id). Keys must
/// be below `u32::MAX`.
///
/// Invariants:
///
/// 1. An entry is *live* if its key is `keys[server]` and its rank is `ranks[server]`.
/// 2. Every eligible server whose current key is below `limit` has a live entry with at most that
///    key. The caller maintains this by calling [`Self::offer`] when a key falls or a server becomes
///    eligible. So if the top entry is live and current, no eligible server has a lower key.
/// 3. All entries are below `limit`, and there are at most two of them per server.
///
/// Ranks break ties; see [`Self::advance_rank`].
///
/// # Example
///
/// ```
/// use sim_core::policy::prelude::{LazyMinHeap, ServerId};
///
/// let mut latencies = [30, 10, 20];
/// let mut heap = LazyMinHeap::new(vec![0; 3]);
/// let fastest = heap.find_min(None, |server| Some(latencies[server]));
/// assert_eq!(fastest, Some(ServerId(1)));
///
/// // A key that rises needs no call.
/// latencies[1] = 40;
/// let fastest = heap.find_min(None, |server| Some(latencies[server]));
/// assert_eq!(fastest, Some(ServerId(2)));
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

    /// Records that `server` is eligible and that its key is now `key`. This takes O(1) unless the
    /// key has fallen and is among the lowest.
    #[inline]
    pub fn offer(&mut self, server: ServerId, key: u32) {
        if key < self.limit && key < self.keys[server] {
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
        exclude: Option<ServerId>,
        current_key: impl Fn(ServerId) -> Option<u32>,
    ) -> Option<ServerId> {
        let best = loop {
            if self.entries.is_empty() && self.limit != ABSENT {
                self.refill(&current_key);
            }
            let Some(mut top) = self.entries.peek_mut() else {
                break None;
            };
            let Reverse(entry) = *top;
            let server = entry.server();

            let is_superseded =
                entry.key() != self.keys[server] || entry.rank() != self.ranks[server];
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
                    self.keys[server] = key;
                    *top = Reverse(Entry::new(key, entry.rank(), server));
                }
                // The server is not eligible, or its key has reached the limit.
                _ => {
                    self.keys[server] = ABSENT;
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

    /// Adds a live entry for `server`, which invalidates its previous one.
    fn push(&mut self, server: ServerId, key: u32) {
        if self.entries.len() >= MAX_ENTRIES_PER_SERVER * self.keys.len() {
            // Dropping the outdated entries would not be enough: a key that returns to an earlier
            // value makes an old entry live again. The next selection refills the heap.
            self.entries.clear();
            self.limit = 0;
            return;
        }
        self.keys[server] = key;
        self.entries
            .push(Reverse(Entry::new(key, self.ranks[server], server)));
    }
}
