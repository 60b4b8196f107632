//! Join-Idle-Queue with an exchange of tokens (van der Boor, Borst and van Leeuwaarden, 2017), as a
//! protocol. See `docs/guides/custom-protocol.md`.
//!
//! Run it with `cargo run --release --example idle_tokens -- run sim-cli/examples/idle_tokens.toml`.

use lbsim_cli::extension::*;
use lbsim_cli::policy::*;

settings! {
    /// Settings of the `tokens` extension.
    pub struct Tokens {
        /// Time between two steps of the protocol.
        "step" => step_ns: Nanos = MILLISECOND, POSITIVE_TIME;
        /// Mean time until a load balancer passes an unused token to a random one.
        "exchange" => exchange_ns: Option<Nanos> = None, or_off(POSITIVE_TIME);
    }

    /// Settings of the `idle_first` policy.
    pub struct IdleFirst {
        /// Whether a request that finds no token gets no server, instead of a random one.
        "blocking" => is_blocking: bool = false, Flag;
    }
}

/// The state of the policy at one load balancer.
#[derive(Debug)]
struct IdleQueue {
    /// The servers that have announced a free worker, oldest first.
    tokens: Vec<ServerId>,
    is_blocking: bool,
}

impl Parameters for IdleFirst {
    fn build(&self, _: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(IdleQueue {
            tokens: Vec::new(),
            is_blocking: self.is_blocking,
        })
    }
}

impl Policy for IdleQueue {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let mut tokens = self.tokens.iter().copied();
        match tokens.find(|&server| candidates.is_eligible(server, Gate::Off)) {
            None if !self.is_blocking => candidates.draw_eligible(Gate::Off, stream),
            token => token,
        }
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.tokens.retain(|&token| token != server);
    }
}

/// A token is the ID of its server.
const TOKEN_BYTES: u32 = 4;

impl Extension for Tokens {
    const SENDS_MESSAGES: bool = true;

    fn build(&self, simulation: &mut Simulation) -> Result {
        let step_ns = self.step_ns.max(simulation.quantum_ns());
        let passed_share = self
            .exchange_ns
            .map(|ns| (step_ns as f64 / ns as f64).min(1.0));
        let nodes = simulation.context().nodes;
        let mut stream = simulation.random_stream(0);
        // For each server, the number of attempts that it had received when it sent its last token.
        let mut announced = vec![None; simulation.context().servers as usize];

        let step = move |fleet: Fleet,
                         mut network: Network<ServerId>,
                         policies: Query<&mut PolicyState>| {
            let policies = policies.into_iter().map(Mut::into_inner);
            let mut queues: Vec<&mut IdleQueue> =
                policies.filter_map(PolicyState::get_mut).collect();
            // Another policy in the same sweep needs no tokens.
            if queues.is_empty() {
                return;
            }

            while let Some((_, Host::Node(node), token)) = network.receive() {
                let tokens = &mut queues[node.index()].tokens;
                if !tokens.contains(&token) {
                    tokens.push(token);
                }
            }

            for ((id, server), announced) in fleet.servers().zip(&mut announced) {
                if !server.takes_requests() {
                    *announced = None;
                } else if server.load() < server.capacity
                    && *announced != Some(fleet.attempts_received(id))
                {
                    *announced = Some(fleet.attempts_received(id));
                    let node = NodeId(uniform_below(&mut stream, nodes));
                    network.send(Host::Server(id), Host::Node(node), TOKEN_BYTES, id);
                }
            }

            let Some(share) = passed_share else { return };
            for (node, queue) in (0..).map(NodeId).zip(queues) {
                let is_passed = |_: &mut ServerId| stream.random_bool(share);
                for token in Vec::from_iter(queue.tokens.extract_if(.., is_passed)) {
                    let peer = NodeId(uniform_below(&mut stream, nodes));
                    network.send(Host::Node(node), Host::Node(peer), TOKEN_BYTES, token);
                }
            }
        };
        simulation.add_systems_every(step_ns, Phase::Gossip, step);
        Ok(())
    }
}

fn main() -> std::process::ExitCode {
    let policy = CustomPolicy::new("idle_first", "The oldest token.", IdleFirst::default());
    let tokens = CustomExtension::new::<Tokens>("tokens", "Idle servers send tokens.");
    lbsim_cli::main_with([policy], [tokens])
}
