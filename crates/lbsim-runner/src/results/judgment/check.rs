//! The result of comparing one limit with one value.

use sim_core::metrics::{Metric, MetricId};
use sim_core::model::slo_limit::SloLimit;

use super::Doubt;
use crate::results::Cell;
use crate::results::slo::{Limit, SloVerdict};

/// One limit, the value with which it was compared, and what that has shown.
#[derive(Clone, Debug, PartialEq)]
pub struct Check {
    /// The limit.
    pub limit: Limit,
    /// The requests or the runs that have decided.
    pub span: Span,
    /// Their value, in the unit of the limited metric. `None` for the queues, and if no run has a value.
    pub value: Option<Cell>,
    /// Whether the limit holds, and otherwise why not.
    pub finding: Finding,
}

/// The requests or the runs that decide a [`Check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Span {
    /// All measured requests.
    WholeRun,
    /// The run with the worst downtime. The median would hide a collapse in a minority of the runs.
    WorstRun,
    /// The runs before any stage has lengthened them, because a count grows with their length.
    FirstStage,
    /// The requests after the incident.
    Afterward,
    /// All measured requests, because the time after the incident may be better than the rest of a longer run.
    IncludingIncident,
    /// The requests of the baseline, or those before the incident. The value is that of the whole run.
    WithoutIncident,
    /// The lines of a replayed log. The value is their error rate, whichever metric is limited.
    Log,
}

/// The outcome of a [`Check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The limit holds.
    Met,
    /// The runs do not decide.
    Unclear(Doubt),
    /// The limit is broken.
    Missed(Miss),
}

/// The reason why a limit is missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Miss {
    /// The value is beyond the limit.
    Value,
    /// The downtime of some runs is too long.
    Downtime {
        /// The number of these runs.
        runs: usize,
        /// The limit that the worst run exceeds during its outages, unless there are several.
        cause: Option<SloLimit>,
    },
    /// The requests before the incident miss the limit, although the whole run may meet it.
    BeforeIncident,
    /// Most requests fail, so that a latency describes only the few others.
    MostFailed,
    /// In some run, all closed-loop clients wait from the last fault to the end.
    StuckClients,
    /// The queues keep growing.
    GrowingQueues {
        /// Whether the load reaches the capacity. Otherwise, the queues may level off in a longer run.
        is_final: bool,
    },
    /// A load balancer needs more cores than it has.
    Cores,
    /// The application has failed too many requests of the log.
    LoggedErrors,
}

impl Finding {
    /// Returns the finding on a range of values. `are_within` says for each end whether it is within the limit.
    pub(super) fn from_ends(are_within: [bool; 2], explain: impl FnOnce() -> Doubt) -> Self {
        match are_within {
            [true, true] => Self::Met,
            [false, false] => Self::Missed(Miss::Value),
            _ => Self::Unclear(explain()),
        }
    }

    /// Returns the finding without its cause.
    pub const fn verdict(self) -> SloVerdict {
        match self {
            Self::Met => SloVerdict::Met,
            Self::Unclear(_) => SloVerdict::Unclear,
            Self::Missed(_) => SloVerdict::Missed,
        }
    }
}

impl Check {
    /// Returns the finding without its cause.
    pub const fn verdict(&self) -> SloVerdict {
        self.finding.verdict()
    }

    /// Returns the reason why the verdict is unclear, if it is.
    pub const fn doubt(&self) -> Option<Doubt> {
        match self.finding {
            Finding::Unclear(doubt) => Some(doubt),
            Finding::Met | Finding::Missed(_) => None,
        }
    }

    /// Returns the name of this check in `slo_missed`.
    pub const fn name(&self) -> &'static str {
        match self.span {
            Span::Log => "error rate of the log",
            _ => self.limit.name(),
        }
    }

    /// Returns the metric of the point that this check has judged, such as `afterward_error_rate`. Returns `None` if no
    /// metric has the value, as for the mean latency after an incident.
    pub fn judged_metric(&self) -> Option<&'static Metric> {
        match self.span {
            Span::Afterward if self.limit.is_on(MetricId::ErrorRate) => {
                Some(MetricId::AfterwardErrorRate.metric())
            }
            Span::Afterward if self.limit.is_on(MetricId::LatencyMsP99) => {
                Some(MetricId::AfterwardLatencyMsP99.metric())
            }
            Span::Afterward | Span::FirstStage | Span::Log => None,
            _ => self.limit.metric(),
        }
    }
}
