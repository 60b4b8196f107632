//! Ends a run before it fills the memory, and says why it takes so much.
//!
//! The estimate before a run ([`sim_core::report::memory`]) cannot know what failures, policies and traces will do.

#![expect(clippy::disallowed_types, reason = "memory fills in real time")]

use std::time::{Duration, Instant};

use sim_core::config::Scenario;
use sim_core::engine::simulation::{Queues, RunError, Simulation};
use sim_core::report::memory::show;

use crate::memory::{self, Memory};

/// Time between two looks at the memory, which take some 0.1 ms.
const INTERVAL: Duration = Duration::from_millis(200);
/// About the least memory that a waiting request takes [bytes]; the most is three times that.
const REQUEST_BYTES: u64 = 100;

#[derive(Default)]
pub struct MemoryWatch {
    looked: Option<Instant>,
}

impl MemoryWatch {
    /// Returns an error if the run must end. If others go on at the same time (`running` in all), those with few requests
    /// are not the cause, and stay.
    pub fn look(
        &mut self,
        simulation: &mut Simulation,
        scenario: &Scenario,
        running: u64,
    ) -> Result<(), RunError> {
        if self.looked.get_or_insert_with(Instant::now).elapsed() < INTERVAL {
            return Ok(());
        }
        self.looked = None;
        let Some((used, memory)) = memory::used_bytes().zip(Memory::now()) else {
            return Ok(());
        };
        // As [`crate::execute::Executor`] plans, runs may take four fifths of what they can get.
        if used / 4 <= memory.free_bytes {
            return Ok(());
        }
        let queues = simulation.queues();
        let requests_bytes = (queues.at_nodes + queues.at_servers) * REQUEST_BYTES;
        if running > 1 && requests_bytes < used / running / 4 {
            return Ok(());
        }
        let [used, free] = [used, memory.free_bytes].map(show);
        let cause = cause(scenario, queues);
        Err(RunError::Memory(format!(
            "lbsim takes {used} of memory, and {free} are left: {cause}"
        )))
    }
}

/// What takes most memory, probably, and the key to change.
fn cause(scenario: &Scenario, queues: Queues) -> String {
    let Queues {
        at_nodes,
        at_servers,
        longest: (server, most),
    } = queues;
    let mut groups = scenario.groups_by_id().take(scenario.servers.len());
    let group = groups.position(|(ids, _)| ids.contains(&server));
    let backlog = group.map_or("backlog".to_owned(), |group| {
        format!("servers.{group}.backlog")
    });
    if at_nodes + at_servers < 2 * scenario.slots() {
        "simulate fewer servers, load balancers (nodes.count) or replications".to_owned()
    } else if at_nodes > at_servers {
        format!(
            "{at_nodes} requests wait at load balancers; lower workload.arrivals or on_no_server.queue.limit"
        )
    } else if most > at_servers / 2 && scenario.server_count() > 1 {
        format!("{most} of {at_servers} requests are at server {server}; write a limit: {backlog}")
    } else {
        format!(
            "{at_servers} requests are at the servers; lower workload.arrivals, or write a limit: {backlog}"
        )
    }
}

#[cfg(test)]
mod tests {
    use sim_core::config::{Arrivals, PolicyConfig};
    use sim_core::engine::simulation::Options;
    use sim_core::model::key_parts::KeysConfig;
    use sim_core::model::key_popularity::Popularity;

    use super::*;
    use crate::fleet;

    /// An overload, and keys that all lead to one server.
    #[test]
    fn the_key_that_causes_it_is_named() {
        for (policy, overload, expected) in [
            ("random", 3.0, "at the servers; lower workload.arrivals"),
            ("ring_hash", 0.5, "at server "),
            ("random", 0.1, "simulate fewer servers"),
        ] {
            let mut scenario = fleet::scenario(10, 1, "random", 20_000);
            scenario.policies = PolicyConfig::named(policy).into_iter().collect();
            scenario.workload.keys = Some(KeysConfig {
                popularity: Popularity::Uniform { count: 1 },
                ..KeysConfig::default()
            });
            scenario.workload.arrivals = Arrivals::Poisson {
                rate: overload * scenario.capacity_per_s(),
            };
            scenario
                .servers
                .iter_mut()
                .for_each(|group| group.backlog = None);
            let mut run = Simulation::new(&scenario, 0, 0, Options::default()).expect("no trace");
            while run.now_ns() < scenario.duration_ns / 2 {
                run.advance().expect("no trace");
            }
            let queues = run.queues();
            let cause = cause(&scenario, queues);
            assert!(cause.contains(expected), "{policy}: {queues:?}: {cause}");
        }
    }
}
