//! The scenario on which the unit tests of this crate run.

use sim_core::config::Scenario;

use crate::study::Study;
use crate::study::load::Loader;
use crate::sweep::{Inputs, Sweep};
use crate::util::files::embedded_text;

/// Returns a study of a fleet at 80% utilization. Its run simulates about `requests` requests, but
/// lasts at least 20 ms.
pub fn study(servers: u32, nodes: u32, policy: &str, requests: u64) -> Study {
    let rate = 320.0 * f64::from(servers);
    let duration_us = 500 * (requests as f64 / rate / 500e-6).ceil().max(40.0) as u64;
    let text = format!(
        r#"
name = "fleet"
duration = "{duration_us}us"
warmup = "{duration_us}00ns"
replications = 1
engine = {{ tick = "500us", quantum = "500us", sample_interval = "99500us" }}
network.latency.constant.mean = "500us"
balancers.count = {nodes}
workload.arrivals.poisson.rate = "{rate}/s"
heartbeat.interval = "100ms"
policy = "{policy}"
servers = [{{ count = {servers}, concurrency = 4, backlog = "off", service_time.exponential.mean = "10ms" }}]
"#
    );
    Study::parse(&text, &[], &|file| Err(format!("{file} is not read here")))
        .expect("a valid fleet and policy")
}

/// Returns the scenario of [`study`].
pub fn scenario(servers: u32, nodes: u32, policy: &str, requests: u64) -> Scenario {
    study(servers, nodes, policy, requests).first().clone()
}

/// Returns the sweep of the built-in scenario, without options.
pub fn sweep() -> Sweep {
    let inputs = Inputs {
        scenario: embedded_text("fleet.toml").to_owned(),
        ..Inputs::default()
    };
    Sweep::new(inputs, Loader::default()).expect("valid")
}
