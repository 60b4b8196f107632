//! `lbsim` with a custom policy: two choices with memory. See `docs/guides/custom-policy.md`.
//!
//! Run it with `cargo run --release --example my_policy -- run herd --policy memory`.

use lbsim_cli::policy::*;

settings! {
    /// Settings of the `memory` policy.
    pub struct MemoryConfig {
        /// Number of servers drawn for each request. More samples balance better if load data is
        /// fresh, but cause herding if it is stale.
        "samples" => samples: u32 = 2, count(2..=100).with_unit("servers");
        /// How long a server is ranked last after it returns an error.
        "avoid" => avoid_ns: Nanos = SECOND, TIME;
    }
}

impl Parameters for MemoryConfig {
    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        let avoided_until_ns = vec![0; context.servers as usize];
        boxed(Memory {
            config: self.clone(),
            runner_up: None,
            avoided_until_ns,
        })
    }
}

/// The state of the policy at one load balancer.
#[derive(Debug)]
struct Memory {
    config: MemoryConfig,
    /// The second-best server of the previous selection.
    runner_up: Option<ServerId>,
    /// For each server, when its penalty for an error ends.
    avoided_until_ns: Vec<Nanos>,
}

impl Policy for Memory {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let previous = self
            .runner_up
            .filter(|&server| candidates.is_eligible(server, Gate::Off));
        let drawn =
            (0..self.config.samples).filter_map(|_| candidates.draw_eligible(Gate::Off, stream));
        let mut servers: Vec<ServerId> = drawn.chain(previous).collect();
        let is_avoided = |server: ServerId| candidates.at_ns() < self.avoided_until_ns[server];
        // The sort is stable, so the server drawn first wins a tie.
        servers.sort_by_key(|&server| (is_avoided(server), candidates.load(server)));
        let best = *servers.first()?;
        self.runner_up = servers.into_iter().find(|&server| server != best);
        Some(best)
    }

    fn on_response(&mut self, server: ServerId, _: &ServerState, response: &AttemptResult) {
        if response.status.is_some_and(Status::is_error_response) {
            self.avoided_until_ns[server] = response.at_ns + self.config.avoid_ns;
        }
    }
}

fn main() -> std::process::ExitCode {
    let about = "The least loaded of a few random servers and the last runner-up.";
    let policy = CustomPolicy::new("memory", about, MemoryConfig::default());
    lbsim_cli::main_with([policy], [])
}
