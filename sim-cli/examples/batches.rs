//! `lbsim` with a custom metric and a custom policy, which reproduce a part of figure 6.1 of Los and
//! Sauerwald, "Balanced allocations in batches: The tower of two choices", SPAA 2023.
//!
//! Run it with `cargo run --release --example batches -- run sim-cli/examples/batches.toml`.

use lbsim_cli::extension::*;
use lbsim_cli::policy::*;

settings! {
    /// The extension `load_gap`, which has no settings.
    pub struct LoadGap {}
}

#[derive(Resource, Default)]
struct LargestGap(f64);

impl Extension for LoadGap {
    const METRICS: &[CustomMetric] = &[CustomMetric {
        name: "gap",
        unit: "requests",
        better: Some(Direction::Less),
        description: "The largest difference between the highest and the mean load of the servers.",
        read: |world| Some(world.resource::<LargestGap>().0),
    }];

    fn build(&self, simulation: &mut Simulation) -> Result {
        let Some(interval_ns) = simulation.context().heartbeat_interval_ns else {
            return Err("it needs heartbeats; remove heartbeat = \"off\"".into());
        };
        simulation.world_mut().init_resource::<LargestGap>();
        simulation.add_systems_every(interval_ns, Phase::Sampling, measure);
        Ok(())
    }
}

fn measure(fleet: Fleet, mut gap: ResMut<LargestGap>) {
    let loads = || fleet.servers().map(|(_, server)| f64::from(server.load()));
    let mean = loads().sum::<f64>() / loads().len() as f64;
    gap.0 = gap.0.max(loads().fold(0.0, f64::max) - mean);
}

settings! {
    /// Settings of the `one_plus_beta` policy.
    pub struct OnePlusBeta {
        /// Share of the requests that compare two servers. The others go to a random server.
        "beta" => beta: f64 = 0.5, at_least(0.0).to(1.0);
    }
}

impl Parameters for OnePlusBeta {
    fn corrects_reported_load(&self) -> bool {
        false
    }

    fn build(&self, _: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(self.clone())
    }
}

impl Policy for OnePlusBeta {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let draws = 1 + u32::from(stream.random_bool(self.beta));
        let drawn = (0..draws).filter_map(|_| candidates.draw_eligible(Gate::Off, stream));
        drawn.min_by_key(|&server| candidates.load(server))
    }
}

fn main() -> std::process::ExitCode {
    let about = "The less loaded of two servers for some requests, and otherwise a random server.";
    let policy = CustomPolicy::new("one_plus_beta", about, OnePlusBeta::default());
    let about = "Measures the metric `gap` once per heartbeat interval.";
    let extension = CustomExtension::new::<LoadGap>("load_gap", about);
    lbsim_cli::main_with([policy], [extension])
}
