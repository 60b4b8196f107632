//! Estimates how long it takes to simulate heartbeats and health checks. These messages are sent
//! whether or not requests arrive, so they dominate a long run with little traffic.

use sim_core::config::{FaultKind, NextCheck, Scenario, SubsetConfig};
use sim_core::util::time::seconds;

use super::run_size::estimate_size;

// The times below are wall-clock times on one thread, measured with 40 servers and four load
// balancers.

/// The time to simulate one control step that only handles heartbeats or health checks.
const STEP_NS: f64 = 300.0;
/// The time to simulate the sending of one heartbeat.
const SEND_NS: f64 = 100.0;
/// The time to simulate the arrival of one heartbeat at one load balancer.
const RECEIVE_NS: f64 = 15.0;
/// The time to simulate one health check and its response.
const CHECK_NS: f64 = 600.0;

/// Heartbeats and health checks count as slow if simulating them takes at least 30 s. Below that,
/// waiting is less trouble for the user than changing the scenario.
const MIN_SLOW_NS: f64 = 30e9;
/// A run can count as slow only if it has at least this many heartbeats and health checks per
/// request. With fewer, sending them less often would hardly speed up the run.
const MIN_MESSAGES_PER_REQUEST: f64 = 10.0;

/// The estimated heartbeats and health checks of one or more runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeriodicWork {
    /// The number of heartbeats that the engine simulates one by one. This excludes the heartbeats
    /// that the engine skips because a newer one replaces them before any request needs them.
    pub heartbeats: f64,
    /// The number of health checks.
    pub checks: f64,
    /// The number of requests in the runs, for comparison with the number of messages.
    pub requests: f64,
    /// The wall-clock time that the heartbeats and health checks take on one thread.
    pub(crate) cost_ns: f64,
}

impl PeriodicWork {
    /// Estimates the heartbeats and health checks of one run of `scenario`.
    pub fn estimate(scenario: &Scenario) -> Self {
        let (length_s, requests) = estimate_size(scenario);
        let servers = f64::from(scenario.server_count());
        let nodes = f64::from(scenario.nodes.count);

        let checks = count_health_checks(scenario, length_s);

        let interval_s = seconds(scenario.heartbeat.interval_ns);
        let intervals = f64::from(scenario.heartbeat.is_on) * length_s / interval_s;
        let on_time = intervals.min(count_intervals_on_time(scenario, checks));
        // In an `on_time` interval, the engine simulates every heartbeat. In other intervals, it
        // simulates only each server's newest heartbeat, and only when a request starts or ends.
        let heartbeats = servers * intervals.min(on_time + 2.0 * requests);

        // Sending a heartbeat takes one control step, and receiving it takes another. Control steps
        // happen at most once per `quantum_ns`, however many messages are due.
        let senders = if scenario.heartbeat.is_polled() {
            nodes
        } else {
            servers
        };
        let quanta = length_s / seconds(scenario.engine.quantum_ns);
        let steps = quanta.min(2.0 * senders * on_time + checks);

        let heartbeat_ns = SEND_NS + RECEIVE_NS * f64::from(scenario.heartbeat_receivers());
        Self {
            heartbeats,
            checks,
            requests,
            cost_ns: steps * STEP_NS + heartbeats * heartbeat_ns + checks * CHECK_NS,
        }
    }

    /// Sums the work of the `runs` that have far more heartbeats and health checks than requests.
    /// Each run counts `replications` times.
    ///
    /// Returns `None` if simulating these messages takes less than 30 s in total.
    pub fn total_if_slow(runs: impl IntoIterator<Item = Self>, replications: u32) -> Option<Self> {
        let count = f64::from(replications);
        let mut total = Self::default();
        for run in runs {
            if run.heartbeats + run.checks >= MIN_MESSAGES_PER_REQUEST * run.requests {
                total.heartbeats += count * run.heartbeats;
                total.checks += count * run.checks;
                total.requests += count * run.requests;
                total.cost_ns += count * run.cost_ns;
            }
        }

        (total.cost_ns >= MIN_SLOW_NS).then_some(total)
    }
}

