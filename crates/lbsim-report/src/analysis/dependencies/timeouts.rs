//! Finds callers that time out while a dependency is still within its timeouts and retries.

use serde::Serialize;
use sim_core::config::{AttemptConfig, Edge, Scenario};
use sim_core::model::failure::FailureKind;
use sim_core::util::format::unique;
use sim_core::util::time::Nanos;

use super::max_retries;

/// An outer timeout is shorter than an inner one with its retries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TimeoutInversion {
    /// Name of the outer service.
    pub outer: String,
    /// How long its load balancers wait for one attempt.
    pub outer_ns: Nanos,
    /// Name of a dependency that it calls, directly or through services without a timeout.
    pub inner: String,
    /// How long a call to the dependency lasts if none of its servers responds.
    pub inner_ns: Nanos,
    /// The attempts that such a call makes.
    pub inner_attempts: u32,
}

impl TimeoutInversion {
    /// Lists the inversions in `front`, whose edges are `edges`. The front tier counts with the
    /// shortest timeout of its policies.
    pub(super) fn all(front: &Scenario, edges: &[Edge]) -> Vec<Self> {
        let mut inversions = Vec::new();
        // For each service, the nearest services with a timeout on the paths that lead to it,
        // including itself.
        let mut waiting: Vec<Vec<(usize, Nanos)>> = Vec::new();
        for service in 0..front.service_count() {
            let scenario = front.service(service);
            let incoming = edges.iter().filter(|edge| edge.callee == service);
            let outer = unique(incoming.flat_map(|edge| waiting[edge.caller].iter().copied()));
            if let Some((inner_ns, inner_attempts)) = longest_call(scenario) {
                let shorter = outer.iter().filter(|(_, outer_ns)| *outer_ns < inner_ns);
                inversions.extend(shorter.map(|&(outer, outer_ns)| Self {
                    outer: front.service_name(outer).to_owned(),
                    outer_ns,
                    inner: front.service_name(service).to_owned(),
                    inner_ns,
                    inner_attempts,
                }));
            }
            let timeouts_ns = (0..scenario.policies.len())
                .filter_map(|policy| Self::attempt_wait_ns(&scenario.balancer(policy).attempts));
            waiting.push(timeouts_ns.min().map_or(outer, |ns| vec![(service, ns)]));
        }
        inversions
    }

    /// Returns how long a load balancer waits for one attempt at most, or `None` without a timeout.
    pub(crate) fn attempt_wait_ns(attempts: &AttemptConfig) -> Option<Nanos> {
        let attempt_ns = attempts.retries.attempt_timeout_ns;
        attempt_ns.into_iter().chain(attempts.deadline_ns()).min()
    }
}

/// Returns the duration and the attempts of a call to a dependency whose servers never respond,
/// with the longest backoff. Returns `None` if the call never ends.
fn longest_call(scenario: &Scenario) -> Option<(Nanos, u32)> {
    let config = scenario.balancer(0).attempts;
    let (retries, deadline_ns) = (&config.retries, config.deadline_ns());
    let Some(attempt_ns) = retries.attempt_timeout_ns else {
        return Some((deadline_ns?, 1));
    };
    let deadline_ns = deadline_ns.unwrap_or(Nanos::MAX);
    let last_start_ns = retries.deadline_ns.unwrap_or(Nanos::MAX).min(deadline_ns);
    let mut backoff_ns = retries.backoff.map_or(0, |backoff| backoff.base_ns);
    let (mut end_ns, mut attempts) = (attempt_ns, 1);
    while attempts <= max_retries(scenario, 0, Some(FailureKind::TimedOut))
        && end_ns < last_start_ns
    {
        end_ns = end_ns.saturating_add(backoff_ns).saturating_add(attempt_ns);
        attempts += 1;
        backoff_ns = retries.backoff.map_or(0, |backoff| {
            ((backoff_ns as f64 * backoff.growth) as Nanos).min(backoff.max_ns)
        });
    }
    Some((end_ns.min(deadline_ns), attempts))
}
