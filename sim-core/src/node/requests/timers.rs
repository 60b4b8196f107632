//! Timers of requests. They are not cancelled: a timer that is no longer needed has no effect.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use crate::base::time::Nanos;

/// Simultaneous timers run in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimerKind {
    /// The client gives the request up.
    Deadline,
    /// An attempt has taken too long.
    GiveUp,
    Retry,
    Hedge,
    /// A server in front no longer waits for the answer.
    HangUp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer {
    pub at_ns: Nanos,
    pub kind: TimerKind,
    /// Of the first attempt of the request (`Deadline`, `Retry`), or of the attempt concerned. `HangUp`: the admission number of
    /// the caller.
    pub number: u32,
    /// `HangUp`: the calling server.
    pub slot: u32,
}

#[derive(Clone, Debug)]
pub struct Timers {
    /// Nearly always set in the order of time, because all requests have the same timeouts.
    deadlines: VecDeque<Timer>,
    give_ups: VecDeque<Timer>,
    others: BinaryHeap<Reverse<Timer>>,
    next_ns: Nanos,
}

impl Default for Timers {
    fn default() -> Self {
        let (deadlines, give_ups, others) = Default::default();
        Self {
            deadlines,
            give_ups,
            others,
            next_ns: Nanos::MAX,
        }
    }
}

impl Timers {
    #[inline]
    pub fn set(&mut self, timer: Timer) {
        self.next_ns = self.next_ns.min(timer.at_ns);
        let in_order = match timer.kind {
            TimerKind::Deadline => &mut self.deadlines,
            TimerKind::GiveUp => &mut self.give_ups,
            _ => return self.others.push(Reverse(timer)),
        };
        // Requests whose connection stands overtake those that wait for a server.
        if in_order.back().is_some_and(|last| last.at_ns > timer.at_ns) {
            let later = in_order
                .iter()
                .rev()
                .take_while(|later| later.at_ns > timer.at_ns);
            in_order.insert(in_order.len() - later.count(), timer);
        } else {
            in_order.push_back(timer);
        }
    }

    /// `Nanos::MAX`: there is none.
    pub const fn next_ns(&self) -> Nanos {
        self.next_ns
    }

    fn next(&self) -> Option<&Timer> {
        let other = self.others.peek().map(|Reverse(timer)| timer);
        self.deadlines
            .front()
            .into_iter()
            .chain(self.give_ups.front())
            .chain(other)
            .min()
    }

    pub fn take(&mut self) -> Option<Timer> {
        let timer = match self.next()?.kind {
            TimerKind::Deadline => self.deadlines.pop_front(),
            TimerKind::GiveUp => self.give_ups.pop_front(),
            _ => self.others.pop().map(|Reverse(timer)| timer),
        };
        self.next_ns = self.next().map_or(Nanos::MAX, |next| next.at_ns);
        timer
    }
}
