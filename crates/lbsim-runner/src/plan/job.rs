//! The work of one run, with estimates of its time and memory.

use sim_core::config::{PolicyConfig, Scenario};
use sim_core::metrics::memory;
use sim_core::policy::prelude::SelectionCost;
use sim_core::util::time::{Nanos, seconds};

use super::periodic_work::PeriodicWork;
use super::run_size::estimate_size;

// `Job::estimate` adds up the following costs. Each cost is wall-clock time on one thread that runs six
// instructions per nanosecond. A test in `bench-harness` compares the sum with recorded instruction counts.

/// The base cost of simulating a request. It lies between those of `two_choices` and `adaptive`.
const REQUEST_NS: f64 = 350.0;
/// The extra cost per request in the event loop, which has no fixed cost per tick.
const EVENT_LOOP_NS: f64 = 200.0;
/// The extra cost per request if load balancers must keep state for each request, as they do for
/// timeouts or retries.
const STORED_NS: f64 = 130.0;
/// The extra cost per request if servers must simulate each completion as a separate event, for
/// example because a fault slows them down.
const EVENT_NS: f64 = 220.0;
/// The cost of examining one server, for a policy that scans all servers for every request.
const SERVER_SCAN_NS: f64 = 15.0;
/// Like `SERVER_SCAN_NS`, but for a policy that evaluates a formula for each server.
const FORMULA_SCAN_NS: f64 = 45.0;
/// The cost of telling one load balancer the true state of one server. With `view.oracle`, this
/// happens for every load balancer and server once per `engine.quantum`.
const ORACLE_UPDATE_NS: f64 = 25.0;
/// The fixed cost of one tick outside the event loop, measured with four load balancers. Ticks in
/// which nothing happens are not counted.
const TICK_NS: f64 = 1_200.0;
/// The number of ticks in which a request causes work: arrival, dispatch, service and response.
const TICKS_PER_REQUEST: f64 = 4.0;

/// The work of one run, with estimates of its time and memory. All replications of a scenario have the
/// same job.
#[derive(Clone, Copy, Debug, Default)]
pub struct Job {
    /// The estimated wall-clock time of the job on one thread, including the extra simulation if
    /// `has_baseline` is set. Longer jobs start first.
    pub cost_ns: u64,
    /// Whether the job first simulates a baseline: the same requests without the faults. See
    /// [`Scenario::needs_baseline`].
    pub has_baseline: bool,
    /// Whether the run has no fault, and spares other runs their baseline. It then starts before them.
    pub is_baseline_of_others: bool,
    /// The estimated peak memory of the run.
    pub bytes: u64,
    /// The part of `bytes` that the result still occupies after the run.
    pub retained_bytes: u64,
    /// The interval at which the run records the load of each server for `server_series.csv`, or
    /// `None` if the run does not record it.
    pub server_series_ns: Option<Nanos>,
}

impl Job {
    /// Returns a job with the estimated time and memory of one run of `scenario`.
    pub fn estimate(scenario: &Scenario) -> Self {
        let mut job = Self {
            cost_ns: Self::estimate_simulation_ns(scenario) as u64,
            has_baseline: scenario.needs_baseline(),
            is_baseline_of_others: false,
            bytes: memory::estimate(scenario).total_bytes,
            retained_bytes: 0,
            server_series_ns: None,
        };
        job.cost_ns = job.cost_ns.saturating_mul(job.simulation_count());
        job
    }

    /// Estimates the CPU time of one simulation of `scenario`.
    fn estimate_simulation_ns(scenario: &Scenario) -> f64 {
        let Scenario { engine, nodes, .. } = scenario;
        let (run_length_s, requests) = estimate_size(scenario);
        let servers = f64::from(scenario.server_count());
        let clock_ns = if scenario.fits_event_loop() {
            requests * EVENT_LOOP_NS
        } else {
            // With little traffic, most ticks have nothing to do.
            let ticks = run_length_s / seconds(engine.tick_ns);
            ticks.min(requests * TICKS_PER_REQUEST) * TICK_NS
        };

        // An oracle updates each load balancer's view of each server in every quantum.
        let oracle_steps = if scenario.reports.oracle {
            run_length_s / seconds(engine.quantum_ns)
        } else {
            0.0
        };
        let oracle_updates = servers * f64::from(nodes.count) * oracle_steps;

        requests * Self::estimate_request_ns(scenario)
            + PeriodicWork::estimate(scenario).cost_ns
            + clock_ns
            + oracle_updates * ORACLE_UPDATE_NS
    }

