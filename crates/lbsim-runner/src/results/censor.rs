//! Decides whether a value is a real measurement or is **censored**, which means that the true
//! value may be worse than the simulated one.
//!
//! For example, if queues are still growing when a run ends, the run's p99 is only a lower bound.
//! All outputs use [`Censor::read`], so they agree on which values are censored.

use std::cell::OnceCell;

use sim_core::config::Arrivals;
use sim_core::metrics::incident::downtime::{
    Downtime, do_errors_continue, has_lasting_cause_of_errors,
};
use sim_core::metrics::run_metrics::{MetricIndex, RunMetrics};
use sim_core::metrics::{MetricId, MetricRef};
use sim_core::model::failure::RequestOutcome;
use sim_core::util::statistics::Interval;
use sim_core::util::time::{MILLISECOND, Nanos, seconds};

use super::point::Point;

/// A latency counts as equal to a timeout if the two differ by at most this fraction. The tolerance
/// allows for the width of a bucket in the latency histogram.
const TIMEOUT_TOLERANCE: f64 = 0.002;

/// The highest error rate at which a latency is still meaningful. Above it, the latency describes
/// only a minority of the requests, which are often the fastest ones.
pub(crate) const MAX_ERROR_RATE_OF_LATENCY: f64 = 0.5;

/// A mean latency is a lower bound if unfinished requests contribute more than this share of it.
const MAX_UNFINISHED_CONTRIBUTION: f64 = 0.01;

/// The ways in which the end of a run can cut off the value of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cutoff {
    /// A percentile or the maximum of the latency, of requests that arrive up to the end of the run.
    Percentile,
    /// A percentile of the latency of requests that the final queues of the run do not affect.
    EarlierPercentile,
    /// A mean latency.
    MeanLatency,
    /// A mean time in queues.
    Wait,
    /// The number of all errors, or of the errors with one outcome.
    Errors(Option<RequestOutcome>),
    /// An error rate.
    ErrorRate,
    /// The success rate, which can only be an upper bound.
    SuccessRate,
    /// The goodput, which can only be an upper bound.
    Goodput,
    /// The downtime.
    Downtime,
    /// The longest time for which a failure was not detected.
    Detection,
    /// The time until a failure was detected, which leaves out the failures that never were.
    SuccessfulDetection,
}

impl Cutoff {
    /// Returns `None` for a metric that is never censored.
    fn of(id: MetricId) -> Option<Self> {
        Some(match id {
            MetricId::LatencyMsMean | MetricId::ZoneLatencyMsMax => Self::MeanLatency,
            MetricId::DuringLatencyMsP99 | MetricId::BaselineLatencyMsP99 => {
                Self::EarlierPercentile
            }
            _ if id.error_rate_of_latency().is_some() => Self::Percentile,
            MetricId::WaitMsMean | MetricId::BalancerWaitMsMean => Self::Wait,
            MetricId::Errors => Self::Errors(None),
            MetricId::Rejected => Self::Errors(Some(RequestOutcome::Rejected)),
            MetricId::Full => Self::Errors(Some(RequestOutcome::Full)),
            MetricId::Refused => Self::Errors(Some(RequestOutcome::Refused)),
            MetricId::TimedOut => Self::Errors(Some(RequestOutcome::TimedOut)),
            MetricId::ErrorResponses => Self::Errors(Some(RequestOutcome::Failed)),
            MetricId::Lost => Self::Errors(Some(RequestOutcome::Lost)),
            MetricId::InFlight => Self::Errors(Some(RequestOutcome::InFlight)),
            MetricId::ErrorRate | MetricId::AfterwardErrorRate => Self::ErrorRate,
            MetricId::SuccessRate => Self::SuccessRate,
            MetricId::DowntimeS => Self::Downtime,
            MetricId::DetectionMsMax => Self::Detection,
            MetricId::DetectionMsMean | MetricId::DetectionMsP99 => Self::SuccessfulDetection,
            MetricId::GoodputPerS => Self::Goodput,
            _ => return None,
        })
    }
}

/// Returns whether [`Censor::read`] can ever mark a value of the metric `id`.
pub fn can_be_censored(id: MetricId) -> bool {
    Cutoff::of(id).is_some()
}

