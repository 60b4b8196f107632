//! Decides whether the result of a point has settled.

#[cfg(test)]
mod tests;

use sim_core::metrics::run_length::{estimate_batch_error, measure_drift};
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::metrics::{MetricId, stability};
use sim_core::util::statistics::Interval;

use super::Point;
use crate::plan::Growth;

/// The mean latencies of the two halves of the measurement must agree within this share. Otherwise, the fleet is still
/// leaving its empty start, and all runs err in the same direction.
const MAX_DRIFT: f64 = 0.1;
/// The intervals of the p99 and of the error rate must be within this share of their values.
const MAX_STEADY_WIDTH: f64 = 0.1;
/// The interval of five short runs is often narrow by luck, and the p99 is then too low, because the runs have missed
/// the rare long queues. An interval within this share is rarely that wrong.
const MAX_TRUSTED_WIDTH: f64 = 0.05;
/// This many standard errors of the batches are about as wide as the interval of five runs.
const BATCH_ERRORS: f64 = 3.0;
/// An error rate that is known to within 0.1 points has settled, however low it is.
const NEGLIGIBLE_ERROR_RATE: f64 = 0.001;
/// The interval of the errors of an incident must be within this share. The estimate is then almost never off by a
/// factor of two.
const MAX_INCIDENT_WIDTH: f64 = 0.35;
/// The errors of an incident have settled if they are known to within this many requests.
const NEGLIGIBLE_ERRORS: f64 = 5.0;

/// Returns whether `point` needs no further `growth`.
pub(crate) fn has_settled(point: &Point, growth: Growth) -> bool {
    match growth {
        Growth::LongerRuns => {
            has_steady_latency(point, MetricId::LatencyMsP99)
                && is_within(
                    point,
                    MetricId::ErrorRate,
                    MAX_STEADY_WIDTH,
                    NEGLIGIBLE_ERROR_RATE,
                )
        }
        // More runs cannot turn a lower bound into a value.
        Growth::MoreRuns => {
            has_growing_errors(point)
                || is_within(
                    point,
                    MetricId::Errors,
                    MAX_INCIDENT_WIDTH,
                    NEGLIGIBLE_ERRORS,
                )
        }
    }
}

/// Returns whether the latency of `point` no longer drifts, and its metric `p99` is precise.
pub(crate) fn has_steady_latency(point: &Point, p99: MetricId) -> bool {
    let runs: Vec<&RunMetrics> = point.run_metrics().collect();
    measure_drift(&runs).is_none_or(|drift| drift <= MAX_DRIFT)
        && !stability::queues_keep_growing(&runs)
        && !point.has_few_requests(p99)
        && has_precise_latency(point, p99, MAX_STEADY_WIDTH)
}

/// Returns whether the latency of `point` drifts in each of its runs and in all together, so that more runs of this length
/// would not settle it.
pub(crate) fn do_all_runs_drift(point: &Point) -> bool {
    let runs: Vec<&RunMetrics> = point.run_metrics().collect();
    let drifts = |runs: &[&RunMetrics]| measure_drift(runs) > Some(MAX_DRIFT);
    drifts(&runs) && runs.chunks(1).all(drifts)
}

/// Returns whether the interval of the metric `p99` is within `share` of its value, and the batches within the runs of
/// `point` confirm that precision.
fn has_precise_latency(point: &Point, p99: MetricId, share: f64) -> bool {
    let error = estimate_batch_error(&point.run_metrics().collect::<Vec<_>>());
    is_within(point, p99, share, 0.0) && error.is_none_or(|it| BATCH_ERRORS * it <= share)
}

/// Returns whether `point`, which has settled by [`Growth::LongerRuns`], may have done so by luck.
pub(crate) fn may_be_lucky(point: &Point) -> bool {
    !has_precise_latency(point, MetricId::LatencyMsP99, MAX_TRUSTED_WIDTH)
}

/// Returns whether `point` has an incident, and a longer run would have more errors.
pub fn has_growing_errors(point: &Point) -> bool {
    let errors = point.incident().and_then(|_| point.read(MetricId::Errors));
    errors.is_some_and(|errors| errors.is_censored())
}

/// Like [`is_narrow`] for a `metric` of `point`. Returns true if it has no value.
fn is_within(point: &Point, metric: MetricId, share: f64, negligible: f64) -> bool {
    let estimate = point.estimate(metric.into());
    estimate.is_none_or(|estimate| is_narrow(estimate, share, negligible))
}

/// Returns whether the interval of `estimate` ends within `share` of its value, or within `negligible`.
fn is_narrow(estimate: Interval, share: f64, negligible: f64) -> bool {
    let high = estimate.high().unwrap_or(estimate.mean);
    high - estimate.mean <= negligible.max(share * estimate.mean)
}
