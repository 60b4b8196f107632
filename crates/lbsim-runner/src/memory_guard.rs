//! Aborts a run before it exhausts the memory, and names the likely cause.
//!
//! The estimate before a run cannot predict how long the queues get under faults, policies and
//! traces.

#![expect(clippy::disallowed_types, reason = "memory fills in real time")]

use std::time::{Duration, Instant};

use sim_core::config::Scenario;
use sim_core::engine::simulation::{QueueLengths, RunError, Simulation};
use sim_core::metrics::memory::format_bytes;

use crate::memory::{self, AvailableMemory};

/// The time between two checks. One check takes about 0.1 ms.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// A lower estimate of the memory of one waiting request. It can take up to three times as much.
const REQUEST_BYTES: u64 = 100;

/// Checks periodically whether a run is about to exhaust the memory.
#[derive(Default)]
pub struct MemoryGuard {
    /// The start of the current interval between checks.
    interval_start: Option<Instant>,
}

impl MemoryGuard {
    /// Returns an error if the run must be aborted. Call it after every step of the simulation.
    ///
    /// `running` is the number of runs in progress in this process. If there are several, a run
    /// with few queued requests is not the cause and continues.
    pub fn check(
        &mut self,
        simulation: &mut Simulation,
        scenario: &Scenario,
        running: u64,
    ) -> Result<(), RunError> {
        if self
            .interval_start
            .get_or_insert_with(Instant::now)
            .elapsed()
            < CHECK_INTERVAL
        {
            return Ok(());
        }
        self.interval_start = None;
        let Some((used, memory)) = memory::used_bytes().zip(AvailableMemory::now()) else {
            return Ok(());
        };
        // Like the executor's budget, allow the process 80% of the memory that it could get.
        if used / 4 <= memory.free_bytes {
            return Ok(());
        }
        let queues = simulation.queues();
        let requests_bytes = (queues.at_nodes + queues.at_servers) * REQUEST_BYTES;
        if running > 1 && requests_bytes < used / running / 4 {
            return Ok(());
        }
        let [used, free] = [used, memory.free_bytes].map(format_bytes);
        let cause = cause(scenario, queues);
        Err(RunError::Memory(format!(
            "out of memory ({used} used, {free} free): {cause}"
        )))
    }
}

/// Describes what probably uses the most memory, and which key to change.
fn cause(scenario: &Scenario, queues: QueueLengths) -> String {
    let QueueLengths {
        at_nodes,
        at_servers,
        longest: (server, longest_queue),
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
            "{at_nodes} requests are queued at the load balancers; lower `workload.arrivals` or `on_no_server.queue.limit`"
        )
    } else if longest_queue > at_servers / 2 && scenario.server_count() > 1 {
        format!(
            "{longest_queue} of {at_servers} requests are queued at server {server}; set `{backlog}`"
        )
    } else {
        format!(
            "{at_servers} requests are queued at the servers; lower `workload.arrivals`, or set `{backlog}`"
        )
    }
}

#[cfg(test)]
mod tests {
    use sim_core::config::{Arrivals, PolicyConfig};
    use sim_core::engine::simulation::Options;
    use sim_core::model::key_popularity::Popularity;

    use super::*;
    use crate::fixtures;

    /// The cases are an overload, request keys that all map to one server, and a light load.
    #[test]
    fn the_message_names_the_cause() {
        for (policy, load, expected) in [
            ("random", 3.0, "at the servers; lower `workload.arrivals`"),
            ("ring_hash", 0.5, "at server "),
            ("random", 0.1, "simulate fewer servers"),
        ] {
            let mut scenario = fixtures::scenario(10, 1, "random", 20_000);
            scenario.policies = PolicyConfig::named(policy).into_iter().collect();
            scenario.workload.keys = Some(Popularity::Uniform { count: 1 });
            scenario.workload.arrivals = Arrivals::Poisson {
                rate: load * scenario.capacity_per_s(),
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
