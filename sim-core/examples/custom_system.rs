//! An autoscaler as an ECS system. It keeps the utilization near 60% while the traffic doubles.
//!
//! Run it with `cargo run --example custom_system`.

use std::process::ExitCode;

use sim_core::engine::prelude::*;
use sim_core::{MetricId, RunMetrics, SimulationError};

const SCENARIO: &str = r#"
    duration = "40s"
    warmup = "1s"
    policy = "least_connections"
    nodes.count = 4
    workload = { arrivals.poisson.rate = "1200/s", timeout = "2s" }
    servers = [{ count = 10, concurrency = 4, service_time.exponential.mean = "20ms" }]
    faults = [{ at = "5s", for = "20s", spike.factor = 2 }]
"#;
/// The target of attempts in service per server: 60% of its concurrency.
const TARGET: f64 = 2.4;
const BOOT_NS: Nanos = 2 * SECOND;

#[derive(Resource)]
struct Autoscaler {
    /// The moving average of the attempts in service.
    active: f64,
    /// The end of the cooldown. By then, the servers that were added have joined.
    ready_ns: Nanos,
}

fn autoscale(
    clock: Res<Clock>,
    fleet: Fleet,
    mut faults: Faults,
    mut state: ResMut<Autoscaler>,
) -> Result {
    let mut serving: Vec<_> = fleet.servers().collect();
    serving.retain(|(_, server)| server.takes_requests());
    let active: u32 = serving.iter().map(|(_, server)| server.active).sum();
    state.active += 0.2 * (f64::from(active) - state.active);
    let wanted = (state.active / TARGET).ceil() as usize;
    if clock.now_ns() < state.ready_ns || wanted.abs_diff(serving.len()) < 3 {
        return Ok(());
    }
    state.ready_ns = clock.now_ns() + BOOT_NS + SECOND;
    for _ in serving.len()..wanted {
        faults
            .add_server(BOOT_NS)
            .ok_or("no spare server is left")?;
    }
    for &(id, _) in serving.iter().skip(wanted) {
        let (servers, grace_ns) = (id.into(), None);
        faults.start(FaultKind::Remove { servers, grace_ns }, None)?;
    }
    Ok(())
}

fn run() -> Result<RunMetrics, SimulationError> {
    let (mut simulation, scenario) = Simulation::builder(SCENARIO).accept_faults(30).build()?;
    simulation.world_mut().insert_resource(Autoscaler {
        active: 0.0,
        ready_ns: 2 * SECOND,
    });
    simulation.add_systems_every(100 * MILLISECOND, Phase::Health, autoscale);
    while simulation.advance()? {}
    Ok(RunMetrics::from_result(&scenario, &simulation.finish()))
}

fn main() -> ExitCode {
    use MetricId::{Errors, LatencyMsP99, ServersMean, Utilization};
    match run() {
        Ok(metrics) => {
            for id in [Errors, LatencyMsP99, ServersMean, Utilization] {
                println!("{id:?}: {:.2}", metrics.value(id).unwrap_or(f64::NAN));
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

#[test]
fn the_fleet_follows_the_traffic() -> Result<(), SimulationError> {
    // Ten servers lack 400 req/s for 20 s.
    let fixed = Simulation::builder(SCENARIO).run()?.metrics();
    assert!(fixed.value(MetricId::Errors) > Some(4_000.0));
    let metrics = run()?;
    assert_eq!(metrics.value(MetricId::Errors), Some(0.0));
    // The target is 20 servers for 20 s, and 10 for the other 19 s.
    let servers = metrics.value(MetricId::ServersMean).expect("a value");
    assert!((14.0..16.5).contains(&servers), "{servers}");
    Ok(())
}

#[test]
fn the_guide_shows_this_program() {
    let source = include_str!("custom_system.rs");
    let program = &source[source.find("use std").unwrap()..source.find("\n#[test]").unwrap()];
    assert!(include_str!("../../docs/guides/custom-system.md").contains(program));
}
