//! The service level objective (SLO) of a drill, and the evaluation of results against it.

use lbsim_report::analysis::assertions::{self, meets};
use lbsim_report::analysis::comparison::{
    DEFAULT_MAX_ERROR_RATE, DEFAULT_MAX_P99_FACTOR, default_slo,
};
use lbsim_runner::results::Point;
use lbsim_runner::study::Expectation;
use serde::Serialize;
use sim_core::metrics::{MetricId, MetricRef};
use sim_core::model::result::{self, RunResult};
use sim_core::util::time::{MILLISECOND, Nanos};

use super::amplification::attempts_per_request;
use super::measurement::Measurement;
use super::outcome::{Outcome, P99_TAIL, Symptom, Violation};
use super::stuck_calls::has_stuck_calls;
use super::timeline::{is_undisturbed, ongoing_fault_end_ns, pause_ms, unavoidable_error_rate};

/// A test is an outage if its unavoidable error rate is higher than this.
const OUTAGE_ERROR_RATE: f64 = 0.1;
/// A single run has no confidence interval. It is inconclusive within this fraction of a bound.
const SINGLE_RUN_UNCERTAINTY: f64 = 0.3;

/// Where the bounds of an [`Slo`] come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum SloSource {
    /// The `[slo]` table of the scenario.
    Configured,
    /// The default error rate, and a multiple of the baseline's p99 latency.
    Baseline,
}

/// The bounds that the metrics of a failure test must stay within.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Slo {
    /// The bounds, all of which must be met.
    pub bounds: Vec<Expectation>,
    /// Where the bounds come from.
    pub source: SloSource,
    /// The bound on the p99 latency, or infinity.
    #[serde(skip)]
    max_p99_ms: f64,
    /// The p99 latency above which an interval of a run counts as slow.
    #[serde(skip)]
    max_interval_p99_ms: f64,
    /// Whether queues grow even at baseline. A latency bound derived from such a baseline says
    /// little, so a test then also has to reach a steady state to pass.
    #[serde(skip)]
    is_baseline_unstable: bool,
}

impl Slo {
    /// Creates an SLO with the `configured` bounds. If there are none, derives default bounds from
    /// the result of the current configuration at `baseline`.
    pub(super) fn new(configured: &[Expectation], baseline: &Point) -> Self {
        let (source, bounds) = if configured.is_empty() {
            let baseline_ms = p99_ms(baseline).unwrap_or(f64::INFINITY);
            (SloSource::Baseline, default_slo(baseline_ms))
        } else {
            (SloSource::Configured, configured.to_vec())
        };

        let is_p99 = |bound: &&Expectation| {
            MetricRef::parse(&bound.metric) == Some(MetricId::LatencyMsP99.into())
        };
        let limit_ms = bounds.iter().find(is_p99).map(|bound| bound.bound);
        Self {
            max_p99_ms: limit_ms.unwrap_or(f64::INFINITY),
            max_interval_p99_ms: limit_ms.unwrap_or_else(|| {
                let baseline_ms = baseline.mean(MetricId::LatencyMsP99);
                DEFAULT_MAX_P99_FACTOR * baseline_ms.unwrap_or(f64::INFINITY)
            }),
            is_baseline_unstable: !baseline.is_steady(),
            bounds,
            source,
        }
    }

    /// Evaluates the simulation results of one configuration in one test.
    pub(super) fn evaluate(&self, point: Point) -> Measurement {
        let unavoidable = unavoidable_error_rate(&point.scenario);
        let is_unmet =
            |bound: &&Expectation| !meets(bound, adjusted_mean(bound, &point, unavoidable));
        let unmet: Vec<&Expectation> = self.bounds.iter().filter(is_unmet).collect();
        let keeps_growing = self.is_baseline_unstable && !point.is_steady();
        let mut measurement = Measurement {
            violates_slo: !unmet.is_empty() || keeps_growing,
            is_inconclusive: self
                .bounds
                .iter()
                .any(|bound| is_near_bound(bound, &point, unavoidable)),
            outcome: Outcome::WithinSlo,
            symptoms: Vec::new(),
            error_rate: error_rate(&point),
            unavoidable_error_rate: unavoidable,
            slow_rate: self.slow_rate(&point),
            has_stuck_calls: has_stuck_calls(&point),
            attempts_per_request: attempts_per_request(&point),
            duplicate_rate: point.mean(MetricId::DuplicateRate).unwrap_or(0.0),
            non_idempotent_error_rate: non_idempotent_error_rate(&point).unwrap_or(0.0),
            pause_ms: pause_ms(&point.scenario),
            p99_ms: p99_ms(&point),
            mean_ms: point.mean(MetricId::LatencyMsMean),
            impact: 0.0,
            point,
        };
        measurement.impact = measurement.avoidable_error_rate() + measurement.slow_rate;
        let other = unmet.into_iter().find(|it| error_budget(it).is_none());
        let other = match other {
            Some(bound) if !applies_to(bound, MetricId::LatencyMsP99) => {
                Some(Symptom::Metric(bound.metric.clone()))
            }
            Some(_) => Some(Symptom::Latency),
            None => keeps_growing.then_some(Symptom::Latency),
        };
        measurement.symptoms = self.find_symptoms(&measurement, other);
        let outcomes = measurement.symptoms.iter().map(|(_, outcome)| *outcome);
        measurement.outcome = outcomes.max().unwrap_or(Outcome::WithinSlo);
        measurement
    }

