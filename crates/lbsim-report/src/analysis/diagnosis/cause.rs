//! The reasons why a policy can perform badly within one tier.

use serde::Serialize;
use sim_core::config::Model;

/// What goes wrong within one tier. The numbers behind it are [`Evidence`](super::Evidence).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// More work arrives than the servers can do.
    Overload,
    /// At times more work arrives than the servers can do.
    TemporaryOverload,
    /// The load fits, but leaves so little headroom that queues are long.
    NearSaturation,
    /// The load would fit, but requests take longer than their configured service time.
    LongerServiceTimes,
    /// The autoscaler provides too few servers for more than half of the measurement window.
    Underscaled(ScalingLimit),
    /// The requests alone would fit, but their retries overload the servers.
    RetryStorm,
    /// The requests alone would fit, but attempts time out, keep their servers busy and are retried.
    RetriedTimeouts,
    /// The requests alone would fit, but their hedges overload the servers.
    Hedging,
    /// Servers spend a significant part of their time on the handshakes of new connections.
    HandshakeLoad,
    /// Servers spend much of their time on data that another server has cached.
    CacheMisses,
    /// Servers crash or are restarted because they are overloaded.
    OverloadCrashes,
    /// Liveness probes restart paused servers.
    PauseRestartsServers,

    /// One zone is saturated while others have spare capacity.
    FullZone,
    /// Some servers are busy while others have spare capacity.
    UnevenLoad,
    /// The backup servers of one priority get all requests, while those of later ones are idle.
    IdleBackups,
    /// The subsets of the load balancers leave some servers out.
    UnusedServers,
    /// A hash ring has so few points that the servers own unequal parts of it.
    SmallRing,
    /// Load balancers select the same servers because they act on the same stale heartbeats.
    Herding,
    /// Load balancers select the same servers because they follow the same round robin order.
    Lockstep,
    /// Slow servers get more requests than they can serve in time.
    SlowServers,
    /// All servers are slower than usual.
    AllServersSlow,
    /// A server that has just started gets more requests than it can serve.
    ColdServer,
    /// Requests wait at servers that pause.
    PausedServers,
    /// Slow bad requests occupy servers, and other requests queue behind them.
    QueuedBehindSlowRequests,

    /// Server queues are so short that they overflow although requests hardly wait.
    ShortQueues,
    /// After a fault, servers still work through a queue whose requests time out before their turn.
    ExpiredQueue,
    /// Servers shed requests that they have admitted.
    LoadShedding,
    /// Servers serve the newest request first, so the oldest ones starve.
    LifoStarvation,
    /// The timeout is shorter than the service time of some requests.
    ShortTimeout,
    /// Load balancers use all of their connections while the servers have spare capacity.
    ConnectionLimit,
    /// A load balancer reaches its limit of requests in flight.
    RequestLimit,
    /// The load balancers' per-server limit keeps servers below their concurrency.
    PerServerLimit,
    /// All servers appear full to the load balancers, although they have capacity.
    ReportedFull,

    /// Load balancers mark healthy servers as down.
    FalseFailures,
    /// Paused servers are marked as down.
    PauseTakesServersOut,
    /// Passive health checks take out so many servers that the others do not suffice.
    TooManyEjections,
    /// Passive health checks blame healthy servers for bad requests, and stop using them.
    BadRequestsEjectServers,

    /// All servers were down at the same time.
    AllServersDown,
    /// All servers return errors.
    AllServersReturnErrors,
    /// Servers have recovered from an outage, and are still marked as down.
    LateReadmission,
    /// A retry budget or a limit on concurrent retries denies the retries of failed requests.
    RetriesDenied,
    /// Requests that are not idempotent are not retried.
    NonIdempotentRequests,
    /// Load balancers are in panic mode, and send requests to servers that they know have failed.
    Panic,
    /// A failed server has no requests in flight, so a policy that selects by them prefers it.
    PrefersFailedServers,
    /// More servers fail than outlier detection may eject.
    EjectionLimit,
    /// Nothing tells the load balancers that a server is down.
    NoFailureDetection,
    /// Servers that are down get requests until the load balancers detect the failure.
    DetectionDelay,
    /// Servers fail while the registry, which would report that, is down.
    RegistryDown,
    /// A failure is detected, but takes effect only at the end of a merge window.
    MergeWindow,
    /// The retry of a failed attempt often goes to a failed server again.
    RetriesHitFailedServers,
    /// Servers stop before the load balancers learn of it.
    StoppedBeforeDiscovery,
    /// A new server gets requests before it accepts connections.
    NewServerNotListening,
    /// Requests wait for a server that hangs or is unreachable.
    HungServer,
    /// A network partition separates load balancers from servers.
    Partition,

    /// All load balancers were down at the same time.
    AllBalancersDown,
    /// Requests fail because their load balancer is down.
    BalancerCrashes,
    /// Requests wait at a paused load balancer.
    BalancerPaused,

    /// Requests queue while other servers have free workers. No more specific cause is known.
    QueuesBesideIdleServers,
    /// Servers are full at times. No more specific cause is known.
    FullServers,
    /// Load balancers find no eligible server. No more specific cause is known.
    NoServerAvailable,
    /// Requests are sent to servers that are down. No more specific cause is known.
    ServersDown,
    /// Requests time out. No more specific cause is known.
    Timeouts,
    /// Requests are lost in servers that stop.
    ServerCrashes,
    /// Servers return errors.
    ServerErrors,
    /// Requests were still in flight at the end of the run. No more specific cause is known.
    Unfinished,
}

/// Why an autoscaler did not provide more servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ScalingLimit {
    /// It did not reach its maximum in time.
    TooSlow,
    /// It reached its maximum.
    AtMaximum,
}

impl ScalingLimit {
    /// Returns the limit for a run that had at most `peak_servers` servers.
    pub(crate) fn from_peak(scenario: &Model, peak_servers: f64) -> Self {
        if peak_servers < f64::from(scenario.server_count()) {
            Self::TooSlow
        } else {
            Self::AtMaximum
        }
    }
}
