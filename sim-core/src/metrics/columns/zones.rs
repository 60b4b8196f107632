//! Metrics per zone.

use super::mean_ms;
use crate::config::Scenario;
use crate::metrics::run_result::{RunResult, utilization};
use crate::model::failure::RequestOutcome;

/// The metrics of one zone in one run.
#[derive(Clone, Debug, Default)]
pub struct ZoneMetrics {
    /// Utilization of the zone's servers.
    pub utilization: Option<f64>,
    /// Mean latency of the requests that entered through the zone's load balancers.
    pub latency_ms_mean: Option<f64>,
    /// Number of those requests that were still in flight when the run ended.
    pub in_flight: u64,
}

/// Computes the metrics of each zone, in the order of [`Scenario::zone_names`].
pub fn zones(scenario: &Scenario, result: &RunResult) -> Vec<ZoneMetrics> {
    let names = scenario.zone_names();
    if names.is_empty() {
        return Vec::new();
    }

    let server_zones = scenario.server_zones();
    let node_zones = scenario.node_zones();

    let mut metrics = Vec::new();
    for name in names {
        let mut latency_sum_ns = 0;
        let mut requests = 0;
        let mut in_flight = 0;
        for node in in_zone(name, &result.nodes, &node_zones) {
            latency_sum_ns += node.latency_sum_ns;
            requests += node.measured.with_latency();
            in_flight += node.measured.count(RequestOutcome::InFlight);
        }

        let servers = in_zone(name, &result.servers, &server_zones);
        metrics.push(ZoneMetrics {
            utilization: utilization(servers),
            latency_ms_mean: mean_ms(latency_sum_ns, requests),
            in_flight,
        });
    }
    metrics
}

/// Returns the `machines` in the zone `name`. `zones` has the zone of each machine.
fn in_zone<'a, T>(name: &str, machines: &'a [T], zones: &[&str]) -> impl Iterator<Item = &'a T> {
    machines
        .iter()
        .zip(zones)
        .filter(move |(_, zone)| **zone == name)
        .map(|(machine, _)| machine)
}
