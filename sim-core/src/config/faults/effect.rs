//! What each kind of fault does. Validation, events and the choice of the request loop derive from
//! [`FaultKind::effect`].

use super::fault_schedule::CrashMode;
use super::{Channel, FaultKind, PauseTargets, Slowdown, Targets};
use crate::util::time::Nanos;

/// What a kind of fault does.
pub(super) struct Effect<'a> {
    /// What it changes, and on which targets. Two faults must not change the same aspect of a target
    /// at the same time, because the end of one would also end the other.
    pub(super) changes: Option<(Aspect, &'a Targets)>,
    pub(super) impact: Impact,
    pub(super) length: Length,
}

/// The part of a target's state that a fault changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Aspect {
    Liveness,
    Speed,
    Pause,
    Cache,
    Responses,
    BadRequests,
    Concurrency,
    /// Whether the server is serving, draining or stopped.
    Lifecycle,
    ReportedLoad,
    ReportValidity,
    /// Whether a load balancer is running.
    Node,
}

/// How a fault appears to the load balancers and their requests.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Impact {
    /// The servers stay in service.
    None,
    /// Machines join.
    Adds,
    /// Servers go out of service, but their requests get a response.
    Withdraws,
    /// Servers go out of service and return, one batch after another.
    Restarts,
    /// Servers stop, and lose their requests.
    Stops(CrashMode),
    /// Requests take longer.
    Slows(Slowdown),
    /// Machines hold their requests, and look failed.
    Pauses,
    /// Servers keep serving, but can look failed.
    Silences,
    /// Links hold some requests and responses back, so that servers can look failed.
    Delays,
    /// Links drop all requests.
    Partitions,
}

/// How long a fault lasts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Length {
    /// As long as `for` states, or until the end of the run.
    Stated,
    /// Like `Stated`, and it repeats during that time.
    Repeated,
    /// This many nanoseconds: 0 for an instant, and `Nanos::MAX` if nothing ends it. The fault
    /// refuses `for`, with this hint.
    Fixed(Nanos, &'static str),
}

impl FaultKind {
    /// Returns what the fault does. There is no wildcard arm, so a new kind must state all of it.
    #[rustfmt::skip]
    pub(super) const fn effect(&self) -> Effect<'_> {
        use Length::{Fixed, Repeated, Stated};
        static ALL_SERVERS: Targets = Targets::Percent(100.0);
        let (changes, impact, length) = match self {
            Self::Crash { servers, mode } => (Some((Aspect::Liveness, servers)), Impact::Stops(*mode), Stated),
            Self::Flap { servers, mode, .. } => (Some((Aspect::Liveness, servers)), Impact::Stops(*mode), Repeated),
            Self::Slow { servers, slowdown } => (Some((Aspect::Speed, servers)), Impact::Slows(*slowdown), Stated),
            Self::FailFast { servers, .. } => (Some((Aspect::Responses, servers)), Impact::Withdraws, Stated),
            Self::Pause { targets: PauseTargets::Servers(servers) } => (Some((Aspect::Pause, servers)), Impact::Pauses, Stated),
            Self::Pause { targets: PauseTargets::Nodes(nodes) } => (Some((Aspect::Node, nodes)), Impact::Pauses, Stated),
            Self::FlushCache { servers } => (Some((Aspect::Cache, servers)), Impact::None,
                Fixed(0, "requests fill the cache again")),
            Self::BadRequests { every_ns: Some(_), .. } => (Some((Aspect::BadRequests, &ALL_SERVERS)), Impact::None, Repeated),
            Self::BadRequests { every_ns: None, .. } => (Some((Aspect::BadRequests, &ALL_SERVERS)), Impact::None,
                Fixed(0, "all requests are sent immediately, unless `every` repeats them")),
            Self::Concurrency { servers, .. } => (Some((Aspect::Concurrency, servers)), Impact::None, Stated),
            Self::Add { .. } => (None, Impact::Adds, Fixed(0, "to remove the servers later, add a `remove` fault")),
            Self::Drain { servers } => (Some((Aspect::Lifecycle, servers)), Impact::Withdraws, Stated),
            Self::Remove { servers, .. } => (Some((Aspect::Lifecycle, servers)), Impact::Withdraws,
                Fixed(Nanos::MAX, "to take servers out temporarily, use `drain`")),
            Self::Restart { servers, .. } => (Some((Aspect::Lifecycle, servers)), Impact::Restarts,
                Fixed(Nanos::MAX, "the fault ends when the last server has restarted")),
            Self::Lie { servers, .. } => (Some((Aspect::ReportedLoad, servers)), Impact::None, Stated),
            Self::Inconsistent { servers, .. } => (Some((Aspect::ReportValidity, servers)), Impact::Silences, Stated),
            Self::NodeCrash { nodes } | Self::NodeLeave { nodes } => (Some((Aspect::Node, nodes)), Impact::None, Stated),
            Self::NodeJoin { nodes } => (Some((Aspect::Node, nodes)), Impact::Adds,
                Fixed(0, "to remove the load balancer later, add a `balancer_leave` fault")),
            Self::RegistryCrash {} | Self::Spike { .. } => (None, Impact::None, Stated),
            Self::Reconnect { .. } => (None, Impact::None, Fixed(0, "`within` sets how long clients take to reconnect")),
            Self::Network { network } if network.is_partition() => (None, Impact::Partitions, Stated),
            Self::Network { network } if network.affects(Channel::Requests) => (None, Impact::Delays, Stated),
            Self::Network { .. } => (None, Impact::Silences, Stated),
        };
        Effect { changes, impact, length }
    }
}
