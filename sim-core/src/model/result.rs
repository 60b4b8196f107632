//! The result of one run: exact integers only, so that two runs can be compared for equality.
//!
//! "Measured" requests arrived in the window `[warmup, duration)`, and the run goes on until they have ended, or to its
//! limit. Where nothing else is said, a number counts the whole run. Metrics derived from them are in [`crate::report::columns`].

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::failure::FailureKind;
use crate::base::latency_table::LatencyTable;
use crate::base::time::Nanos;

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Outcome {
    Ok,
    /// The node found no eligible server.
    Rejected,
    /// Its last attempt found the server full.
    Full,
    /// Its last attempt found the server down.
    Refused,
    TimedOut,
    Failed,
    /// In the crash of a server or node.
    Lost,
    /// The run ended first.
    InFlight,
}

impl Outcome {
    /// Whether the time from arrival to end is what a client waited for a response, or at least that. The others are
    /// failures: often fast, and never what the client asked for.
    pub const fn has_latency(self) -> bool {
        matches!(self, Self::Ok | Self::TimedOut | Self::InFlight)
    }
}

/// A request as the log of its load balancer shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LoggedRequest {
    pub end_ns: Nanos,
    pub node: u32,
    pub arrived_ns: Nanos,
    /// When the answered attempt was sent [ns], and to which server; `None`: there was no good answer.
    pub sent: Option<(Nanos, u32)>,
    pub outcome: Outcome,
    pub key: u64,
}

/// Requests that arrived, and how they ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub arrived: u64,
    /// Indexed by [`Outcome`].
    pub by_outcome: [u64; 8],
}

impl Counts {
    pub const fn of(&self, outcome: Outcome) -> u64 {
        self.by_outcome[outcome as usize]
    }

    /// Of the requests that ended, those without a good answer.
    pub fn failed_share(&self) -> f64 {
        let ended: u64 = self.by_outcome.iter().sum();
        (ended - self.of(Outcome::Ok)) as f64 / ended.max(1) as f64
    }

    /// Requests with a latency.
    pub fn with_latency(&self) -> u64 {
        let all = [Outcome::Ok, Outcome::TimedOut, Outcome::InFlight];
        all.into_iter().map(|outcome| self.of(outcome)).sum()
    }

    pub fn add(&mut self, other: &Self) {
        self.arrived += other.arrived;
        for (mine, theirs) in self.by_outcome.iter_mut().zip(other.by_outcome) {
            *mine += theirs;
        }
    }

