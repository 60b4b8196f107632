//! Estimates the size of a run, on which all estimates of its cost rest.

use sim_core::config::Scenario;

/// The number of requests that is assumed for a trace whose rate is unknown.
const ASSUMED_TRACE_REQUESTS: f64 = 1e6;

/// Estimates the simulated seconds and the number of requests of one run.
pub(super) fn estimate_size(scenario: &Scenario) -> (f64, f64) {
    let rate = Some(scenario.arrivals_per_s()).filter(|rate| !rate.is_nan());
    let length_s = scenario.run_length_s(rate.unwrap_or(0.0), 1.0);
    (
        length_s,
        rate.map_or(ASSUMED_TRACE_REQUESTS, |rate| rate * length_s),
    )
}
