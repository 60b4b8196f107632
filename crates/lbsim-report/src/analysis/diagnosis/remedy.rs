//! The changes that a diagnosis can suggest, and the settings under which each is worth suggesting.

use serde::Serialize;
use sim_core::config::{Avoid, FaultKind, PolicyConfig, ZoneRule};
use sim_core::metrics::MetricId;
use sim_core::model::failure::FailureKind;

use super::{Observations, ScalingLimit};

/// A change that moves requests to the working servers, or lets more requests through, is only
/// suggested if those servers stay below this load.
const MAX_SAFE_LOAD: f64 = 0.8;

/// A change that may help.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Remedy {
    /// Add servers to a fleet that has no autoscaler.
    AddServers,
    /// Let the autoscaler add servers sooner.
    ScaleSooner,
    /// Raise the autoscaler's maximum.
    RaiseScalingMaximum,

    /// Use the policy with this label, which performs well in the same scenario.
    UsePolicy(String),
    /// Use a policy that selects by load.
    SelectByLoad,
    /// Use a policy that selects at random.
    SelectAtRandom,
    /// Use `two_choices`.
    UseTwoChoices,
    /// Use a policy that routes by key.
    RouteByKey,
    /// Give larger servers a higher weight.
    SetWeights,
    /// Bound the load of a hash policy.
    BoundLoad,
    /// Give a hash ring more points.
    EnlargeRing,
    /// Give all backup servers the same priority.
    UseAllBackups,
    /// Give each load balancer more servers.
    EnlargeSubsets,
    /// Let more traffic cross zones.
    CrossZones,
    /// Enable slow start.
    EnableSlowStart,
    /// Send heartbeats more often.
    ShortenHeartbeats,
    /// Let the policy select servers that appear full.
    DisableCapacityGate,

    /// Retry this kind of failure.
    Retry(#[serde(skip)] FailureKind),
    /// Send retries to another server.
    RetryOnAnotherServer,
    /// Repeat the selection more often until it avoids the servers that were tried.
    RedrawMoreOften,
    /// Allow more retries.
    RaiseRetryLimit,
    /// Set a retry budget.
    SetRetryBudget,
    /// Lower the retry budget.
    LowerRetryBudget,
    /// Lower the budget of hedged requests.
    LowerHedgeBudget,
    /// Set a timeout.
    SetTimeout,
    /// Raise the timeout.
    RaiseTimeout,
    /// Let the run wait longer for its last requests.
    RaiseDrain,

    /// Raise the servers' backlog.
    RaiseBacklog,
    /// Shorten the servers' queues, so that a request in them is served before it times out.
    ShortenQueues,
    /// Raise the load balancers' limit for each server.
    RaiseServerLimit,
    /// Raise the load balancers' limit of requests in flight.
    RaiseRequestLimit,
    /// Raise the load balancers' limit of connections.
    RaiseConnectionLimit,
    /// Spread reconnects over a longer time.
    SpreadReconnects,

    /// Apply changes of health without a merge window.
    DisableMergeWindow,
    /// Add active health checks.
    AddHealthChecks,
    /// Let health checks send a request, instead of only connecting.
    CheckWithRequests,
    /// Run health checks more often.
    ShortenHealthChecks,
    /// Let more health checks fail before a server is marked as down.
    RelaxHealthChecks,
    /// Wait less long for a heartbeat before a server is marked as down.
    ShortenHeartbeatTimeout,
    /// Wait longer for a heartbeat before a server is marked as down.
    RelaxHeartbeatTimeout,
    /// Let more liveness probes fail before a server is restarted.
    RelaxLivenessProbe,
    /// Add outlier detection.
    AddOutlierDetection,
    /// Let outlier detection eject more servers.
    RaiseEjectionLimit,
    /// Let outlier detection eject fewer servers.
    LowerEjectionLimit,
    /// Let NGINX tolerate more failures.
    RaiseMaxFails,
    /// Lower the panic threshold.
    LowerPanicThreshold,
    /// Keep servers running until the load balancers have stopped using them.
    DrainFirst,
    /// Move the traffic of a failed load balancer sooner.
    ShortenFailover,

    /// Limit the concurrent calls from the named tier, and fail those beyond the limit.
    LimitCalls(String),
    /// Retry errors on another server of the named tier.
    RetryInCaller(String),
    /// Retry in only one of several tiers.
    RetryInOneTier,
}

