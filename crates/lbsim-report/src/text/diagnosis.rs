//! Describes the status of a policy, the cause of its problems, and a remedy.

use std::fmt::{self, Display};

use crate::analysis::diagnosis::{Blame, Cause, Diagnosis, Evidence, Remedy, ScalingLimit, Status};
use lbsim_runner::results::Point;
use sim_core::metrics::stability::Verdict;
use sim_core::model::failure::FailureKind;
use sim_core::settings::prelude::SettingsEnum;

use crate::format::number::{count, percentage};

/// Why a policy performs badly and what to try, in complete sentences.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// What goes wrong.
    pub cause: String,
    /// What to change, if anything is known to help.
    pub remedy: Option<String>,
}

impl Explanation {
    /// Creates an explanation with a remedy.
    pub(super) fn new(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            cause: cause.into(),
            remedy: Some(remedy.into()),
        }
    }

    /// Creates an explanation of a problem for which no remedy is known.
    pub(super) fn without_remedy(cause: impl Into<String>) -> Self {
        Self {
            cause: cause.into(),
            remedy: None,
        }
    }
}

impl Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remedy {
            Some(remedy) => write!(f, "{} {remedy}", self.cause),
            None => f.write_str(&self.cause),
        }
    }
}

/// Formats the status of a point, such as `stable`, `5% errors (timeouts)` or
/// `overloaded (retry storm)`. Returns an empty string if all of its runs failed.
pub fn status(point: &Point) -> String {
    let Some(status) = Status::for_point(point) else {
        return String::new();
    };
    let verdict = match (status.verdict, status.affected_share) {
        (Verdict::Refusing, Some(share)) => format!("rejects {} of requests", percentage(share)),
        (Verdict::Failing, Some(share)) => format!("{} errors", percentage(share)),
        (verdict, _) => verdict_label(verdict).to_owned(),
    };
    match &status.blame {
        Some(Blame::Dependency(name)) => format!("{verdict} (caused by `{name}`)"),
        Some(Blame::Cause(Cause::Overload)) if status.verdict == Verdict::Overloaded => verdict,
        Some(Blame::Cause(cause)) => format!("{verdict} ({})", describe_cause(*cause).0),
        None => verdict,
    }
}

/// Returns the words for a verdict in a table.
pub const fn verdict_label(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Stable => "stable",
        Verdict::Failing => "requests fail",
        Verdict::Refusing => "rejects requests",
        Verdict::Backlogged => "queues keep growing",
        Verdict::Overloaded => "overloaded",
    }
}

