//! Decides whether the answer of a point has settled.

use sim_core::metrics::run_length::measure_drift;
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::metrics::{MetricId, stability};
use sim_core::util::statistics::Interval;

use crate::plan::Growth;
use crate::results::Point;

/// The mean latencies of the two halves of the measurement must agree within this share. Otherwise, the fleet is still
/// leaving its empty start, and all runs err in the same direction.
const MAX_DRIFT: f64 = 0.1;
/// The intervals of the p99 and of the error rate must be within this share of their values.
const MAX_STEADY_WIDTH: f64 = 0.1;
/// The interval of five short runs is often narrow by luck, and the p99 is then too low, because the runs have missed
/// the rare long queues. An interval within this share is rarely that wrong.
const MAX_TRUSTED_WIDTH: f64 = 0.05;
/// An error rate that is known to within 0.1 points has settled, however low it is.
const NEGLIGIBLE_ERROR_RATE: f64 = 0.001;
/// The interval of the errors of an incident must be within this share. The estimate is then almost never off by a
/// factor of two.
const MAX_INCIDENT_WIDTH: f64 = 0.35;
/// The errors of an incident have settled if they are known to within this many requests.
const NEGLIGIBLE_ERRORS: f64 = 5.0;

/// Returns whether `point` needs no further `growth`.
pub(super) fn has_settled(point: &Point, growth: Growth) -> bool {
    let is_within = |metric: MetricId, share: f64, negligible: f64| {
        let estimate = point.estimate(metric.into());
        estimate.is_none_or(|estimate| is_narrow(estimate, share, negligible))
    };

    match growth {
        Growth::LongerRuns => {
            let runs: Vec<&RunMetrics> = point.run_metrics().collect();
            measure_drift(&runs).is_none_or(|drift| drift <= MAX_DRIFT)
                && !stability::queues_keep_growing(&runs)
                && !point.has_few_requests(MetricId::LatencyMsP99)
                && is_within(MetricId::LatencyMsP99, MAX_STEADY_WIDTH, 0.0)
                && is_within(MetricId::ErrorRate, MAX_STEADY_WIDTH, NEGLIGIBLE_ERROR_RATE)
        }
        // More runs cannot turn a lower bound into a value.
        Growth::MoreRuns => {
            has_growing_errors(point)
                || is_within(MetricId::Errors, MAX_INCIDENT_WIDTH, NEGLIGIBLE_ERRORS)
        }
    }
}

/// Returns whether `point`, which has settled by [`Growth::LongerRuns`], may have done so by luck.
pub(super) fn may_be_lucky(point: &Point) -> bool {
    let p99 = point.estimate(MetricId::LatencyMsP99.into());
    p99.is_some_and(|p99| !is_narrow(p99, MAX_TRUSTED_WIDTH, 0.0))
}

/// Returns whether `point` has an incident, and a longer run would have more errors.
pub(super) fn has_growing_errors(point: &Point) -> bool {
    let errors = point.incident().and_then(|_| point.read(MetricId::Errors));
    errors.is_some_and(|errors| errors.is_censored())
}

/// Returns whether the interval of `estimate` ends within `share` of its value, or within `negligible`.
fn is_narrow(estimate: Interval, share: f64, negligible: f64) -> bool {
    let high = estimate.high().unwrap_or(estimate.mean);
    high - estimate.mean <= negligible.max(share * estimate.mean)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::execute::{Cost, Run};
    use crate::study::Study;

    /// The half-width of the interval of two values, divided by their distance from their mean.
    const T_OF_TWO_RUNS: f64 = 12.706;

    /// Returns a point with two runs, in which `metric` has this `mean` and an interval of this `half_width`.
    fn make_point(metric: MetricId, mean: f64, half_width: f64, halves_ns: [f64; 2]) -> Point {
        let text = "servers = [{ count = 4, concurrency = 8, service_time = '10ms' }]
            workload.arrivals.poisson.rate = '50%'";
        let study = Study::parse(text, &[], &|_| Err(String::new())).expect("valid");

        let mut point = Point::new(Arc::new(study), "test".to_owned());
        for (replication, sign) in [(0, -1.0), (1, 1.0)] {
            let value = mean + sign * half_width / T_OF_TWO_RUNS;
            point.runs.push(Run {
                replication,
                outcome: Ok(RunMetrics {
                    halves_ns: Some(halves_ns),
                    ..RunMetrics::from_values([(metric, value)])
                }),
                details: None,
                timeline: None,
                cost: Cost::default(),
            });
        }
        point
    }

    #[test]
    fn each_interval_is_narrow_enough_up_to_its_limit() {
        use Growth::{LongerRuns, MoreRuns};
        for (growth, metric, mean, limit) in [
            (LongerRuns, MetricId::LatencyMsP99, 200.0, 20.0),
            (LongerRuns, MetricId::ErrorRate, 0.05, 0.005),
            (LongerRuns, MetricId::ErrorRate, 0.002, 0.001),
            (MoreRuns, MetricId::Errors, 100.0, 35.0),
            (MoreRuns, MetricId::Errors, 4.0, 5.0),
        ] {
            for (factor, expected) in [(0.99, true), (1.01, false)] {
                let point = make_point(metric, mean, factor * limit, [1.0; 2]);
                assert_eq!(has_settled(&point, growth), expected, "{metric:?} {mean}");
            }
        }
    }

    #[test]
    fn a_p99_beyond_five_percent_may_have_settled_by_luck() {
        for (half_width, expected) in [(9.9, false), (10.1, true)] {
            let point = make_point(MetricId::LatencyMsP99, 200.0, half_width, [1.0; 2]);
            assert_eq!(may_be_lucky(&point), expected, "{half_width}");
        }
    }

    #[test]
    fn the_halves_must_agree_within_a_tenth_in_both_directions() {
        for (halves_ns, expected) in [
            ([100.0, 109.0], true),
            ([100.0, 111.0], false),
            ([109.0, 100.0], true),
            ([111.0, 100.0], false),
        ] {
            let point = make_point(MetricId::LatencyMsP99, 200.0, 0.0, halves_ns);
            let is_settled = has_settled(&point, Growth::LongerRuns);
            assert_eq!(is_settled, expected, "{halves_ns:?}");
        }
    }
}
