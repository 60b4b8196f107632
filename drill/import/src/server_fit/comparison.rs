//! Compares requests that arrived at a busy server with those that did not.
//!
//! What a request finds on arrival cannot depend on its size. Under the right server model, both
//! groups therefore have the same mean service time.

use sim_core::util::time::Nanos;

use crate::service_time::ServiceTime;

/// The number of requests that each group needs before their means are compared.
pub const MIN_GROUP_SIZE: usize = 100;
/// How far the ratio of two means may deviate from 1 if they count as equal.
const TOLERANCE: f64 = 0.15;
/// The smallest deviation of that ratio that matters. Smaller ones come from the approximations in
/// the server models.
const MIN_EFFECT: f64 = 0.05;
/// The standard errors by which two means must differ before chance is ruled out. It is more than
/// usual, because consecutive requests are not independent.
const MIN_STANDARD_ERRORS: f64 = 4.0;

/// The mean time of the requests that found a busy server, relative to that of the others.
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    /// The ratio of the two means.
    pub ratio: f64,
    /// Whether the difference is too large to be chance.
    is_significant: bool,
}

impl Comparison {
    /// Compares `duration_ns` between the requests for which `is_busy` holds and the rest. Returns
    /// `None` if either group is too small.
    pub fn new(
        times: &[ServiceTime],
        is_busy: impl Fn(&ServiceTime) -> bool,
        duration_ns: fn(&ServiceTime) -> Nanos,
    ) -> Option<Self> {
        // Returns the mean and its squared standard error.
        let summarize = |side: bool| {
            let group = times.iter().filter(|time| is_busy(time) == side);
            let group = group.map(|time| duration_ns(time) as f64);
            let (count, sum, squares) = group.fold((0.0, 0.0, 0.0), |(count, sum, squares), ns| {
                (count + 1.0, sum + ns, squares + ns * ns)
            });
            let mean: f64 = sum / count;
            (count >= MIN_GROUP_SIZE as f64)
                .then(|| (mean, (squares / count - mean * mean) / count))
        };
        let ((busy_ns, busy_variance), (idle_ns, idle_variance)) =
            (summarize(true)?, summarize(false)?);
        let error_ns = (busy_variance + idle_variance).max(0.0).sqrt();
        Some(Self {
            ratio: busy_ns / idle_ns,
            is_significant: (busy_ns - idle_ns).abs() > MIN_STANDARD_ERRORS * error_ns,
        })
    }

    /// Compares the service times of the requests that found at least `threshold` others.
    pub fn of_service(times: &[ServiceTime], threshold: u32) -> Option<Self> {
        Self::new(
            times,
            |time| time.present >= threshold,
            |time| time.service_ns,
        )
    }

    /// Compares the service times of the requests that found more than the median number of others.
    pub fn of_crowds(times: &[ServiceTime]) -> Option<Self> {
        Self::of_service(times, median_present(times.iter())? + 1)
    }

    /// Compares the service times of the requests that waited longest with those of the other
    /// requests that waited.
    pub fn of_long_waits(times: &[ServiceTime]) -> Option<Self> {
        let wait_ns = |time: &ServiceTime| time.logged_ns().saturating_sub(time.service_ns);
        let mut queued: Vec<_> = times.iter().copied().filter(|it| wait_ns(it) > 0).collect();
        queued.sort_unstable_by_key(wait_ns);
        let median_ns = wait_ns(queued.get(queued.len() / 2)?);
        Self::new(
            &queued,
            |time| wait_ns(time) > median_ns,
            |time| time.service_ns,
        )
    }

    /// Returns how far the ratio deviates from 1.
    pub fn error(self) -> f64 {
        (self.ratio - 1.0).abs()
    }

    /// Returns whether both means are equal within the tolerance.
    pub fn is_equal(self) -> bool {
        self.error() <= TOLERANCE
    }

    /// Returns whether requests take longer on a busy server, beyond the tolerance and chance.
    pub fn is_clearly_longer(self) -> bool {
        self.is_significant && self.ratio > 1.0 + TOLERANCE
    }

    /// Returns whether requests take less time on a busy server, beyond the tolerance and chance.
    pub fn is_clearly_shorter(self) -> bool {
        self.is_significant && self.ratio < 1.0 - TOLERANCE
    }

    /// Works like [`Self::is_clearly_longer`] for a smaller difference.
    pub fn is_noticeably_longer(self) -> bool {
        self.is_significant && self.ratio > 1.0 + MIN_EFFECT
    }

    /// Works like [`Self::is_clearly_shorter`] for a smaller difference.
    pub fn is_noticeably_shorter(self) -> bool {
        self.is_significant && self.ratio < 1.0 - MIN_EFFECT
    }
}

/// Returns the median number of requests that `times` found on arrival.
pub fn median_present<'a>(times: impl Iterator<Item = &'a ServiceTime>) -> Option<u32> {
    let mut present: Vec<u32> = times.map(|time| time.present).collect();
    present.sort_unstable();
    present.get(present.len() / 2).copied()
}
