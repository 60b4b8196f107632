//! Adds two ECS systems to a simulation. One measures the queue of a slow server. The other blocks
//! every server whose queue is long.
//!
//! Run it with `cargo run --example custom_system`.

use sim_core::engine::prelude::*;
use sim_core::{MetricId, RunMetrics, SimulationError};

/// Server 0 gets 100 req/s and can serve 50 req/s.
const SCENARIO: &str = r#"
    duration = "4s"
    warmup = "1s"
    policy = "round_robin"
    nodes.count = 2
    workload.arrivals.poisson.rate = "400/s"
    servers = [
        { count = 1, concurrency = 1, service_time.constant.mean = "20ms" },
        { count = 3, concurrency = 1, service_time.constant.mean = "5ms" },
    ]
"#;

#[derive(Resource, Default)]
struct LongestQueue(u32);

fn measure(fleet: Fleet, mut longest: ResMut<LongestQueue>) {
    longest.0 = longest.0.max(fleet.server(ServerId(0)).waiting);
}

fn block_long_queues(fleet: Fleet, mut nodes: Query<(&mut View, &mut PolicyState)>) {
    for (mut view, mut policy) in &mut nodes {
        let mut editor = view.edit(&mut **policy);
        for (id, server) in fleet.servers() {
            if server.waiting >= 3 {
                editor.block(id, BlockReasons::MANUAL);
            } else {
                editor.unblock(id, BlockReasons::MANUAL);
            }
        }
    }
}

/// Returns the longest queue of server 0, and the p99 latency in milliseconds.
fn run(blocks: bool) -> Result<(u32, f64), SimulationError> {
    let (mut simulation, scenario) = Simulation::builder(SCENARIO).build()?;
    simulation.world_mut().init_resource::<LongestQueue>();
    simulation.add_systems(Phase::Completion, measure);
    if blocks {
        simulation.add_systems_every(10 * MILLISECOND, Phase::Health, block_long_queues);
    }
    while simulation.advance()? {}

    let longest = simulation.world().resource::<LongestQueue>().0;
    let metrics = RunMetrics::from_result(&scenario, &simulation.finish());
    let p99_ms = metrics.value(MetricId::LatencyMsP99);
    Ok((longest, p99_ms.expect("requests have ended")))
}

fn main() -> Result<(), SimulationError> {
    for blocks in [false, true] {
        let (longest, p99_ms) = run(blocks)?;
        println!("blocking: {blocks}, longest queue: {longest}, p99: {p99_ms:.0} ms");
    }
    Ok(())
}

#[test]
fn blocking_bounds_the_queue() -> Result<(), SimulationError> {
    // The queue grows by 50 requests per second, and each takes 20 ms.
    let (longest, p99_ms) = run(false)?;
    assert!(longest > 170 && p99_ms > 3_000.0, "{longest} {p99_ms}");
    // A few more requests can arrive within one interval.
    let (longest, p99_ms) = run(true)?;
    assert!(
        (3..=6).contains(&longest) && p99_ms < 140.0,
        "{longest} {p99_ms}"
    );
    Ok(())
}