/// The reason why a latency does not say how long clients wait for a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NoResponse {
    /// The latency equals the request timeout, so it only shows when clients stopped waiting.
    RequestTimeout,
    /// The latency comes from requests that failed because their last attempt or try timed out.
    AttemptTimeouts,
    /// Most requests have failed, so the latency describes only the remaining minority.
    MostFailed,
}

/// An estimate of a metric, together with any reason why the true value may be worse.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Reading {
    /// The value of the metric and its confidence interval. The value is marked as a lower bound if
    /// a longer run can give a higher value.
    pub estimate: Interval,
    /// The reason why this latency does not say how long clients wait for a response. `None` if
    /// there is no such reason, or if the metric is not a latency.
    pub no_response: Option<NoResponse>,
    /// Whether the value is only an upper bound, because a longer run would give a lower value.
    ///
    /// This applies only to the success rate and the goodput, as in runs that end while the error rate is still
    /// rising. Such a value has no confidence interval.
    pub is_upper_bound: bool,
}

impl Reading {
    /// Returns whether the value is not a real measurement: either it is only an upper or lower
    /// bound, or it is a latency that does not measure successful responses.
    pub const fn is_censored(&self) -> bool {
        self.estimate.is_lower_bound || self.is_upper_bound || self.no_response.is_some()
    }
}

impl Point {
    /// Estimates a metric and its 95% confidence interval, and says whether the value is
    /// [censored](crate::results::censor). Returns `None` if no run has a value.
    ///
    /// A percentile or a maximum is computed over all runs together. The downtime is the median of
    /// the runs, and any other metric is their mean. If the queues keep growing, latencies and
    /// waiting times are only lower bounds.
    pub fn read<'a>(&self, metric: impl Into<MetricRef<'a>>) -> Option<Reading> {
        let metric = metric.into();
        Some(Censor::new(self).read(metric, self.estimate(metric)?))
    }

    /// Returns the value of a metric, or `None` if no run has a value.
    ///
    /// Also returns `None` if the value is [censored](crate::results::censor): the true value may be worse,
    /// as when the queues are still growing at the end of a run. [`Self::read`] returns such values
    /// too.
    pub fn mean<'a>(&self, metric: impl Into<MetricRef<'a>>) -> Option<f64> {
        let reading = self.read(metric)?;
        (!reading.is_censored()).then_some(reading.estimate.mean)
    }
}

/// Decides which results of a [`Point`] (one policy with one set of settings) are censored, that
/// is, are not real measurements.
pub struct Censor<'p> {
    point: &'p Point,
    /// Whether the queues were still growing when the runs ended. It is computed on first use.
    has_growing_queues: OnceCell<bool>,
    /// The cached result of [`Self::has_growing_errors`].
    has_growing_errors: OnceCell<bool>,
    /// Whether the values describe only one zone, or a period before the end of the runs.
    is_part: bool,
    /// Whether the values may include requests that were unfinished when their run ended.
    includes_unfinished: bool,
    /// The error rate of the period that the values describe, or `None` if they describe whole
    /// runs. If most requests failed, a latency is censored.
    error_rate: Option<f64>,
    /// The single run from which the values come, or `None` if they summarize all runs in `point`.
    run: Option<&'p RunMetrics>,
}

impl<'p> Censor<'p> {
    /// Creates a censor for values that describe the whole fleet up to the end of the runs.
    pub const fn new(point: &'p Point) -> Self {
        Self {
            point,
            has_growing_queues: OnceCell::new(),
            has_growing_errors: OnceCell::new(),
            is_part: false,
            includes_unfinished: true,
            error_rate: None,
            run: None,
        }
    }

    /// Creates a censor for values that describe only one zone, or a period before the end of the
    /// runs.
    ///
    /// This censor ignores growing queues, because the queues may be in another zone or period.
    pub fn for_part(point: &'p Point) -> Self {
        Self {
            has_growing_queues: false.into(),
            has_growing_errors: false.into(),
            is_part: true,
            ..Self::new(point)
        }
    }

    /// Sets the error rate of the period that the values describe, as a fraction. If most requests
    /// in that period failed, its latencies are censored.
    #[must_use]
    pub const fn with_error_rate(mut self, error_rate: f64) -> Self {
        self.error_rate = Some(error_rate);
        self
    }

    /// States whether any of the requests that the values describe were unfinished when their run ended.
    #[must_use]
    pub const fn with_unfinished(mut self, includes_unfinished: bool) -> Self {
        self.includes_unfinished = includes_unfinished;
        self
    }

