//! Detects calls to a hung server that never end.
//!
//! Each such call occupies a worker of its caller for good. If the calls are rare, a test ends
//! before the caller runs out of workers, and shows few errors.

use lbsim_runner::results::Point;
use sim_core::config::fault_schedule::CrashMode;
use sim_core::config::{CallEntry, Fault, FaultKind, HealthChecks, Model, WhenBusy};
use sim_core::metrics::MetricId;

/// A hung server keeps getting calls if this fraction of its normal share of them is stuck at the
/// end of a test. It is well below 1 to allow for chance.
const MIN_STUCK_SHARE: f64 = 0.4;

/// Returns whether calls to a hung server keep accumulating, until they hold every worker of their
/// caller.
pub fn has_stuck_calls(point: &Point) -> bool {
    let front = &point.scenario;
    let mut hung = (1..front.service_count()).filter(|tier| hangs_unnoticed(front.service(*tier)));
    hung.any(|tier| {
        let [stuck, calls] = [MetricId::InFlight, MetricId::Arrived]
            .map(|id| point.mean_by_tier(id)[tier].unwrap_or(0.0));
        // A policy that prefers idle servers avoids the hung one, and a cancellation ends the calls.
        let normal_share = calls / f64::from(front.service(tier).configured_count());
        stuck > MIN_STUCK_SHARE * normal_share && can_take_every_worker(front, tier)
    })
}

/// Returns whether a server of `tier` hangs, and neither a timeout nor a health check can notice.
fn hangs_unnoticed(tier: &Model) -> bool {
    let is_hang = |fault: &Fault| {
        matches!(
            fault.kind,
            FaultKind::Crash {
                mode: CrashMode::Hang,
                ..
            }
        )
    };
    let balancer = tier.balancer(0);
    tier.faults.iter().any(is_hang)
        && balancer.attempts.deadline_ns().is_none()
        && balancer.attempts.retries.attempt_timeout_ns.is_none()
        && !balancer
            .health
            .health_checks
            .as_ref()
            .is_some_and(HealthChecks::are_requests)
}

/// Returns whether some caller has no limit that rejects its calls to the tier `hung` in time.
fn can_take_every_worker(front: &Model, hung: usize) -> bool {
    let mut edges = front.edges().into_iter().filter(|edge| edge.callee == hung);
    edges.any(|edge| {
        let groups = &front.service(edge.caller).servers;
        let leaves_workers = |entry: &CallEntry| {
            let workers = entry.group.map_or(0, |group| groups[group].concurrency);
            let is_smaller = entry.config.limit.is_some_and(|limit| limit < workers);
            is_smaller && entry.config.when_full == WhenBusy::Fail
        };
        !edge.entries.iter().all(leaves_workers)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::fixtures::{SHOP, with_scenario};
    use crate::analysis::graph::find_tier;

    #[test]
    fn only_a_pool_that_rejects_calls_keeps_an_optional_dependency_from_taking_every_worker() {
        for (pool, expected) in [
            ("", true),
            (", limit = 31", true),
            (", limit = 32, when_full = 'fail'", true),
            (", limit = 31, when_full = 'fail'", false),
        ] {
            let toml = SHOP.replace("optional = true", &format!("optional = true{pool}"));
            let front = with_scenario(&toml, |target| target.builder.base.clone());
            let ads = find_tier(&front, "ads").expect("a tier");
            assert_eq!(can_take_every_worker(&front, ads), expected, "{pool}");
        }
    }
}
