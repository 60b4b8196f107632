//! Repeats a simulation on a real load balancer. This is the implementation of `lbsim-drill verify`.
//!
//! The proxy runs on the loopback interface with a rewritten copy of the user's configuration.
//! Emulated clients send the simulation's requests at the same times. Emulated servers take the
//! same service times and suffer the same faults. Only Linux is supported.

#![cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, reason = "experiments run on Linux only")
)]

mod config_rewrite;
#[cfg(target_os = "linux")]
mod liveness;
#[cfg(target_os = "linux")]
mod mock_backend;
#[cfg(target_os = "linux")]
mod poller;
pub mod process;
#[cfg(target_os = "linux")]
mod proxy_process;
#[cfg(not(target_os = "linux"))]
mod proxy_process {
    //! Stubs for other systems, which cannot give each server its own loopback address or make it
    //! unreachable.
    use std::path::Path;

    /// Always fails, because experiments run on Linux only.
    pub fn version(_: &crate::ProxyKind, _: Option<&Path>) -> Result<String, sim_core::UserError> {
        Err("`lbsim-drill verify` runs on Linux only".into())
    }

    /// Always panics. Callers must check [`version`] first.
    pub fn run(_: &crate::Experiment<'_>) -> Result<Vec<crate::TrialResult>, crate::RunError> {
        unreachable!("`version` fails on this system")
    }
}
#[cfg(target_os = "linux")]
mod testbed;
mod validity;

pub use config_rewrite::{
    Omission, ProxyKind, RewriteTarget, RewrittenConfig, SourceConfig, system,
};
pub use proxy_process::{run, version};
pub use validity::{Void, check_baseline, check_timing};

use std::path::Path;
use std::sync::atomic::AtomicBool;

use sim_core::UserError;
use sim_core::config::fault_schedule::{Planned, ServerChange};
use sim_core::config::params::RunParams;
use sim_core::config::{Arrivals, FaultKind, Model, ServerBehavior, ZoneRule};
use sim_core::engine::requests::{self, Request};
use sim_core::model::arrivals::TraceRecord;
use sim_core::model::result::{Counts, Outcome};
use sim_core::util::time::{MILLISECOND, Nanos};

/// A proxy to start, with its configuration.
#[derive(Clone, Copy)]
pub struct Proxy<'a> {
    /// The kind of proxy.
    pub system: &'a ProxyKind,
    /// The executable to use instead of the installed one.
    pub path: Option<&'a Path>,
    /// The user's configuration.
    pub file: SourceConfig<'a>,
}

/// A set of trials that run concurrently, each with its own proxy processes.
pub struct Experiment<'a> {
    /// The trials to run.
    pub trials: Vec<Trial<'a>>,
    /// Set this to cancel the experiment.
    pub stop: &'a AtomicBool,
    /// Receives the completed fraction, from 0 to 1.
    pub on_progress: &'a (dyn Fn(f64) + Sync),
}

/// The reason why an experiment has no results.
#[derive(Debug)]
pub enum RunError {
    /// The configuration cannot be copied, or the proxy does not start with the copy.
    Config(UserError),
    /// The machine lacks a resource, such as sockets or disk space.
    System(std::io::Error),
    /// The measurement broke.
    Void(Void),
}

impl From<std::io::Error> for RunError {
    fn from(error: std::io::Error) -> Self {
        Self::System(error)
    }
}

/// One simulation run, prepared for replay against a real proxy.
pub struct Trial<'a> {
    params: RunParams,
    requests: Vec<Request>,
    /// The proxy under test, or each proxy of a chain.
    proxies: Vec<Proxy<'a>>,
    /// How the servers write their responses.
    pub style: ResponseStyle,
}

/// Details of HTTP responses that the simulation does not have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ResponseStyle {
    /// A response is sent whole when its request has been served.
    #[default]
    Whole,
    /// The head is sent at once, and the body when the request has been served.
    Streamed,
    /// Like `Whole`, but the status 404 takes the place of 500.
    NotFound,
}

/// What happened to the requests in the measurement window. The requests of a `bad_requests` fault
/// count only in [`Self::served`].
#[derive(Clone, Debug, Default)]
pub struct TrialResult {
    /// The number of requests, in total and by outcome.
    pub counts: Counts,
    /// The number of attempts that reached a server.
    pub served: u64,
    /// The number of non-idempotent requests that servers may have processed more than once. As in
    /// the simulation, every attempt that a server received counts, unless the server was full.
    pub duplicates: u64,
    /// The times until a response or a timeout, in ascending order.
    pub latencies_ns: Vec<Nanos>,
    /// The lines that the proxies printed, each with its time since the start of the trial.
    pub log: Vec<(Nanos, String)>,
    /// How much later than planned each request was sent, in ascending order.
    send_lags_ns: Vec<Nanos>,
    /// The worst values among the proxies.
    stalls: Stalls,
    /// The ends of the requests, including those outside the measurement window.
    endings: Vec<Ending>,
}

