//! A protocol in which servers report their utilization to load balancer 0, which pushes weights to all.
//!
//! Run it with `cargo run --release --example leader_weights -- run sim-cli/examples/leader_weights.toml`.

use lbsim_cli::extension::*;
use lbsim_cli::policy::*;

settings! {
    /// Settings of the `leader` extension.
    pub struct Leader {
        /// Time between two reports, and between two pushes.
        "interval" => interval_ns: Nanos = SECOND, POSITIVE_TIME;
        /// Relative change of a weight per unit of utilization below the mean.
        "gain" => gain: f64 = 0.1, above(0.0).to(0.9);
    }

    /// Settings of the `pushed` policy, which has none.
    pub struct Pushed {}
}

/// The state of a load balancer. Only the leader uses `weights` and `utilization`.
#[derive(Debug)]
struct Balancer {
    /// The time of the newest push, and its running totals of the weights.
    pushed: (Nanos, Vec<f64>),
    weights: Vec<f64>,
    utilization: Vec<f64>,
}

impl Parameters for Pushed {
    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(Balancer {
            pushed: (0, (1..=context.servers).map(f64::from).collect()),
            weights: vec![1.0; context.servers as usize],
            utilization: vec![0.0; context.servers as usize],
        })
    }
}

impl Policy for Balancer {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let totals = &self.pushed.1;
        let target = stream.random::<f64>() * totals.last()?;
        let server = ServerId(totals.partition_point(|&total| total < target) as u32);
        if candidates.is_eligible(server, Gate::Off) {
            return Some(server);
        }
        candidates.draw_eligible(Gate::Off, stream)
    }
}

impl Balancer {
    /// Shifts weight to the servers that are less busy than the mean.
    fn adjust(&mut self, gain: f64, now_ns: Nanos) {
        let mean = self.utilization.iter().sum::<f64>() / self.utilization.len() as f64;
        let mut total = 0.0;
        for (index, weight) in self.weights.iter_mut().enumerate() {
            *weight *= 1.0 + gain * (mean - self.utilization[index]);
            total += *weight;
            self.pushed.1[index] = total;
        }
        self.pushed.0 = now_ns;
    }
}

enum Update {
    Report(ServerId, f64),
    Push((Nanos, Vec<f64>)),
}

const LEADER: Host = Host::Node(NodeId(0));
/// A server measures its utilization this many times per interval.
const SAMPLES: u64 = 50;

impl Extension for Leader {
    const SENDS_MESSAGES: bool = true;

    fn build(&self, simulation: &mut Simulation) -> Result {
        let gain = self.gain;
        let step_ns = simulation.quantum_ns().max(self.interval_ns / SAMPLES);
        let steps = (self.interval_ns / step_ns).max(1);
        let mut busy = vec![0.0; simulation.context().servers as usize];

        let step = move |clock: Res<Clock>,
                         fleet: Fleet,
                         mut network: Network<Update>,
                         policies: Query<&mut PolicyState>| {
            let policies = policies.into_iter().map(Mut::into_inner);
            let mut nodes: Vec<&mut Balancer> = policies.filter_map(PolicyState::get_mut).collect();
            if nodes.is_empty() {
                return;
            }

            while let Some((_, Host::Node(to), update)) = network.receive() {
                let node = &mut *nodes[to.index()];
                match update {
                    Update::Report(id, share) => node.utilization[id.index()] = share,
                    Update::Push(pushed) if pushed.0 > node.pushed.0 => node.pushed = pushed,
                    Update::Push(_) => {}
                }
            }

            let is_due = (clock.now_ns() / step_ns + 1).is_multiple_of(steps);
            for ((id, server), busy) in fleet.servers().zip(&mut busy) {
                *busy += f64::from(server.active) / f64::from(server.capacity) / steps as f64;
                if is_due {
                    let report = Update::Report(id, std::mem::take(busy).min(1.0));
                    network.send(Host::Server(id), LEADER, 8, report);
                }
            }

            if is_due {
                nodes[0].adjust(gain, clock.now_ns());
                let bytes = 8 + 8 * busy.len() as u32;
                for node in (1..nodes.len() as u32).map(NodeId) {
                    let push = Update::Push(nodes[0].pushed.clone());
                    network.send(LEADER, Host::Node(node), bytes, push);
                }
            }
        };
        simulation.add_systems_every(step_ns, Phase::Gossip, step);
        Ok(())
    }
}

fn main() -> std::process::ExitCode {
    let policy = CustomPolicy::new("pushed", "At random, by weight.", Pushed::default());
    let leader = CustomExtension::new::<Leader>("leader", "A leader pushes weights.");
    lbsim_cli::main_with([policy], [leader])
}
