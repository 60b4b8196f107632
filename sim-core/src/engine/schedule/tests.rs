//! Tests of which systems the schedules hold, and of their order.

use bevy_ecs::prelude::*;
use bevy_ecs::schedule::{ScheduleBuildError, ScheduleBuildWarning};

use super::phase::strict_schedule;
use super::*;
use crate::engine::components::{Server, View};
use crate::engine::simulation::{Options, simulate};
use crate::engine::spawn::spawn_fleet;
use crate::model::arrivals::TraceRecord;
use crate::tests::{InMemoryTrace, base_scenario_with};
use crate::util::time::MILLISECOND;

/// Scenario changes that enable every optional system except those of [`WITH_REGISTRY`] and
/// [`WITH_DISCOVERY`].
const ALL_FEATURES: &str = r#"balancers.count = 3
    gossip = {}
    view.oracle = true
    workload.sessions = { count = 100 }
    clients.retries.max = 1
    workload.arrivals = { trace = { file = "trace.csv" } }
    faults = [{ at = "1s", crash.servers = "0..1" }, { at = "2s", balancer_crash.balancers = "0..1" }]"#;

/// Scenario changes that enable the registry, which cannot be combined with gossip.
const WITH_REGISTRY: &str = "balancers.count = 3\nheartbeat.fanout = 'registry'";

/// Scenario changes that enable the announcements of service discovery, which replace heartbeats.
const WITH_DISCOVERY: &str =
    "design = 'health_checks'\nfaults = [{ at = '1s', crash.servers = '0..1' }]";

fn build(changes: &str) -> (World, TickSchedules) {
    let scenario = base_scenario_with(changes);
    let trace = Box::new(InMemoryTrace(Vec::new().into_iter()));
    let options = Options {
        trace: Some(trace),
        // Use batches instead of the event loop.
        always_parallel: true,
        ..Options::default()
    };
    let mut params = RunParams::new(&scenario, 0);
    // Sample messages only in runs with gossip, so that the other runs can show which systems
    // are left out.
    params.attempts_per_message = scenario.gossip.is_some().then_some(1);
    let world = spawn_fleet(&scenario, params, options);
    let mut world = world.expect("the trace is readable");
    let schedules = TickSchedules::new(&mut world);
    (world, schedules)
}

fn count_systems(changes: &str) -> [usize; 2] {
    let (
        mut world,
        TickSchedules {
            control, requests, ..
        },
    ) = build(changes);
    [control, requests].map(|mut systems| {
        let schedule = systems.extend();
        schedule.initialize(&mut world).expect("no ambiguity");
        schedule.systems_len()
    })
}

#[test]
fn schedules_with_every_system_have_no_ambiguity() {
    assert_eq!(count_systems(ALL_FEATURES), [13, 6]);
    assert_eq!(count_systems(WITH_REGISTRY), [6, 2]);
    assert_eq!(count_systems(WITH_DISCOVERY), [7, 2]);
}

#[test]
fn every_system_gives_the_same_result_on_several_threads() {
    let pool = rayon::ThreadPoolBuilder::new().num_threads(3).build();
    let pool = pool.expect("threads");

    for changes in [
        ALL_FEATURES,
        WITH_REGISTRY,
        "balancers.count = 3\ndesign = 'polling'",
    ] {
        let scenario = base_scenario_with(changes);
        let run = |threads| {
            let records = (0..3_000).map(|ms| {
                Ok(TraceRecord {
                    at_ns: ms * MILLISECOND,
                    ..TraceRecord::default()
                })
            });
            let options = Options {
                threads,
                always_parallel: threads > 1,
                trace: Some(Box::new(InMemoryTrace(
                    records.collect::<Vec<_>>().into_iter(),
                ))),
                frame_ns: Some(100 * MILLISECOND),
                cluster_frames: true,
                ..Options::default()
            };
            simulate(&scenario, 0, options, &|_| {}).expect("a readable trace")
        };

        let expected = run(1);
        assert!(expected.total.arrived > 1_000, "{changes}");
        assert!(pool.install(|| run(3)) == expected, "{changes}");
    }
}

#[test]
fn systems_that_a_scenario_does_not_need_are_left_out() {
    assert_eq!(count_systems("balancers.count = 3"), [5, 2]);
}

#[test]
fn a_small_fleet_has_the_same_control_systems_and_the_event_loop() {
    let scenario = base_scenario_with("balancers.count = 3");
    let params = RunParams::new(&scenario, 0);
    let world = spawn_fleet(&scenario, params, Options::default());
    let mut world = world.expect("there is no trace");
    let mut schedules = TickSchedules::new(&mut world);
    schedules.run_tick(&mut world);
    let counts =
        [schedules.control, schedules.requests].map(|mut systems| systems.extend().systems_len());
    assert_eq!(counts, [5, 1]);
}

#[test]
fn an_unordered_system_with_conflicting_access_is_an_error() {
    fn read_views(_: Query<&View>) {}
    let (
        mut world,
        TickSchedules {
            control, requests, ..
        },
    ) = build("balancers.count = 3");
    for mut systems in [control, requests] {
        let error = systems
            .extend()
            .add_systems(read_views)
            .initialize(&mut world)
            .err();
        let is_ambiguous = matches!(
            error,
            Some(ScheduleBuildError::Elevated(
                ScheduleBuildWarning::Ambiguity(_)
            ))
        );
        assert!(is_ambiguous, "{error:?}");
    }
}

/// A system that writes to all servers conflicts with any system that can read a server, so
/// this schedule builds only if the nodes' systems cannot read any server.
///
/// This test cannot cover `event_loop`, which does access the servers. Instead,
/// `xtask/tests/tidy.rs` checks that the node code called by `event_loop` uses no server types.
#[test]
fn nodes_cannot_see_the_true_state_of_servers() {
    fn write_servers(_: Query<&mut Server>) {}
    let (mut world, _) = build("balancers.count = 3");
    let node_systems = (
        merge::merge,
        gossip::gossip,
        health::health,
        selection::selection,
    )
        .chain();
    let mut schedule = strict_schedule();
    schedule.add_systems((node_systems, write_servers));
    schedule.initialize(&mut world).expect("no conflict");
}