/// Estimates the periodic health checks that all load balancers send in `length_s` seconds.
fn count_health_checks(scenario: &Scenario, length_s: f64) -> f64 {
    let servers = f64::from(scenario.server_count());
    let nodes = f64::from(scenario.nodes.count);
    match scenario.health.health_checks {
        Some(checks) if !matches!(checks.next, NextCheck::Reconnect(_)) => {
            let subset_size = scenario.subset.map_or(u32::MAX, SubsetConfig::size);
            let servers_per_node = servers.min(subset_size.into());
            servers_per_node * nodes * length_s / seconds(checks.interval_ns)
        }
        _ => 0.0,
    }
}

/// Estimates in how many heartbeat intervals the engine must simulate every heartbeat on time,
/// instead of deferring heartbeats until a request needs them.
///
/// `checks` is the number of health checks in the run. The result can exceed the number of
/// intervals in the run.
fn count_intervals_on_time(scenario: &Scenario, checks: f64) -> f64 {
    // With a panic threshold, each load balancer regularly counts the servers whose heartbeats are
    // overdue. That count needs all heartbeats to be simulated on time.
    if !scenario.can_heartbeats_wait() || scenario.health.panic_threshold() > 0.0 {
        return f64::INFINITY;
    }
    // Some events make the engine simulate all heartbeats on time for the next two intervals: a
    // health check, a round of outlier detection, and a flapping server's crash or recovery.
    let mut intervals = 2.0 * checks;
    if let Some(detection) = scenario.health.outlier_detection {
        let sweeps =
            seconds(scenario.lead_in_ns + scenario.duration_ns) / seconds(detection.interval_ns);
        intervals += 2.0 * f64::from(scenario.nodes.count) * sweeps;
    }
    for fault in &scenario.faults {
        let length_s = seconds(
            fault
                .end_ns()
                .min(scenario.duration_ns)
                .saturating_sub(fault.at_ns),
        );
        intervals += match fault.kind {
            FaultKind::Drain { .. } => length_s / seconds(scenario.heartbeat.interval_ns),
            FaultKind::Flap { period_ns, .. } => 4.0 * length_s / seconds(period_ns),
            _ => 0.0,
        };
    }
    intervals
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sparse_day_is_slow_unless_its_heartbeats_wait() {
        // 40 servers send 34,560,000 heartbeats per day. The expected counts are those of one of five runs.
        for (keys, expected) in [
            ("", None),
            ("faults = [{ crash = {} }]", None),
            ("faults = [{ balancer_crash = {} }]", None),
            ("heartbeat = 'off'", None),
            ("design = 'gossip'", Some([34_560_000, 0])),
            (
                "faults = [{ at = '12h', drain = {} }]",
                Some([17_452_800, 0]),
            ),
            (
                "health_checks.interval = '2s'",
                Some([34_560_000, 6_912_000]),
            ),
            ("outlier_detection = {}", Some([34_560_000, 0])),
            (
                "faults = [{ at = '0s', flap.period = '1s' }]",
                Some([13_996_800, 0]),
            ),
            (
                "outlier_detection.interval = '2s'\npanic_threshold = 0",
                Some([13_996_800, 0]),
            ),
            ("design = 'health_checks'", Some([0, 138_240_000])),
        ] {
            let text = format!(
                "duration = '24h'\nbalancers.count = 4\nworkload.arrivals.poisson.rate = '0.025/s'\n{keys}
                servers = [{{ count = 40, concurrency = 4, service_time.constant.mean = '1ms' }}]"
            );
            let scenario = Scenario::parse(&text, &[], &|_| Err(String::new())).expect(keys);

            let run = PeriodicWork::estimate(&scenario);
            let total = PeriodicWork::total_if_slow([run], 5);
            let counts = total.map(|work| {
                [work.heartbeats, work.checks].map(|count| (count / 5.0).round() as u64)
            });
            assert_eq!(counts, expected, "{keys}");
        }
    }

    #[test]
    fn runs_are_slow_from_30_seconds_and_ten_messages_per_request() {
        for (checks, replications, expected) in
            [(5.0, 30, true), (4.9, 30, false), (5.0, 29, false)]
        {
            let run = PeriodicWork {
                heartbeats: 5.0,
                checks,
                requests: 1.0,
                cost_ns: 1e9,
            };
            assert_eq!(
                PeriodicWork::total_if_slow([run], replications).is_some(),
                expected
            );
        }
    }
}