impl Remedy {
    /// Returns whether the change is possible in this run, is not configured already, and does not
    /// overload the servers.
    pub(super) fn applies_to(&self, run: &Observations<'_>) -> bool {
        let (scenario, policy) = (run.scenario, run.policy());
        let (health, attempts) = (&run.balancer.health, &run.balancer.attempts);
        let retries = &attempts.retries;
        let is_set = |key| run.setting(key).is_some();
        let has_headroom = || run.nominal_load() < MAX_SAFE_LOAD * (1.0 - run.broken_share());
        let scaling_limit = || {
            let peak_servers = run.mean(MetricId::ServersMax);
            (scenario.is_autoscaled()).then(|| ScalingLimit::from_peak(scenario, peak_servers))
        };
        // These bind a request to a server, whatever the policy would select.
        let is_pinned = scenario.sticky.is_some() || attempts.connections.is_some();
        let needs = policy.requirements();
        match self {
            Self::AddServers => scaling_limit().is_none(),
            Self::ScaleSooner => scaling_limit() == Some(ScalingLimit::TooSlow),
            Self::RaiseScalingMaximum => scaling_limit() == Some(ScalingLimit::AtMaximum),

            Self::UsePolicy(label) => *label != run.point.policy,
            Self::SelectByLoad => ignores_load(policy) && !is_pinned,
            Self::SelectAtRandom => is_round_robin(policy),
            Self::UseTwoChoices => !matches!(policy, PolicyConfig::TwoChoices(_)),
            Self::RouteByKey => !needs.keys && scenario.sticky.is_none(),
            Self::SetWeights => {
                let mut pairs = scenario.servers.array_windows();
                let capacity = |group| scenario.server_capacity(group).per_s();
                is_weighted(policy)
                    && (pairs.clone()).all(|[a, b]| a.weight.total_cmp(&b.weight).is_eq())
                    && pairs.any(|[a, b]| capacity(a).total_cmp(&capacity(b)).is_ne())
            }
            Self::BoundLoad => {
                matches!(policy, PolicyConfig::RingHash(_) | PolicyConfig::Maglev(_))
                    && !is_set("hash_balance_factor")
            }
            Self::EnlargeRing => matches!(policy, PolicyConfig::RingHash(_)),
            Self::UseAllBackups => scenario.has_priorities(),
            Self::DisableMergeWindow => health.discovery.merge_window_ns.is_some(),
            Self::RedrawMoreOften => matches!(retries.avoid, Avoid::Redraw(_)) && has_headroom(),
            Self::EnlargeSubsets => is_set("subset"),
            Self::CrossZones => run.balancer.zones != ZoneRule::All,
            Self::EnableSlowStart => health.discovery.slow_start.is_none(),
            Self::ShortenHeartbeats
            | Self::ShortenHeartbeatTimeout
            | Self::RelaxHeartbeatTimeout => run.balancer.has_heartbeats,
            Self::DisableCapacityGate => is_set("capacity_gate"),

            Self::Retry(kind) => {
                (retries.max == 0 || !retries.on.contains(kind))
                    && scenario.planned_count() > 1
                    && has_headroom()
            }
            Self::RetryOnAnotherServer => {
                retries.max > 0
                    && matches!(retries.avoid, Avoid::Others | Avoid::Nothing)
                    && scenario.planned_count() > 1
                    && has_headroom()
            }
            Self::RaiseRetryLimit => {
                (retries.budget_ppm.is_some() || retries.concurrency.is_some()) && has_headroom()
            }
            Self::SetRetryBudget => retries.max > 0 && retries.budget_ppm.is_none(),
            Self::LowerRetryBudget => retries.budget_ppm.is_some(),
            Self::LowerHedgeBudget => attempts.hedge.is_some(),
            Self::SetTimeout => run.timeout_ns().is_none(),
            Self::RaiseDrain => run.mean(MetricId::InFlight) > 0.0,
            Self::RaiseTimeout => run.timeout_ns().is_some(),

            Self::RaiseBacklog => is_set("servers.N.backlog"),
            Self::ShortenQueues => !is_set("servers.N.shed"),
            Self::RaiseServerLimit => is_set("servers.N.limit"),
            Self::RaiseRequestLimit => run.request_limit().is_some() && has_headroom(),
            Self::RaiseConnectionLimit => health.max_connections.is_some(),
            Self::SpreadReconnects => {
                (run.fault(|it| matches!(it.fault.kind, FaultKind::Reconnect { .. }))).is_some()
            }

            Self::AddHealthChecks => health.health_checks.is_none() && !run.balancer.has_heartbeats,
            Self::CheckWithRequests => {
                (health.health_checks).is_some_and(|checks| checks.are_connect_only())
            }
            Self::ShortenHealthChecks | Self::RelaxHealthChecks => {
                (health.health_checks).is_some_and(|checks| checks.max_detection_ns().is_some())
            }
            Self::RelaxLivenessProbe => is_set("servers.N.liveness"),
            Self::AddOutlierDetection => {
                health.outlier_detection.is_none() && !is_set("max_fails") && has_headroom()
            }
            Self::RaiseEjectionLimit => {
                (health.outlier_detection).is_some_and(|it| it.max_ejected < 1.0) && has_headroom()
            }
            Self::LowerEjectionLimit => {
                // Below this limit, enough servers remain, so it is not what is wrong.
                let spare_share = 1.0 - run.nominal_load() / MAX_SAFE_LOAD;
                (health.outlier_detection).is_some_and(|it| it.max_ejected > spare_share.max(0.0))
            }
            Self::RaiseMaxFails => run.max_fails().is_some(),
            Self::LowerPanicThreshold => health.panic_threshold() > 0.0 && has_headroom(),
            Self::DrainFirst => (run.faults.iter()).any(|it| {
                matches!(
                    it.fault.kind,
                    FaultKind::Restart { .. } | FaultKind::Remove { .. }
                )
            }),
            Self::ShortenFailover => {
                scenario.nodes.count > 1 && scenario.nodes.failover_delay_ns > 0
            }

            // These depend on the settings of several tiers, which the rules for tiers check.
            Self::LimitCalls(_) | Self::RetryInCaller(_) | Self::RetryInOneTier => false,
        }
    }

