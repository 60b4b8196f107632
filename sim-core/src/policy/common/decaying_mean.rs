//! A moving average that forgets by elapsed time instead of by the number of samples.

use crate::util::time::Nanos;

/// An exponentially weighted moving average over time, as in Finagle's `PeakEwma.scala`.
///
/// A sample `dt` after the previous one has the weight `1 - exp(-dt / tau)`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DecayingMean {
    /// The average as of `updated_ns`.
    pub(crate) value: f64,
    /// The time of the latest sample, or `None` before the first.
    pub(crate) updated_ns: Option<Nanos>,
}

impl DecayingMean {
    /// Returns the weight that the current value keeps at `at_ns`. It is 1 before the first sample
    /// and up to the time of the latest.
    pub(crate) fn weight_at(&self, at_ns: Nanos, tau_ns: Nanos) -> f64 {
        match self.updated_ns {
            Some(updated_ns) if updated_ns < at_ns => {
                libm::exp(-((at_ns - updated_ns) as f64) / tau_ns as f64)
            }
            _ => 1.0,
        }
    }

    /// Moves the average toward `sample`, by the time since the previous one.
    pub(crate) fn observe(&mut self, sample: f64, at_ns: Nanos, tau_ns: Nanos) {
        let keep = self.weight_at(at_ns, tau_ns);
        self.set(self.value * keep + sample * (1.0 - keep), at_ns);
    }

    /// Replaces the average.
    pub(crate) const fn set(&mut self, value: f64, at_ns: Nanos) {
        (self.value, self.updated_ns) = (value, Some(at_ns));
    }

    /// Returns what the average would be after a sample of 0 at `at_ns`.
    pub(crate) fn decayed(&self, at_ns: Nanos, tau_ns: Nanos) -> f64 {
        self.value * self.weight_at(at_ns, tau_ns)
    }
}
