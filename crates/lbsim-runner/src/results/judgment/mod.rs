//! Judges the results of a point once. The stages, the exit code, `[expect]`, a search, `--why` and the reports only read
//! the [`Judgment`].
//!
//! | File | Question |
//! |---|---|
//! | `check.rs` | What does a check of one limit hold? |
//! | `bounds.rs` | Is the value of a metric within a bound? |
//! | `incident.rs` | Does a limit hold after an incident, and without it? |
//! | `logged_errors.rs` | Do the errors in a replayed log break a limit? |
//! | `doubt.rs` | Why does a value not decide its limit? |
//! | `distrust.rs` | Why may all values be wrong? |

mod bounds;
mod check;
mod distrust;
mod doubt;
#[cfg(test)]
mod downtime_tests;
mod incident;
mod logged_errors;
#[cfg(test)]
mod tests;

use std::slice;

use sim_core::metrics::stability::queues_keep_growing;
use sim_core::metrics::{Metric, MetricId};
use sim_core::util::time::{Nanos, SECOND};

pub use self::bounds::Evidence;
pub use self::check::{Check, Finding, Miss, Span};
pub use self::distrust::{Bias, Distrust, Overload, find_equal_timeouts};
pub use self::doubt::Doubt;
use super::Point;
use super::log_check::NEGLIGIBLE_WAIT_SHARE;
use super::slo::{IncidentRule, Limit, LimitKind, SloVerdict};
use crate::study::Expectation;

/// A lasting state is judged over this time. A shorter run shows neither rare outages nor a queue that fills slowly.
pub const JUDGED_NS: Nanos = 20 * MINUTE;
const MINUTE: Nanos = 60 * SECOND;

/// Whether a point meets its limits, and why.
#[derive(Clone, Debug, PartialEq)]
pub struct Judgment {
    /// The limits that apply. A limit on the downtime applies only to an incident. Without an SLO, there are none.
    pub checks: Vec<Check>,
    /// The reasons for which the verdict does not rely on the results, in the order in which the user should address them.
    pub distrust: Vec<Distrust>,
    /// The part of each run to which the limits apply, or `None` without an incident.
    pub rule: Option<IncidentRule>,
}

impl Judgment {
    /// Returns the worst verdict of the checks, or `None` if there are none. Distrusted results never meet their limits.
    pub fn verdict(&self) -> Option<SloVerdict> {
        let worst = self.checks.iter().map(Check::verdict).max()?;
        if self.distrust.is_empty() {
            Some(worst)
        } else {
            Some(worst.max(SloVerdict::Unclear))
        }
    }

    /// Returns the checks with this `verdict`.
    pub fn checks_with(&self, verdict: SloVerdict) -> impl Iterator<Item = &Check> {
        let checks = self.checks.iter();
        checks.filter(move |check| check.verdict() == verdict)
    }

    /// Returns the checks with this `verdict`, except those that the distrust explains.
    pub fn own_causes(&self, verdict: SloVerdict) -> impl Iterator<Item = &Check> {
        self.checks_with(verdict)
            .filter(|check| check.doubt() != Some(Doubt::Distrusted))
    }

    /// Returns the check that best explains a verdict other than `met`, unless the distrust does. A miss that no simulated
    /// queue has caused is the most certain.
    pub fn find_deciding_check(&self) -> Option<&Check> {
        let causes = self.own_causes(self.verdict()?);
        match self.verdict()? {
            SloVerdict::Missed => causes.min_by_key(|check| {
                !matches!(
                    check.finding,
                    Finding::Missed(Miss::LoggedErrors | Miss::Cores)
                )
            }),
            SloVerdict::Unclear if self.distrust.is_empty() => {
                causes.min_by_key(|check| check.doubt())
            }
            SloVerdict::Unclear | SloVerdict::Met => None,
        }
    }

