//! `lbsim` with an autoscaler as an extension. See `docs/guides/custom-system.md`.
//!
//! Run it with `cargo run --release --example autoscaler -- run sim-cli/examples/spike.toml`.

use lbsim_cli::extension::*;

settings! {
    /// Settings of the `autoscaler` extension.
    pub struct Autoscaler {
        /// Share of the workers that should be busy.
        "target" => target: f64 = 0.6, above(0.0).to(1.0);
        /// Time until a new server takes requests.
        "boot" => boot_ns: Nanos = 2 * SECOND, TIME;
        /// Number of servers that can be added in one run. Needing more is an error.
        "spares" => spares: u32 = 50, count(0..=10_000).with_unit("servers");
    }
}

impl Extension for Autoscaler {
    const METRICS: &[CustomMetric] = &[CustomMetric {
        name: "servers_started",
        unit: "servers",
        better: None,
        description: "Number of servers that the autoscaler started in the whole run.",
        read: |world| Some(world.resource::<State>().started.into()),
    }];

    fn spare_servers(&self) -> Option<u32> {
        Some(self.spares)
    }

    fn build(&self, simulation: &mut Simulation) -> Result {
        let concurrency = simulation.context().capacities[ServerId(0)];
        simulation.world_mut().insert_resource(State {
            target: self.target * f64::from(concurrency),
            boot_ns: self.boot_ns,
            active: 0.0,
            ready_ns: 2 * SECOND,
            started: 0,
        });
        let interval_ns = simulation.quantum_ns().max(100 * MILLISECOND);
        simulation.add_systems_every(interval_ns, Phase::Health, autoscale);
        Ok(())
    }
}

#[derive(Resource)]
struct State {
    /// The target number of attempts in service per server.
    target: f64,
    boot_ns: Nanos,
    /// The moving average of the attempts in service.
    active: f64,
    /// The end of the cooldown. By then, the servers that were started have joined.
    ready_ns: Nanos,
    started: u32,
}

/// The weight of the newest sample in the moving average.
const SMOOTHING: f64 = 0.2;

fn autoscale(
    clock: Res<Clock>,
    fleet: Fleet,
    mut faults: Faults,
    mut state: ResMut<State>,
) -> Result {
    let mut serving: Vec<_> = fleet.servers().collect();
    serving.retain(|(_, server)| server.takes_requests());
    let active: u32 = serving.iter().map(|(_, server)| server.active).sum();
    state.active += SMOOTHING * (f64::from(active) - state.active);
    let wanted = (state.active / state.target).ceil().max(1.0) as usize;

    // A difference of up to a fifth can be noise, unless nearly all workers stay busy.
    let is_close = wanted.abs_diff(serving.len()) <= serving.len() / 5;
    let workers: u32 = serving.iter().map(|(_, server)| server.capacity).sum();
    let is_saturated = state.active > 0.95 * f64::from(workers);
    if clock.now_ns() < state.ready_ns || (is_close && !is_saturated) {
        return Ok(());
    }

    state.ready_ns = clock.now_ns() + state.boot_ns + SECOND;
    for _ in serving.len()..wanted {
        faults
            .add_server(state.boot_ns)
            .ok_or("no spare server is left; raise `autoscaler.spares`")?;
        state.started += 1;
    }
    for &(id, _) in serving.iter().skip(wanted) {
        let removal = FaultKind::Remove {
            servers: id.into(),
            grace_ns: None,
        };
        // This is refused if a fault of the scenario needs the server, which then stays.
        let _ = faults.start(removal, None);
    }
    Ok(())
}

fn main() -> std::process::ExitCode {
    let about = "Adds and removes servers to keep their utilization near a target.";
    let autoscaler = CustomExtension::new::<Autoscaler>("autoscaler", about);
    lbsim_cli::main_with([], [autoscaler])
}