/// Returns a few words for a cause, and a sentence without its period. The sentences suit any
/// protocol, so they mention neither status codes nor URLs.
#[expect(clippy::too_many_lines, reason = "one arm per cause")]
const fn describe_cause(cause: Cause) -> (&'static str, &'static str) {
    match cause {
        Cause::Overload => ("overload", "The load exceeds the capacity of the servers"),
        Cause::TemporaryOverload => (
            "temporary overload",
            "The load exceeds the capacity of the servers for part of the run",
        ),
        Cause::NearSaturation => (
            "near saturation",
            "The servers are so close to saturation that their queues fill up",
        ),
        Cause::LongerServiceTimes => (
            "longer service times",
            "Servers take longer than their configured service time",
        ),
        Cause::Underscaled(ScalingLimit::TooSlow) => (
            "too few servers",
            "The load needs more servers, and the autoscaler adds them too slowly",
        ),
        Cause::Underscaled(ScalingLimit::AtMaximum) => (
            "too few servers",
            "The load needs more servers, and the autoscaler is at its maximum",
        ),
        Cause::RetryStorm => (
            "retry storm",
            "A retry storm overloads servers that could handle the requests alone",
        ),
        Cause::RetriedTimeouts => (
            "retried timeouts",
            "Attempts that time out keep their servers busy, and their retries add more load",
        ),
        Cause::Hedging => (
            "too many hedged requests",
            "Hedged requests overload servers that could handle the requests alone",
        ),
        Cause::HandshakeLoad => (
            "connection handshakes",
            "Connection handshakes take much of the servers' time",
        ),
        Cause::CacheMisses => (
            "cache misses",
            "Requests miss the cache, although better routing could hit it",
        ),
        Cause::OverloadCrashes => (
            "overload crashes",
            "Overloaded servers crash or are restarted, which moves their load to the others",
        ),
        Cause::PauseRestartsServers => (
            "paused servers are restarted",
            "A pause fails the liveness probe, so healthy servers are restarted",
        ),
        Cause::FullZone => (
            "one zone is saturated",
            "One zone is saturated while others have spare capacity",
        ),
        Cause::UnevenLoad => (
            "uneven load",
            "Some servers get more requests than they can serve, while others have spare capacity",
        ),
        Cause::Herding => (
            "herding",
            "Stale heartbeats cause herding: requests crowd onto the same servers",
        ),
        Cause::IdleBackups => (
            "idle backup servers",
            "Only the first backup gets requests, while those of a later priority are idle",
        ),
        Cause::UnusedServers => (
            "subsets leave servers idle",
            "Some servers get no requests, while those in the load balancers' subsets are busy",
        ),
        Cause::SmallRing => (
            "hash ring is too small",
            "The hash ring has too few points per server to spread the keys evenly",
        ),
        Cause::QueuesBesideIdleServers => (
            "queues beside idle servers",
            "Requests queue at some servers while others have free workers",
        ),
        Cause::Lockstep => (
            "load balancers in lockstep",
            "The load balancers follow the same order in lockstep, so they select the same server \
             at the same time",
        ),
        Cause::SlowServers => ("slow servers", "Slow servers keep getting requests"),
        Cause::AllServersSlow => (
            "all servers are slow",
            "All servers are slow, so no policy can route around them",
        ),
        Cause::ColdServer => (
            "cold server",
            "A server that has just started is still cold, and gets more requests than it can \
             serve",
        ),
        Cause::PausedServers => ("paused servers", "Requests pile up at servers that pause"),
        Cause::QueuedBehindSlowRequests => (
            "slow requests",
            "Slow requests occupy servers, and other requests queue behind them",
        ),
        Cause::ShortQueues => (
            "server queues are too short",
            "The server queues are so short that random bursts overflow them",
        ),
        Cause::ExpiredQueue => (
            "queued requests time out",
            "After the fault, servers are still busy with queued requests that have timed out",
        ),
        Cause::LoadShedding => (
            "load shedding",
            "Servers shed requests that have waited too long",
        ),
        Cause::LifoStarvation => (
            "LIFO queues",
            "Servers take the newest request first (LIFO), so older ones wait indefinitely",
        ),
        Cause::ShortTimeout => (
            "timeout is too short",
            "Some requests take longer than the timeout even without queueing",
        ),
        Cause::ConnectionLimit => (
            "connection limit",
            "A load balancer reaches its connection limit while the servers have spare capacity",
        ),
        Cause::RequestLimit => (
            "load balancer limit",
            "A load balancer reaches its limit of requests in flight and rejects the rest",
        ),
        Cause::PerServerLimit => (
            "per-server limit",
            "The load balancers' limit for each server is below what the servers could handle",
        ),
        Cause::ReportedFull => (
            "all servers appear full",
            "Between heartbeats, every server looks full, so the load balancers reject requests",
        ),
        Cause::FalseFailures => (
            "healthy servers marked as down",
            "The load balancers mark healthy servers as down",
        ),
        Cause::PauseTakesServersOut => (
            "paused servers marked as down",
            "A pause makes servers look failed, so the load balancers take them out",
        ),
        Cause::TooManyEjections => (
            "too many servers ejected",
            "Passive health checks take out so many servers that too few remain",
        ),
        Cause::BadRequestsEjectServers => (
            "healthy servers ejected",
            "Passive health checks blame the servers for bad requests, and eject healthy servers",
        ),
        Cause::AllServersDown => (
            "all servers are down",
            "All servers are down at the same time, so no policy can route around them",
        ),
        Cause::AllServersReturnErrors => (
            "all servers return errors",
            "All servers return errors, so no policy can route around them",
        ),
        Cause::LateReadmission => (
            "slow recovery",
            "The servers have recovered, but get no requests until they are marked as up again",
        ),
        Cause::RetriesDenied => (
            "retries denied",
            "Requests fail because their retries are denied",
        ),
        Cause::NonIdempotentRequests => (
            "non-idempotent requests are not retried",
            "Some servers return errors, and non-idempotent requests are not retried",
        ),
        Cause::Panic => (
            "panic mode",
            "So many servers have failed that the load balancers enter panic mode and send \
             requests to all of them",
        ),
        Cause::PrefersFailedServers => (
            "failed servers attract requests",
            "A server that fails instantly has no requests in flight, so it looks idle and \
             attracts new requests",
        ),
        Cause::EjectionLimit => (
            "ejection limit",
            "More servers fail than outlier detection may eject",
        ),
        Cause::NoFailureDetection => (
            "no failure detection",
            "A server that is down is never marked as down, so it keeps getting requests",
        ),
        Cause::DetectionDelay => (
            "servers are down",
            "Servers that are down get requests until the load balancer detects the failure",
        ),
        Cause::RegistryDown => (
            "registry is down",
            "Servers fail while the registry is down, so it cannot tell the load balancers",
        ),
        Cause::MergeWindow => (
            "merge window",
            "An ejected server gets requests until the merge window ends",
        ),
        Cause::RetriesHitFailedServers => (
            "retries go to the same server",
            "Retries can return to the same server that has just failed",
        ),
        Cause::StoppedBeforeDiscovery => (
            "servers stop too early",
            "Servers stop while the load balancers still send them requests",
        ),
        Cause::NewServerNotListening => (
            "new server is not listening",
            "A new server gets requests before it accepts connections",
        ),
        Cause::HungServer => (
            "servers do not respond",
            "Requests wait for a server that does not respond",
        ),
        Cause::Partition => (
            "network partition",
            "A network partition separates load balancers from servers",
        ),
        Cause::AllBalancersDown => (
            "all load balancers are down",
            "All load balancers are down at the same time, so none can take over",
        ),
        Cause::BalancerCrashes => (
            "load balancer crashes",
            "Requests to a load balancer that is down fail until another one takes over",
        ),
        Cause::BalancerPaused => (
            "paused load balancers",
            "Requests pile up at a paused load balancer, because its traffic does not fail over",
        ),
        Cause::FullServers => (
            "full servers",
            "Servers are sometimes full and reject requests",
        ),
        Cause::NoServerAvailable => (
            "no server available",
            "The load balancers find no eligible server",
        ),
        Cause::ServersDown => ("servers are down", "Servers that are down get requests"),
        Cause::Timeouts => ("timeouts", "Requests time out"),
        Cause::ServerCrashes => (
            "server crashes",
            "Requests in flight are lost when their server stops",
        ),
        Cause::ServerErrors => (
            "servers return errors",
            "Servers that return errors keep getting requests",
        ),
        Cause::Unfinished => (
            "unfinished requests",
            "Some requests are still in flight when the run ends",
        ),
    }
}

