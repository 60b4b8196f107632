//! `lbsim` with a policy of its own: `cargo run --release --example my_policy -- run herd --set policy=memory`.
//! `docs/custom-policy.md` explains it.

use lbsim_cli::policy::*;

settings! {
    pub struct MemoryConfig {
        /// Servers drawn at random for each request. More: better with fresh views, herds with stale ones.
        "samples" => samples: u32 = 2, count(2..=100).of("servers");
        /// How long a server comes last after an error. Longer: fewer errors, and fewer servers in use.
        "avoid" => avoid_ns: Nanos = SECOND, TIME;
    }
}

impl Parameters for MemoryConfig {
    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        let avoided_until_ns = vec![0; fleet.servers as usize];
        boxed(Memory {
            config: self.clone(),
            runner_up: None,
            avoided_until_ns,
        })
    }
}

#[derive(Debug)]
struct Memory {
    config: MemoryConfig,
    runner_up: Option<u32>,
    avoided_until_ns: Vec<Nanos>,
}

impl Policy for Memory {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let remembered = self
            .runner_up
            .filter(|&server| candidates.is_eligible(server, false));
        let drawn =
            (0..self.config.samples).filter_map(|_| candidates.draw_eligible(false, stream));
        let mut servers: Vec<u32> = drawn.chain(remembered).collect();
        let is_avoided = |server: u32| candidates.at_ns() < self.avoided_until_ns[server as usize];
        // Equal loads stay in the order of the draws.
        servers.sort_by_key(|&server| (is_avoided(server), candidates.load(server)));
        let best = *servers.first()?;
        self.runner_up = servers.into_iter().find(|&server| server != best);
        Some(ServerId(best))
    }

    fn on_response(&mut self, server: ServerId, _: &ServerState, response: &AttemptResult) {
        if response.status == Some(Status::Failed) {
            self.avoided_until_ns[server.index()] = response.at_ns + self.config.avoid_ns;
        }
    }
}

fn main() -> std::process::ExitCode {
    let about = "The least loaded of a few random servers and the last runner-up.";
    lbsim_cli::main_with([CustomPolicy::new("memory", about, MemoryConfig::default())])
}
