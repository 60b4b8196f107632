//! The reasons why a value does not decide its limit.

use sim_core::config::Fault;
use sim_core::metrics::run_length::has_few_service_times;
use sim_core::metrics::{Metric, MetricId};
use sim_core::model::slo_limit::DEFAULT_MAX_ERROR_RATE;
use sim_core::policy::prelude::Gate;
use sim_core::settings::assumed::Counter;
use sim_core::util::time::Nanos;

use super::JUDGED_NS;
use crate::results::censor::Censor;
use crate::results::{Cell, Point};

/// Multiplying the number of runs by this factor halves the width of a confidence interval.
const MORE_RUNS_FACTOR: usize = 4;
/// A server with a higher utilization is practically never idle.
const FULL_UTILIZATION: f64 = 0.995;

/// The reason why it is unclear whether a point meets an SLO limit. The variants are in the order
/// in which the user should address them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Doubt {
    /// One of the [reasons for distrust](super::Judgment::distrust) explains the value.
    Distrusted,
    /// The servers cannot keep up, so the value depends on the length of the run.
    Overload,
    /// A fault keeps causing errors, so their number grows with the length of the run. `can_end` says whether the key
    /// `for` could end that fault.
    GrowingErrors { can_end: bool },
    /// An outage goes on or may recur, and neither the settings nor the budget have allowed runs of `duration_ns`.
    Unconfirmed { duration_ns: Nanos },
    /// The service has not recovered by the end of a run that cannot be longer, or is long enough.
    NotRecovered,
    /// The latency includes requests that got no response, so its true value is unknown.
    NoResponse,
    /// No run has a value for the metric.
    NoValue,
    /// The runs are too short to give reliable confidence intervals, or to include their faults.
    ShortRuns,
    /// The limit lies inside the confidence interval. `runs` is the number of runs that would halve
    /// the width of the interval. `times_ns` has the duration and the warm-up of a point that was lengthened,
    /// because more runs may settle, or exhaust the budget, at a shorter length.
    Noise {
        runs: usize,
        times_ns: Option<[Nanos; 2]>,
    },
    /// The limit lies inside the confidence interval, which only a longer log would narrow.
    ShortLog,
}

impl Point {
    /// Like [`Self::explain_value`], for a limit that further outages can break.
    pub(super) fn explain_outages(&self, metric: &Metric, value: Option<Cell>) -> Doubt {
        match self.find_unconfirmed() {
            Some(unconfirmed) if self.may_outage_recur() && !self.is_overloaded() => unconfirmed,
            _ => self.explain_value(metric, value),
        }
    }

    /// Returns why the `value` of `metric` may lie on either side of a limit.
    pub(super) fn explain_value(&self, metric: &Metric, value: Option<Cell>) -> Doubt {
        let Some(value) = value else {
            return Doubt::NoValue;
        };
        let judged = self.select_judged(metric);

        if !value.is_final() {
            judged.explain_censoring(metric)
        } else if self.has_unsettled_queues() {
            self.explain_unsettled_queues()
        } else if judged.is_overloaded() {
            Doubt::Overload
        } else if value.estimate.shared_error > value.estimate.half_width {
            Doubt::ShortLog
        } else {
            let times_ns = [self.scenario.duration_ns, self.scenario.warmup_ns];
            Doubt::Noise {
                runs: MORE_RUNS_FACTOR * judged.runs.len(),
                times_ns: (!judged.first_runs.is_empty()).then_some(times_ns),
            }
        }
    }

    /// Returns why the queues have not settled.
    pub(super) fn explain_unsettled_queues(&self) -> Doubt {
        if self.has_full_server() {
            Doubt::Overload
        } else {
            Doubt::ShortRuns
        }
    }

    /// Returns why the value of `metric` is only a bound.
    fn explain_censoring(&self, metric: &Metric) -> Doubt {
        let faults = &self.scenario.faults;
        if self.is_overloaded() {
            Doubt::Overload
        } else if metric.id.error_rate_of_latency().is_some()
            || metric.id == MetricId::ZoneLatencyMsMax
        {
            Doubt::NoResponse
        } else if metric.is_count() && faults.iter().any(Fault::is_permanent) {
            let can_end = faults.iter().any(Fault::lacks_end);
            Doubt::GrowingErrors { can_end }
        } else {
            self.find_unconfirmed().unwrap_or(Doubt::NotRecovered)
        }
    }

    /// Returns [`Doubt::Unconfirmed`], if longer runs could show whether an outage goes on.
    fn find_unconfirmed(&self) -> Option<Doubt> {
        let can_be_longer = self.is_shorter_than_judged() && self.scenario.trace_end_ns().is_none();
        can_be_longer.then(|| Doubt::Unconfirmed {
            duration_ns: self.find_judged_start_ns() + JUDGED_NS,
        })
    }

    fn is_overloaded(&self) -> bool {
        Censor::new(self).has_growing_errors() || !self.is_steady()
    }

    /// Returns whether the fleet [is at its capacity](sim_core::config::Scenario::is_at_capacity), or some server is never idle.
    /// The latter happens far below the capacity if a policy treats unequal servers alike.
    ///
    /// A server that is never idle does not count if all clients are closed-loop, in a run of few service
    /// times, in which it can be busy throughout by chance, or if the policy fills servers on purpose, while no
    /// queue grows or overflows. A longer run does help in those cases.
    pub fn has_full_server(&self) -> bool {
        let runs: Vec<_> = self.run_metrics().collect();
        // A herd alone leaves a few requests without a server, whereas an overload fills the load balancer's queue.
        let tolerated = DEFAULT_MAX_ERROR_RATE * self.observed(MetricId::Arrived);
        let has_overflow = self.count_events(Counter::FullServer) > 0.0
            || self.count_tries_without_server() > tolerated;
        let is_full_on_purpose = self.scenario.policy.capacity_gate() == Some(Gate::On)
            && self.is_steady()
            && !has_overflow;
        self.scenario.is_at_capacity()
            || self.max_utilization() > FULL_UTILIZATION
                && self.scenario.open_loop_per_s() != Some(0.0)
                && !has_few_service_times(&runs)
                && !is_full_on_purpose
    }
}