    /// Estimates the CPU time per request, including a scan of all servers if the policy makes one.
    fn estimate_request_ns(scenario: &Scenario) -> f64 {
        let policy = &scenario.policy;
        let servers = f64::from(scenario.server_count());
        let scan_ns = match policy.underlying() {
            _ if policy.selection_cost() != SelectionCost::Linear => 0.0,
            PolicyConfig::Expression(_) => FORMULA_SCAN_NS,
            _ => SERVER_SCAN_NS,
        };

        REQUEST_NS
            + STORED_NS * f64::from(scenario.stores_requests())
            + EVENT_NS * f64::from(scenario.needs_event_model())
            + scan_ns * servers
    }

    /// Returns how many simulations the job needs: two if it has a baseline, and otherwise one.
    pub const fn simulation_count(&self) -> u64 {
        if self.has_baseline { 2 } else { 1 }
    }

    /// Returns a copy of the job that skips the baseline, the extra simulation without faults. Only
    /// the downtime and the SLO verdict need the baseline. The default limit on the p99 then does not apply.
    #[must_use]
    pub const fn without_baseline(self) -> Self {
        Self {
            cost_ns: self.cost_ns / self.simulation_count(),
            has_baseline: false,
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lead_in_costs_as_much_as_a_warm_up() {
        let cost_ns = |times: &str| {
            let text = format!(
                "{times}
                outlier_detection = {{}}
                servers = [{{ count = 10, concurrency = 4, service_time.constant.mean = '10ms' }}]
                workload.arrivals.poisson.rate = '50%'
                engine.sample_interval = '1s'"
            );
            let scenario = Scenario::parse(&text, &[], &|_| unreachable!());
            Job::estimate(&scenario.expect("valid")).cost_ns
        };
        assert_eq!(
            cost_ns("lead_in = '20s'\nduration = '10s'"),
            cost_ns("duration = '30s'")
        );
    }

    /// Each case estimates how much slower one scenario is than a similar one. The estimate must be
    /// within a factor of 4 of the measured slowdown.
    #[test]
    fn estimates_match_measured_slowdowns() {
        let cost_ns = |changes: &[(&str, &str)]| {
            let text = "name = 'x'
                duration = '1s'
                policy = 'two_choices'
                balancers.count = 10
                servers = [{ count = 1000, concurrency = 4, service_time.constant.mean = '10ms' }]
                workload.arrivals.poisson.rate = '50%'";
            let changes = changes
                .iter()
                .map(|(key, value)| (key.to_string(), value.to_string()));
            let scenario = Scenario::parse(text, &changes.collect::<Vec<_>>(), &|_| unreachable!());
            Job::estimate(&scenario.expect("valid")).cost_ns as f64
        };

        let overload = [
            ("workload.arrivals.poisson.rate", "300%"),
            ("servers.0.backlog", "off"),
        ];
        // Each case has the slow settings, the fast settings and the measured ratio of their times.
        for (changes, baseline, measured_ratio) in [
            (
                &[("policy", "{ least_time = { inflight = true } }")][..],
                &[][..],
                17.0,
            ),
            (
                &[("policy", "{ c3 = { replicas = 'all' } }")],
                &[("policy", "c3")],
                16.0,
            ),
            (&[("view.oracle", "true")], &[], 8.0),
            (
                &overload,
                &[overload[0], overload[1], ("cooldown", "0s")],
                2.0,
            ),
        ] {
            let estimate = cost_ns(changes) / cost_ns(baseline);
            assert!(
                (0.25..4.0).contains(&(estimate / measured_ratio)),
                "{changes:?}: {estimate}"
            );
        }
    }
}
