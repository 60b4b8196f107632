//! Metrics per zone.

use super::mean_ms;
use crate::config::Scenario;
use crate::metrics::run_result::{RunResult, utilization};

/// The metrics of one zone in one run.
#[derive(Clone, Debug, Default)]
pub struct ZoneMetrics {
    /// Utilization of the zone's servers.
    pub utilization: Option<f64>,
    /// Mean latency of the requests that entered through the zone's load balancers.
    pub latency_ms_mean: Option<f64>,
}

/// Computes the metrics of each zone, in the order of [`Scenario::zone_names`].
pub fn zones(scenario: &Scenario, result: &RunResult) -> Vec<ZoneMetrics> {
    let names = scenario.zone_names();
    if names.is_empty() {
        return Vec::new();
    }
    let (server_zones, node_zones) = (scenario.server_zones(), scenario.node_zones());
    let metrics = |name: &str| {
        let servers = || {
            result
                .servers
                .iter()
                .zip(&server_zones)
                .filter(|(_, zone)| **zone == name)
        };
        let nodes = || {
            result
                .nodes
                .iter()
                .zip(&node_zones)
                .filter(|(_, zone)| **zone == name)
        };
        let latency_sum_ns = nodes().map(|(node, _)| node.latency_sum_ns).sum();
        let requests: u64 = nodes().map(|(node, _)| node.measured.with_latency()).sum();
        ZoneMetrics {
            utilization: utilization(servers().map(|(server, _)| server)),
            latency_ms_mean: mean_ms(latency_sum_ns, requests),
        }
    };
    names.into_iter().map(metrics).collect()
}