    /// Finds how a test violates the SLO, and for how long. `other` is what violates it over the
    /// whole test, apart from errors.
    fn find_symptoms(
        &self,
        measurement: &Measurement,
        other: Option<Symptom>,
    ) -> Vec<(Symptom, Outcome)> {
        let point = &measurement.point;
        let mut symptoms = Vec::new();
        if let Some((violation, rate)) = Violation::of_error_rate(point, self.max_error_rate()) {
            let extended = if measurement.slow_rate > P99_TAIL {
                violation.extended_by_last_wait(point)
            } else {
                violation
            };
            let outcome = match extended.outcome(point) {
                Outcome::KeepsFailing if ongoing_fault_end_ns(&point.scenario).is_some() => {
                    Outcome::KeepsFailing
                }
                // Without a fault, errors seem to end only because the run stops sending requests.
                _ if measurement.violates_slo && is_undisturbed(&point.scenario) => {
                    Outcome::KeepsFailing
                }
                // Errors do not end while queues that grow even without a fault keep growing.
                _ if self.is_baseline_unstable && !point.is_steady() => Outcome::KeepsFailing,
                _ => violation.outcome(point),
            };
            symptoms.push((Symptom::Errors(rate), outcome));
        }
        // Timeouts raise the p99 too, but they are errors. If both together raise it, the larger counts.
        if let Some(other) = other
            && (measurement.slow_rate > P99_TAIL.min(measurement.error_rate) || symptoms.is_empty())
        {
            let max_p99_ms = self.max_interval_p99_ms + measurement.pause_ms;
            match Violation::of_latency(point, max_p99_ms * MILLISECOND as f64) {
                Some(violation) => symptoms.push((Symptom::Latency, violation.outcome(point))),
                None if symptoms.is_empty() => symptoms.push((other, Outcome::KeepsFailing)),
                None => {}
            }
        }
        // Where a fault injects errors on all servers, a small excess is due to chance.
        if symptoms.is_empty()
            && measurement.violates_slo
            && measurement.unavoidable_error_rate <= 0.0
        {
            symptoms.push((
                Symptom::Errors(measurement.error_rate),
                Outcome::KeepsFailing,
            ));
        }
        if measurement.has_stuck_calls {
            symptoms.push((Symptom::StuckCalls, Outcome::KeepsFailing));
        }
        symptoms
    }

    /// Returns the error rate that the SLO allows, or the default if it has no such limit.
    pub fn max_error_rate(&self) -> f64 {
        let configured = self.bounds.iter().find_map(error_budget);
        configured.unwrap_or(DEFAULT_MAX_ERROR_RATE)
    }

    /// Returns whether the p99 latency is above its limit while the error rate is not.
    pub fn is_only_too_slow(&self, measurement: &Measurement) -> bool {
        measurement.avoidable_error_rate() <= self.max_error_rate()
            && self.p99_ratio(measurement.avoidable_p99_ms()) > 1.0
    }

    /// Returns whether a bound applies to the error rate or the success rate.
    pub fn limits_error_rate(&self) -> bool {
        self.bounds
            .iter()
            .any(|bound| error_budget(bound).is_some())
    }

    /// Returns a p99 latency as a multiple of its bound, or 0 if the latency is unknown.
    pub(super) fn p99_ratio(&self, p99_ms: Option<f64>) -> f64 {
        p99_ms.map_or(0.0, |ms| ms / self.max_p99_ms)
    }

