//! The attempts of each request, kept until it ends. Several may be on their way at the same time.

use super::waiting::ClientRequest;
use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::model::failure::FailureKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// Counts the attempts of the node.
    pub number: u32,
    pub server: ServerId,
    pub sent_ns: Nanos,
    pub is_hedge: bool,
}

#[derive(Clone, Debug)]
pub struct RequestHistory {
    pub request: ClientRequest,
    /// Number of its first attempt.
    pub name: u32,
    pub is_open: bool,
    pub retries: u32,
    pub hedges: u32,
    /// How and where the last attempt failed, once one has.
    pub last: FailureKind,
    pub last_server: ServerId,
    /// Attempts so far.
    pub count: u32,
    /// Each with whether it is on its way. Most requests have one attempt: it is not behind a pointer.
    newest: (Attempt, bool),
    /// Oldest first.
    earlier: Vec<(Attempt, bool)>,
}

impl RequestHistory {
    /// Newest first.
    #[inline]
    fn attempts(&self) -> impl Iterator<Item = &(Attempt, bool)> {
        std::iter::once(&self.newest).chain(self.earlier.iter().rev())
    }

    #[inline]
    fn awaited(&self, is_meant: impl Fn(&Attempt) -> bool) -> Option<Attempt> {
        let is_found = |(attempt, is_awaited): &&(Attempt, bool)| *is_awaited && is_meant(attempt);
        let found = Some(&self.newest).filter(is_found);
        found
            .or_else(|| self.earlier.iter().rfind(is_found))
            .map(|(attempt, _)| *attempt)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Attempts {
    /// By slot of the request. A slot keeps its memory, so that later requests allocate none.
    pub all: Vec<RequestHistory>,
    /// The slot freed last is used first, because it is in the cache.
    free: Vec<u32>,
}

impl Attempts {
    /// Begins the history of a request; returns its slot.
    #[inline]
    pub fn open(&mut self, name: u32, request: &ClientRequest) -> u32 {
        let slot = self.free.pop().unwrap_or(self.all.len() as u32);
        if slot as usize == self.all.len() {
            self.all.push(RequestHistory {
                request: *request,
                name,
                is_open: true,
                retries: 0,
                hedges: 0,
                last: FailureKind::TimedOut,
                last_server: ServerId(0),
                count: 0,
                newest: (
                    Attempt {
                        number: 0,
                        server: ServerId(0),
                        sent_ns: 0,
                        is_hedge: false,
                    },
                    false,
                ),
                earlier: Vec::new(),
            });
        }
        // The rest is written before it is read.
        let history = self.history_mut(slot);
        (history.request, history.name, history.is_open) = (*request, name, true);
        (history.retries, history.hedges, history.count) = (0, 0, 0);
        slot
    }

    /// The request has ended.
    #[inline]
    pub fn close(&mut self, slot: u32) -> &RequestHistory {
        self.free.push(slot);
        let history = self.history_mut(slot);
        history.earlier.clear();
        (history.is_open, history.newest.1) = (false, false);
        history
    }

    pub fn history(&self, slot: u32) -> &RequestHistory {
        &self.all[slot as usize]
    }

    pub fn history_mut(&mut self, slot: u32) -> &mut RequestHistory {
        &mut self.all[slot as usize]
    }

    #[inline]
    pub fn add(&mut self, slot: u32, attempt: Attempt) {
        let history = self.history_mut(slot);
        if history.count > 0 {
            history.earlier.push(history.newest);
        }
        history.count += 1;
        history.newest = (attempt, true);
    }

    #[inline]
    pub fn awaited(&self, slot: u32, number: u32) -> Option<Attempt> {
        self.history(slot)
            .awaited(|attempt| attempt.number == number)
    }

    #[inline]
    pub fn newest_awaited(&self, slot: u32) -> Option<Attempt> {
        self.history(slot).awaited(|_| true)
    }

    /// Hedge timers of older attempts are void.
    pub fn is_newest(&self, slot: u32, number: u32) -> bool {
        self.history(slot).newest.0.number == number
    }

    pub fn is_awaiting(&self, slot: u32) -> bool {
        self.newest_awaited(slot).is_some()
    }

    /// When the first attempt was sent [ns].
    pub fn first_sent_ns(&self, slot: u32) -> Nanos {
        let RequestHistory {
            newest, earlier, ..
        } = self.history(slot);
        earlier.first().unwrap_or(newest).0.sent_ns
    }

    /// The servers of all attempts, newest first. A server may occur twice.
    pub fn tried(&self, slot: u32) -> impl Iterator<Item = ServerId> {
        self.history(slot)
            .attempts()
            .map(|(attempt, _)| attempt.server)
    }

    /// An attempt has ended or timed out.
    #[inline]
    pub fn end(&mut self, slot: u32, number: u32) {
        let RequestHistory {
            newest, earlier, ..
        } = self.history_mut(slot);
        let end =
            |(attempt, is_awaited): &mut (Attempt, bool)| *is_awaited &= attempt.number != number;
        end(newest);
        earlier.iter_mut().for_each(end);
    }
}