/// Returns the sentence for a cause, without a period.
pub(super) const fn cause_sentence(cause: Cause) -> &'static str {
    describe_cause(cause).1
}

/// Returns a remedy as a sentence.
fn describe_remedy(remedy: &Remedy) -> String {
    let text = match remedy {
        Remedy::AddServers => "Add servers, or reduce the request rate.",
        Remedy::ScaleSooner => {
            "Lower the autoscaler's target, raise its minimum, or let it take larger steps \
             (`behavior.scaleUp` in Kubernetes)."
        }
        Remedy::RaiseScalingMaximum => {
            "Raise the autoscaler's maximum (`maxReplicas` in Kubernetes)."
        }
        Remedy::SelectByLoad => "Use a policy that prefers servers with fewer requests in flight.",
        Remedy::SelectAtRandom => {
            "Use a policy that selects at random, such as `two_choices` (`random two` in NGINX)."
        }
        Remedy::UseTwoChoices => "Use `two_choices`.",
        Remedy::RouteByKey => "Try a policy that routes by key, or sticky sessions.",
        Remedy::SetWeights => "Set each server's `weight` in proportion to its capacity.",
        Remedy::BoundLoad => "Bound the load of each server with `hash_balance_factor`.",
        Remedy::EnlargeRing => "Raise `minimum_ring_size` to several hundred points per server.",
        Remedy::UseAllBackups => {
            "Give all backups the same `priority` (`option allbackups` in HAProxy)."
        }
        Remedy::DisableMergeWindow => {
            "Turn `discovery.merge_window` off (`update_merge_window: 0s` in Envoy)."
        }
        Remedy::RedrawMoreOften => {
            "Raise `avoid.redraw` (`host_selection_retry_max_attempts` in Envoy)."
        }
        Remedy::EnlargeSubsets => "Use larger subsets, so that every server is in one.",
        Remedy::CrossZones => "Let more traffic cross zones; see docs/guides/zones.md.",
        Remedy::EnableSlowStart => "Enable slow start (`discovery.slow_start`).",
        Remedy::ShortenHeartbeats => "Shorten `heartbeat.interval`.",
        Remedy::DisableCapacityGate => "Set the policy's `capacity_gate = false`.",
        Remedy::Retry(FailureKind::Refused) => "Retry refused connections on another server.",
        Remedy::RetryOnAnotherServer => {
            "Send retries to another server (`option redispatch` in HAProxy)."
        }
        Remedy::RaiseRetryLimit => {
            "Raise the limit on retries (`max_retries` or `retry_budget` in Envoy)."
        }
        Remedy::SetRetryBudget => "Set a retry budget, such as `workload.retries.budget = 0.2`.",
        Remedy::LowerRetryBudget => "Lower `workload.retries.budget`.",
        Remedy::LowerHedgeBudget => "Lower `workload.hedge.budget`.",
        Remedy::SetTimeout => "Set a timeout.",
        Remedy::RaiseDrain => "Raise `drain`, or remove it.",
        Remedy::RaiseTimeout => "Raise the timeout.",
        Remedy::RaiseBacklog => "Raise the servers' `backlog`.",
        Remedy::ShortenQueues => {
            "Lower the servers' `backlog`, or drop old requests with `shed.queue_timeout`."
        }
        Remedy::RaiseServerLimit => {
            "Raise the servers' `limit` (`maxconn` in HAProxy, `max_conns` in NGINX)."
        }
        Remedy::RaiseRequestLimit => "Raise that limit.",
        Remedy::RaiseConnectionLimit => "Raise `max_connections`.",
        Remedy::SpreadReconnects => "Spread the reconnects over a longer time.",
        Remedy::AddHealthChecks => "Add active health checks.",
        Remedy::CheckWithRequests => {
            "Let health checks send a request, because a server that hangs still accepts \
             connections."
        }
        Remedy::ShortenHealthChecks => "Shorten `health_checks.interval`.",
        Remedy::RelaxHealthChecks => "Raise `health_checks.fall` or `health_checks.timeout`.",
        Remedy::ShortenHeartbeatTimeout => {
            "Shorten `heartbeat.failure_timeout`, and keep `heartbeat.interval` below a third of it."
        }
        Remedy::RelaxHeartbeatTimeout => "Raise `heartbeat.failure_timeout`.",
        Remedy::RelaxLivenessProbe => {
            "Raise the failure threshold or the timeout of the liveness probe."
        }
        Remedy::AddOutlierDetection => "Add passive health checks (`outlier_detection`).",
        Remedy::RaiseEjectionLimit => {
            "Raise `outlier_detection.max_ejected` (`max_ejection_percent` in Envoy)."
        }
        Remedy::LowerEjectionLimit => {
            "Lower `outlier_detection.max_ejected` (`max_ejection_percent` in Envoy)."
        }
        Remedy::RaiseMaxFails => "Raise `max_fails`, or shorten `fail_timeout`.",
        Remedy::LowerPanicThreshold => "Lower `panic_threshold`.",
        Remedy::DrainFirst => {
            "Keep a server running until the load balancers have stopped using it."
        }
        Remedy::ShortenFailover => {
            "Speed up the failover, for example with a shorter keepalived `advert_int` or DNS \
             TTL."
        }
        Remedy::RetryInOneTier => "Retry in only one tier.",
        Remedy::Retry(kind) => {
            return format!(
                "Retry idempotent requests on another server (`{}` in `workload.retries.on`).",
                kind.word()
            );
        }
        Remedy::UsePolicy(policy) => {
            return format!("Use `{policy}`, which is stable on the same servers.");
        }
        Remedy::LimitCalls(caller) => {
            return format!(
                "Set a `limit` with `when_full = \"fail\"` on the calls from `{caller}`."
            );
        }
        Remedy::RetryInCaller(caller) => {
            return format!("Retry the request on another server of `{caller}`.");
        }
    };
    text.to_owned()
}

