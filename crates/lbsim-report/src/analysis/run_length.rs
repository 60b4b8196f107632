//! The times until which a run must last to show the whole effect of its faults.

use std::ops::Range;

use sim_core::config::{FaultKind, Model};
use sim_core::util::time::Nanos;

/// Returns the time at which the last server of a rolling restart is back, or `None` without a restart.
pub fn restart_end_ns(scenario: &Model) -> Option<Nanos> {
    let mut last_ns = None;
    for (index, fault) in scenario.faults.iter().enumerate() {
        if let FaultKind::Restart {
            every_ns,
            down_ns,
            batch,
            ..
        } = &fault.kind
        {
            let (_, targets) = fault.labeled_targets(scenario, index);
            let servers = targets.iter().map(Range::len).sum();
            let batches = usize::div_ceil(servers, batch.size(servers)) as u64;
            let last_offset_ns = every_ns.saturating_mul(batches.saturating_sub(1));
            let end_ns = fault
                .at_ns
                .saturating_add(last_offset_ns)
                .saturating_add(*down_ns);
            last_ns = last_ns.max(Some(end_ns));
        }
    }
    last_ns
}

/// Returns the latest time at which missing heartbeats or failed health checks reveal a crash, or at
/// which an undetected one ends. `scenario` must be resolved for one policy. Returns `None` without a
/// crash, or if neither mechanism is on.
pub fn detection_end_ns(scenario: &Model) -> Option<Nanos> {
    let heartbeat = &scenario.heartbeat;
    let silence_ns = heartbeat.is_on.then_some(heartbeat.failure_timeout_ns);
    let checks_ns = (scenario.health.health_checks).and_then(|checks| checks.max_detection_ns());
    let delay_ns = silence_ns.into_iter().chain(checks_ns).min()?;
    let crashes = (scenario.faults.iter()).filter(|it| matches!(it.kind, FaultKind::Crash { .. }));
    crashes
        .map(|crash| {
            crash
                .at_ns
                .saturating_add(delay_ns.min(crash.for_ns.unwrap_or(Nanos::MAX)))
        })
        .max()
}
