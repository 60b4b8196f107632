//! Predicts the load on each service from the scenario alone, and finds settings of different
//! services that conflict. Nothing is simulated.
//!
//! Services are numbered as in [`Scenario::service`].

mod pools;
mod timeouts;

use serde::Serialize;
use sim_core::config::fault_schedule::CrashMode;
use sim_core::config::{Avoid, CallsConfig, Edge, Fault, FaultKind, Scenario, ServerGroup};
use sim_core::model::failure::FailureKind;
use sim_core::util::format::unique;

pub use self::pools::PoolOversubscription;
pub use self::timeouts::TimeoutInversion;

/// The concurrency of a server group that sets nothing but `calls`.
const PROXY_CONCURRENCY: u32 = 10_000;
/// Two capacities count as equal if their ratio is below this, which allows for rounding errors.
const SAME_CAPACITY_RATIO: f64 = 1.0 + 1e-9;

/// The expected load on a service.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceLoad {
    /// Requests per client request, with warm caches and without retries.
    pub visits: f64,
    /// Requests per client request if every cache lookup misses.
    pub cold_visits: f64,
    /// Highest request rate that the servers and their pools can sustain, if the services that
    /// they call have no limit.
    pub capacity_per_s: f64,
    /// Factor by which retries multiply the requests if this service only returns errors.
    pub max_amplification: f64,
}

impl ServiceLoad {
    /// Lists the load on each service of `front`, under the first policy.
    pub fn all(front: &Scenario) -> Vec<Self> {
        let edges = front.edges();
        let visits = front.visit_ratios().into_iter();
        let load = |(service, (visits, cold_visits)): (usize, (f64, f64))| {
            let scenario = front.service(service);
            let group_per_s = |group: &ServerGroup| {
                f64::from(group.count) * scenario.server_capacity(group).per_s()
            };
            let attempts = attempts_while_failing(front, &edges, service);
            Self {
                visits,
                cold_visits,
                capacity_per_s: primary_groups(scenario).map(group_per_s).sum(),
                max_amplification: if visits > 0.0 { attempts / visits } else { 1.0 },
            }
        };
        let visits = visits.zip(front.cold_visit_ratios());
        visits.enumerate().map(load).collect()
    }
}

/// Returns the server groups that get traffic while all servers are healthy.
fn primary_groups(scenario: &Scenario) -> impl Iterator<Item = &ServerGroup> {
    let priority = scenario.servers.iter().map(|group| group.priority).min();
    scenario
        .servers
        .iter()
        .filter(move |group| Some(group.priority) == priority)
}

/// Returns the attempts per client request at the service `failing`, if it only returns errors.
fn attempts_while_failing(front: &Scenario, edges: &[Edge], failing: usize) -> f64 {
    // Only services that see the errors retry, and an optional call hides them.
    let mut fails = vec![false; front.service_count()];
    fails[failing] = true;
    for edge in edges.iter().rev() {
        fails[edge.caller] |= fails[edge.callee] && edge.is_required();
    }
    let mut attempts = Vec::new();
    for (service, fails) in fails.into_iter().enumerate().take(failing + 1) {
        let incoming = edges.iter().filter(|edge| edge.callee == service);
        let calls = incoming.map(|edge| edge.calls_per_request * attempts[edge.caller]);
        let requests = calls.reduce(|a: f64, b| a + b).unwrap_or(1.0);
        let factor = fails.then(|| max_attempts(front.service(service)));
        attempts.push(requests * factor.unwrap_or(1.0));
    }
    attempts[failing]
}

/// Returns the attempts per request that a service gets if every attempt returns an error.
fn max_attempts(scenario: &Scenario) -> f64 {
    let budget_ppm = scenario.balancer(0).attempts.retries.budget_ppm;
    let budget = budget_ppm.map_or(f64::INFINITY, |ppm| f64::from(ppm) / 1e6);
    1.0 + f64::from(max_retries(scenario, 0, Some(FailureKind::Failed))).min(budget)
}

/// Returns how often a policy can retry a request whose attempts all end with `failure`. With
/// `None`, they end with a failure that the policy retries.
pub fn max_retries(scenario: &Scenario, policy: usize, failure: Option<FailureKind>) -> u32 {
    let retries = scenario.balancer(policy).attempts.retries;
    let is_retried = failure.map_or(!retries.on.is_empty(), |kind| retries.on.contains(&kind));
    match retries.avoid {
        _ if !is_retried => 0,
        Avoid::Tried => retries.max.min(scenario.server_count() - 1),
        _ => retries.max,
    }
}

/// Returns whether the servers of a service only forward requests.
pub fn is_proxy(scenario: &Scenario) -> bool {
    scenario.servers.iter().all(|group| {
        let calls = &group.behavior.calls;
        let forwards = !calls.is_empty() && calls.iter().all(|calls| calls.passes_errors);
        forwards && group.behavior.cache.is_none()
    })
}

/// Returns whether a service is a proxy with practically no limit. Its capacity and utilization
/// then say nothing about the system.
pub fn is_unlimited_proxy(scenario: &Scenario) -> bool {
    let mut groups = scenario.servers.iter();
    is_proxy(scenario) && groups.all(|group| group.concurrency >= PROXY_CONCURRENCY)
}

/// Returns the kind of a fault as `--fault` names it: a crash in the mode `hang` is `hang`.
pub fn fault_name(fault: &Fault) -> &'static str {
    match fault.kind {
        FaultKind::Crash {
            mode: CrashMode::Hang,
            ..
        } => "hang",
        FaultKind::Crash {
            mode: CrashMode::Unreachable,
            ..
        } => "unreachable",
        _ => fault.kind.name(),
    }
}

