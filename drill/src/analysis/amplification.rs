//! Measures how much retries and hedges multiply the load on the servers during a fault.

use lbsim_runner::results::Point;
use sim_core::config::Model;
use sim_core::model::result::{Outcome, RunResult};
use sim_core::util::time::{Nanos, SECOND};

use super::timeline::disturbed_span;

/// The requests of this period count in any case. A proxy that marks all servers down after a few
/// requests has not multiplied the load, however often it has retried those.
const MIN_COUNTED_NS: Nanos = 5 * SECOND;

/// Returns the attempts that reach running servers for each request that arrives during the fault.
/// Requests that find no eligible server are left out, so that the quiet rest of a long outage does
/// not hide the retries at its start.
///
/// If the fault is in a dependency, the higher value of that tier and the front tier counts. The
/// value of a dependency is relative to its calls per request with empty caches, because a cache miss
/// is no retry.
pub fn attempts_per_request(point: &Point) -> f64 {
    let front = &*point.scenario;
    let (span, interval_ns) = (disturbed_span(front), front.engine.sample_interval_ns);
    let indices = span.start.div_ceil(interval_ns) as usize..(span.end / interval_ns) as usize;
    let bins = point
        .details()
        .flat_map(|run| run.series.get(indices.clone()).unwrap_or_default());
    let during_fault: u64 = bins.map(|bin| bin.counts.arrived).sum();
    if during_fault == 0 {
        return 1.0;
    }
    let min_share = (MIN_COUNTED_NS as f64 / (span.end - span.start) as f64).min(1.0);
    let in_tier = |tier: &Model, dependency: Option<usize>, calls_per_request: f64| {
        let (mut extra_attempts, mut requests) = (0.0, calls_per_request * during_fault as f64);
        let mut rejected = 0.0;
        for run in point.details() {
            let tier_run = dependency.map_or(run, |index| &run.dependencies[index]);
            let bad_requests = tier.bad_request_count(run.end_ns) as f64;
            // Servers count over the whole run, but the fault causes nearly all extra attempts.
            let first_attempts = calls_per_request * run.total.arrived as f64 + bad_requests;
            extra_attempts += received_attempts(tier_run) - first_attempts;
            requests += bad_requests;
            rejected += tier_run.total.count(Outcome::Rejected) as f64;
        }
        let sent = (requests - rejected).max(min_share * requests);
        (1.0 + (extra_attempts + rejected) / sent).max(0.0)
    };
    let visit_ratios = front.cold_visit_ratios();
    let dependencies = front.dependencies.iter().enumerate();
    let faulty = dependencies.filter(|(_, dependency)| !dependency.scenario.is_fault_free());
    let in_dependencies = faulty.map(|(index, dependency)| {
        in_tier(&dependency.scenario, Some(index), visit_ratios[index + 1])
    });
    in_dependencies
        .filter(|attempts| attempts.is_finite())
        .fold(in_tier(front, None, 1.0), f64::max)
}

/// Returns the attempts that the running servers of a tier received.
fn received_attempts(run: &RunResult) -> f64 {
    let servers = run.servers.iter();
    let attempts = servers.map(|server| server.admitted + server.full + server.failed);
    attempts.sum::<u64>() as f64
}
