//! Adds the errors of the application in a replayed log to the simulated errors. A replay leaves them out, because no
//! fleet would prevent them, but they count toward each limit that the user states.

use sim_core::metrics::MetricId;

use super::Point;
use super::slo::Limit;
use crate::study::Expectation;

impl Point {
    /// Lists the stated limits of the SLO that the responses with status 500 in the log break.
    pub(super) fn list_limits_refuted_by_log(&self) -> Vec<Limit> {
        let bounds = self.study.slo.bounds().iter();
        let refuted = bounds.filter(|bound| self.find_refuting_error_rate(bound).is_some());
        refuted.cloned().map(Limit::Bound).collect()
    }

    /// Returns the lowest share of status 500 that the log can have, if these errors break `bound`.
    pub fn find_refuting_error_rate(&self, bound: &Expectation) -> Option<f64> {
        let [lowest, _] = self.find_logged_error_rates(bound)?;
        self.is_broken_by(bound, lowest).then_some(lowest)
    }

    /// Returns whether it depends on the meaning of some lines whether the errors of the log break `bound`.
    pub(super) fn depends_on_ambiguous_lines(&self, bound: &Expectation) -> bool {
        let rates = self.find_logged_error_rates(bound);
        rates.is_some_and(|[lowest, highest]| {
            self.is_broken_by(bound, highest) && !self.is_broken_by(bound, lowest)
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

    /// Returns the lowest and the highest error rate that the replayed log can have for the requests that `bound` limits.
    /// Each error event of the log can be another failure of these requests.
    fn find_logged_error_rates(&self, bound: &Expectation) -> Option<[f64; 2]> {
        let log = self.study.trace_summary.as_ref()?;
        let names = self.scenario.kind_names();
        let mut classes = names.filter(|_| self.scenario.has_kinds_by_path());
        let class = classes.position(|name| Some(name) == bound.metric.scope);
        Some(log.find_error_rates(class, log.count_error_events()))
    }
}
