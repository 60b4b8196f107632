//! The limits of the service level objective (SLO).
//!
//! A point has an SLO only if the user has set a limit. [`Study::slo_limits`] then adds the defaults, and
//! [`judgment`](super::judgment) checks them. The default limit on the p99 is not a [`Limit`], because it only defines
//! the downtime.

use std::fmt;

use serde::Serialize;
use sim_core::config::Scenario;
use sim_core::metrics::incident::downtime::Downtime;
use sim_core::metrics::{Metric, MetricId};
use sim_core::model::slo_limit::{DEFAULT_MAX_ERROR_RATE, SloLimit};

use crate::results::censor::MAX_ERROR_RATE_OF_LATENCY;
use crate::study::{Comparison, Expectation, Study};

/// The downtime that an SLO allows unless it states another, in seconds. It must not be shorter than the
/// default of `balancers.failover_delay`, or every crash of a load balancer would miss the SLO.
const DEFAULT_MAX_DOWNTIME_S: f64 = 1.0;

/// Returns a limit of 50% on the error rate. Above that rate, the service counts as down and its
/// latency is meaningless, even if the SLO does not limit the error rate.
pub(super) fn majority_limit() -> SloLimit {
    SloLimit::error_rate(MAX_ERROR_RATE_OF_LATENCY)
}

/// Whether the results meet one limit, or the whole SLO. The variants are ordered from best to
/// worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SloVerdict {
    /// The whole confidence interval is within the limit.
    Met,
    /// The confidence interval includes the limit, or the runs are too short to tell.
    Unclear,
    /// The whole confidence interval is beyond the limit, the downtime of any run is beyond the limit,
    /// or a count or a share is more than 20 times its limit.
    Missed,
}

impl fmt::Display for SloVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// One limit of an SLO.
#[derive(Clone, Debug, PartialEq)]
pub enum Limit {
    /// A bound on a metric, such as `error_rate <= 1%`, that the user has set or that applies by
    /// default.
    Bound(Expectation),
    /// The queues must not keep growing. If the runs are too short to tell, or end before their faults
    /// have been detected, the verdict is unclear.
    SteadyQueues,
}

impl Limit {
    /// Returns the name of the limited metric, or a few words for another limit.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Bound(bound) => bound.metric.name,
            Self::SteadyQueues => "queues",
        }
    }

    /// Returns the limited metric, if there is one.
    pub const fn metric(&self) -> Option<&'static Metric> {
        match self {
            Self::Bound(bound) => Some(bound.metric),
            Self::SteadyQueues => None,
        }
    }

    /// Returns the highest or the lowest value that the limited metric may have, if there is such a metric.
    pub const fn value(&self) -> Option<f64> {
        match self {
            Self::Bound(bound) => Some(bound.bound),
            Self::SteadyQueues => None,
        }
    }

    /// Returns whether this limits the metric `id` of all requests, and not only of one request class.
    pub fn is_on(&self, id: MetricId) -> bool {
        matches!(self, Self::Bound(bound) if bound.metric_of_all_requests() == Some(id))
    }

    /// Returns whether this limits a count, such as the errors.
    pub fn is_on_count(&self) -> bool {
        self.metric().is_some_and(Metric::is_count)
    }

    /// Converts this limit to an `SloLimit`, which the engine can check during a run with faults.
    /// Returns `None` unless the limit is on the error rate, the success rate or the latency of all requests.
    pub fn measured(&self) -> Option<SloLimit> {
        match self {
            Self::Bound(bound) => bound.limit(),
            Self::SteadyQueues => None,
        }
    }

    /// Like [`Self::measured`], but also converts a limit on a request class of `scenario`.
    pub fn measured_in(&self, scenario: &Scenario) -> Option<SloLimit> {
        match self {
            Self::Bound(bound) => bound.limit_in(scenario),
            Self::SteadyQueues => None,
        }
    }
}

/// The kinds of SLO limit that decide the downtime, or limit it. A limit that the user sets replaces only
/// the default of the same kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitKind {
    /// A limit on the error rate or on the success rate.
    ErrorRate,
    /// A limit on any percentile of the latency, or on the maximum latency.
    Percentile,
    /// A limit on the downtime.
    Downtime,
}

impl LimitKind {
    /// All kinds, in the order in which an SLO lists its limits.
    const ALL: [Self; 3] = [Self::ErrorRate, Self::Percentile, Self::Downtime];

    /// Returns the kind of `bound`, or `None` for any other bound, such as one on the mean latency.
    pub fn of(bound: &Expectation) -> Option<Self> {
        match bound.metric_of_all_requests()? {
            MetricId::ErrorRate | MetricId::SuccessRate => Some(Self::ErrorRate),
            MetricId::DowntimeS => Some(Self::Downtime),
            MetricId::LatencyMsMax => Some(Self::Percentile),
            id => id.latency_percentile().map(|_| Self::Percentile),
        }
    }

    /// Returns the default limit of this kind, if it has one.
    fn default_limit(self) -> Option<Limit> {
        let (id, bound) = match self {
            Self::ErrorRate => (MetricId::ErrorRate, DEFAULT_MAX_ERROR_RATE),
            Self::Percentile => return None,
            Self::Downtime => (MetricId::DowntimeS, DEFAULT_MAX_DOWNTIME_S),
        };
        Some(Limit::Bound(Expectation {
            policy: None,
            metric: id.metric(),
            comparison: Comparison::AtMost,
            bound,
        }))
    }
}

