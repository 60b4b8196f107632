//! Adds the errors of the application in a replayed log to the simulated errors. A replay leaves them out, because no
//! fleet would prevent them, but they count toward each limit that the user states.

use sim_core::metrics::MetricId;

use super::Point;
use super::slo::IncidentRule;
use crate::study::Expectation;

impl Point {
    /// Returns whether the responses with status 500 in the log break a stated limit of the SLO.
    pub(super) fn misses_slo_by_logged_errors(&self) -> bool {
        let is_afterward = self.incident_rule() == Some(IncidentRule::Afterward);
        let mut bounds = self.study.slo.bounds().iter();
        bounds.any(|bound| self.compare_with_log(bound, is_afterward && bound.limit().is_some()))
    }

    /// Returns whether the responses with status 500 in the log break `bound` over the whole run.
    pub fn is_refuted_by_log(&self, bound: &Expectation) -> bool {
        self.compare_with_log(bound, false)
    }

    /// Returns whether the logged errors break `bound` alone, or together with simulated errors that do not.
    /// `is_afterward` says that the bound applies after the incident.
    fn compare_with_log(&self, bound: &Expectation, is_afterward: bool) -> bool {
        let metric = bound.metric;
        let logged = self.find_logged_error_rate(metric.scope);
        if logged <= 0.0 || bound.is_off() {
            return false;
        }

        let observe = |id: MetricId| {
            self.observed(metric.scope.map_or(id.into(), |class| id.in_scope(class)))
        };
        let arrived = || observe(MetricId::Arrived).max(1.0);
        let simulated = match metric.id {
            MetricId::ErrorResponses => observe(MetricId::ErrorResponses) / arrived(),
            MetricId::AfterwardErrorRate => observe(MetricId::AfterwardErrorRate),
            _ if is_afterward => observe(MetricId::AfterwardErrorRate),
            _ => observe(MetricId::ErrorRate),
        };

        // Each of these metrics is a multiple of the share of the errors, or of the share of the successes.
        let (counts_errors, factor) = match metric.id {
            MetricId::ErrorRate | MetricId::AfterwardErrorRate => (true, 1.0),
            MetricId::Errors | MetricId::ErrorResponses => (true, arrived()),
            MetricId::SuccessRate => (false, 1.0),
            MetricId::Ok => (false, arrived()),
            MetricId::GoodputPerS if simulated < 1.0 => {
                (false, observe(MetricId::GoodputPerS) / (1.0 - simulated))
            }
            _ => return false,
        };
        if counts_errors != bound.comparison.is_upper_bound() {
            return false;
        }

        let accepts = |error_rate: f64| {
            let share = if counts_errors {
                error_rate
            } else {
                1.0 - error_rate
            };
            bound.accepts(factor * share)
        };
        let combined = logged + (1.0 - logged) * simulated;
        (accepts(0.0) && !accepts(logged)) || (accepts(simulated) && !accepts(combined))
    }

    /// Returns the share of status 500 in the log, among the requests of `class` or else among all.
    fn find_logged_error_rate(&self, class: Option<&str>) -> f64 {
        let Some(log) = &self.study.trace_summary else {
            return 0.0;
        };
        let names = self.scenario.kind_names();
        let mut classes = names.filter(|_| self.scenario.has_kinds_by_path());
        log.find_error_rate(classes.position(|name| Some(name) == class))
    }
}
