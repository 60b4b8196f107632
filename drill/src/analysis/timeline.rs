//! Finds when the faults of a simulated scenario are active, and what they cost whatever the load
//! balancers do.

use std::ops::Range;

use sim_core::config::{Arrivals, Fault, FaultKind, Model};
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use super::graph::{client_error_rate, tiers};

/// The duration of a fault that stands for one which lasts until it is repaired. The default health
/// checks of all supported proxies react sooner.
pub const LONG_FAULT_NS: Nanos = 180 * SECOND;
/// A fault is ongoing if it covers this fraction of the measurement window. Faults of the default
/// duration cover 80%. Shorter ones, such as a traffic spike, stand for events that end.
const MIN_ONGOING_FRACTION: f64 = 0.7;
/// The time that health checks with a one-second interval take to notice the end of an outage.
const RECOVERY_DETECTION_NS: Nanos = SECOND;

/// A fault or a traffic burst.
struct Disturbance {
    /// When it is active. It ends with the measurement window at the latest.
    span: Range<Nanos>,
    /// Whether it stands for a condition that could go on indefinitely.
    can_go_on: bool,
}

/// Lists the faults of all tiers, and the traffic burst.
fn disturbances(front: &Model) -> Vec<Disturbance> {
    let span = |at_ns: Nanos, for_ns| at_ns..at_ns.saturating_add(for_ns).min(front.duration_ns);
    let mut disturbances = Vec::new();
    for tier in tiers(front) {
        let length_ns = |fault: &Fault| match fault.kind {
            FaultKind::FlushCache { .. } => 0,
            _ => fault.for_ns.unwrap_or(Nanos::MAX),
        };
        disturbances.extend(tier.faults.iter().map(|fault| Disturbance {
            span: span(fault.at_ns, length_ns(fault)),
            can_go_on: fault.kind.no_duration_hint().is_none(),
        }));
    }
    if let Arrivals::Burst { at_ns, for_ns, .. } = front.workload.arrivals {
        disturbances.push(Disturbance {
            span: span(at_ns, for_ns),
            can_go_on: true,
        });
    }
    disturbances
}

/// Returns whether a scenario has neither a fault nor a traffic burst.
pub fn is_undisturbed(scenario: &Model) -> bool {
    disturbances(scenario).is_empty()
}

/// Returns the time from the start of the first fault or traffic burst to the end of the last. It
/// is the whole run if there is none.
pub fn disturbed_span(scenario: &Model) -> Range<Nanos> {
    let spans = disturbances(scenario).into_iter().map(|event| event.span);
    let hull = spans.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end));
    hull.unwrap_or(0..scenario.duration_ns)
}

/// Returns the end of the last fault or traffic burst that goes on for most of the measurement
/// window, if there is one.
pub fn ongoing_fault_end_ns(scenario: &Model) -> Option<Nanos> {
    let window = scenario.warmup_ns..scenario.duration_ns;
    let min_overlap_ns = MIN_ONGOING_FRACTION * (window.end - window.start) as f64;
    let is_ongoing = |event: &Disturbance| {
        let start_ns = event.span.start.max(window.start);
        event.can_go_on && event.span.end.saturating_sub(start_ns) as f64 >= min_overlap_ns
    };
    let ongoing = disturbances(scenario).into_iter().filter(is_ongoing);
    ongoing.map(|event| event.span.end).max()
}

/// Returns the length of the longest pause in any tier, or 0. Requests that wait for a pause to end
/// are late by that much, and rescuing them would take timeouts that fail more requests.
pub fn pause_ms(front: &Model) -> f64 {
    let faults = tiers(front).flat_map(|tier| &tier.faults);
    let pauses = faults.filter(|fault| matches!(fault.kind, FaultKind::Pause { .. }));
    let longest_ns = pauses.filter_map(|fault| fault.for_ns).max();
    longest_ns.unwrap_or(0) as f64 / MILLISECOND as f64
}

/// Returns the fraction of measured requests that fail because a fault hits all servers of a tier.
pub fn unavoidable_error_rate(front: &Model) -> f64 {
    unavoidable_error_rate_in(front, &(front.warmup_ns..front.duration_ns))
}

/// Returns the fraction of the client requests in `period` that fail because a fault hits all
/// servers of a tier.
pub fn unavoidable_error_rate_in(front: &Model, period: &Range<Nanos>) -> f64 {
    let rates = (0..front.service_count()).map(|it| tier_unavoidable_error_rate(front, it, period));
    rates.fold(0.0, f64::max)
}

/// Returns the fraction of the client requests in `period` that fail because a fault hits all
/// servers of the tier with this `number`. Only the worst fault counts.
fn tier_unavoidable_error_rate(front: &Model, number: usize, period: &Range<Nanos>) -> f64 {
    let tier = front.service(number);
    let window_ns = (period.end - period.start) as f64;
    let error_rate = |(index, fault): (usize, &Fault)| {
        let failing_fraction = match fault.kind {
            FaultKind::FailFast { share, .. } => share,
            FaultKind::Crash { .. } => 1.0,
            _ => return None,
        };
        let end_ns = fault
            .for_ns
            .map_or(tier.duration_ns, |for_ns| fault.at_ns + for_ns);
        let overlap_ns = end_ns
            .min(period.end)
            .saturating_sub(fault.at_ns.max(period.start));
        let detection_ns = if failing_fraction < 1.0 || end_ns < period.start {
            0
        } else {
            RECOVERY_DETECTION_NS
        };
        let elapsed_ns = period.start.saturating_sub(fault.at_ns);
        let overlap = elapsed_ns..elapsed_ns + overlap_ns;
        let at_clients = client_error_rate(front, number, failing_fraction, &overlap);
        let lost_ns = at_clients * (overlap_ns + detection_ns) as f64;
        fault
            .affects_all(tier, index)
            .then_some((lost_ns / window_ns).min(1.0))
    };
    let error_rates = tier.faults.iter().enumerate().filter_map(error_rate);
    error_rates.fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::fixtures::scenario;

    /// Returns whether `fault` is ongoing in the test fleet, which is measured from 3 s to 28 s.
    fn is_ongoing(fault: &str) -> bool {
        let faults = format!("[{{ at = '3s', {fault} }}]");
        let timeline = [("warmup", "3s"), ("duration", "28s"), ("faults", &faults)];
        ongoing_fault_end_ns(&scenario(&timeline)).is_some()
    }

    #[test]
    fn only_a_fault_that_covers_most_of_the_window_is_ongoing() {
        for (fault, expected) in [
            ("for = '18s', fail_fast.servers = '0..1'", true),
            ("for = '17s', fail_fast.servers = '0..1'", false),
            ("restart = { servers = '100%', every = '2s' }", false),
        ] {
            assert_eq!(is_ongoing(fault), expected, "{fault}");
        }
    }
}
