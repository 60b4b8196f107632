//! The value of one metric at one point.

use sim_core::metrics::Metric;
use sim_core::metrics::incident::downtime::Downtime;
use sim_core::util::statistics::Interval;

use super::Point;
use super::censor::{NoResponse, Reading};

/// The value of one metric at one point, with the caveats that a table needs to present the value
/// correctly.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cell {
    /// The estimated value and its confidence interval. The estimate is marked as a lower bound if
    /// a longer run can give a higher value.
    pub estimate: Interval,
    /// `Some` if the value is a latency that does not show how long a response takes, because
    /// requests timed out or most requests failed. Such a latency has no confidence interval.
    pub no_response: Option<NoResponse>,
    /// Whether a longer run would give a lower value. See [`Reading::is_upper_bound`].
    pub is_upper_bound: bool,
    /// The lowest and the highest value among the runs. Set only for a count whose confidence
    /// interval reaches below 0.
    ///
    /// Such a count is far from normally distributed, so tables show this range instead of the
    /// interval.
    pub range: Option<[f64; 2]>,
    /// The number of runs that produced a value, and the total number of runs. Set only for a
    /// custom metric that is unknown in some runs.
    pub known_runs: Option<[usize; 2]>,
    /// Whether the value is a percentile of too few requests. See [`Point::has_few_requests`].
    pub has_few_requests: bool,
}

impl From<Reading> for Cell {
    fn from(reading: Reading) -> Self {
        Self {
            estimate: match reading.no_response {
                Some(_) => reading.estimate.without_half_width(),
                None => reading.estimate,
            },
            no_response: reading.no_response,
            is_upper_bound: reading.is_upper_bound,
            range: None,
            known_runs: None,
            has_few_requests: false,
        }
    }
}

impl From<Downtime> for Cell {
    fn from(downtime: Downtime) -> Self {
        Self::from(Reading {
            estimate: downtime.median(),
            no_response: None,
            is_upper_bound: false,
        })
    }
}

impl Cell {
    /// Creates the cell for `metric` at `point`. Returns `None` if no run has a value for the
    /// metric.
    pub fn new(point: &Point, metric: &Metric) -> Option<Self> {
        let mut cell =
            Self::from(point.read(metric)?).with_range(metric, point.values_by_run(metric));
        cell.has_few_requests = point.has_few_requests(metric);
        if metric.extension().is_some() {
            let known = point.values_by_run(metric).count();
            let all = point.run_metrics().count();
            cell.known_runs = (known < all).then_some([known, all]);
        }
        Some(cell)
    }

    /// Creates the cell for a `value` without any uncertainty.
    pub fn exact(value: f64) -> Self {
        Self::from(Reading {
            estimate: Interval {
                mean: value,
                half_width: None,
                shared_error: None,
                is_lower_bound: false,
            },
            no_response: None,
            is_upper_bound: false,
        })
    }

    /// Creates the cell for the longest downtime of the runs, which is a lower bound unless all runs
    /// recover.
    pub fn from_worst_run(downtime: Downtime) -> Self {
        let mut cell = Self::from(downtime);
        cell.estimate.mean = downtime.max_s;
        cell.estimate.is_lower_bound = downtime.recovered_runs < downtime.runs;
        cell
    }

    /// Sets [`Self::range`] from the `values` of the individual runs, if `metric` is a count whose
    /// confidence interval reaches below 0.
    #[must_use]
    pub fn with_range(mut self, metric: &Metric, values: impl Iterator<Item = f64>) -> Self {
        if metric.is_count() && self.is_final() && self.estimate.low().is_some_and(|low| low < 0.0)
        {
            let widen = |[min, max]: [f64; 2], value: f64| [min.min(value), max.max(value)];
            self.range = Some(values.fold([f64::INFINITY, 0.0], widen));
        }
        self
    }

    /// Returns the cell without its confidence interval. It keeps its range, because the mean of
    /// such different runs would mislead.
    #[must_use]
    pub const fn without_half_width(self) -> Self {
        Self {
            estimate: self.estimate.without_half_width(),
            ..self
        }
    }

    /// Returns whether this value lies outside the confidence interval of `other`. Returns false if
    /// `other` has no interval, as after a single run, or if either value is not [final](Self::is_final).
    ///
    /// The sampling error of a log does not count, because both values come from the same requests.
    pub fn lies_outside(&self, other: &Self) -> bool {
        let distance = (self.estimate.mean - other.estimate.mean).abs();
        let is_outside = other
            .estimate
            .half_width
            .is_some_and(|half_width| distance > half_width);
        is_outside && self.is_final() && other.is_final()
    }

    /// Returns whether tables and figures mark the value as a percentile of too few requests. A value that is
    /// not [final](Self::is_final) already has another mark.
    pub const fn is_unsettled(&self) -> bool {
        self.has_few_requests && self.is_final()
    }

    /// Returns whether the value can be taken at face value. It cannot if a longer run can change
    /// it, or if it is a latency that only reflects timeouts or failed requests.
    pub const fn is_final(&self) -> bool {
        !Reading {
            estimate: self.estimate,
            no_response: self.no_response,
            is_upper_bound: self.is_upper_bound,
        }
        .is_censored()
    }
}
