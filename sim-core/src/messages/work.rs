//! The work that a request asks of a server, in 64 bits. Only this file knows their layout.
//!
//! A request gets its [`Work`] when it arrives, so it needs the same work under every policy. All
//! requests of a run have the same [`WorkFormat`]. In the plain case, the bits are random, and a
//! server turns them into a sample of its service time distribution.

use crate::util::rng::mix;
use crate::util::time::Nanos;

/// What the [`Work`] of every request in a run means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkFormat {
    /// Random bits, from which the server draws the service time.
    Random,
    /// The service time in nanoseconds at speed 1, from a trace.
    Traced,
    /// Random bits at the node, which replaces them with a service time for each attempt. Request
    /// kinds and handshakes need this, because a server knows neither.
    TimedByNode,
    /// For servers with a cache: the key in the upper half, and random bits in the lower half.
    Keyed,
}

impl WorkFormat {
    /// Returns the service time in nanoseconds at speed 1 of an attempt that carries `work`.
    /// `sample_ns` turns random bits into a sample of the server's distribution.
    #[inline]
    pub(crate) fn service_ns(self, work: Work, sample_ns: impl FnOnce(u64) -> f64) -> f64 {
        let bits = match self {
            Self::Random => work.0,
            Self::Traced | Self::TimedByNode => return work.0 as f64,
            // Half of the bits are the key, so they are not uniformly random.
            Self::Keyed => mix(work.0),
        };
        sample_ns(bits)
    }

    /// Returns the service time of an attempt that carries `work`, if it [needs no worker](Work::traced).
    #[inline]
    pub(crate) const fn find_work_without_worker(self, work: Work) -> Option<Work> {
        // The work of a bad request has this bit too, but also all bits above it.
        if matches!(self, Self::Traced) && work.0 / NO_WORKER == 1 {
            Some(Work(work.0 - NO_WORKER))
        } else {
            None
        }
    }

    /// Returns the service time or the random bits of a `request` that has a [class](Work::with_class).
    pub(crate) const fn remove_class(self, request: Work) -> Work {
        match self {
            Self::Traced => Work(request.0 & BELOW_CLASS),
            _ => Work(mix(request.0 & BELOW_CLASS)),
        }
    }

    /// Returns the work of a retry or hedge whose service time is independent of the
    /// `earlier_attempts`. It is a hash, so retries do not affect other requests. A traced service
    /// time and a key are the same on every attempt.
    pub(crate) const fn redraw(self, request: Work, earlier_attempts: usize) -> Work {
        let redrawn = mix(request.0 ^ earlier_attempts as u64);
        match self {
            Self::Random | Self::TimedByNode => Work(redrawn),
            Self::Keyed => Work(request.0 & !LOWER_HALF | redrawn & LOWER_HALF),
            Self::Traced => request,
        }
    }
}

const LOWER_HALF: u64 = u32::MAX as u64;

/// The bit of a traced request that needs no worker. The bits below it hold a service time of a year.
const NO_WORKER: u64 = 1 << (CLASS_SHIFT - 1);

/// The bits below the class of a request, if the classes have paths.
const CLASS_SHIFT: u32 = 56;
const BELOW_CLASS: u64 = (1 << CLASS_SHIFT) - 1;

/// The work that a request asks of a server. The [`WorkFormat`] of the run says what it means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(transparent)]
pub struct Work(u64);

impl Work {
    /// Creates work from random bits, or from the result of [`Self::to_bits`].
    #[inline]
    pub(crate) const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// Returns all bits, to store them or to derive a random property of the request from them.
    #[inline]
    pub(crate) const fn to_bits(self) -> u64 {
        self.0
    }

    /// Creates the work of a request that takes `service_ns` at speed 1.
    pub(crate) const fn from_service_ns(service_ns: Nanos) -> Self {
        Self(service_ns)
    }

    /// Creates the work of a traced request that takes `service_ns` at speed 1.
    pub(crate) fn traced(service_ns: Nanos, needs_no_worker: bool) -> Self {
        Self(service_ns.min(NO_WORKER - 1) + NO_WORKER * u64::from(needs_no_worker))
    }

    /// Returns this service time, extended by `extra_ns`.
    pub(crate) const fn extended_by(self, extra_ns: Nanos) -> Self {
        Self(self.0.saturating_add(extra_ns))
    }

    /// Creates the work that marks the requests of the `bad_requests` fault with this index. Every
    /// format reserves its highest values for them.
    pub(crate) const fn bad_request(index: usize) -> Self {
        Self(!(index as u64))
    }

    /// Returns the argument of [`Self::bad_request`], if it is less than the number of `faults`.
    #[inline]
    pub(crate) const fn bad_request_index(self, faults: usize) -> Option<usize> {
        if !self.0 < faults as u64 {
            Some(!self.0 as usize)
        } else {
            None
        }
    }

    /// Adds the class that a trace gives a new request. Only a load balancer sees it.
    pub(crate) const fn with_class(self, class: u8) -> Self {
        Self((class as u64) << CLASS_SHIFT | self.0 & BELOW_CLASS)
    }

    /// Returns the argument of [`Self::with_class`].
    pub(crate) const fn class(self) -> usize {
        (self.0 >> CLASS_SHIFT) as usize
    }

    /// Adds the key to the work of a new request, whose upper half becomes the lower half.
    pub(crate) const fn with_key(self, key: u64) -> Self {
        Self(key << 32 | self.0 >> 32)
    }

    /// Returns the key, which is less than 2^32.
    pub(crate) const fn key(self) -> u64 {
        self.0 >> 32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANDOM: Work = Work(0x0123_4567_89AB_CDEF);

    #[test]
    fn a_retry_draws_new_random_bits_and_keeps_everything_else() {
        let keyed = RANDOM.with_key(7);
        let retry = WorkFormat::Keyed.redraw(keyed, 1);
        assert_eq!((keyed.key(), retry.key()), (7, 7));
        assert_ne!(retry, keyed);
        assert_ne!(WorkFormat::Random.redraw(RANDOM, 1), RANDOM);
        assert_eq!(WorkFormat::Traced.redraw(RANDOM, 1), RANDOM);
    }

    #[test]
    fn only_a_traced_request_can_need_no_worker() {
        let free = Work::traced(7, true);
        let find = |work| WorkFormat::Traced.find_work_without_worker(work);
        let sent = WorkFormat::Traced.remove_class(free.with_class(3));
        assert_eq!(find(sent.extended_by(1)), Some(Work::from_service_ns(8)));
        assert_eq!(find(Work::traced(Nanos::MAX, false)), None);
        assert_eq!(find(Work::bad_request(0)), None);
        assert_eq!(WorkFormat::Random.find_work_without_worker(free), None);
    }

    #[test]
    fn only_the_values_of_existing_faults_mark_bad_requests() {
        assert_eq!(Work::bad_request(1).bad_request_index(2), Some(1));
        assert_eq!(Work::bad_request(2).bad_request_index(2), None);
        assert_eq!(RANDOM.bad_request_index(2), None);
    }
}
