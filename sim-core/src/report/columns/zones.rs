//! The figures of each zone.

use super::{mean_ms, ratio};
use crate::config::Scenario;
use crate::model::result::RunResult;

#[derive(Clone, Debug, Default)]
pub struct ZoneFigures {
    /// Of its servers.
    pub utilisation: Option<f64>,
    /// Of the requests that entered there.
    pub latency_ms_mean: Option<f64>,
}

/// In the order of [`Scenario::zone_names`].
pub fn zones(scenario: &Scenario, result: &RunResult) -> Vec<ZoneFigures> {
    let names = scenario.zone_names();
    if names.is_empty() {
        return Vec::new();
    }
    let (of_servers, of_nodes) = (scenario.server_zones(), scenario.node_zones());
    let figures = |name: &str| {
        let servers = || {
            result
                .servers
                .iter()
                .zip(&of_servers)
                .filter(|(_, zone)| **zone == name)
        };
        let nodes = || {
            result
                .nodes
                .iter()
                .zip(&of_nodes)
                .filter(|(_, zone)| **zone == name)
        };
        let busy_ns: u128 = servers().map(|(server, _)| server.busy_ns).sum();
        let slot_ns: u128 = servers().map(|(server, _)| server.slot_ns).sum();
        let latency_sum_ns = nodes().map(|(node, _)| node.latency_sum_ns).sum();
        let requests: u64 = nodes().map(|(node, _)| node.measured.with_latency()).sum();
        ZoneFigures {
            utilisation: ratio(busy_ns, slot_ns),
            latency_ms_mean: mean_ms(latency_sum_ns, requests),
        }
    };
    names.into_iter().map(figures).collect()
}
