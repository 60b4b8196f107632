//! Counts the events of the measurement window, such as retries and ejections.
//!
//! What a load balancer or a client does for a request counts if that request is measured, even after
//! the window. Any other event counts if it happens in the window, or if its effect lasts into the window,
//! like an ejection or an open connection.

use std::ops::{Index, IndexMut};

use serde::{Deserialize, Serialize};

use super::run_result::ServerResult;
use crate::settings::assumed::Counter;
use crate::util::by_name::ByName;

/// The number of events of each `Counter`. Events that occur in every run that has their feature
/// are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventCounts(#[serde(with = "ByName::<Counter>")] [u64; Counter::COUNT]);

impl Index<Counter> for EventCounts {
    type Output = u64;

    fn index(&self, counter: Counter) -> &u64 {
        &self.0[counter as usize]
    }
}

impl IndexMut<Counter> for EventCounts {
    fn index_mut(&mut self, counter: Counter) -> &mut u64 {
        &mut self.0[counter as usize]
    }
}

impl EventCounts {
    /// Adds the counts of `other`.
    pub(crate) fn add(&mut self, other: &Self) {
        for (count, added) in self.0.iter_mut().zip(other.0) {
            *count += added;
        }
    }

    /// Returns the increase since `earlier`, a previous value of the same counts.
    #[must_use]
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        Self(std::array::from_fn(|index| {
            self.0[index] - earlier.0[index]
        }))
    }

    /// Adds the events that `server` has counted.
    pub(crate) fn add_server(&mut self, server: &ServerResult) {
        self[Counter::FullServer] += server.full;
        self[Counter::DownServer] += server.arrived_dead;
        self[Counter::Shed] += server.shed;
        self[Counter::OverloadCrash] += server.overload_crashes;
        self[Counter::LivenessRestart] += server.liveness_restarts;
        self[Counter::CacheMiss] += server.cache_requested - server.cache_hits;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::simulation::{Options, simulate};
    use crate::tests::base_scenario_with;

    /// The window is 1 s of a run of over 3 s. It has 200 requests, of which each of two servers gets 100.
    #[test]
    fn only_the_events_of_the_measurement_window_count() {
        let stuck = "servers.0.service_time = { constant.mean = '1h' }";
        let crash = "faults = [{ at = '0.1s', crash.servers = '0..1' }]";
        let hang = "faults = [{ at = '0.1s', crash = { servers = '100%', mode = 'hang' } }]";
        let errors = "faults = [{ at = '0.1s', fail_fast.servers = '100%' }]";
        let ejection = "outlier_detection = { consecutive_failures = 1, max_ejected = 0.5 }";

        for (cause, keys, counter, expected) in [
            (stuck, "servers.0.backlog = 0", Counter::FullServer, 200),
            (stuck, "max_requests = 1", Counter::OverLimit, 200),
            (crash, "", Counter::DownServer, 100),
            (errors, "clients.retries.max = 2", Counter::ClientRetry, 400),
            // All of these retries follow the window.
            (
                hang,
                "retries = { max = 1, budget = 'off' }\ntimeouts.attempt = '4s'",
                Counter::Retry,
                200,
            ),
            // These two begin in the warm-up, and last through the window.
            (crash, ejection, Counter::Ejection, 1),
            (
                "seed = 1",
                "clients.connections.per_balancer = 3",
                Counter::Connection,
                3,
            ),
        ] {
            let scenario = base_scenario_with(&format!(
                "warmup = '2s'\nduration = '3s'\ncooldown = '5s'\npolicy = 'round_robin'\nheartbeat = 'off'\n\
                 balancers.count = 1\nservers.0.count = 2\nworkload.arrivals = {{ constant.rate = '200/s' }}\n\
                 {cause}\n{keys}"
            ));
            let result = simulate(&scenario, 0, Options::default(), &|_| {}).expect("no trace");
            assert_eq!(result.event_counts[counter], expected, "{counter:?}");
        }
    }
}