    /// What has come since `earlier`, a former state of the same counts.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let mut difference = *self;
        difference.arrived -= earlier.arrived;
        for (now, before) in difference.by_outcome.iter_mut().zip(earlier.by_outcome) {
            *now -= before;
        }
        difference
    }

    /// Every request that arrived ended in exactly one outcome.
    pub fn is_conserved(&self) -> bool {
        self.arrived == self.by_outcome.iter().sum::<u64>()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunResult {
    pub policy: usize,
    pub replication: u32,
    /// When the run ended [ns]: the first quantum after the window with no measured request in flight, or the limit.
    pub end_ns: Nanos,
    pub total: Counts,
    pub measured: Counts,
    /// How long the clients of measured requests waited, unless the request failed ([`Outcome::has_latency`]): from the
    /// arrival at the node to the response, to the timeout, or to the end of the run.
    pub latency: LatencyTable,
    /// Sum of those latencies [ns].
    pub latency_sum_ns: u128,
    /// The shortest latency of a measured request that had not ended with the run [ns]: figures from there on are lower
    /// bounds.
    pub unfinished_ns: Option<Nanos>,
    /// Of the same requests, where servers count tokens: time to the first token, or the latency of those without an answer.
    pub first_token: LatencyTable,
    /// Of those with a good answer: mean time between two tokens.
    pub token_gap: LatencyTable,
    /// Tokens of their answers.
    pub output_tokens: u64,
    /// Of these answers, those that missed a goal (`workload.goals`).
    pub late: u64,
    /// Of measured requests by kind, and then of the usual ones; empty where all are usual.
    pub kinds: Vec<KindResult>,
    /// Sum of the waits at servers of attempts that arrived there in the window and were completed in the run [ns].
    pub wait_sum_ns: u128,
    /// Sum of the service times of the same attempts [ns].
    pub service_sum_ns: u128,
    /// Number of those attempts.
    pub served: u64,
    /// Of those, the ones whose service began after they had arrived.
    pub waited: u64,
    pub servers: Vec<ServerResult>,
    /// Sum of their `picks`: each row of their table needs it.
    pub picks: u64,
    pub nodes: Vec<NodeResult>,
    /// One entry a sample interval, from time 0 to `duration`; the last one may be shorter.
    pub series: Vec<Bin>,
    /// Age of server states in the views, sampled in the window.
    pub view_age: LatencyTable,
    /// Sum over those samples of |estimated load - true load| [requests].
    pub view_error_sum: u64,
    pub view_samples: u64,
    /// Sum over the heartbeat intervals in the window of the share of the busiest server in all
    /// attempts received [millionths].
    pub herd_sum_ppm: u64,
    /// Number of those intervals with at least one attempt.
    pub herd_intervals: u64,
    pub spread: SpreadResult,
    /// Attempts that a partition kept from their server.
    pub cut_off: u64,
    pub consistency: ConsistencyResult,
    pub membership: MembershipResult,
    /// Empty unless they are asked for.
    pub frames: Vec<Frame>,
    /// Of the fleets behind this one, in the order of the scenario. Their requests are the calls of servers.
    pub behind: Vec<Arc<Self>>,
}

/// As in [`RunResult`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KindResult {
    pub measured: Counts,
    pub latency: LatencyTable,
    pub latency_sum_ns: u128,
    pub first_token: LatencyTable,
}

/// How requests were spread over the servers that took new ones, from samples in the measurement window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpreadResult {
    pub samples: u64,
    /// Of those, the ones with a request at a server.
    pub loaded: u64,
    /// Sum over them of the most requests at one server, over the mean of the servers [millionths].
    pub max_over_mean_sum_ppm: u128,
    /// Those in which a request waited at one server while another had a free slot.
    pub split: u64,
}

/// How far the views of the nodes were apart, from samples in the measurement window.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsistencyResult {
    /// (pair of nodes, server) compared.
    pub compared: u64,
    /// Of those, with reports of different versions.
    pub divergent: u64,
    /// Largest share of servers for which one pair differed in one sample [millionths].
    pub divergence_max_ppm: u64,
    /// Times from when a node first holds a new report of a watched server until all live nodes
    /// hold it or a newer one.
    pub convergence: LatencyTable,
    /// Watched changes that had not reached all live nodes when the run ended.
    pub unfinished: u64,
}

/// What one server did with the attempts it received.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerResult {
    pub admitted: u64,
    /// Rejected because slots and queue were full.
    pub full: u64,
    pub completed: u64,
    /// Admitted, then lost in a crash.
    pub lost: u64,
    /// Admitted, then rejected.
    pub shed: u64,
    /// Admitted, then cancelled by the sender.
    pub cancelled: u64,
    /// Arrived while the server was down.
    pub arrived_dead: u64,
    /// Answered with an error at once.
    pub failed: u64,
    /// In service at the end of the run.
    pub active: u64,
    /// Waiting at the end of the run.
    pub waiting: u64,
    /// Busy time of all slots inside the measurement window [ns].
    pub busy_ns: u128,
    /// Slot-time inside the measurement window that it offered to new requests, at least `busy_ns` [ns].
    pub slot_ns: u128,
    /// Times it crashed of overload.
    pub breakdowns: u64,
    /// Time inside the measurement window that it was away after them [ns].
    pub broken_ns: Nanos,
    /// Of `busy_ns`, spent on attempts that were then cancelled [ns].
    pub cancelled_ns: Nanos,
    /// Time inside the measurement window with a noisy neighbour [ns].
    pub slowed_ns: Nanos,
    /// Time inside the measurement window in pauses [ns].
    pub paused_ns: Nanos,
    /// Received inside the measurement window, admitted or not.
    pub picks: u64,
    /// Sizes of what requests needed whose service began inside the measurement window, if it has a memory.
    pub needed: u64,
    /// Of those, what it remembered.
    pub found: u64,
    /// Requests whose answers were interrupted because the memory was full.
    pub put_back: u64,
    /// Nodes in whose subset it is when the run ends; 0 where nodes know all servers.
    pub connections: u64,
}

