//! The cost of each core system: heartbeat, merge, gossip, selection and completion.
//!
//! Each benchmark warms up a fleet and keeps running its real schedules. Two extra systems start
//! and stop a stopwatch around the system under test, so it always sees the input and the cache
//! contents of a real run. The time includes Bevy's cost of calling it, and the
//! check of the entities that follows every added system.
//!
//! One iteration is one tick on one thread. The elements of the throughput are named at each group.
//!
//! ```text
//! cargo bench -p bench-harness --bench systems -- merge
//! ```

#![expect(
    clippy::disallowed_types,
    reason = "speed is measured against the wall clock"
)]

use std::time::{Duration, Instant};

use bench_harness::bench_workload::{Workload, endless};
use criterion::{
    BenchmarkId, Criterion, SamplingMode, Throughput, criterion_group, criterion_main,
};
use sim_core::config::fault_schedule::CrashMode;
use sim_core::config::{Fanout, Fault, FaultKind, GossipConfig, GossipPayload, Scenario, Targets};
use sim_core::engine::prelude::*;
use sim_core::engine::simulation::Options;
use sim_core::settings::prelude::SettingsEnum;
use sim_core::util::time::seconds;

/// Multiples of 200, so that a whole number of heartbeats is sent per tick on average.
const SERVERS: [u32; 3] = [1_000, 10_000, 100_000];
const NODES: u32 = 8;
/// A policy that samples two servers, and one that keeps all servers in a min-heap.
const POLICIES: [&str; 2] = ["two_choices", "lowest_latency"];
/// 40 ticks, so that 40 nodes start one round per tick on average.
const GOSSIP_INTERVAL_NS: Nanos = 20 * MILLISECOND;

/// Elements: heartbeats sent.
fn heartbeat(c: &mut Criterion) {
    bench_system(
        c,
        "heartbeat",
        Phase::Heartbeat,
        by_servers(&POLICIES[..1]),
        |scenario| f64::from(scenario.server_count()) / seconds(scenario.heartbeat.interval_ns),
    );
}

/// Elements: heartbeats merged into a view.
fn merge(c: &mut Criterion) {
    let cases = by_servers(&POLICIES);
    bench_system(
        c,
        "merge",
        Phase::Merge,
        cases,
        Scenario::heartbeats_received_per_s,
    );
}

/// Elements: gossip rounds. Each of 1,000 servers reports to one node or to three monitors, and
/// gossip informs the rest. With `status`, 1% of the servers flap, so that there is something to
/// report.
fn gossip(c: &mut Criterion) {
    let case = |(payload, fanout), nodes| {
        let mut scenario = endless(Workload::Uniform, 1_000, nodes, POLICIES[0]);
        scenario.heartbeat.fanout = fanout;
        scenario.gossip = Some(GossipConfig {
            interval_ns: GOSSIP_INTERVAL_NS,
            payload,
            ..GossipConfig::default()
        });
        if payload == GossipPayload::Status {
            scenario.faults.push(Fault {
                at_ns: 0,
                for_ns: None,
                kind: FaultKind::Flap {
                    servers: Targets::Ids(0..10),
                    period_ns: 2 * SECOND,
                    up: 0.5,
                    mode: CrashMode::Exit,
                },
            });
        }
        (BenchmarkId::new(payload.word(), nodes), scenario)
    };
    let designs = [
        (GossipPayload::Delta, Fanout::Home(1)),
        (GossipPayload::Status, Fanout::Monitors(3)),
    ];
    let cases = designs.map(|design| [40, 200, 1_000].map(|nodes| case(design, nodes)));
    bench_system(c, "gossip", Phase::Gossip, cases.concat(), |scenario| {
        f64::from(scenario.nodes.count) / seconds(GOSSIP_INTERVAL_NS)
    });
}

/// Elements: requests. Each is one selection and one response.
fn selection(c: &mut Criterion) {
    bench_system(
        c,
        "selection",
        Phase::Selection,
        by_servers(&POLICIES),
        Scenario::arrivals_per_s,
    );
}

