//! The queues that hold messages while they are in transit.
//!
//! A sender writes only to a queue that it or its task owns. No network delay is shorter than a
//! tick, so the receiver always reads the message in a later tick, and no lock is needed.

mod responses;
mod sorted_inbox;

pub use responses::Responses;
pub(crate) use responses::ServiceTimes;
pub(crate) use sorted_inbox::{SortedInbox, addressed_to};

use super::Dispatch;
use crate::util::timing_wheel::TimingWheel;

/// The messages in transit from the nodes of one task to the servers.
#[derive(Debug, Default)]
pub(crate) struct DispatchOutbox {
    /// The messages for each server range, by tick of arrival.
    pub(crate) by_range: Vec<TimingWheel<Dispatch>>,
    /// The number of servers in each range. The last server range may have fewer.
    pub(crate) range_size: u32,
}

impl DispatchOutbox {
    /// Queues a message that arrives in `tick`.
    #[inline(always)]
    pub(crate) fn push(&mut self, tick: u64, dispatch: Dispatch) {
        let range = if self.by_range.len() == 1 {
            0
        } else {
            dispatch.server.0 / self.range_size
        };
        self.by_range[range as usize].push(tick, dispatch);
    }

    /// Returns the attempts in transit, without other messages.
    pub(crate) fn pending(&self) -> impl Iterator<Item = &Dispatch> {
        self.by_range
            .iter()
            .flat_map(TimingWheel::iter)
            .filter(|sent| sent.is_attempt())
    }
}

/// A queue of messages by time of arrival. The owner decides whether time is counted in ticks or in
/// quanta.
#[derive(Debug)]
pub(crate) struct Mailbox<T> {
    /// The messages that arrive later.
    pub(crate) pending: TimingWheel<T>,
    /// The messages that arrive in the current tick.
    pub(crate) due: Vec<T>,
}

impl<T: Copy + Default> Mailbox<T> {
    /// Creates an empty mailbox that is optimized for delays of up to `horizon` ticks.
    pub(crate) fn new(horizon: u64) -> Self {
        Self {
            pending: TimingWheel::new(horizon),
            due: Vec::new(),
        }
    }

    /// Starts `tick`: moves its messages to [`Self::due`] and sorts them by `order`. Messages that
    /// are pushed afterward must arrive in a later tick.
    #[inline]
    pub(crate) fn open<K: Ord>(&mut self, tick: u64, order: impl Fn(&T) -> K) {
        self.receive(tick);
        if self.due.len() > 1 {
            self.due.sort_unstable_by_key(order);
        }
    }

    /// Moves the messages of `tick` to [`Self::due`] without sorting them.
    #[inline]
    fn receive(&mut self, tick: u64) {
        self.due.clear();
        self.pending.advance(tick);
        if self.pending.has(tick) {
            self.pending.take(tick, &mut self.due);
        }
        self.pending.advance(tick + 1);
    }
}