impl ServerResult {
    /// Every admitted attempt has left in one way, or is there.
    pub const fn is_conserved(&self) -> bool {
        let left = self.completed + self.lost + self.cancelled + self.shed;
        self.admitted == left + self.active + self.waiting
    }
}

/// What one node did.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeResult {
    pub measured: Counts,
    pub total: Counts,
    /// As in [`RunResult`].
    pub latency_sum_ns: u128,
    /// Time from arrival to the first attempt, of measured requests that ended `Ok`: the wait in the load balancer's own
    /// queue [ns].
    pub queued_ns: u128,
    pub dispatched: u64,
    /// Of those, to servers of other zones.
    pub crossed: u64,
    /// Opened, where connections last or cost a handshake.
    pub connections: u64,
    /// Attempts beyond the first of their request.
    pub retried: u64,
    /// Retries not made because the budget was spent.
    pub retries_denied: u64,
    /// Requests sent to the fallback server.
    pub least_bad: u64,
    /// Requests rejected because of `max_requests` or `max_pending`.
    pub over_limit: u64,
    pub efforts: Efforts,
    pub stays: Stays,
    /// Heartbeats received.
    pub reports: u64,
    /// Awaited responses that a partition kept from the node.
    pub answers_cut: u64,
    pub probes: u64,
    /// Load signals received outside responses.
    pub notes: u64,
    /// Packets sent to other nodes.
    pub peer_messages: u64,
    pub peer_bytes: u64,
    pub members: MemberCounts,
    /// Nodes that it came to suspect by its own probes while they were down, and when [ns].
    pub suspicions: Vec<(u32, Nanos)>,
    pub detection: DetectionTimes,
}

/// Answers in the measurement window, in sessions that have had one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stays {
    pub returned: u64,
    /// Of those, from another server than the last one of the session.
    pub moved: u64,
}

/// What a node has sent beyond the first attempts, and its effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Efforts {
    /// Retries, by the [`FailureKind`] of the attempt before.
    pub retried_for: [u64; FailureKind::COUNT],
    pub attempts_timed_out: u64,
    pub hedges: u64,
    /// Hedges not sent because the budget was spent.
    pub hedges_denied: u64,
    /// Requests answered by a hedge.
    pub hedges_won: u64,
    /// Cancellations sent.
    pub cancels: u64,
    /// Late responses without an error; not counted by the short request loop.
    pub unawaited: u64,
    /// Service time for them inside the measurement window [ns].
    pub wasted_ns: u128,
}

/// A node's messages about membership, and its errors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberCounts {
    pub messages: u64,
    pub bytes: u64,
    /// Nodes that it came to suspect by its own probes, though they were up.
    pub false_suspicions: u64,
    /// Nodes that it declared dead, though they were up.
    pub false_deaths: u64,
}

/// How long changes of membership took to reach all nodes. All zero without `[membership]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipResult {
    /// When every node knew every node that was there from the start [ns].
    pub formed_ns: Option<Nanos>,
    /// Later changes that reached all live nodes.
    pub changes_known: u64,
    /// Changes that did not, before the next one of the same node or the end of the run.
    pub changes_missed: u64,
    /// Sum of the times from a change until all knew [ns].
    pub known_sum_ns: u128,
    /// Longest of those times [ns].
    pub known_max_ns: Nanos,
    /// From the crash of a node to its first suspicion by a member's own probes [ns], for each crash that
    /// was suspected before the node came back.
    pub first_suspicion_ns: Vec<Nanos>,
}

