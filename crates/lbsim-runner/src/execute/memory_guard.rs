//! Aborts a run before it exhausts the memory, and names the likely cause.
//!
//! lbsim estimates the memory of a run in advance, but that estimate cannot predict how long the
//! queues get under a particular fault, policy or trace.
//!
//! The interval between two memory checks is a number of simulated requests, because memory use
//! grows with requests rather than with wall-clock time. The less memory is free, the shorter the
//! interval.

use std::ops::RangeInclusive;

use sim_core::config::Scenario;
use sim_core::engine::simulation::{QueueLengths, RunError, Simulation};
use sim_core::metrics::memory::check_fits;
use sim_core::util::format::format_bytes;

use crate::util::memory::{AvailableMemory, memory_limit};

/// The lowest and the highest number of simulated requests between two memory checks.
///
/// The minimum limits the overhead, since one check takes as long as about 2,000 requests. The
/// maximum ensures that a run notices when other processes take memory.
const CHECK_INTERVAL_REQUESTS: RangeInclusive<u64> = 4_096..=1_000_000;
/// Between two checks, new requests may use at most 1/8 of the free memory.
const FREE_MEMORY_DIVISOR: u64 = 8;
/// A low estimate of the memory that one queued request occupies.
const MIN_REQUEST_BYTES: u64 = 100;
/// A high estimate of the memory that one queued request occupies.
const MAX_REQUEST_BYTES: u64 = 300;
/// A run is not the cause of a shortage if its queues use less than 1/4 of an average run's memory.
const MINOR_RUN_DIVISOR: u64 = 4;

/// Checks that one run of `scenario` fits into the memory of this machine.
///
/// # Errors
/// Fails if the estimate of the run's memory is too high. The message names the key to change.
pub fn check_size(scenario: &Scenario) -> Result<(), RunError> {
    let Some(limit) = memory_limit() else {
        return Ok(());
    };
    let Some(error) = check_fits(scenario, 1, 1, limit.bytes) else {
        return Ok(());
    };

    let total = &limit.description;
    let problem = error.message();
    let fix = error.fix.unwrap_or_default();
    Err(RunError::Memory(format!(
        "{problem}, but only {total} is available; {fix}"
    )))
}

/// Checks periodically whether a run is about to exhaust the memory.
pub struct MemoryGuard {
    /// The next memory check is due once this many requests have arrived in the run.
    next_check_requests: u64,
}

impl Default for MemoryGuard {
    fn default() -> Self {
        Self {
            next_check_requests: *CHECK_INTERVAL_REQUESTS.start(),
        }
    }
}

impl MemoryGuard {
    /// Checks the free memory if a check is due. Call this function after every step of the
    /// simulation.
    ///
    /// `running` is the number of runs in progress in this process. When memory is short, a run
    /// with few queued requests may continue if other runs are in progress, because it is not the
    /// cause.
    ///
    /// # Errors
    /// Fails if the memory is about to run out. The caller must then abort the run.
    pub fn check(
        &mut self,
        simulation: &mut Simulation,
        scenario: &Scenario,
        running: u64,
    ) -> Result<(), RunError> {
        let requests = simulation.arrived_requests();
        if requests < self.next_check_requests {
            return Ok(());
        }

        let Some(memory) = AvailableMemory::now() else {
            self.next_check_requests = requests + CHECK_INTERVAL_REQUESTS.end();
            return Ok(());
        };
        let used = memory.used_bytes;
        self.next_check_requests = requests + check_interval_requests(memory.free_bytes, running);

        // Counting the queued requests is slow, because it visits every server. Skip the count if
        // the free memory covers even the largest possible reserve.
        if reserve_bytes(used, u64::MAX) <= memory.free_bytes {
            return Ok(());
        }

        let queues = simulation.queues();
        let queued = queues.at_nodes + queues.at_servers;
        let is_minor_run =
            running > 1 && queued * MIN_REQUEST_BYTES < used / running / MINOR_RUN_DIVISOR;
        let queued_in_all_runs = queued.saturating_mul(running.max(1));
        if is_minor_run || reserve_bytes(used, queued_in_all_runs) <= memory.free_bytes {
            return Ok(());
        }

        let used = format_bytes(used);
        let free = format_bytes(memory.free_bytes);
        let cause = cause(scenario, queues);
        Err(RunError::Memory(format!(
            "out of memory ({used} used, {free} free): {cause}"
        )))
    }
}

/// Returns the number of requests that a run may simulate until its next memory check. `running` is
/// the number of runs that share the free memory.
fn check_interval_requests(free_bytes: u64, running: u64) -> u64 {
    let requests = free_bytes / FREE_MEMORY_DIVISOR / running.max(1) / MAX_REQUEST_BYTES;
    requests.clamp(
        *CHECK_INTERVAL_REQUESTS.start(),
        *CHECK_INTERVAL_REQUESTS.end(),
    )
}

