//! What a run reports about its incident.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::baseline::BaselineTotals;
use super::outages::is_beyond_noise;
use super::pooled::StepCounts;
use crate::model::slo_limit::{BILLION, SloLimit};
use crate::util::time::{MILLISECOND, Nanos};

/// The measurements of an incident. Requests count by their arrival.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncidentResult {
    /// The time of the first change, or the start of the measurement window if the warm-up has a change.
    pub start_ns: Nanos,
    /// The time of the last change.
    pub last_change_ns: Nanos,
    /// Whether a fault repeats until the end of any run.
    pub has_endless_fault: bool,
    /// The limits against which the run was measured. The default limit on the p99, if any, is the last.
    /// There are none if the limits are unknown, and the run then shows neither outages nor stuck clients.
    pub limits: Vec<SloLimit>,
    /// The time spans in which the arriving requests violate any limit. They are ascending, do not
    /// overlap, and end within the measurement window.
    pub outages_ns: Vec<Range<Nanos>>,
    /// The counts in which the outages were found, and in which several runs together can show further outages.
    #[serde(default)]
    pub steps: StepCounts,
    /// Whether all closed-loop clients wait from the last change to the end. They then send no
    /// request that could violate a limit.
    pub is_stuck: bool,
    /// The last third of the time before the first change, which may lie in the warm-up.
    pub before: Requests,
    /// The totals of the baseline, if the run was compared with one.
    pub baseline: Option<BaselineTotals>,
    /// The last third of the time after the last change, or after the start of an endless fault. If no request arrives
    /// in that third, it is all the time after the faults.
    pub afterward: Requests,
    /// All the time in which a temporary fault is active.
    pub during: Requests,
    /// Whether the faults or the traffic never stop changing.
    pub changes_forever: bool,
    /// The course of the incident.
    pub timeline: Timeline,
}

impl IncidentResult {
    /// Returns the total length of the outages.
    pub fn downtime_ns(&self) -> Nanos {
        self.outages_ns
            .iter()
            .map(|outage| outage.end - outage.start)
            .sum()
    }

    /// Returns the part of the downtime that lies in `time_ns`, or `None` if that ends before the
    /// incident starts.
    pub fn downtime_in_ns(&self, time_ns: &Range<Nanos>) -> Option<Nanos> {
        let overlap_ns = |outage: &Range<Nanos>| {
            let end_ns = outage.end.min(time_ns.end);
            end_ns.saturating_sub(outage.start.max(time_ns.start))
        };
        (time_ns.end > self.start_ns).then(|| self.outages_ns.iter().map(overlap_ns).sum())
    }

    /// Returns the requests that show the service without the incident: those of the baseline, or else
    /// those before the first change.
    pub fn unaffected(&self) -> &Requests {
        self.baseline
            .as_ref()
            .map_or(&self.before, |baseline| &baseline.measured)
    }
}

/// Totals of the requests that arrived in some time span.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    /// Their number.
    pub count: u64,
    /// Those that failed.
    pub failed: u64,
    /// Those that have a latency.
    pub with_latency: u64,
    /// The sum of those latencies.
    pub latency_sum_ns: u128,
    /// Those that are bad for each limit of the run, less those of its baseline. In steady traffic, only the
    /// default limit on the p99 subtracts them.
    pub bad: Vec<u64>,
    /// The index of each request class that has a limit, with its totals. Their bad requests are in [`Self::bad`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub classes: Vec<(usize, Self)>,
}

impl Requests {
    /// Returns the totals of the request `class`, or those of all requests. Returns `None` if the class has no limit.
    pub fn select(&self, class: Option<usize>) -> Option<&Self> {
        let Some(class) = class else {
            return Some(self);
        };
        let found = self.classes.iter().find(|(index, _)| *index == class);
        found.map(|(_, totals)| totals)
    }

    /// Returns the fraction that failed, or `None` if there are no requests.
    pub fn error_rate(&self) -> Option<f64> {
        (self.count > 0).then(|| self.failed as f64 / self.count as f64)
    }

    /// Returns the mean latency in milliseconds, or `None` if no request has a latency.
    pub(crate) fn mean_latency_ms(&self) -> Option<f64> {
        let sum_ms = self.latency_sum_ns as f64 / MILLISECOND as f64;
        (self.with_latency > 0).then(|| sum_ms / self.with_latency as f64)
    }

    /// Returns by how much the requests exceed the limit at `index` of their run. It is not positive
    /// if they meet it, and can be summed over runs.
    pub(crate) fn excess(&self, index: usize, limit: SloLimit) -> f64 {
        let bad_ppb = self.bad[index] as f64 * BILLION;
        let totals = self.select(limit.class()).unwrap_or(self);
        match limit {
            SloLimit::Errors { budget_ppb, .. } => {
                bad_ppb - budget_ppb as f64 * totals.count as f64
            }
            SloLimit::Percentile { budget_ppb, .. } => {
                bad_ppb - budget_ppb as f64 * totals.with_latency as f64
            }
            SloLimit::MeanLatency { limit_ns, .. } => {
                totals.latency_sum_ns as f64 - limit_ns as f64 * totals.with_latency as f64
            }
        }
    }

    /// Returns whether the requests exceed the limit at `index` of their run. If the limit has a budget,
    /// the bad requests must be too many to be chance.
    pub(crate) fn clearly_exceed(&self, index: usize, limit: SloLimit) -> bool {
        let excess = self.excess(index, limit);
        if limit.budget().is_none() {
            return excess > 0.0;
        }
        let excess_requests = excess / BILLION;
        is_beyond_noise(excess_requests, self.bad[index] as f64 - excess_requests)
    }
}

/// The requests of a run by their time of arrival, in intervals of equal length.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// The start of the first interval. The incident starts a few intervals later, at the start of an interval.
    pub start_ns: Nanos,
    /// The length of an interval.
    pub interval_ns: Nanos,
    /// The requests of each interval.
    pub requests: Vec<u64>,
    /// Those that failed.
    pub errors: Vec<u64>,
    /// Their p99 latency to within 3%, or 0 if none has a latency.
    pub p99_ns: Vec<Nanos>,
}
