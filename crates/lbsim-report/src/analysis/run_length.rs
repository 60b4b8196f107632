//! The times until which a run must last to show the whole effect of its faults.

use std::ops::Range;

use sim_core::config::{Fault, FaultKind, Model};
use sim_core::util::time::Nanos;

/// Returns the time at which the last server of a rolling restart is back, or `None` without a restart.
/// A shutdown without a stated `grace` counts as immediate.
pub fn restart_end_ns(scenario: &Model) -> Option<Nanos> {
    let mut last_ns = None;
    for (index, fault) in scenario.faults.iter().enumerate() {
        if let FaultKind::Restart {
            every_ns,
            grace_ns,
            down_ns,
            startup_ns,
            batch,
            ..
        } = &fault.kind
        {
            let (_, targets) = fault.labeled_targets(scenario, index);
            let servers = targets.iter().map(Range::len).sum();
            let batches = usize::div_ceil(servers, batch.size(servers)) as u64;
            let last_offset_ns = every_ns
                .unwrap_or(0)
                .saturating_mul(batches.saturating_sub(1));
            let phases_ns = [
                last_offset_ns,
                grace_ns.unwrap_or(0),
                *down_ns,
                startup_ns.unwrap_or(0),
            ];
            let end_ns = phases_ns
                .into_iter()
                .fold(fault.at_ns, Nanos::saturating_add);
            last_ns = last_ns.max(Some(end_ns));
        }
    }
    last_ns
}

/// Returns the time by which the load balancers know of the last fault that they can detect, or by which
/// it has ended. `scenario` must be resolved for one policy. Returns `None` without such a fault.
pub fn detection_end_ns(scenario: &Model) -> Option<Nanos> {
    let end_ns = |fault: &Fault| {
        let delay_ns = detection_delay_ns(scenario, &fault.kind)?;
        Some((fault.at_ns).saturating_add(delay_ns.min(fault.for_ns.unwrap_or(Nanos::MAX))))
    };
    scenario.faults.iter().filter_map(end_ns).max()
}

/// Returns the time that heartbeats, health checks, a registry or the membership protocol take to
/// reveal a fault, or `None` if none of them does.
fn detection_delay_ns(scenario: &Model, kind: &FaultKind) -> Option<Nanos> {
    let (heartbeat, health) = (&scenario.heartbeat, &scenario.health);
    // Without a registry, the failure timeout already allows for the way that heartbeats take.
    let registry_ns = if scenario.has_registry() {
        scenario.heartbeat_lag_ns()
    } else {
        0
    };
    let silence_ns = match heartbeat.failure_timeout_ns {
        Some(ns) if heartbeat.is_on => Some(ns.saturating_add(registry_ns)),
        _ => None,
    };
    let checks_ns = health.health_checks.and_then(|it| it.max_detection_ns());
    match kind {
        FaultKind::Crash { .. } | FaultKind::Pause { .. } | FaultKind::Partition { .. } => {
            silence_ns.into_iter().chain(checks_ns).min()
        }
        FaultKind::HeartbeatLoss { .. } => silence_ns,
        FaultKind::Add { .. } | FaultKind::Drain { .. } | FaultKind::Remove { .. } => {
            if heartbeat.is_polled() {
                Some(heartbeat.interval_ns)
            } else if heartbeat.is_on {
                Some(scenario.heartbeat_lag_ns())
            } else {
                health.discovery.delay_ns
            }
        }
        FaultKind::NodeCrash { .. } => {
            let membership = scenario.membership.as_ref()?;
            Some(membership.usual_detection_ns(scenario.nodes.count))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use lbsim_runner::study::Study;
    use sim_core::util::time::SECOND;

    use super::*;

    #[test]
    fn each_mechanism_has_its_detection_time() {
        let slow = "heartbeat = { interval = '2s', failure_timeout = '9s' }";
        let registry = format!("{slow}\ndesign = 'registry'\ndiscovery.delay = '20s'");
        let polling = format!("{slow}\ndesign = 'polling'");
        let polled_registry = format!("{registry}\ndiscovery.poll = '5s'");
        for (settings, fault, expected_s) in [
            (slow, "crash = {}", Some(10)),
            (slow, "crash = {}, for = '3s'", Some(4)),
            (slow, "heartbeat_loss = {}", Some(10)),
            (slow, "drain = {}", Some(1)),
            (&polling, "drain = {}", Some(3)),
            (&polled_registry, "drain = {}", Some(26)),
            (&polled_registry, "crash = {}", Some(35)),
            (slow, "slow = {}", None),
            (&registry, "crash = {}", Some(30)),
            ("heartbeat = 'off'", "crash = {}", None),
            (
                "membership.probe_interval = '2s'",
                "node_crash = {}",
                Some(15),
            ),
        ] {
            let text = format!(
                "duration = '9s'\nnodes.count = 4\nworkload.arrivals.poisson.rate = '50%'\n{settings}
                servers = [{{ count = 2, concurrency = 1, service_time.constant.mean = '1ms' }}]
                faults = [{{ at = '1s', {fault} }}]"
            );
            let scenario = Study::parse(&text, &[], &|_| Err(String::new())).expect(&text);
            let end_s = detection_end_ns(&scenario).map(|ns| ns / SECOND);
            assert_eq!(end_s, expected_s, "{text}");
        }
    }
}