/// What limits the capacity of a system with dependencies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CapacityLimit {
    /// Name of the service that saturates first.
    pub service: String,
    /// The dependency whose connection pools in that service are the limit, if not its servers.
    pub pool_to: Option<String>,
}

impl CapacityLimit {
    /// Returns the limit of `front`, or `None` if it has no dependencies.
    pub fn find(front: &Scenario) -> Option<Self> {
        front.dependencies.first()?;
        let loads = ServiceLoad::all(front).into_iter();
        let utilizations = loads.map(|load| load.visits / load.capacity_per_s);
        let (service, _) = utilizations
            .enumerate()
            .max_by(|(_, a), (_, b)| a.total_cmp(b))?;
        let scenario = front.service(service);
        let mut pools = primary_groups(scenario).map(|group| limiting_pool(scenario, group));
        let first = pools.next()?;
        let pool_to = first.filter(|_| pools.all(|pool| pool == first));
        Some(Self {
            service: front.service_name(service).to_owned(),
            pool_to: pool_to.map(str::to_owned),
        })
    }
}

/// Returns the dependency whose pool limits the servers of `group`, if a pool does.
fn limiting_pool<'g>(scenario: &Scenario, group: &'g ServerGroup) -> Option<&'g str> {
    let capacity_per_s = scenario.server_capacity(group).per_s();
    let is_limiting = |calls: &&CallsConfig| {
        let pool_per_s = calls.pool_per_s();
        pool_per_s.is_some_and(|per_s| per_s / capacity_per_s < SAME_CAPACITY_RATIO)
    };
    Some(&group.behavior.calls.iter().find(is_limiting)?.to)
}

/// A setting of the calls between services that is valid, but probably a mistake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum CallWarning {
    /// An outer timeout is shorter than an inner one with its retries.
    TimeoutInversion(TimeoutInversion),
    /// The pools can open more connections than a dependency accepts.
    PoolOversubscription(PoolOversubscription),
    /// Servers have a cache, but make all their calls on a hit too.
    CallsOnCacheHit {
        /// Name of the service.
        service: String,
        /// Full path of the group's first entry of `calls`.
        key: String,
    },
    /// An optional call has no timeout, so a dependency that hangs still blocks the request.
    OptionalCallWithoutTimeout {
        /// Name of the dependency.
        dependency: String,
    },
    /// A request starts more parallel calls than its pool allows, and the pool rejects the rest.
    PoolSmallerThanFanOut {
        /// Full path of the entry of `calls`.
        key: String,
        /// Number of calls that one request can start at once.
        calls: u32,
    },
}

impl CallWarning {
    /// Lists the warnings for `front`, under all its policies.
    pub fn all(front: &Scenario) -> Vec<Self> {
        let edges = front.edges();
        let timeouts = TimeoutInversion::all(front, &edges).into_iter();
        let pools = (1..front.service_count())
            .filter_map(|service| PoolOversubscription::check(front, &edges, service));
        timeouts
            .map(Self::TimeoutInversion)
            .chain(pools.map(Self::PoolOversubscription))
            .chain(check_caches(front, &edges))
            .chain(check_optional_calls(front, &edges))
            .chain(check_fan_outs(&edges))
            .collect()
    }
}

/// Returns one warning for each entry whose pool rejects calls even on an idle server.
fn check_fan_outs(edges: &[Edge]) -> impl Iterator<Item = CallWarning> {
    let entries = edges.iter().flat_map(|edge| &edge.entries);
    let entries = entries.filter(|entry| entry.config.exceeds_pool());
    entries.map(|entry| CallWarning::PoolSmallerThanFanOut {
        key: entry.key.clone(),
        calls: entry.config.each.ceil() as u32,
    })
}

/// Returns whether clients reach a service only through optional calls, so that its errors fail no
/// request.
pub fn is_optional(front: &Scenario, service: usize) -> bool {
    let mut is_required = vec![false; front.service_count()];
    is_required[0] = true;
    for edge in front.edges() {
        is_required[edge.callee] |= is_required[edge.caller] && edge.is_required();
    }
    !is_required[service]
}

/// Returns one warning for each service with a cache that saves no call.
fn check_caches(front: &Scenario, edges: &[Edge]) -> impl Iterator<Item = CallWarning> {
    (0..front.service_count()).filter_map(|service| {
        let outgoing = edges.iter().filter(|edge| edge.caller == service);
        let entry = outgoing.flat_map(|edge| &edge.entries).find(|entry| {
            let group = entry
                .group
                .map(|group| &front.service(service).servers[group]);
            group.is_some_and(|ServerGroup { behavior, .. }| {
                behavior.cache.is_some() && !behavior.calls_on_miss()
            })
        })?;
        Some(CallWarning::CallsOnCacheHit {
            service: front.service_name(service).to_owned(),
            key: entry.key.clone(),
        })
    })
}

/// Returns one warning for each dependency without a timeout that gets an optional call.
fn check_optional_calls(front: &Scenario, edges: &[Edge]) -> impl Iterator<Item = CallWarning> {
    let is_optional = |edge: &&Edge| edge.entries.iter().any(|entry| entry.config.optional);
    let callees = unique(edges.iter().filter(is_optional).map(|edge| edge.callee));
    callees.into_iter().filter_map(|service| {
        let attempts = front.service(service).balancer(0).attempts;
        let has_timeout = TimeoutInversion::attempt_wait_ns(&attempts).is_some();
        (!has_timeout).then(|| CallWarning::OptionalCallWithoutTimeout {
            dependency: front.service_name(service).to_owned(),
        })
    })
}

#[cfg(test)]
mod tests;