/// Elements: attempts served.
fn completion(c: &mut Criterion) {
    let cases = by_servers(&POLICIES[..1]);
    bench_system(
        c,
        "completion",
        Phase::Completion,
        cases,
        Scenario::arrivals_per_s,
    );
}

/// Returns one case for each policy and server count.
fn by_servers(policies: &[&str]) -> Vec<(BenchmarkId, Scenario)> {
    let cases = |&policy: &&str| {
        SERVERS.map(|count| {
            (
                BenchmarkId::new(policy, count),
                endless(Workload::Uniform, count, NODES, policy),
            )
        })
    };
    policies.iter().flat_map(cases).collect()
}

fn bench_system(
    c: &mut Criterion,
    name: &str,
    phase: Phase,
    cases: Vec<(BenchmarkId, Scenario)>,
    elements_per_s: impl Fn(&Scenario) -> f64,
) {
    let mut group = c.benchmark_group(name);
    group.sampling_mode(SamplingMode::Flat);
    for (id, scenario) in cases {
        let elements_per_tick = elements_per_s(&scenario) * seconds(scenario.engine.tick_ns);
        group.throughput(Throughput::Elements(elements_per_tick.round() as u64));
        // The fleet is built on first use, so that a filter on the command line skips the warm-up.
        let mut fleet = None;
        group.bench_function(id, |b| {
            let fleet = fleet.get_or_insert_with(|| TimedFleet::warmed_up(&scenario, phase));
            b.iter_custom(|ticks| fleet.run(ticks));
        });
    }
    group.finish();
}

/// The time spent in the system under test.
#[derive(Resource)]
struct Stopwatch {
    started: Instant,
    total: Duration,
}

fn start_stopwatch(mut stopwatch: ResMut<Stopwatch>) {
    stopwatch.started = Instant::now();
}

fn stop_stopwatch(stopwatch: ResMut<Stopwatch>) {
    let stopwatch = stopwatch.into_inner();
    stopwatch.total += stopwatch.started.elapsed();
}

/// A running fleet with a stopwatch around one phase.
struct TimedFleet {
    simulation: Simulation,
    tick_ns: Nanos,
}

impl TimedFleet {
    fn warmed_up(scenario: &Scenario, phase: Phase) -> Self {
        // Batches run tick by tick, whatever the size of the fleet.
        let options = Options {
            always_parallel: true,
            ..Options::default()
        };
        let mut simulation = Simulation::new(scenario, 0, 0, options).expect("no trace");
        simulation.world_mut().insert_resource(Stopwatch {
            started: Instant::now(),
            total: Duration::ZERO,
        });
        let mut pairs = Phase::CONTROL.windows(2).chain(Phase::REQUESTS.windows(2));
        let pair = pairs.find(|pair| pair[1] == phase);
        let previous = pair.expect("the phase is not the first of its schedule")[0];
        simulation
            .add_systems(previous, start_stopwatch)
            .add_systems(phase, stop_stopwatch);

        let tick_ns = scenario.engine.tick_ns;
        let mut fleet = Self {
            simulation,
            tick_ns,
        };
        fleet.run(scenario.warmup_ns / tick_ns);
        fleet
    }

    /// Simulates `ticks` ticks and returns the time spent in the timed phase.
    fn run(&mut self, ticks: u64) -> Duration {
        let total = |simulation: &Simulation| simulation.world().resource::<Stopwatch>().total;
        let before = total(&self.simulation);
        let end_ns = self.simulation.now_ns() + ticks * self.tick_ns;
        let is_running = self.simulation.advance_to(end_ns).expect("no trace");
        assert!(is_running, "the scenario is too short");
        total(&self.simulation).saturating_sub(before)
    }
}

criterion_group! {
    name = benches;
    config = Criterion::default()
        .sample_size(20)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2));
    targets = heartbeat, merge, gossip, selection, completion
}
criterion_main!(benches);
