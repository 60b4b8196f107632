//! The workload on which speed is measured, at any size.

use sim_core::config::{ConfigError, Scenario};

/// Servers with four slots at a load of 0.8, for about `requests` requests and at least 40 ticks.
pub fn scenario(servers: u32, nodes: u32, policy: &str, requests: u64) -> Scenario {
    try_scenario(servers, nodes, policy, requests).expect("a valid fleet and policy")
}

/// The same as [`scenario`], for values that come from a user.
///
/// # Errors
/// A count is out of range, or the policy cannot run on this fleet.
pub fn try_scenario(
    servers: u32,
    nodes: u32,
    policy: &str,
    requests: u64,
) -> Result<Scenario, Vec<ConfigError>> {
    // A server with four slots and a service time of 10 ms serves 400 requests a second.
    let rate = 0.8 * 400.0 * f64::from(servers);
    let ticks = (requests as f64 / rate / 500e-6).ceil().max(40.0);
    let duration_us = 500 * ticks as u64;
    let text = format!(
        r#"
name = "fleet-{servers}x{nodes}"
duration = "{duration_us}us"
replications = 1
engine = {{ tick = "500us", quantum = "500us", sample_interval = "99500us" }}
network.node_server.constant = {{ mean = "500us" }}
nodes.count = {nodes}
workload.arrivals.poisson = {{ rate = "{rate}/s" }}
heartbeat.interval = "100ms"
policy = "{policy}"

[[servers]]
count = {servers}
capacity = 4
backlog = "unbounded"
service.exponential = {{ mean = "10ms" }}
"#
    );
    Scenario::parse(&text, &[], &|file| Err(format!("{file} is not read here")))
}