    /// Returns the worst of the checks of `limit`.
    pub fn find_check(&self, limit: &Limit) -> Option<&Check> {
        let checks = self.checks.iter().filter(|check| check.limit == *limit);
        checks.max_by_key(|check| check.verdict())
    }

    /// Returns the worst of the checks that have judged the value of `metric`.
    pub fn find_check_of(&self, metric: &Metric) -> Option<&Check> {
        let has_judged = |check: &&Check| {
            check
                .judged_metric()
                .is_some_and(|it| it.name == metric.name)
        };
        self.checks
            .iter()
            .filter(has_judged)
            .max_by_key(|check| check.verdict())
    }

    /// Returns the checks that no further run would make the point meet.
    pub fn final_misses(&self) -> impl Iterator<Item = &Check> {
        let may_level_off = Finding::Missed(Miss::GrowingQueues { is_final: false });
        let missed = self.checks_with(SloVerdict::Missed);
        missed.filter(move |check| check.finding != may_level_off)
    }

    /// Returns whether no further run would remove the distrust.
    pub fn has_final_distrust(&self) -> bool {
        let mut reasons = self.distrust.iter();
        reasons.any(|reason| !matches!(reason, Distrust::FewRequests { .. }))
    }

    /// Returns whether further runs can make the point meet its limits.
    pub fn may_be_met(&self) -> bool {
        self.final_misses().next().is_none() && !self.has_final_distrust()
    }
}

impl Point {
    /// Judges the runs of this point by its SLO.
    pub fn judge(&self) -> Judgment {
        let mut checks = Vec::new();
        let mut distrust = Vec::new();
        if self.study.has_slo() {
            let stated = self.study.slo.bounds();
            for limit in self.study.slo_limits() {
                checks.extend(self.check_limit(&limit));
            }
            checks.extend(
                stated
                    .iter()
                    .filter_map(|bound| self.check_logged_errors(bound)),
            );

            distrust = self.list_distrust(stated);
            distrust.extend(
                checks
                    .iter()
                    .find_map(|check| self.find_too_few_requests(check)),
            );
        }

        self.apply_repetition(self.apply_distrust(checks, distrust), Self::judge)
    }

    /// Judges the runs of this point by a bound of `[expect]`. The first check has the simulated value.
    pub fn judge_expectation(&self, bound: &Expectation) -> Judgment {
        let check = self.check_bound(bound, Evidence::Mean);
        let mut distrust = self.list_distrust(slice::from_ref(bound));
        distrust.extend(self.find_too_few_requests(&check));
        if bound.metric.id.is_latency() && self.has_unsettled_queues() {
            distrust.push(Distrust::UnsettledQueues);
        }

        let mut checks = vec![check];
        checks.extend(self.check_logged_errors(bound));
        let judgment = self.apply_distrust(checks, distrust);
        self.apply_repetition(judgment, |point| point.judge_expectation(bound))
    }

    /// Distrusts a `judgment` that passes, unless `judge` also passes the point's repetition without a backlog.
    fn apply_repetition(
        &self,
        mut judgment: Judgment,
        judge: impl Fn(&Self) -> Judgment,
    ) -> Judgment {
        let is_met = |judgment: &Judgment| judgment.verdict() == Some(SloVerdict::Met);
        if let Some(repeated) = &self.without_backlog
            && is_met(&judgment)
            && !is_met(&judge(repeated))
        {
            judgment.distrust.push(Distrust::AssumedBacklog);
        }
        judgment
    }