/// Returns how much memory must stay free while the process uses `used_bytes` and holds `queued`
/// requests.
///
/// The reserve lets the queues double in size, as a full `Vec` does when it grows. It is at least a
/// quarter of `used_bytes`, so that the process uses at most 80% of the available memory.
fn reserve_bytes(used_bytes: u64, queued: u64) -> u64 {
    queued
        .saturating_mul(MAX_REQUEST_BYTES)
        .clamp(used_bytes / 4, used_bytes)
}

/// Returns the advice for an out-of-memory error: what probably uses the most memory, and which
/// scenario key to change.
fn cause(scenario: &Scenario, queues: QueueLengths) -> String {
    let QueueLengths {
        at_nodes,
        at_servers,
        longest: (server, longest_queue),
    } = queues;
    let mut groups = scenario.groups_by_id().take(scenario.servers.len());
    let group = groups.position(|(ids, _)| ids.contains(&server.0));
    let backlog = group.map_or("backlog".to_owned(), |group| {
        format!("servers.{group}.backlog")
    });
    let has_short_queues = at_nodes + at_servers < 2 * scenario.slots();
    if has_short_queues && scenario.nodes.count == 1 {
        "simulate fewer servers or replications".to_owned()
    } else if has_short_queues {
        "simulate fewer servers, load balancers (balancers.count) or replications".to_owned()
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

    #[test]
    fn checks_are_closer_with_less_memory_and_more_runs() {
        for (free_bytes, running, expected) in [
            (0, 1, 4_096),
            (4_097 * 2_400, 1, 4_097),
            (240_000_000, 0, 100_000),
            (240_000_000, 4, 25_000),
            (999_999 * 2_400, 1, 999_999),
            (u64::MAX, 1, 1_000_000),
        ] {
            assert_eq!(
                check_interval_requests(free_bytes, running),
                expected,
                "{free_bytes}"
            );
        }
    }

    #[test]
    fn the_reserve_lets_the_queues_double() {
        let reserves = [0, 1_000, 1_001, 3_999, 4_000, u64::MAX]
            .map(|queued| reserve_bytes(1_200_000, queued));
        assert_eq!(
            reserves,
            [300_000, 300_000, 300_300, 1_199_700, 1_200_000, 1_200_000]
        );
    }

    /// Without heartbeats, one call of `advance` simulates up to 100 ms, which is 1,000 requests
    /// here.
    #[test]
    fn a_run_pauses_often_enough_for_the_closest_checks() {
        let text = "duration = '5s'\nheartbeat = 'off'\npolicy = 'random'\nbalancers.count = 2\n\
            workload.arrivals.constant.rate = '10000/s'\n\
            servers = [{ count = 20, concurrency = 1, service_time.constant.mean = '1ms' }]";
        let mut run = Simulation::builder(text).build().expect("valid");
        let mut before = 0;
        let mut is_running = true;
        while is_running {
            is_running = run.advance().expect("no trace");
            let requests = run.arrived_requests();
            assert!(
                requests - before <= CHECK_INTERVAL_REQUESTS.start() + 1_000,
                "{before} to {requests}"
            );
            before = requests;
        }
        assert_eq!(before, run.into_result().total.arrived);
    }

    /// The cases are an overload, request keys that all map to one server, and a light load.
    #[test]
    fn the_message_names_the_cause() {
        for (policy, balancers, load, expected) in [
            (
                "random",
                1,
                3.0,
                "at the servers; lower `workload.arrivals`",
            ),
            ("ring_hash", 1, 0.5, "at server "),
            ("random", 1, 0.1, "fewer servers or replications"),
            ("random", 2, 0.1, "fewer servers, load balancers"),
        ] {
            let mut scenario = fixtures::scenario(10, balancers, "random", 20_000);
            scenario.policy = PolicyConfig::named(policy).expect("a policy");
            scenario.workload.keys = Some(Popularity::Uniform { count: 1 });
            scenario.workload.arrivals = Arrivals::Poisson {
                rate: load * scenario.capacity_per_s(),
            };
            scenario
                .servers
                .iter_mut()
                .for_each(|group| group.backlog = None);
            let mut run = Simulation::new(&scenario, 0, Options::default()).expect("no trace");
            while run.now_ns() < scenario.duration_ns / 2 {
                run.advance().expect("no trace");
            }
            let queues = run.queues();
            let cause = cause(&scenario, queues);
            assert!(cause.contains(expected), "{policy}: {queues:?}: {cause}");
        }
    }
}
