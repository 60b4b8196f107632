//! Declares what a key needs from the other settings in order to have an effect.
//!
//! If a prerequisite is not met, lbsim warns a user who states the key, and leaves the key out of the
//! assumed defaults and the experiments of `--why`. The crate `lbsim-runner` evaluates the prerequisites.
//! A key that only lacks an event, such as a connect timeout in a run without faults, needs none.

/// A condition on the settings of a scenario, without which the value of a key changes no result. The
/// prerequisite of a table applies to all keys in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prerequisite {
    /// There are several load balancers.
    Peers,
    /// Load balancers send messages to each other.
    PeerMessages,
    /// No trace provides the service times.
    DrawnServiceTimes,
    /// Some servers are backups.
    Priorities,
    /// The servers are pods in Kubernetes.
    Pods,

    /// Servers send periodic heartbeats.
    Heartbeats,
    /// Servers send periodic heartbeats, or the health checks that replace them take over their interval.
    HeartbeatsOrTheirChecks,
    /// Servers report their load, in heartbeats or in responses.
    Reports,
    /// Servers report their latency, in heartbeats, in responses or to probes.
    ReportsOrProbes,
    /// Every load balancer learns the load of its servers.
    LoadInViews,
    /// The true state of the servers does not replace the detection of failures.
    NoOracle,
    /// Heartbeats do not replace service discovery.
    NoHeartbeats,
    /// Heartbeats do not replace service discovery, unless they go to a registry.
    NoHeartbeatsOrRegistry,
    /// The list of servers is not static.
    Discovery,
    /// A server can become new to a load balancer during a run.
    NewServers,
    /// A server can become available during a run, and the policy can ramp it up.
    RampedServers,

    /// Health checks or outlier detection judge the servers.
    HealthVerdicts,
    /// Health checks, outlier detection or heartbeats can mark a server as down.
    UnhealthyServers,
    /// A request can find no eligible server.
    IneligibleServers,
    /// A request can be bound to a server that is full.
    BoundRequests,

    /// Health checks are periodic, and do not only follow a broken connection.
    PeriodicChecks,
    /// Like `PeriodicChecks`, or the interval limits the time that a check may take.
    CheckInterval,
    /// Like `PeriodicChecks`, or outlier detection adds to the failed checks of a server.
    CountedChecks,
    /// The checks of each server follow a timer of their own.
    TimerPerServer,
    /// A server can be between up and down, or outlier detection can hasten its next check.
    FastChecks,
    /// Health checks are requests, which can get an error.
    RequestChecks,

    /// Outlier detection ejects servers itself, or there are health checks for its `action` to change.
    EjectionsOrChecks,
    /// There are ejections that end after some time, and not only by passed health checks.
    TimedEjections,
    /// Repeated ejections last longer.
    GrowingEjections,
    /// The longest ejection is longer than the first.
    RoomToGrow,
    /// Sweeps evaluate success rates, end ejections or forget earlier ejections.
    Sweeps,
    /// `max_ejected` protects some of the servers.
    EjectionLimit,
    /// A limit on the failures of one server is set.
    FailureLimit,
    /// `consecutive_failures` does not already react to the first gateway failure.
    ToleratedGatewayFailure,

    /// Load balancers retry.
    Retries,
    /// Clients retry.
    ClientRetries,
    /// A request can get several attempts, from retries or hedges.
    RepeatedAttempts,
    /// Servers can process a request twice, or a retry depends on whether the request is idempotent.
    UnsafeRepeats,
    /// Some requests are not idempotent.
    NonIdempotentRequests,
    /// Clients time out.
    ClientTimeout,
    /// Clients or load balancers time out.
    AnyTimeout,
    /// An attempt can time out before the client ends its request.
    TimeForAttempt,
    /// The connections of a load balancer are limited.
    ConnectionLimit,
    /// Clients have no long-lived connections, which would replace the pool of idle connections.
    PooledConnections,
}