    /// Returns the judgment in which `distrust` is the cause of each finding of `checks` that it can explain.
    ///
    /// A wrong model of the servers makes the results worse only through its queues. A miss therefore stands if the
    /// requests hardly wait.
    fn apply_distrust(&self, mut checks: Vec<Check>, mut distrust: Vec<Distrust>) -> Judgment {
        let omits_overload = distrust.iter().any(|it| matches!(it, Distrust::Omitted(_)));
        let may_be_too_bad = distrust.iter().any(|it| it.bias() != Bias::TooGood)
            && self.observed(MetricId::WaitMsMean)
                >= NEGLIGIBLE_WAIT_SHARE * self.observed(MetricId::LatencyMsMean);

        let mut has_explained = false;
        for check in &mut checks {
            let is_explained = match check.finding {
                Finding::Met | Finding::Missed(Miss::LoggedErrors | Miss::Cores) => false,
                Finding::Missed(_) => may_be_too_bad,
                Finding::Unclear(_) => may_be_too_bad || omits_overload,
            };
            if is_explained {
                check.finding = Finding::Unclear(Doubt::Distrusted);
                has_explained = true;
            }
        }

        distrust.retain(|it| it.bias() != Bias::TooBad || has_explained && may_be_too_bad);
        Judgment {
            checks,
            distrust,
            rule: self.incident_rule(),
        }
    }

    /// Checks one limit of the SLO. Returns `None` if it does not apply.
    fn check_limit(&self, limit: &Limit) -> Option<Check> {
        let Limit::Bound(bound) = limit else {
            return Some(self.check_queues());
        };
        if self.incident_rule() == Some(IncidentRule::Afterward)
            && let Some(measured) = bound.limit_in(&self.scenario)
// An earlier release has not measured the limit of a class, which then covers the whole run.
&& (measured.class().is_none() || self.scenario.measured_limits.contains(&measured))
        {
            return self.check_around_incident(bound, measured);
        }

        if LimitKind::of(bound) == Some(LimitKind::Downtime)
            && (self.incident().is_none() || self.scenario.equals_baseline())
        {
            return None;
        }
        if let Some(extension) = bound.metric.extension()
            && !self.scenario.has_extension(extension)
        {
            return None;
        }

        let mut check = self.check_bound(bound, Evidence::Interval);
        // The other results omit an overload, so it must not pass as a mere doubt.
        if self.study.cores_limit().as_ref() == Some(bound) && self.lacks_cores() {
            check.finding = Finding::Missed(Miss::Cores);
        }
        Some(check)
    }

    fn check_queues(&self) -> Check {
        let finding = if queues_keep_growing(&self.run_metrics().collect::<Vec<_>>()) {
            let is_final = self.scenario.is_at_capacity();
            Finding::Missed(Miss::GrowingQueues { is_final })
        } else if self.scenario.cuts_faults_short() {
            Finding::Unclear(Doubt::ShortRuns)
        } else if self.has_unsettled_queues() {
            Finding::Unclear(self.explain_unsettled_queues())
        } else {
            Finding::Met
        };
        Check {
            limit: Limit::SteadyQueues,
            span: Span::WholeRun,
            value: None,
            finding,
        }
    }

    /// Returns whether the busiest load balancer needs more than `balancers.cpu.cores`, on average over the runs.
    pub fn lacks_cores(&self) -> bool {
        let limit = self.study.cores_limit();
        limit.is_some_and(|limit| self.observed(MetricId::PeakNodeCores) > limit.bound)
    }

    /// Returns the time from which a lasting state is judged: the start of the minute in which the faults last change.
    pub fn find_judged_start_ns(&self) -> Nanos {
        let last_change_ns = self.scenario.first_fault_ns() + self.scenario.fault_span_ns();
        last_change_ns / MINUTE * MINUTE
    }

    /// Returns whether the runs end before a lasting state has been judged for [`JUDGED_NS`]. A log has no such state.
    pub fn is_shorter_than_judged(&self) -> bool {
        self.scenario.trace_end_ns().is_some()
            || self.scenario.duration_ns < self.find_judged_start_ns() + JUDGED_NS
    }

    fn incident_rule(&self) -> Option<IncidentRule> {
        let incident = self.incident()?;
        Some(if self.scenario.has_changing_traffic() {
            IncidentRule::ChangingTraffic
        } else if incident.changes_forever {
            IncidentRule::WholeRun
        } else {
            IncidentRule::Afterward
        })
    }
}