/// Returns one sentence per remedy, or `None` if there is none.
pub(super) fn describe_remedies(remedies: &[Remedy]) -> Option<String> {
    let sentences: Vec<String> = remedies.iter().map(describe_remedy).collect();
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

/// Names a counter, setting or fault with its value: `` `offered_load = 1.2` ``.
pub(super) fn describe_evidence(evidence: &Evidence) -> String {
    match evidence {
        Evidence::Metric {
            name, unit, value, ..
        } => {
            let value = match *unit {
                "share" => percentage(*value),
                "ratio" => format!("{value:.2}"),
                _ => count(*value),
            };
            format!("`{name} = {value}`")
        }
        Evidence::Setting { key, value, .. } => format!("`{key} = {value}`"),
        Evidence::Unset { key, .. } => format!("no `{key}`"),
        Evidence::Fault { kind, .. } => format!("fault `{kind}`"),
    }
}

/// Lists evidence, separated by commas.
pub(super) fn list_evidence(evidence: &[Evidence]) -> String {
    let items: Vec<String> = evidence.iter().map(describe_evidence).collect();
    items.join(", ")
}

/// Ends `text`, which has no final period, with its evidence in parentheses.
pub(super) fn cite(text: &str, evidence: &[Evidence]) -> String {
    if evidence.is_empty() {
        format!("{text}.")
    } else {
        format!("{text} ({}).", list_evidence(evidence))
    }
}

/// Explains a diagnosis.
pub fn explain(diagnosis: &Diagnosis) -> Explanation {
    Explanation {
        cause: cite(cause_sentence(diagnosis.cause()), diagnosis.evidence()),
        remedy: describe_remedies(diagnosis.remedies()),
    }
}

/// Says why an autoscaler did not provide more servers, and what helps.
pub(super) fn explain_scaling(limit: ScalingLimit) -> Explanation {
    let (cause, remedy) = match limit {
        ScalingLimit::TooSlow => (
            "The autoscaler adds servers too slowly.",
            Remedy::ScaleSooner,
        ),
        ScalingLimit::AtMaximum => (
            "The autoscaler is at its maximum.",
            Remedy::RaiseScalingMaximum,
        ),
    };
    Explanation::new(cause, describe_remedy(&remedy))
}
