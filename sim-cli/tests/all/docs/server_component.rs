//! Tests a component that only some servers have, as in the example of `Fleet::server_entity`.

use sim_core::engine::prelude::*;

/// Marks a server at which requests are waiting.
#[derive(Component)]
#[component(storage = "SparseSet")]
struct Backlogged {
    since_ns: Nanos,
}

fn mark_backlogged(mut commands: Commands, clock: Res<Clock>, fleet: Fleet) {
    for (id, server) in fleet.servers() {
        let mut entity = commands.entity(fleet.server_entity(id));
        if server.waiting == 0 {
            entity.remove::<Backlogged>();
        } else {
            let since_ns = clock.now_ns();
            entity.insert_if_new(Backlogged { since_ns });
        }
    }
}

#[test]
fn a_component_marks_a_slow_server_until_its_queue_is_empty() {
    // Each server receives 50 req/s. The slow server completes 10 req/s for one second, and then needs
    // 0.8 s for the 40 requests that wait.
    let scenario = r#"
        duration = "4s"
        warmup = "0s"
        policy = "round_robin"
        balancers.count = 1
        workload.arrivals.constant.rate = "200/s"
        servers = [{ count = 4, concurrency = 1, service_time.constant.mean = "10ms" }]
        faults = [{ at = "1s", for = "1s", slow = { servers = "2..3", factor = 10 } }]
    "#;
    let mut simulation = Simulation::builder(scenario).build().expect("valid");
    simulation.add_systems_every(100 * MILLISECOND, Phase::Health, mark_backlogged);
    for (at_ms, expected) in [(950, &[][..]), (2_650, &[(2, 1_100)]), (3_050, &[])] {
        simulation.advance_to(at_ms * MILLISECOND).expect("valid");
        let world = simulation.world_mut();
        let mut query = world.query::<(&ServerId, &Backlogged)>();
        let marks = query.iter(world);
        let marks = marks.map(|(id, mark)| (id.0, mark.since_ns / MILLISECOND));
        assert_eq!(marks.collect::<Vec<_>>(), expected, "at {at_ms} ms");
    }
}
