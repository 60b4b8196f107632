//! How an empty [`LazyMinHeap`] is filled again.

use std::cmp::Reverse;

use super::{ABSENT, Entry, LazyMinHeap};
use crate::util::ids::ServerId;

/// A refill keeps one in this many servers. Because that is a fixed fraction, the cost of reading
/// all servers is amortized over the later removals of the kept entries.
const KEPT_ONE_IN: usize = 16;
/// The number of servers that a refill keeps beyond the fraction set by [`KEPT_ONE_IN`], so that
/// small fleets rarely need a refill. The number must be at least 1, because a selection can
/// exclude the best server.
const MIN_KEPT: usize = 8;

impl LazyMinHeap {
    /// Fills the empty heap with the eligible servers that have the lowest keys, including all ties.
    #[cold]
    pub(super) fn refill(&mut self, current_key: impl Fn(ServerId) -> Option<u32>) {
        let entry = |(server, &rank)| Some(Reverse(Entry::new(current_key(server)?, rank, server)));
        let mut entries = std::mem::take(&mut self.entries).into_vec();
        entries.extend((0..).map(ServerId).zip(&self.ranks).filter_map(entry));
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
            self.keys[entry.server()] = entry.key();
        }
        self.entries = entries.into();
        self.set_aside.clear();
    }
}
