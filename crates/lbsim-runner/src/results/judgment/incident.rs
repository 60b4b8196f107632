//! Checks a limit on the errors or on the latency of runs with an incident. The incident may exceed such a limit for as
//! long as the limit on the downtime allows, so the requests afterward decide.

use sim_core::metrics::incident::downtime::{
    excess_afterward, is_missed_before_incident, is_missed_without_incident,
    may_be_missed_without_incident,
};
use sim_core::metrics::run_metrics::{RunMetrics, estimate_afterward};
use sim_core::metrics::{Metric, MetricId};
use sim_core::model::slo_limit::SloLimit;

use super::bounds::{MAX_UNCLEAR_ERROR_FACTOR, ends};
use super::{Check, Doubt, Evidence, Finding, Miss, Span};
use crate::results::censor::{Censor, NoResponse, Reading};
use crate::results::slo::{Limit, SloVerdict, majority_limit};
use crate::results::{Cell, Point};
use crate::study::Expectation;

impl Point {
    /// Checks `bound`, which the runs have `measured`, after the incident. Returns the check of the rest of the run instead
    /// if that is worse, and `None` if no run has measured the limit.
    pub(super) fn check_around_incident(
        &self,
        bound: &Expectation,
        measured: SloLimit,
    ) -> Option<Check> {
        let runs: Vec<&RunMetrics> = self.run_metrics().collect();
        let afterward = self.check_afterward(bound, measured, &runs)?;
        match self.check_rest_of_run(bound, self.find_measured(measured)?, &runs) {
            Some(rest) if rest.verdict() > afterward.verdict() => Some(rest),
            _ => Some(afterward),
        }
    }

    fn check_afterward(
        &self,
        bound: &Expectation,
        measured: SloLimit,
        runs: &[&RunMetrics],
    ) -> Option<Check> {
        let mut check = Check {
            limit: Limit::Bound(bound.clone()),
            span: Span::Afterward,
            value: None,
            finding: Finding::Met,
        };
        let value = match check.judged_metric() {
            Some(metric) => Cell::new(self, metric),
            None => self
                .read_afterward(bound.metric, measured.class())
                .map(Cell::from),
        };
        let explain = || self.explain_outages(bound.metric, value);
        check.value = value;
        check.finding = Finding::from_ends(self.compare_afterward(measured, runs)?, explain);

        if matches!(measured, SloLimit::Errors { .. }) {
            let error_rate = estimate_afterward(runs, MetricId::ErrorRate, measured.class())
                .map_or(0.0, |it| it.mean);
            if error_rate > MAX_UNCLEAR_ERROR_FACTOR * measured.budget()? {
                check.finding = Finding::Missed(Miss::Value);
            }
        } else if measured.class().is_some() {
            if value.is_some_and(|it| it.no_response == Some(NoResponse::MostFailed)) {
                check.finding = Finding::Missed(Miss::MostFailed);
            }
        } else {
            match self.compare_afterward(majority_limit(), runs) {
                Some([false, false]) => check.finding = Finding::Missed(Miss::MostFailed),
                Some([true, false]) if check.finding == Finding::Met => {
                    check.finding = Finding::Unclear(explain());
                }
                _ => {}
            }
        }

        if measured.class().is_some() && value.is_none() && check.finding == Finding::Met {
            check.finding = Finding::Unclear(Doubt::NoValue);
        }

        let mut incidents = runs.iter().filter_map(|run| run.incident.as_deref());
        if incidents.any(|incident| incident.is_stuck) {
            check.finding = Finding::Missed(Miss::StuckClients);
        }
        Some(check)
    }

    /// Returns for each end of the confidence interval whether the requests after the incident meet `limit`. Returns `None`
    /// if no run has measured it.
    fn compare_afterward(&self, limit: SloLimit, runs: &[&RunMetrics]) -> Option<[bool; 2]> {
        let mut excess = excess_afterward(runs, self.find_measured(limit)?)?;
        // Without a budget, as for the highest latency, one bad request decides.
        if limit.budget() == Some(0.0) && excess.mean > 0.0 {
            return Some([false; 2]);
        }
        excess.is_lower_bound =
            matches!(limit, SloLimit::Errors { .. }) && Censor::new(self).has_growing_errors();
        Some(ends(excess).map(|end| end <= 0.0))
    }

    /// Checks `bound`, which is at `index` of the measured limits, against the whole run. Returns `None` unless the time
    /// after the incident can mislead. There are two such cases:
    ///
    /// - The fleet may miss the limit without the incident. An incident such as an `add` can end that violation,
    ///   and the downtime counts only what the incident causes. The limit must then also hold before the incident.
    /// - An outage may recur, so the time afterward can fall between two outages.
    fn check_rest_of_run(
        &self,
        bound: &Expectation,
        index: usize,
        runs: &[&RunMetrics],
    ) -> Option<Check> {
        let may_mislead = may_be_missed_without_incident(runs, index)
            || self.may_outage_recur() && self.is_shorter_than_judged();
        if !may_mislead {
            return None;
        }

        let mut check = self.check_bound(bound, Evidence::Interval);
        if is_missed_without_incident(runs, index)
            && (check.verdict() == SloVerdict::Missed || is_missed_before_incident(runs, index))
        {
            check.span = Span::WithoutIncident;
            if check.verdict() != SloVerdict::Missed {
                check.finding = Finding::Missed(Miss::BeforeIncident);
            }
        } else if check.verdict() != SloVerdict::Met {
            // The incident may be the only cause of a violation over the whole run.
            check.span = Span::IncludingIncident;
            check.finding = Finding::Unclear(self.explain_outages(bound.metric, check.value));
        }
        Some(check)
    }

    /// Returns whether the fleet misses a limit of its SLO even without the incident: in the
    /// baseline, or else before the first fault.
    ///
    /// Returns false if there is no incident, or if the baseline keeps all the faults.
    pub fn misses_slo_without_incident(&self) -> bool {
        let runs: Vec<&RunMetrics> = self.run_metrics().collect();
        let limits = self.study.slo_limits();
        let measured = limits
            .iter()
            .filter_map(|limit| limit.measured_in(&self.scenario));
        let mut indices = measured.filter_map(|limit| self.find_measured(limit));
        !self.scenario.equals_baseline()
            && indices.any(|index| is_missed_without_incident(&runs, index))
    }

    /// Returns the index of `limit` among the limits that the runs have measured.
    fn find_measured(&self, limit: SloLimit) -> Option<usize> {
        let measured = &self.scenario.measured_limits;
        measured.iter().position(|other| *other == limit)
    }

    /// Estimates `metric`, which describes all requests or the `class` at this index, for the time after the incident.
    ///
    /// Returns `None` if it is neither a rate of errors or successes nor a latency, or if no run has a value.
    pub(super) fn read_afterward(&self, metric: &Metric, class: Option<usize>) -> Option<Reading> {
        let runs: Vec<&RunMetrics> = self.run_metrics().collect();
        let error_rate = estimate_afterward(&runs, MetricId::ErrorRate, class)?;
        let censor = Censor::new(self).with_error_rate(error_rate.mean);
        Some(censor.read(metric, estimate_afterward(&runs, metric.id, class)?))
    }
}
