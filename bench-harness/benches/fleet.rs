//! Times a fleet that has warmed up and keeps running on one thread.

use std::time::Instant;

use bench_harness::stopwatch::{self, CoreSystem};
use criterion::{BenchmarkId, SamplingMode};
use sim_core::config::Scenario;
use sim_core::engine::simulation::{Options, Simulation};
use sim_core::util::time::{Nanos, seconds};

use crate::Group;

/// Measures the time per unit of work, such as a request, of which `scenario` has `units_per_s` in a
/// simulated second. The time is that of `system`, or else of the whole engine.
pub fn bench(
    group: &mut Group<'_>,
    id: BenchmarkId,
    scenario: &Scenario,
    system: Option<CoreSystem>,
    units_per_s: f64,
) {
    let created = Instant::now();
    let read_clock = |simulation: &Simulation| match system {
        Some(system) => stopwatch::read(simulation, system),
        None => created.elapsed(),
    };

    group.sampling_mode(SamplingMode::Flat);
    // The fleet is built on first use, so that a filter on the command line skips the warm-up.
    let mut simulation = None;
    group.bench_function(id, |bencher| {
        let simulation = simulation.get_or_insert_with(|| warm_up(scenario, system));
        bencher.iter_custom(|units| {
            let requested_ns = units as f64 / units_per_s * 1e9;
            let before = read_clock(simulation);
            let simulated_ns = advance_by(simulation, requested_ns.ceil() as Nanos);
            let time = read_clock(simulation).saturating_sub(before);

            // A simulation advances by whole ticks, and so does more work than was requested.
            let simulated_units = units_per_s * seconds(simulated_ns);
            time.mul_f64(units as f64 / simulated_units)
        });
    });
}

/// Returns a simulation at the end of its warm-up, with a stopwatch on `system`.
fn warm_up(scenario: &Scenario, system: Option<CoreSystem>) -> Simulation {
    let mut simulation = Simulation::new(scenario, 0, Options::default()).expect("no trace");
    if let Some(system) = system {
        stopwatch::attach(&mut simulation, &[system]);
    }
    advance_by(&mut simulation, scenario.warmup_ns);
    simulation
}

/// Simulates at least `span_ns`, and returns the time that was simulated.
fn advance_by(simulation: &mut Simulation, span_ns: Nanos) -> Nanos {
    let start_ns = simulation.now_ns();
    let is_running = simulation.advance_to(start_ns + span_ns).expect("no trace");
    assert!(is_running, "the scenario is too short");
    simulation.now_ns() - start_ns
}