    /// Returns the fraction of requests that succeed, but later than the latency limit.
    fn slow_rate(&self, point: &Point) -> f64 {
        if self.max_p99_ms.is_infinite() {
            return 0.0;
        }
        let limit_ns = (self.max_p99_ms + pause_ms(&point.scenario)) * MILLISECOND as f64;
        let slow_rate = |run: &RunResult| {
            let counts = &run.measured;
            let late = run.latency.fraction_above(limit_ns as Nanos) * counts.with_latency() as f64;
            let without_response = counts.with_latency() - counts.count(result::Outcome::Ok);
            Some((late - without_response as f64).max(0.0) / counts.arrived.max(1) as f64)
        };
        point.estimate_with(slow_rate).map_or(0.0, |it| it.mean)
    }
}

/// Returns the fraction of requests that failed, or 1 if there are no results.
pub fn error_rate(point: &Point) -> f64 {
    point
        .mean(MetricId::SuccessRate)
        .map_or(1.0, |success_rate| 1.0 - success_rate)
}

/// Returns the fraction of the non-idempotent requests that failed, or `None` if there are none.
///
/// Only error responses are counted separately for them. They are assumed to have their share of
/// all other failures, so that a rejection or a timeout that becomes an error response is no rise.
fn non_idempotent_error_rate(point: &Point) -> Option<f64> {
    let error_responses = point.mean(MetricId::ErrorResponses)? / point.mean(MetricId::Arrived)?;
    let other_failures = (error_rate(point) - error_responses).max(0.0);
    Some((point.mean(MetricId::NonIdempotentFailedRate)? + other_failures).min(1.0))
}

/// Returns the p99 latency, or `None` if no request completed.
pub fn p99_ms(point: &Point) -> Option<f64> {
    point.mean(MetricId::LatencyMsP99)
}

/// Returns whether a test with this unavoidable error rate is an outage of the whole fleet.
fn is_outage(unavoidable_error_rate: f64) -> bool {
    unavoidable_error_rate > OUTAGE_ERROR_RATE
}

/// Returns the error rate that `bound` allows, if it applies to the error rate or the success rate.
fn error_budget(bound: &Expectation) -> Option<f64> {
    if applies_to(bound, MetricId::ErrorRate) {
        Some(bound.bound)
    } else {
        applies_to(bound, MetricId::SuccessRate).then_some(1.0 - bound.bound)
    }
}

fn applies_to(bound: &Expectation, metric: MetricId) -> bool {
    MetricRef::parse(&bound.metric) == Some(metric.into())
}

/// Returns the mean of the metric that `bound` applies to. Unavoidable errors count as successes,
/// and the length of a pause is subtracted from latencies.
fn adjusted_mean(bound: &Expectation, point: &Point, unavoidable_error_rate: f64) -> Option<f64> {
    let mean = assertions::mean(bound, point)?;
    Some(if applies_to(bound, MetricId::ErrorRate) {
        mean - unavoidable_error_rate
    } else if applies_to(bound, MetricId::SuccessRate) {
        mean + unavoidable_error_rate
    } else if MetricRef::parse(&bound.metric).is_some_and(|metric| metric.id.is_latency()) {
        (mean - pause_ms(&point.scenario)).max(0.0)
    } else {
        mean
    })
}

/// Returns whether `bound` lies inside the confidence interval of its metric. For a single run, the
/// width of the interval is estimated.
fn is_near_bound(bound: &Expectation, point: &Point, unavoidable: f64) -> bool {
    let Some(estimate) = assertions::estimate(bound, point) else {
        return false;
    };
    let single_run_width = if let Some(error_budget) = error_budget(bound) {
        let unavoidable_width = if is_outage(unavoidable) {
            // Injected errors are binomial, so three standard deviations cover them.
            let requests = point.mean(MetricId::Arrived).unwrap_or(1.0);
            3.0 * (unavoidable * (1.0 - unavoidable) / requests).sqrt()
        } else {
            // A low rate may be mostly detection time, which is only roughly known.
            SINGLE_RUN_UNCERTAINTY * unavoidable
        };
        SINGLE_RUN_UNCERTAINTY * error_budget + unavoidable_width
    } else {
        SINGLE_RUN_UNCERTAINTY * bound.bound.abs()
    };
    let width = estimate.half_width.unwrap_or(single_run_width);
    adjusted_mean(bound, point, unavoidable).is_some_and(|mean| (mean - bound.bound).abs() < width)
}

#[cfg(test)]
mod tests;
