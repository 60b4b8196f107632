//! The limits of an SLO against which a run measures its downtime.

use serde::{Deserialize, Serialize};

use crate::util::time::Nanos;

/// The error rate above which the service is down, unless the SLO states another.
pub const DEFAULT_MAX_ERROR_RATE: f64 = 0.01;
/// The p99 above which the service is down unless the SLO limits a percentile, as a multiple of the p99 of
/// the baseline. Without such a limit, a total pause would have no downtime unless requests time out.
pub const DEFAULT_MAX_P99_FACTOR: u64 = 2;
/// The whole of which a budget is a part.
pub(crate) const BILLION: f64 = 1e9;

/// A limit of an SLO that can be checked for the requests of any time span.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SloLimit {
    /// A limit on the error rate.
    Errors {
        /// The requests that may fail, per billion.
        budget_ppb: u64,
        /// The index of the request class, unless the limit is on all requests.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        class: Option<usize>,
    },
    /// A limit on a percentile of the latency.
    Percentile {
        /// The highest latency that is not slow.
        limit_ns: Nanos,
        /// The requests that may be slow, per billion.
        budget_ppb: u64,
        /// The index of the request class, unless the limit is on all requests.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        class: Option<usize>,
    },
    /// A limit on the mean latency. No single request is bad for it, so it does not affect the
    /// downtime.
    MeanLatency {
        /// The highest mean.
        limit_ns: Nanos,
        /// The index of the request class, unless the limit is on all requests.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        class: Option<usize>,
    },
}

impl SloLimit {
    /// Creates the limit that allows this fraction of errors.
    pub fn error_rate(max: f64) -> Self {
        Self::Errors {
            budget_ppb: (max * BILLION).round() as u64,
            class: None,
        }
    }

    /// Creates a limit on a quantile of the latency, such as 0.99.
    pub fn percentile(quantile: f64, limit_ns: Nanos) -> Self {
        Self::Percentile {
            limit_ns,
            budget_ppb: ((1.0 - quantile) * BILLION).round() as u64,
            class: None,
        }
    }

    /// Creates a limit on the mean latency.
    pub const fn mean_latency(limit_ns: Nanos) -> Self {
        Self::MeanLatency {
            limit_ns,
            class: None,
        }
    }

    /// Returns the same limit on the requests of the class at `index`, or on all requests.
    #[must_use]
    pub const fn for_class(mut self, index: Option<usize>) -> Self {
        let (Self::Errors { class, .. }
        | Self::Percentile { class, .. }
        | Self::MeanLatency { class, .. }) = &mut self;
        *class = index;
        self
    }

    /// Returns the index of the limited request class, or `None` if the limit is on all requests.
    pub const fn class(self) -> Option<usize> {
        let (Self::Errors { class, .. }
        | Self::Percentile { class, .. }
        | Self::MeanLatency { class, .. }) = self;
        class
    }

    /// Returns the limit on the p99 of all requests in nanoseconds, if this is one.
    pub fn p99_limit_ns(self) -> Option<Nanos> {
        match self {
            Self::Percentile { limit_ns, .. } if self == Self::percentile(0.99, limit_ns) => {
                Some(limit_ns)
            }
            _ => None,
        }
    }

    /// Returns the fraction of the requests that may be bad, or `None` if none can be.
    pub fn budget(self) -> Option<f64> {
        match self {
            Self::Errors { budget_ppb, .. } | Self::Percentile { budget_ppb, .. } => {
                Some(budget_ppb as f64 / BILLION)
            }
            Self::MeanLatency { .. } => None,
        }
    }
}
