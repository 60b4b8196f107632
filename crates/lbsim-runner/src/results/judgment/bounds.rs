//! Compares the value of a metric with a bound.

use std::cmp::Reverse;

use sim_core::metrics::incident::LimitCounts;
use sim_core::metrics::{MetricId, MetricRef};
use sim_core::util::statistics::Interval;
use sim_core::util::time::seconds;

use super::{Check, Doubt, Finding, Miss, Span};
use crate::results::slo::Limit;
use crate::results::{Cell, Point};
use crate::study::Expectation;

/// An error rate whose mean exceeds its limit by more than this factor misses the limit, however wide
/// its confidence interval is. The interval is very wide if only some runs collapse.
///
/// An error rate is never negative. By Markov's inequality, a system that meets the limit therefore
/// gives such a mean in at most 5% of the cases.
pub(super) const MAX_UNCLEAR_ERROR_FACTOR: f64 = 20.0;

/// Returns whether `bound` limits a count or a share `id`, and the `mean` of that metric is too far
/// beyond the limit to be chance. [`MAX_UNCLEAR_ERROR_FACTOR`] holds for all of them, because none is
/// ever negative.
pub(super) fn is_far_beyond(bound: &Expectation, id: MetricId, mean: f64) -> bool {
    let metric = id.metric();
    if bound.comparison.is_upper_bound() {
        (metric.is_count() || metric.is_fraction()) && mean > MAX_UNCLEAR_ERROR_FACTOR * bound.bound
    } else {
        metric.is_fraction() && 1.0 - mean > MAX_UNCLEAR_ERROR_FACTOR * (1.0 - bound.bound)
    }
}

/// Whether only the estimate of a metric must be within a bound, or its whole confidence interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// Only the estimate must be within the bound. `[expect]` is checked this way.
    Mean,
    /// The whole confidence interval must be within the bound. The SLO is checked this way.
    Interval,
}

/// Returns the low and the high end of the confidence interval of `estimate`.
///
/// With a single run, both ends are the mean. If the estimate is only a lower bound, the high end
/// is infinite.
pub(super) fn ends(estimate: Interval) -> [f64; 2] {
    if estimate.is_lower_bound {
        [estimate.mean, f64::INFINITY]
    } else {
        [estimate.low(), estimate.high()].map(|end| end.unwrap_or(estimate.mean))
    }
}

impl Point {
    /// Checks a metric of the whole runs against `bound`. Both the SLO and `[expect]` use this check.
    pub fn check_bound(&self, bound: &Expectation, evidence: Evidence) -> Check {
        let metric = bound.metric;
        if metric.id == MetricId::DowntimeS
            && evidence == Evidence::Interval
            && let Some(check) = self.check_worst_downtime(bound)
        {
            return check;
        }

        let judged = self.select_judged(metric);
        let value = Cell::new(&judged, metric);
        let finding = match value {
            None => Finding::Unclear(Doubt::NoValue),
            Some(value) if is_far_beyond(bound, metric.id, value.estimate.mean) => {
                Finding::Missed(Miss::Value)
            }
            Some(value) => {
                let ends = judged.find_possible_ends(bound, value, evidence);
                Finding::from_ends(ends.map(|end| bound.accepts(end)), || {
                    self.explain_value(metric, Some(value))
                })
            }
        };

        let is_first_stage = metric.is_count() && !self.first_runs.is_empty();
        Check {
            limit: Limit::Bound(bound.clone()),
            span: if is_first_stage {
                Span::FirstStage
            } else {
                Span::WholeRun
            },
            value,
            finding,
        }
    }

    /// Checks the downtime of every run. Returns `None` without an incident.
    fn check_worst_downtime(&self, bound: &Expectation) -> Option<Check> {
        let downtime = self.downtime()?;
        let mut value = Cell::from_worst_run(downtime);
        value.estimate.mean = bound.find_worst_downtime_s(&downtime);

        // Unless their outage may recur, a minority of runs without a recovery does not make this a lower bound,
        // because noise alone can keep a few runs of a healthy fleet from counting as recovered.
        let may_grow =
            (downtime.is_censored() || self.may_outage_recur()) && self.is_shorter_than_judged();
        let ends = ends(Interval {
            is_lower_bound: may_grow,
            ..value.estimate
        });
        let explain = || self.explain_outages(bound.metric, Some(value));
        let mut finding = Finding::from_ends(ends.map(|end| bound.accepts(end)), explain);
        if finding == Finding::Missed(Miss::Value) && bound.comparison.is_upper_bound() {
            finding = Finding::Missed(self.explain_long_downtime(bound));
        }
        Some(Check {
            limit: Limit::Bound(bound.clone()),
            span: Span::WorstRun,
            value: Some(value),
            finding,
        })
    }

    /// Returns the [`Miss::Downtime`] of runs that exceed `bound`.
    fn explain_long_downtime(&self, bound: &Expectation) -> Miss {
        let mut incidents = self.list_incidents();
        incidents.sort_by_key(|incident| Reverse(incident.downtime_ns()));
        let runs = incidents.partition_point(|it| !bound.accepts(seconds(it.downtime_ns())));

        let mut causes = Vec::new();
        for (index, limit) in incidents[0].limits.iter().enumerate() {
            let count = |incidents| LimitCounts::new(&self.scenario, incidents, index);
            if count(&incidents[..1]).is_some_and(|bad| bad.has_own_outage())
                || count(&incidents).is_some_and(|bad| bad.has_pooled_outage())
            {
                causes.push(*limit);
            }
        }
        let cause = causes.pop().filter(|_| causes.is_empty());
        Miss::Downtime { runs, cause }
    }

    /// Returns the range in which the true `value` of the metric of `bound` may lie.
    ///
    /// - A latency that only reflects timeouts or failed requests is beyond any maximum.
    /// - A value that would rise or fall in a longer run has no end on that side.
    /// - However, the error rate of a whole run rises only to the rate after its incident. The same holds for the
    ///   success rate.
    fn find_possible_ends(&self, bound: &Expectation, value: Cell, evidence: Evidence) -> [f64; 2] {
        let mut estimate = value.estimate;
        estimate.is_lower_bound |= !value.is_final();

        if value.no_response.is_some() && bound.comparison.is_upper_bound() {
            [f64::INFINITY; 2]
        } else if !value.is_final()
            && let Some(lasting) = self.find_lasting_rate(bound.metric.into(), evidence)
        {
            [estimate.mean, lasting]
        } else if value.is_upper_bound {
            [f64::NEG_INFINITY, estimate.mean]
        } else if evidence == Evidence::Mean {
            ends(estimate.without_half_width())
        } else {
            ends(estimate)
        }
    }

    /// Returns the worst value that the error rate or the success rate `metric` can approach in a longer
    /// run. Returns `None` for other metrics, and if the rate after an incident is unknown or still rising.
    fn find_lasting_rate(&self, mut metric: MetricRef<'_>, evidence: Evidence) -> Option<f64> {
        let id = std::mem::replace(&mut metric.id, MetricId::AfterwardErrorRate);
        let afterward = self.read(metric).filter(|rate| !rate.is_censored())?;
        let error_rate = match afterward.estimate.high() {
            Some(high) if evidence != Evidence::Mean => high,
            _ => afterward.estimate.mean,
        };

        match id {
            MetricId::ErrorRate => Some(error_rate),
            MetricId::SuccessRate => Some(1.0 - error_rate),
            _ => None,
        }
    }
}
