//! Finds the tier of a multi-tier system in which requests fail, and the reason.
//!
//! Tiers are numbered as in [`Model::service`](sim_core::config::Model::service). Tier 0
//! receives the clients' requests.

mod graph;
mod rules;

use std::iter::once;

use lbsim_runner::results::Point;
use serde::Serialize;
use sim_core::metrics::MetricId;
use sim_core::util::time::Nanos;

pub use self::graph::Calls;
use self::rules::Failure;
use super::{Cause, Diagnosis, Evidence, Remedy};
use crate::analysis::dependencies::{PoolOversubscription, TimeoutInversion};

/// The results of one tier under one policy.
pub struct Tier {
    /// Name of the service.
    pub name: String,
    /// The tier's own scenario and metrics.
    pub point: Point,
    /// Attempts that the tier's servers receive per client request.
    pub attempts_per_request: f64,
}

impl Tier {
    /// Lists the tiers of `point` from the front. The list is empty if there are no dependencies.
    pub fn all(point: &Point) -> Vec<Self> {
        if point.scenario.dependencies.is_empty() {
            return Vec::new();
        }
        let client_requests = point.mean(MetricId::Arrived).unwrap_or(0.0).max(1.0);
        let tier = |(service, tier): (usize, Point)| {
            let mean = |id: MetricId| tier.mean(id).unwrap_or(0.0);
            let attempts = mean(MetricId::Arrived) * mean(MetricId::Amplification);
            Self {
                name: point.scenario.service_name(service).to_owned(),
                point: tier,
                attempts_per_request: attempts / client_requests,
            }
        };
        let points = once(point.clone()).chain(point.dependencies());
        points.enumerate().map(tier).collect()
    }

    /// Returns the mean of a metric, or 0 if it is unknown.
    fn mean(&self, id: MetricId) -> f64 {
        self.point.mean(id).unwrap_or(0.0)
    }

    /// Returns whether the metrics `outcomes` together count more than half of the failed requests.
    fn mostly_fails_with(&self, outcomes: &[MetricId]) -> bool {
        let error_rate = 1.0 - self.mean(MetricId::SuccessRate);
        let count: f64 = outcomes.iter().map(|outcome| self.mean(*outcome)).sum();
        count > 0.5 * error_rate * self.mean(MetricId::Arrived)
    }

    /// Returns how long the tier's load balancers wait for a server's response.
    fn timeout_ns(&self) -> Option<Nanos> {
        let balancer = self.point.scenario.balancer(self.point.policy_index);
        TimeoutInversion::attempt_wait_ns(&balancer.attempts)
    }
}

/// Where and why a multi-tier system fails.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TierDiagnosis {
    /// Name of the tier in which the failures originate.
    pub tier: String,
    /// What goes wrong there.
    pub problem: TierProblem,
    /// The counters and settings of that tier, or of the calls to it, on which the problem rests.
    pub evidence: Vec<Evidence>,
    /// The changes that may help. None of them is configured already.
    pub remedies: Vec<Remedy>,
}

/// Why requests fail in a tier.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TierProblem {
    /// The servers' connection pools are exhausted, and further calls fail immediately.
    PoolExhausted {
        /// Name of the dependency that is called.
        dependency: String,
        /// Concurrent calls that each server may make.
        limit: u32,
    },
    /// The tier is saturated by the retries of one caller, and another caller suffers.
    SharedDependency {
        /// Name of the caller whose calls are retried.
        retrying: String,
        /// Share of the tier's load that those retries make up.
        retry_share: f64,
        /// Name of the other caller.
        starved: String,
    },
    /// A cache misses far more often than it does when it is warm, which overloads the tier or
    /// the pool for it.
    ColdCache {
        /// Name of the service that has the cache.
        cache: String,
        /// Its calls per request, relative to those with a warm cache. `None` if a warm cache
        /// makes no calls.
        factor: Option<f64>,
        /// Whether the calls spend most of their time waiting for the caller's pool.
        fills_pool: bool,
    },
    /// Each calling server has its own load balancer, and some of those are down.
    LostSidecar {
        /// Name of the calling tier.
        caller: String,
    },
    /// Retries in this tier and in its callers multiply its load.
    RetryStorm {
        /// The tier's load relative to its load without retries.
        amplification: f64,
        /// Names of the tiers that retry, from this tier toward the front. Never empty.
        retrying_tiers: Vec<String>,
    },
    /// The tier times out before a dependency can complete its own retry.
    TimeoutInversion {
        /// The tier's timeout.
        timeout_ns: Nanos,
        /// Name of the dependency, whose timeout is at least as long.
        dependency: String,
    },
    /// The tier's timeout is no longer than the p99 latency of a dependency.
    SlowDependency {
        /// The tier's timeout.
        timeout_ns: Nanos,
        /// Name of the dependency.
        dependency: String,
        /// The p99 latency of the calls to it.
        p99_ns: f64,
        /// The service further back in which most of the delay arises, if there is one.
        origin: Option<String>,
    },
    /// The servers are full of requests that wait for a dependency.
    BlockedOnDependency {
        /// Name of the dependency.
        dependency: String,
        /// Mean time that a call to it takes.
        wait_ns: f64,
        /// Whether the calls are optional and have no timeout.
        is_optional_without_timeout: bool,
        /// The service further back in which most of the delay arises, if there is one.
        origin: Option<String>,
    },
    /// The callers' pools open more connections than the tier accepts.
    PoolOversubscribed(PoolOversubscription),
    /// The problem lies within the tier.
    Local(Cause),
}

impl TierDiagnosis {
    /// Diagnoses a multi-tier system. Returns `None` if there is only one tier, if clients notice
    /// no failures, or if no reason is found.
    pub fn for_point(point: &Point) -> Option<Self> {
        point.scenario.dependencies.first()?;
        let calls = Calls::all(point);
        Failure::locate(point, &calls)?.diagnose()
    }
}

/// Returns the number of the tier in which the clients' errors originate, or `None` if clients
/// notice none. The errors of an optional call do not reach them.
pub(super) fn failing_tier(point: &Point) -> Option<usize> {
    let calls = Calls::all(point);
    let path = graph::failure_path(point, &calls)?;
    Some(path.last().map_or(0, |calls| calls.edge.callee))
}

#[cfg(test)]
mod tests;