    /// Returns whether a policy that performs well in the same scenario makes this advice obsolete.
    pub(super) const fn yields_to_rival(&self) -> bool {
        matches!(
            self,
            Self::AddServers
                | Self::ScaleSooner
                | Self::RaiseScalingMaximum
                | Self::SelectByLoad
                | Self::SelectAtRandom
                | Self::UseTwoChoices
                | Self::RouteByKey
        )
    }
}

/// Returns whether the policy selects servers in a fixed order.
pub(super) const fn is_round_robin(policy: &PolicyConfig) -> bool {
    matches!(
        policy,
        PolicyConfig::RoundRobin(_)
            | PolicyConfig::SmoothWeightedRoundRobin(_)
            | PolicyConfig::EdfWeightedRoundRobin(_)
            | PolicyConfig::FastWeightedRoundRobin(_)
    )
}

/// Returns whether the policy divides requests by the servers' `weight` alone.
const fn is_weighted(policy: &PolicyConfig) -> bool {
    matches!(policy, PolicyConfig::WeightedRandom(_))
        || is_round_robin(policy) && !matches!(policy, PolicyConfig::RoundRobin(_))
}

/// Returns whether the policy is known to use neither the servers' load nor the request.
const fn ignores_load(policy: &PolicyConfig) -> bool {
    is_round_robin(policy)
        || matches!(
            policy,
            PolicyConfig::Random(_) | PolicyConfig::WeightedRandom(_) | PolicyConfig::PickFirst(_)
        )
}