impl Expectation {
    /// Returns whether this bound is `off`, and so removes the `default` limit on the same metric.
    fn turns_off(&self, default: &Limit) -> bool {
        self.is_off()
            && self
                .metric_of_all_requests()
                .is_some_and(|id| default.is_on(id))
    }

    /// Returns the downtime in seconds that decides whether every run is within this bound: the longest
    /// downtime for a maximum, and the shortest downtime for a minimum.
    pub const fn find_worst_downtime_s(&self, downtime: &Downtime) -> f64 {
        if self.comparison.is_upper_bound() {
            downtime.max_s
        } else {
            downtime.min_s
        }
    }
}

impl Study {
    /// Returns whether the user has set an SLO: any limit other than `off`.
    pub fn has_slo(&self) -> bool {
        self.slo.bounds().iter().any(|bound| !bound.is_off())
    }

    /// Returns the SLO limits: the user's limits, and the defaults that they do not replace.
    ///
    /// A default is left out if the user has set a limit of the same [`LimitKind`], or has set the
    /// default's metric to `off`. [`Self::cores_limit`] and [`Limit::SteadyQueues`] are always included.
    pub fn slo_limits(&self) -> Vec<Limit> {
        let stated = self.slo.bounds();
        let mut remaining: Vec<Expectation> = stated.to_vec();
        remaining.retain(|bound| !bound.is_off());

        // Keep this order, because it reaches `Scenario::measured_limits` and so identifies saved runs.
        let mut limits = Vec::new();
        for kind in LimitKind::ALL {
            let replacements: Vec<Limit> = remaining
                .extract_if(.., |bound| LimitKind::of(bound) == Some(kind))
                .map(Limit::Bound)
                .collect();

            if replacements.is_empty()
                && let Some(default) = kind.default_limit()
                && !stated.iter().any(|bound| bound.turns_off(&default))
            {
                limits.push(default);
            }
            limits.extend(replacements);
        }

        limits.extend(remaining.into_iter().map(Limit::Bound));
        limits.extend(self.cores_limit().map(Limit::Bound));
        limits.push(Limit::SteadyQueues);
        limits
    }

    /// Returns whether `limit` is no default, because the user has set it or `balancers.cpu.cores`.
    pub fn states_limit(&self, limit: &Limit) -> bool {
        matches!(limit, Limit::Bound(bound) if self.slo.bounds().contains(bound) || self.cores_limit().as_ref() == Some(bound))
    }

    /// Returns the limit that `balancers.cpu.cores` adds to any SLO, or `None` if that key is not set.
    pub fn cores_limit(&self) -> Option<Expectation> {
        Some(Expectation {
            policy: None,
            metric: MetricId::PeakNodeCores.metric(),
            comparison: Comparison::AtMost,
            bound: self.first().nodes.cpu.cores?,
        })
    }

    /// Returns the value for [`Scenario::measured_limits`]: the limits on errors and latency that
    /// the engine uses to decide when the service is down.
    ///
    /// If the SLO does not limit the error rate, a limit of 50% is added, so that a period in which
    /// most requests fail still counts as downtime.
    ///
    /// A scenario without faults always gets the default limits, so that its saved runs can be
    /// reused after the SLO changes.
    pub fn limits_to_measure(&self, scenario: &Scenario) -> Vec<SloLimit> {
        if scenario.faults.is_empty() {
            return Scenario::default().measured_limits;
        }
        let limits = self.slo_limits();
        let mut measured: Vec<SloLimit> = limits
            .iter()
            .filter_map(|it| it.measured_in(scenario))
            .collect();
        let limits_errors = |limit: &SloLimit| {
            matches!(limit, SloLimit::Errors { class: None, .. }) && limit.budget() < Some(1.0)
        };
        if !measured.iter().any(limits_errors) {
            measured.push(majority_limit());
        }
        measured
    }

    /// Returns whether the default limit on the p99 defines the downtime. It does unless the user has limited
    /// a percentile, or has set the p99 to `off`.
    pub fn has_default_p99_limit(&self) -> bool {
        let replaces_default = |bound: &Expectation| {
            if bound.is_off() {
                bound.metric == MetricId::LatencyMsP99.metric()
            } else {
                LimitKind::of(bound) == Some(LimitKind::Percentile)
            }
        };
        !self.slo.bounds().iter().any(replaces_default)
    }

    /// Returns whether the SLO limits the mean latency and the downtime, although no latency during a fault
    /// could violate either limit. The mean is checked only after the incident, and only a percentile makes
    /// slow requests count as downtime.
    pub(crate) fn hides_slow_outages(&self) -> bool {
        let scenario = self.first();
        // In these cases, the check of the mean includes the effect of the faults.
        if !scenario.has_passing_incident() || scenario.has_changing_traffic() {
            return false;
        }

        let limits = self.slo_limits();
        let measured = || limits.iter().filter_map(|it| it.measured_in(scenario));
        let limits_percentile = |class| {
            measured().any(|it| matches!(it, SloLimit::Percentile { .. }) && it.class() == class)
        };
        let hides = |limit| matches!(limit, SloLimit::MeanLatency { class, .. } if !limits_percentile(class));
        !self.has_default_p99_limit()
            && !limits_percentile(None)
            && limits.iter().any(|limit| limit.is_on(MetricId::DowntimeS))
            && measured().any(hides)
    }
}

/// The part of a run to which the SLO limits apply, if faults cause an incident in the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncidentRule {
    /// The error rate and the latency must meet their limits only after the incident.
    Afterward,
    /// A fault repeats until the end of the run, so the error rate and the latency must meet their
    /// limits over the whole run.
    WholeRun,
    /// The traffic changes over time, so the limits apply to the whole run.
    ChangingTraffic,
}
