//! Adds the errors of the application in a replayed log to the simulated errors. A replay leaves them out, because no
//! fleet would prevent them, but they count toward each limit that the user states.

use lbsim_trace::Summary;
use sim_core::metrics::MetricId;

use super::{Check, Finding, Miss, Span};
use crate::results::slo::Limit;
use crate::results::{Cell, Point};
use crate::study::Expectation;

impl Point {
    /// Returns the check of `bound` against the share of status 500 in the log, if these errors break it.
    pub(super) fn check_logged_errors(&self, bound: &Expectation) -> Option<Check> {
        let (log, class) = self.find_logged_class(bound)?;
        let logged = log.find_error_rate(class);
        self.is_broken_by(bound, logged).then(|| Check {
            limit: Limit::Bound(bound.clone()),
            span: Span::Log,
            value: Some(Cell::exact(logged)),
            finding: Finding::Missed(Miss::LoggedErrors),
        })
    }

    /// Returns whether the log breaks `bound` only if its [error events](Summary::error_events) are failed requests.
    pub(super) fn depends_on_error_events(&self, bound: &Expectation) -> bool {
        self.find_logged_class(bound).is_some_and(|(log, class)| {
            self.is_broken_by(bound, log.find_max_error_rate(class))
                && !self.is_broken_by(bound, log.find_error_rate(class))
        })
    }

    /// Returns whether the error rate `logged` breaks `bound` alone, or together with simulated errors that do not. All
    /// limits apply to the whole of a log, because its traffic changes.
    fn is_broken_by(&self, bound: &Expectation, logged: f64) -> bool {
        let metric = bound.metric;
        if logged <= 0.0 || bound.is_off() {
            return false;
        }

        // Each of these metrics is a multiple of the share of the errors, or of the share of the successes.
        let observe = |id: MetricId| {
            self.observed(metric.scope.map_or(id.into(), |class| id.in_scope(class)))
        };
        let (counts_errors, factor) = match metric.id {
            MetricId::ErrorRate
            | MetricId::DuringErrorRate
            | MetricId::AfterwardErrorRate
            | MetricId::BaselineErrorRate => (true, 1.0),
            MetricId::Errors | MetricId::ErrorResponses | MetricId::BaselineErrors => {
                (true, observe(MetricId::Arrived))
            }
            MetricId::SuccessRate => (false, 1.0),
            MetricId::Ok => (false, observe(MetricId::Arrived)),
            MetricId::GoodputPerS => (
                false,
                observe(MetricId::GoodputPerS) / observe(MetricId::SuccessRate),
            ),
            _ => return false,
        };
        if counts_errors != bound.comparison.is_upper_bound() || !factor.is_normal() {
            return false;
        }

        // The share of the successes and the error rate add up to 1, so one function converts in both directions.
        let convert = |share: f64| if counts_errors { share } else { 1.0 - share };
        let accepts = |error_rate: f64| bound.accepts(factor * convert(error_rate));
        let simulated = convert(observe(metric.id) / factor);
        let combined = logged + (1.0 - logged) * simulated;
        let is_broken_alone = accepts(0.0) && !accepts(logged);
        is_broken_alone || (accepts(simulated) && !accepts(combined))
    }

    /// Returns the replayed log, and the index of its class that `bound` limits. That is `None` for all requests.
    fn find_logged_class(&self, bound: &Expectation) -> Option<(&Summary, Option<usize>)> {
        let log = self.study.trace_summary.as_ref()?;
        let names = self.scenario.kind_names();
        let mut classes = names.filter(|_| self.scenario.has_kinds_by_path());
        let class = classes.position(|name| Some(name) == bound.metric.scope);
        Some((log, class))
    }
}
