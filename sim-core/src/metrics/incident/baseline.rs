//! What the baseline of a run measures.

use serde::{Deserialize, Serialize};

use super::result::Requests;
use crate::util::histogram::PackedHistogram;
use crate::util::time::Nanos;

/// The part that a run plays in the comparison of an incident with its [`Baseline`]. See
/// [`Scenario::needs_baseline`](crate::Scenario::needs_baseline).
#[derive(Clone, Debug, Default)]
pub enum BaselineRole {
    /// The run has no baseline.
    #[default]
    None,
    /// The run leaves out the faults of the incident, and gives a
    /// [`RunResult::baseline`](crate::RunResult::baseline).
    Measure,
    /// The incident is compared with this baseline of the same scenario and replication.
    CompareWith(Box<Baseline>),
}

/// The measurements of the same requests without the faults of the incident. They are counted in the bins
/// of the run with the faults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// The usual p99 latency, or `None` if no request has a latency.
    pub(crate) usual_p99_ns: Option<Nanos>,
    /// The p99 latency of each interval, or 0 if no request has a latency.
    pub(crate) p99_ns: Vec<Nanos>,
    /// For each limit, the bad requests of each bin.
    pub(crate) bad: Vec<Vec<u64>>,
    /// The latencies of the measurement window.
    pub(crate) latency: PackedHistogram,
    /// The totals, which the run with the incident keeps.
    pub totals: BaselineTotals,
}

/// What a run with an incident keeps of its [`Baseline`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaselineTotals {
    /// The requests of the measurement window.
    pub measured: Requests,
    /// The number of all simulated requests, including those of the warm-up and the cooldown.
    pub simulated_requests: u64,
    /// See [`RunResult::unfinished_ns`](crate::RunResult::unfinished_ns).
    pub unfinished_ns: Option<Nanos>,
    /// Whether the queues kept growing. The latencies of such a baseline excuse almost any delay.
    /// This is examined only if the baseline keeps faults at 0 s, and is otherwise false.
    pub has_growing_queues: bool,
}
