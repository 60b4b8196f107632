//! Checks how evenly the hash rings of real proxies spread distinct keys.

use super::base_scenario_with;
use crate::engine::simulation::{Options, simulate};

const REPLICATIONS: u32 = 4;

/// Returns the coefficient of variation of the shares of 200 servers, without the noise of sampling.
fn measure_imbalance(policy: &str) -> f64 {
    let scenario = base_scenario_with(&format!(
        "policy = {policy}\nduration = '2s'\nbalancers.count = 1\nengine = {{}}\n\
         servers = [{{ count = 200, concurrency = 4, service_time.constant.mean = '1ms' }}]\n\
         workload = {{ arrivals.poisson.rate = '20000/s', keys.uniform.count = 10000000 }}"
    ));
    let mut picks = Vec::new();
    for replication in 0..REPLICATIONS {
        let result = simulate(&scenario, replication, Options::default(), &|_| {});
        let servers = result.expect("no trace").servers;
        picks.extend(servers.iter().map(|server| server.picks as f64));
    }
    let count = picks.len() as f64;
    let mean = picks.iter().sum::<f64>() / count;
    let squares = picks.iter().map(|picks| (picks - mean) * (picks - mean));
    (squares.sum::<f64>() / count - mean).sqrt() / mean
}

/// With 16 points per server, a share is the sum of 16 gaps, which gives 1 / sqrt(16). With the nearest
/// point, it is the sum of 32 half gaps, which gives 1 / sqrt(32). A real HAProxy 2.6 had 0.176.
#[test]
fn the_nearest_point_halves_the_variance_of_the_shares() {
    for (policy, expected) in [
        ("'haproxy_consistent_hash'", 0.177),
        ("{ ring_hash.points_per_weight = 16 }", 0.25),
        ("{ envoy_ring_hash.minimum_ring_size = 3200 }", 0.25),
    ] {
        let actual = measure_imbalance(policy);
        assert!((actual / expected - 1.0).abs() < 0.1, "{policy}: {actual}");
    }
}
