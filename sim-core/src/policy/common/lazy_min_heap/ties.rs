//! How a [`LazyMinHeap`] breaks ties between servers with the same key.

use std::cmp::Reverse;

use super::{ABSENT, Entry, LazyMinHeap};
use crate::util::ids::ServerId;
use crate::util::rng::SimRng;
use crate::util::ziggurat::Exponential;

impl LazyMinHeap {
    /// Draws an initial rank, or a step for [`Self::advance_rank`].
    ///
    /// The step is exponential with mean 1, in fixed point with 24 fractional bits, so a 64-bit
    /// rank lasts for 2^40 selections.
    pub fn draw_step(stream: &mut SimRng) -> u64 {
        (Exponential::default().draw(stream) * f64::from(1 << 24)) as u64
    }

    /// Advances the rank of `server` by `step`, which moves it back among the servers with the same
    /// key. `server` must be the server that [`Self::find_min`] has just returned.
    ///
    /// If the steps are exponentially distributed, the ranks of a server form a Poisson process. Such a
    /// process has no memory, so each of the tied servers is equally likely to be selected.
    /// [`Self::draw_step`] draws such steps.
    #[inline]
    pub fn advance_rank(&mut self, server: ServerId, step: u64) {
        let rank = &mut self.ranks[server];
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
        let key = std::mem::replace(&mut self.keys[server], ABSENT);
        self.push(server, key);
    }
}
