//! A protocol in which a server reports only when its load crosses a threshold. Load balancers block the servers that
//! are above it, so the protocol works with any policy.
//!
//! Run it with `cargo run --release --example threshold_reports -- run --heartbeat off --policy random --set thresholds=on`.

use lbsim_cli::extension::*;

settings! {
    /// Settings of the `thresholds` extension.
    pub struct Thresholds {
        /// Number of requests above which a server is busy.
        "load" => load: u32 = 10, count(0..=1_000_000).with_unit("requests");
        /// Whether load balancers avoid busy servers. Otherwise, the reports are only counted.
        "avoid" => avoids: bool = true, Flag;
    }
}

impl Extension for Thresholds {
    const SENDS_MESSAGES: bool = true;

    fn build(&self, simulation: &mut Simulation) -> Result {
        let Self { load, avoids } = *self;
        let nodes = simulation.context().nodes;
        let mut reported = vec![Some(false); simulation.context().servers as usize];

        let report = move |fleet: Fleet, mut network: Network<bool>| {
            for ((id, server), reported) in fleet.servers().zip(&mut reported) {
                let is_busy = server.load() > load;
                // A server that is down can send nothing, so it reports again when it is back.
                if !server.up {
                    *reported = None;
                } else if reported.replace(is_busy) != Some(is_busy) {
                    for node in (0..nodes).map(NodeId) {
                        network.send(Host::Server(id), Host::Node(node), 1, is_busy);
                    }
                }
            }
        };

        let react = move |mut network: Network<bool>,
                          nodes: Query<(&mut View, &mut PolicyState)>| {
            let mut nodes: Vec<_> = nodes.into_iter().collect();
            while let Some((Host::Server(id), Host::Node(node), is_busy)) = network.receive() {
                let (view, policy) = &mut nodes[node.index()];
                let mut view = view.edit(&mut ***policy);
                if is_busy && avoids {
                    view.block(id, BlockReasons::MANUAL);
                } else {
                    view.unblock(id, BlockReasons::MANUAL);
                }
            }
        };
        simulation.add_systems_every(simulation.quantum_ns(), Phase::Gossip, (report, react));
        Ok(())
    }
}

fn main() -> std::process::ExitCode {
    let about = "Servers report when their load crosses a threshold.";
    lbsim_cli::main_with(
        [],
        [CustomExtension::new::<Thresholds>("thresholds", about)],
    )
}