/// How well a node judged the state of the servers: see [`crate::node::health::track`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetectionTimes {
    /// From each crash to its detection [ns].
    pub detection_ns: Vec<Nanos>,
    /// Crashes of servers that the node did not use at that time: they have no detection.
    pub crashed_unused: u64,
    /// From each return to its detection [ns].
    pub recovery_ns: Vec<Nanos>,
    /// From the start of each server to its first heartbeat [ns].
    pub discovery_ns: Vec<Nanos>,
    /// Crashes over before they were noticed.
    pub missed_failures: u64,
    /// Times a healthy server was marked as failed, each until it no longer was.
    pub false_failures: u64,
    /// Total duration of these errors [ns].
    pub false_failure_ns: u128,
    /// Health checks sent.
    pub checks: u64,
    pub ejections: u64,
    /// Times the node began to ignore its own health rules.
    pub panics: u64,
    /// Implausible reports, by [`crate::policy::view::inspector::Flaw`].
    pub flaws: [u64; 7],
    pub quarantines: u64,
    /// Requests that waited for a server.
    pub queued: u64,
}

/// The state of all servers at the end of an interval, and what happened in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frame {
    /// Start of the interval.
    pub start_ns: Nanos,
    /// Requests that arrived and ended inside it.
    pub counts: Counts,
    /// Requests waiting at load balancers at its end.
    pub queued: u64,
    /// Median latency of the requests that ended in the last second, unless they failed, or were open for all of it: of
    /// these at least the time that they have waited [ns]. 0 when there are none.
    pub latency_p50_ns: Nanos,
    /// 99th percentile of those latencies [ns].
    pub latency_p99_ns: Nanos,
    /// By id.
    pub servers: Vec<ServerFrame>,
}

/// A server in a [`Frame`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerFrame {
    /// In service at the end of the interval.
    pub active: u32,
    /// Waiting at its end.
    pub waiting: u32,
    /// Attempts that load balancers still wait for while the server hangs.
    pub hanging: u32,
    /// Received inside the interval, admitted or not.
    pub picks: u32,
    pub condition: Condition,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum Condition {
    /// Also while it drains.
    #[default]
    Serving,
    /// Crashed; connections are reset.
    Down,
    /// Crashed; connections hang.
    Hanging,
    /// Not yet added, or removed.
    Absent,
}

/// One interval of the time series: events inside it, and states at its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bin {
    pub counts: Counts,
    pub dispatched: u64,
    /// Sum of the latencies of requests that ended, as far as they have one [ns].
    pub latency_sum_ns: u128,
    /// 99th percentile of those latencies [ns]; 0 when there are none.
    pub latency_p99_ns: Nanos,
    /// Servers that take requests.
    pub servers: u64,
    /// Their slots.
    pub slots: u64,
    /// Requests in service at all servers.
    pub active: u64,
    /// Requests waiting at all servers.
    pub waiting: u64,
    /// Most requests waiting at one server.
    pub waiting_max: u64,
    /// Requests waiting at load balancers.
    pub queued: u64,
    /// Sum over sampled server states of their age [ns].
    pub view_age_sum_ns: u128,
    /// Sum over them of |estimated load - true load| [requests].
    pub view_error_sum: u64,
    /// Those that say "available".
    pub view_available: u64,
    pub view_samples: u64,
    /// As in [`ConsistencyResult`].
    pub view_compared: u64,
    pub view_divergent: u64,
    pub reports: u64,
    /// Probes and load signals outside responses.
    pub notes: u64,
    pub peer_messages: u64,
    pub peer_bytes: u64,
    pub nodes_up: u64,
    /// Live members known, summed over those nodes; each knows itself.
    pub members_known: u64,
    /// Fewest known by one node.
    pub members_known_min: u64,
    /// As `herd_sum_ppm`, but the largest share [millionths].
    pub herd_max_ppm: u64,
}