/// How long a proxy took to respond to probes, which it rejects without any work.
#[derive(Clone, Copy, Debug, Default)]
struct Stalls {
    /// The total time for which it did not respond.
    total_ns: Nanos,
    /// The median duration of a probe.
    median_probe_ns: Nanos,
}

/// When and how a request ended.
#[derive(Clone, Copy, Debug)]
struct Ending {
    at_ns: Nanos,
    is_success: bool,
}

impl TrialResult {
    /// Returns the fraction of requests that did not succeed.
    pub fn error_rate(&self) -> f64 {
        1.0 - self.counts.count(Outcome::Ok) as f64 / self.counts.arrived.max(1) as f64
    }

    /// Returns the p99 latency.
    pub fn p99_ms(&self) -> f64 {
        p99_ns(&self.latencies_ns) as f64 / MILLISECOND as f64
    }

    /// Returns the p99 of how late requests were sent. A high value means that the machine was too
    /// busy for a reliable result.
    pub fn send_lag_p99_ms(&self) -> f64 {
        p99_ns(&self.send_lags_ns) as f64 / MILLISECOND as f64
    }
}

/// Returns the p99 of a sorted list, or 0 if it is empty.
fn p99_ns(sorted: &[Nanos]) -> Nanos {
    sorted.get(sorted.len() * 99 / 100).copied().unwrap_or(0)
}

/// Checks that the emulated servers and clients can reproduce `scenario`.
///
/// # Errors
///
/// Returns the first feature of the scenario that is not supported.
pub fn check_supported(scenario: &Model) -> Result<(), &'static str> {
    let params = RunParams::new(&scenario.resolved_for(0), 0, 0);
    let changes_membership = |planned: &Planned<ServerChange>| {
        matches!(
            planned.change,
            ServerChange::Close | ServerChange::Join | ServerChange::Leave
        )
    };
    let causes_client_errors =
        |kind: &FaultKind| matches!(kind, FaultKind::BadRequests { .. }) && !kind.sends_requests();
    let reasons = [
        (
            !scenario.dependencies.is_empty(),
            "emulated servers cannot call dependencies",
        ),
        (
            !(scenario.servers.iter()).all(|group| has_only_cores(&group.behavior)),
            "emulated servers support only a concurrency limit, cores and a queue",
        ),
        (
            scenario.workload.closed_loop.is_some(),
            "closed-loop clients are not emulated",
        ),
        (
            matches!(scenario.workload.arrivals, Arrivals::Trace(_)),
            "emulated clients cannot replay a log; import with --rate instead",
        ),
        (
            scenario.nodes_compute_service_time(),
            "emulated servers support neither request classes nor handshake costs",
        ),
        (
            scenario.resolved_for(0).zones != ZoneRule::All,
            "zone-aware routing is not emulated",
        ),
        (
            scenario
                .faults
                .iter()
                .any(|fault| causes_client_errors(&fault.kind)),
            "emulated servers do not return client errors",
        ),
        (
            !params.plan.nodes.is_empty(),
            "failover between load balancers is not emulated",
        ),
        (
            !params.plan.node_pauses.is_empty(),
            "pauses of load balancers are not emulated",
        ),
        (
            params.plan.servers.iter().any(changes_membership),
            "service discovery (adding and removing servers) is not emulated",
        ),
    ];
    reasons
        .into_iter()
        .find(|(applies, _)| *applies)
        .map_or(Ok(()), |(_, reason)| Err(reason))
}

impl<'a> Trial<'a> {
    /// Creates a trial with the requests of one replication of the scenario's first policy.
    ///
    /// The records of `trace` are dealt to the load balancers in turn. `proxies` has the proxy
    /// under test, or each proxy of a chain.
    pub fn new(
        scenario: &Model,
        replication: u32,
        trace: &[TraceRecord],
        proxies: Vec<Proxy<'a>>,
    ) -> Self {
        let scenario = scenario.resolved_for(0);
        let params = RunParams::new(&scenario, 0, replication);
        Self {
            requests: requests::generate(&scenario, &params, trace),
            params,
            proxies,
            style: ResponseStyle::default(),
        }
    }
}

/// Returns whether `cores` and `cpu_time` are the only settings of `behavior`.
fn has_only_cores(behavior: &ServerBehavior) -> bool {
    let without_cores = ServerBehavior {
        cores: None,
        cpu_time_ns: None,
        ..behavior.clone()
    };
    without_cores == ServerBehavior::default()
}
