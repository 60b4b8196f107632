//! Finds how long clients wait at worst, so that `--why` does not recommend a change under which they only wait longer.

use lbsim_runner::results::Point;
use sim_core::config::{FaultKind, Scenario};
use sim_core::metrics::MetricId;
use sim_core::util::time::{MILLISECOND, Nanos};

/// Returns the longest time that a client may have waited in any run of `point`, in milliseconds.
///
/// When a hang ends, its requests are lost. A lost request has no latency, so its wait follows from the scenario.
pub(super) fn find_longest_wait_ms(point: &Point) -> f64 {
    let longest_latency_ms = point.observed(MetricId::LatencyMsMax);
    if point.observed(MetricId::Lost) <= 0.0 {
        return longest_latency_ms;
    }
    let hang_ms = find_wait_for_hang_ns(&point.scenario) as f64 / MILLISECOND as f64;
    longest_latency_ms.max(hang_ms)
}

/// Returns how long a request can wait until a temporary hang ends, or until a timeout ends the wait. Returns 0 if
/// `scenario` has no such hang.
fn find_wait_for_hang_ns(scenario: &Scenario) -> Nanos {
    let mut longest_ns = 0;
    for fault in &scenario.faults {
        let hang_ns = match fault.kind {
            FaultKind::Crash { mode, .. } if mode.is_hang() => fault.length_ns().unwrap_or(0),
            FaultKind::Flap {
                mode,
                period_ns,
                up,
                ..
            } if mode.is_hang() => ((1.0 - up) * period_ns as f64) as Nanos,
            _ => 0,
        };
        longest_ns = longest_ns.max(hang_ns);
    }

    let handling = &scenario.handling;
    let timeouts_ns = [handling.timeouts.attempt_ns, handling.deadline_ns()];
    timeouts_ns
        .into_iter()
        .flatten()
        .fold(longest_ns, Nanos::min)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::test_points::point;

    /// The longest latency is 100 ms.
    #[test]
    fn a_request_that_a_hang_loses_has_waited_until_the_hang_or_a_timeout_ends() {
        let hang = "for = '40s', crash.mode = 'hang'";
        for (fault, timeout, lost, expected_ms) in [
            (hang, "", 8.0, 40_000),
            (hang, "", 0.0, 100),
            (hang, "timeouts.attempt = '2s'", 8.0, 2_000),
            (hang, "clients.timeout = '3s'", 8.0, 3_000),
            (
                "flap = { mode = 'hang', period = '20s', up = 0.75 }",
                "",
                8.0,
                5_000,
            ),
            ("for = '40s', crash = {}", "", 8.0, 100),
        ] {
            let values = [(MetricId::LatencyMsMax, 100.0), (MetricId::Lost, lost)];
            let point = point(&format!("faults = [{{ {fault} }}]\n{timeout}"), &values);
            assert_eq!(
                find_longest_wait_ms(&point) as u64,
                expected_ms,
                "{fault} {timeout} {lost}"
            );
        }
    }
}
