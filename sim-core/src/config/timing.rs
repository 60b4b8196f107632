//! The default of `drain`, and longer versions of a scenario.

use super::Model;
use super::fleet::topology::sample_quanta;
use crate::settings::units::MAX_DURATION_NS;
use crate::util::time::{Nanos, SECOND};

/// The default of `drain` for a service with short requests.
pub const MIN_DEFAULT_DRAIN_NS: Nanos = 10 * SECOND;
/// In an M/M/1 queue at 95% load, 0.005% of requests take more mean service times than this.
const DRAIN_SERVICE_TIMES: f64 = 200.0;
/// With a heavy tail, a request can wait for several long ones. The drain allows for this many.
const DRAIN_LONG_REQUESTS: f64 = 20.0;
/// A long request is the longest of this many.
const LONG_REQUEST_SAMPLES: u64 = 1_000;
/// A request that hangs keeps a run going for the whole drain, so its default is at most this many
/// times `duration`.
const MAX_DRAIN_DURATIONS: u64 = 10;

impl Model {
    /// Returns the default of `drain` for a valid scenario: enough for the last measured requests
    /// to get through a stable queue. A run ends as soon as they have.
    pub fn default_drain_ns(&self) -> Nanos {
        let long_request_ns = |number| {
            let service = self.service(number);
            let groups = service.servers.iter();
            let times_ns =
                groups.flat_map(|group| service.draw_unqueued_ns(group, LONG_REQUEST_SAMPLES));
            times_ns.max().unwrap_or(0) as f64
        };
        let long_ns: f64 = (0..=self.dependencies.len()).map(long_request_ns).sum();
        let needed_ns =
            (DRAIN_SERVICE_TIMES * self.mean_service_ns()).max(DRAIN_LONG_REQUESTS * long_ns);
        let whole_seconds_ns = ((needed_ns / 1e9).round() * 1e9) as Nanos;
        whole_seconds_ns
            .min(self.duration_ns.saturating_mul(MAX_DRAIN_DURATIONS))
            .min(self.max_run_ns().saturating_sub(self.duration_ns))
            .max(MIN_DEFAULT_DRAIN_NS)
    }

    /// Returns the longest run, including its drain. The engine counts quanta in 32 bits.
    fn max_run_ns(&self) -> Nanos {
        (self.engine.quantum_ns.saturating_mul(u32::MAX.into())).min(MAX_DURATION_NS)
    }

    /// Sets `drain` to its default in all services.
    pub(super) fn set_default_drain(&mut self) {
        self.drain_ns = self.default_drain_ns();
        for dependency in &mut self.dependencies {
            dependency.scenario.drain_ns = self.drain_ns;
        }
    }

    /// Returns a copy whose duration, warm-up and sample interval are `factor` times as long, as far
    /// as the clock allows.
    #[must_use]
    pub fn lengthened(&self, factor: u64) -> Self {
        let factor = factor
            .min(self.max_run_ns().saturating_sub(self.drain_ns) / self.duration_ns)
            .max(1);
        let quantum_ns = self.engine.quantum_ns;
        let mut longer = self.clone();
        longer.duration_ns *= factor;
        longer.warmup_ns *= factor;
        let quanta = self.engine.sample_interval_ns.min(self.duration_ns) * factor / quantum_ns;
        longer.engine.sample_interval_ns =
            quantum_ns * sample_quanta(quanta, self.heartbeat.interval_ns / quantum_ns);
        for dependency in &mut longer.dependencies {
            dependency.scenario = dependency.scenario.lengthened(factor);
        }
        longer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::base_scenario_with;

    /// Quanta of 1 us allow a run of 4,294 s.
    #[test]
    fn derived_times_stay_within_the_clock() {
        for (service_time, expected_s) in [("10ms", 4_000), ("30s", 1_000)] {
            let scenario = base_scenario_with(&format!(
                "duration = '1000s'\nengine = {{ quantum = '1us' }}\n\
                 servers.0.service_time = {{ constant.mean = '{service_time}' }}"
            ));
            let longer = scenario.lengthened(16);
            assert_eq!(
                (longer.duration_ns, longer.validate()),
                (expected_s * SECOND, Ok(()))
            );
        }
    }

    #[test]
    fn the_drain_follows_from_the_service_times() {
        let slow_kind =
            "requests = [{ name = 'slow', share = 0.01, service_time.constant.mean = '5s' }]";
        let slow_database = "servers.0.calls = { to = 'db' }\n\
            dependency.db.servers = [{ concurrency = 99, service_time.constant.mean = '1s' }]";
        for (service_time, duration, more, expected_s) in [
            ("10ms", "1h", "", 10),
            ("30s", "1h", "", 6_000),
            ("30s", "1min", "", 600),
            ("30s", "1h", "drain = '3s'", 3),
            ("10ms", "1h", slow_kind, 100),
            ("10ms", "1h", slow_database, 202),
        ] {
            let changes = format!(
                "duration = '{duration}'\nservers.0.service_time = {{ constant.mean = '{service_time}' }}\n{more}"
            );
            assert_eq!(
                base_scenario_with(&changes).drain_ns,
                expected_s * SECOND,
                "{changes}"
            );
        }
    }
}