    /// Selects the run from which the values come, so that a latency is checked against the errors
    /// of that run. Pass `None` for values that summarize all runs.
    pub(crate) const fn select_run(&mut self, run: Option<&'p RunMetrics>) {
        self.run = run;
    }

    /// Returns the `estimate` of a metric, together with any reason why the true value may be
    /// worse. The estimate may come from one run or from all runs.
    pub fn read<'a>(&self, metric: impl Into<MetricRef<'a>>, mut estimate: Interval) -> Reading {
        let metric = metric.into();

        let cutoff = Cutoff::of(metric.id);
        let is_cut_off =
            cutoff.is_some_and(|cutoff| self.is_cut_off(cutoff, metric, estimate.mean));

        let is_upper_bound =
            is_cut_off && matches!(cutoff, Some(Cutoff::SuccessRate | Cutoff::Goodput));
        estimate.is_lower_bound = is_cut_off && !is_upper_bound;
        if is_upper_bound {
            estimate = estimate.without_half_width();
        }
        if is_cut_off && let Some(cutoff) = cutoff {
            estimate.mean = self.limit_by_cores(cutoff, metric, estimate.mean);
        }

        Reading {
            estimate,
            no_response: self.find_no_response(metric, estimate.mean),
            is_upper_bound,
        }
    }

    /// Returns the simulated `value` of `metric`, or a worse one if the cores of all load balancers cannot pass as many
    /// requests. In steady traffic, the others must fail, whereas a real proxy may absorb a short spike.
    fn limit_by_cores(&self, cutoff: Cutoff, metric: MetricRef<'_>, value: f64) -> f64 {
        let scenario = &self.point.scenario;
        let Some(cores) = scenario.nodes.cpu.cores else {
            return value;
        };
        let max_per_s =
            cores * f64::from(scenario.nodes.count) / seconds(scenario.nodes.cpu.per_request_ns);

        let is_open_loop = scenario.closed_loops().all(|clients| clients.is_none());
        let min_error_rate = match scenario.workload.arrivals {
            Arrivals::Poisson { rate } | Arrivals::Constant { rate } if is_open_loop => {
                1.0 - max_per_s / rate
            }
            _ => 0.0,
        };
        match cutoff {
            Cutoff::Goodput => value.min(max_per_s),
            Cutoff::ErrorRate => value.max(min_error_rate),
            Cutoff::SuccessRate => value.min(1.0 - min_error_rate),
            Cutoff::Errors(None) if !self.is_part => {
                value.max(min_error_rate * self.mean_in_scope(MetricId::Arrived, metric))
            }
            _ => value,
        }
    }

    /// Returns whether a longer run, or an overload that lbsim omits, can give a worse value of `metric` than `value`.
    fn is_cut_off(&self, cutoff: Cutoff, metric: MetricRef<'_>, value: f64) -> bool {
        let runs: Vec<&RunMetrics> = match self.run {
            Some(run) => vec![run],
            None => self.point.run_metrics().collect(),
        };
        let has_unfinished_below = || {
            runs.iter()
                .filter_map(|run| self.unfinished_ms(run, metric))
                .any(|waited_ms| waited_ms <= value)
        };

        let describes_requests = !matches!(
            cutoff,
            Cutoff::Downtime | Cutoff::Detection | Cutoff::SuccessfulDetection
        );
        if describes_requests && self.point.find_omitted_overload().is_some() {
            return true;
        }

        match cutoff {
            Cutoff::Goodput => false,
            Cutoff::SuccessfulDetection => runs
                .iter()
                .any(|run| run.value(MetricId::MissedFailuresTotal) > Some(0.0)),
            Cutoff::Percentile => self.has_growing_queues() || has_unfinished_below(),
            Cutoff::EarlierPercentile => has_unfinished_below(),
            Cutoff::MeanLatency => {
                self.has_growing_queues()
                    || runs.iter().any(|run| self.is_mean_unfinished(run, metric))
            }
            Cutoff::Wait => self.has_growing_queues(),
            Cutoff::Errors(None) => self.has_growing_error_count(&runs, metric),
            Cutoff::Errors(Some(outcome)) => {
                // For example, a crash loses requests only once, even if it is never detected.
                let recurs = runs
                    .iter()
                    .any(|run| run.lasting_outcomes.count(outcome) > 0);
                value > 0.0 && recurs && self.has_growing_error_count(&runs, metric)
            }
            Cutoff::ErrorRate => value < 1.0 && self.has_rising_error_rate(&runs, metric),
            Cutoff::SuccessRate => value > 0.0 && self.has_rising_error_rate(&runs, metric),
            Cutoff::Downtime => Downtime::for_runs(&self.point.scenario, &runs)
                .is_some_and(|downtime| downtime.is_censored()),
            Cutoff::Detection => runs.iter().any(|run| run.has_open_failure),
        }
    }

    /// Returns the shortest latency of an unfinished request, if `latency` describes any such request.
    /// For a kind of request, the value is that of all kinds, which can only be shorter.
    fn unfinished_ms(&self, run: &RunMetrics, latency: MetricRef<'_>) -> Option<f64> {
        if !self.includes_unfinished {
            return None;
        }
        if latency.id == MetricId::BaselineLatencyMsP99 {
            let baseline = run.incident.as_ref()?.baseline.as_ref()?;
            return Some(baseline.unfinished_ns? as f64 / MILLISECOND as f64);
        }

        let unfinished = run.value_at(self.locate(MetricId::InFlight, latency)?);
        if unfinished == Some(0.0) {
            return None;
        }
        run.value(MetricId::UnfinishedMsMin)
    }

    /// Returns whether the unfinished requests of `run` contribute noticeably to its mean latency.
    fn is_mean_unfinished(&self, run: &RunMetrics, latency: MetricRef<'_>) -> bool {
        let Some(waited_ms) = self.unfinished_ms(run, latency) else {
            return false;
        };
        let value = |id| {
            self.locate(id, latency)
                .and_then(|index| run.value_at(index))
                .unwrap_or(0.0)
        };
        let unfinished_share = value(MetricId::InFlight) / value(MetricId::Arrived);
        unfinished_share * waited_ms > MAX_UNFINISHED_CONTRIBUTION * value(MetricId::LatencyMsMean)
    }

    /// Returns whether a longer run can have more errors among the requests that `metric` describes,
    /// because of an overload or an incident.
    fn has_growing_error_count(&self, runs: &[&RunMetrics], metric: MetricRef<'_>) -> bool {
        let scenario = &self.point.scenario;
        let do_continue =
            do_errors_continue(scenario, runs) || has_lasting_cause_of_errors(scenario, runs);
        self.has_growing_errors() || do_continue && self.can_gain_errors(metric)
    }

    /// Returns whether some of the requests that `metric` describes have failed, and a longer run would have
    /// more such requests.
    fn can_gain_errors(&self, metric: MetricRef<'_>) -> bool {
        !self.is_part
            && !self.point.scenario.replays_whole_trace()
            && self.mean_in_scope(MetricId::Errors, metric) > 0.0
    }

    /// Returns whether a longer run would have a higher error rate among the requests that `metric`
    /// describes. In steady traffic, the rate of a whole run tends to the rate after its incident.
    fn has_rising_error_rate(&self, runs: &[&RunMetrics], metric: MetricRef<'_>) -> bool {
        if self.has_growing_errors() {
            return true;
        }

        let is_of_whole_run =
            self.error_rate.is_none() && metric.id != MetricId::AfterwardErrorRate;
        let settles = self
            .point
            .incident()
            .is_some_and(|incident| !incident.changes_forever);
        let mean = |id: MetricId| self.mean_in_scope(id, id.into());
        is_of_whole_run
            && settles
            && do_errors_continue(&self.point.scenario, runs)
            && self.can_gain_errors(metric)
            && mean(MetricId::AfterwardErrorRate) > mean(MetricId::ErrorRate)
    }

    fn has_growing_queues(&self) -> bool {
        *self
            .has_growing_queues
            .get_or_init(|| !self.point.is_steady())
    }

    /// Returns whether a longer run would have a higher error rate.
    ///
    /// An overload causes few errors at first, because servers reject requests only once their
    /// queues are full. A run has ended in that early phase if its queues were still growing, or if
    /// the whole confidence interval of its error rate after any incident is below the [rate that the overload must
    /// eventually cause](sim_core::config::Scenario::unavoidable_error_rate).
    ///
    /// Returns false if the run replays a trace to its end, because such a run cannot be longer.
    pub fn has_growing_errors(&self) -> bool {
        *self.has_growing_errors.get_or_init(|| {
            let Point { scenario, .. } = self.point;
            let id = match self.point.incident() {
                Some(_) => MetricId::AfterwardErrorRate,
                None => MetricId::ErrorRate,
            };
            let is_too_low = self.point.estimate(id.into()).is_some_and(|rate| {
                rate.high().unwrap_or(rate.mean) < scenario.unavoidable_error_rate()
            });
            !scenario.replays_whole_trace() && (is_too_low || self.has_growing_queues())
        })
    }

    /// Returns the reason why `latency_ms` does not say how long clients wait for a response, such
    /// as that it equals the timeout.
    ///
    /// Returns `None` if there is no such reason, or if `metric` is not a latency.
    fn find_no_response(&self, metric: MetricRef<'_>, latency_ms: f64) -> Option<NoResponse> {
        let errors = metric.id.error_rate_of_latency()?;
        let error_rate = self
            .error_rate
            .unwrap_or_else(|| self.mean_in_scope(errors, metric));
        let to_ratio = |timeout_ns: Nanos| latency_ms * MILLISECOND as f64 / timeout_ns as f64;

        let handling = &self.point.scenario.handling;
        // If clients retry, the deadline ends only a try.
        let (request_timeout_ns, try_timeout_ns) = if handling.has_client_retries() {
            (None, handling.deadline_ns())
        } else {
            (handling.deadline_ns(), None)
        };
        if let Some(timeout_ns) = request_timeout_ns
            && (to_ratio(timeout_ns) - 1.0).abs() <= TIMEOUT_TOLERANCE
        {
            return Some(NoResponse::RequestTimeout);
        }

        // A request whose attempts time out has no fixed latency to compare with, because queueing
        // and backoff add to the timeouts. Count such requests instead.
        let timeouts_ns = [handling.timeouts.attempt_ns, try_timeout_ns];
        if let Some(timeout_ns) = timeouts_ns.into_iter().flatten().min()
            && to_ratio(timeout_ns) >= 1.0 - TIMEOUT_TOLERANCE
            && self.is_determined_by_timeouts(metric, error_rate)
        {
            return Some(NoResponse::AttemptTimeouts);
        }

        (error_rate > MAX_ERROR_RATE_OF_LATENCY).then_some(NoResponse::MostFailed)
    }

    /// Returns whether enough requests timed out to determine the latency `metric`. For the p99, for
    /// example, that takes over 1% of the requests.
    fn is_determined_by_timeouts(&self, metric: MetricRef<'_>, error_rate: f64) -> bool {
        let slower_share = match metric.id.quantile() {
            Some(quantile) => 1.0 - quantile,
            None if metric.id == MetricId::LatencyMsMax => 0.0,
            None => MAX_ERROR_RATE_OF_LATENCY,
        };

        // `error_rate` may describe only one period, but timeouts are counted only for the
        // whole run. Assume that timeouts cause the same fraction of the errors in every
        // period.
        let timed_out = self.mean_in_scope(MetricId::TimedOut, metric);
        let all_errors = self.mean_in_scope(MetricId::Errors, metric);
        error_rate * timed_out > slower_share * all_errors
    }

    /// Locates the metric `id`, limited to the same requests as `scope`. For the latency of `export`
    /// requests, for example, `errors` counts only the errors of those requests.
    fn locate(&self, id: MetricId, mut scope: MetricRef<'_>) -> Option<MetricIndex> {
        scope.id = id;
        MetricIndex::resolve(&self.point.scenario, scope)
    }

    /// Returns the mean of the metric `id` over the same requests as `scope`, or 0 if it is unknown.
    fn mean_in_scope(&self, id: MetricId, scope: MetricRef<'_>) -> f64 {
        let estimate = self.locate(id, scope).and_then(|index| match self.run {
            Some(run) => index.estimate_of_run(run),
            None => index.estimate(self.point.run_metrics()),
        });
        estimate.map_or(0.0, |estimate| estimate.mean)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use sim_core::metrics::MetricId::{
        AfterwardErrorRate, Arrived, BaselineLatencyMsP99, DetectionMsMax, ErrorRate, Errors,
        InFlight, LatencyMsMean, LatencyMsP99, Lost, Refused, SuccessRate, UnfinishedMsMin,
        ZoneLatencyMsMax,
    };
    use sim_core::metrics::incident::{IncidentResult, Requests};
    use sim_core::model::slo_limit::SloLimit;

    use super::*;
    use crate::execute::{Cost, Run};
    use crate::study::tests::parse_with;

    /// Returns whether the metric `name` is censored in `run`, of a scenario with the class `export`.
    fn is_censored(run: &RunMetrics, name: &str) -> bool {
        let class = "[{ name = 'export', share = 0.5, service_time.constant.mean = '10ms' }]";
        let study = parse_with(&[("requests", class)]).expect("valid");
        let mut point = Point::new(Arc::new(study), String::new());
        point.runs.push(Run {
            replication: 0,
            outcome: Ok(run.clone()),
            details: None,
            timeline: None,
            cost: Cost::default(),
        });
        point
            .read(MetricRef::parse(name).expect(name))
            .expect(name)
            .is_censored()
    }

    #[test]
    fn unfinished_requests_make_long_latencies_lower_bounds() {
        for (id, waited_ms, unfinished, expected) in [
            (LatencyMsP99, 5_000.0, 1.0, true),
            (LatencyMsP99, 5_001.0, 1.0, false),
            (SuccessRate, 5_000.0, 1.0, false),
            // 1% or 2% of the requests have waited at least 4 s, which adds 40 or 80 ms to a mean
            // of 5,000 ms.
            (LatencyMsMean, 4_000.0, 1.0, false),
            (LatencyMsMean, 4_000.0, 2.0, true),
            (ZoneLatencyMsMax, 4_000.0, 1.0, false),
            (ZoneLatencyMsMax, 4_000.0, 2.0, true),
        ] {
            let run = RunMetrics::from_values([
                (id, 5_000.0),
                (LatencyMsMean, 5_000.0),
                (InFlight, unfinished),
                (Arrived, 100.0),
                (UnfinishedMsMin, waited_ms),
            ]);
            assert_eq!(is_censored(&run, id.name()), expected, "{id:?}");
        }
    }

    #[test]
    fn only_its_own_unfinished_requests_make_the_latency_of_the_baseline_a_lower_bound() {
        for (unfinished_ms, expected) in [(None, false), (Some(50), true), (Some(51), false)] {
            let mut incident = IncidentResult::default();
            incident.baseline.get_or_insert_default().unfinished_ns =
                unfinished_ms.map(|ms| ms * MILLISECOND);
            let run = RunMetrics {
                incident: Some(Arc::new(incident)),
                ..RunMetrics::from_values([(UnfinishedMsMin, 1.0), (BaselineLatencyMsP99, 50.0)])
            };
            assert_eq!(is_censored(&run, BaselineLatencyMsP99.name()), expected);
        }
    }

    #[test]
    fn the_longest_detection_is_a_lower_bound_while_a_failure_is_undetected() {
        for has_open_failure in [false, true] {
            let run = RunMetrics {
                has_open_failure,
                ..RunMetrics::from_values([(DetectionMsMax, 50.0)])
            };
            assert_eq!(is_censored(&run, DetectionMsMax.name()), has_open_failure);
        }
    }

    /// Of all requests, 20% fail. Afterward, only refusals occur, and the SLO allows 10 in 1,000.
    #[test]
    fn the_errors_that_continue_after_an_incident_are_lower_bounds() {
        for (failed, expected) in [
            (10, ""),
            (199, "errors refused export.errors"),
            (201, "errors refused export.errors error_rate success_rate"),
        ] {
            let mut run = RunMetrics::from_values([
                (Errors, 400.0),
                (Refused, 397.0),
                (Lost, 3.0),
                (ErrorRate, 0.2),
                (SuccessRate, 0.8),
                (AfterwardErrorRate, failed as f64 / 1e3),
            ]);
            run.kinds = [400.0, 0.0]
                .map(|errors| RunMetrics::from_values([(Errors, errors)]))
                .into();
            run.lasting_outcomes.by_outcome[RequestOutcome::Refused as usize] = failed;
            run.incident = Some(Arc::new(IncidentResult {
                limits: vec![SloLimit::error_rate(0.01)],
                afterward: Requests {
                    count: 1_000,
                    failed,
                    bad: vec![failed],
                    ..Requests::default()
                },
                ..IncidentResult::default()
            }));

            let names = "errors refused lost export.errors default.errors error_rate success_rate afterward_error_rate";
            let censored: Vec<_> = names
                .split(' ')
                .filter(|name| is_censored(&run, name))
                .collect();
            assert_eq!(censored.join(" "), expected);
        }
    }
}
