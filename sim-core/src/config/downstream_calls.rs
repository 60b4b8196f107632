//! The `servers.N.calls` table: the calls that each request makes to a dependency, and their effect
//! on capacity.

use std::collections::BTreeMap;

use super::{Arrivals, Dependency, Scenario, ServerGroup, no_keys};
use crate::settings::prelude::*;
use crate::settings::reader::CallCost;

settings! {
    /// Calls to a dependency. A request makes them after its own work. It keeps its slot until they
    /// return, but uses no CPU in the meantime.
    pub struct CallsConfig {
        /// The dependency, a `[dependency.NAME]`, that each request calls after its own work.
        /// `calls = "NAME"` is short for this key.
        "to" => to: String = "database".to_owned(),
            NonEmptyText("the name of a [dependency.NAME]"), "required";
        /// Mean number of sequential calls per request. With 0.3, 30% of requests make one call.
        "each" => each: f64 = 1.0, above(0.0).to(1000.0);
        /// Maximum calls in flight per server, such as the size of its connection pool or its
        /// circuit breaker limit.
        "limit" => limit: Option<u32> = None, OrWord("unlimited", count(1..).with_unit("calls"));
        /// What a call does at the `limit`. `wait`: it queues while its request occupies the
        /// server. `fail`: its request fails immediately.
        "when_full" => when_full: WhenBusy = WhenBusy::Wait, OneOf;
        /// Whether a failed call's error is passed on unchanged, as by a proxy, so that the caller
        /// can retry on `full`. Otherwise the server returns its own error, as an application does.
        "passes_errors" => passes_errors: bool = false,
            Flag, "false; true where nothing says what the servers can do";
        /// Mean latency of a call when nothing is queued. Derived from the dependency.
        latency_ns: f64 = 0.0, no_keys;
        /// Calls per second that the dependency can serve. Derived from the dependency.
        capacity_per_s: f64 = f64::INFINITY, no_keys;
    }

    /// What a call does when its server already has the maximum number in flight.
    #[derive(Copy, Eq)]
    pub enum WhenBusy {
        /// It waits for another call to end.
        "wait" => Wait;
        /// Its request fails immediately.
        "fail" => Fail;
    }
}

impl CallsConfig {
    /// Copies the latency and capacity of the called dependency from `costs`, if it is listed.
    pub(super) fn set_cost(&mut self, costs: &BTreeMap<String, CallCost>) {
        if let Some(cost) = costs.get(&self.to) {
            self.latency_ns = cost.latency_ns;
            self.capacity_per_s = cost.capacity_per_s;
        }
    }

    /// Returns the mean time for which a request holds its slot while it waits for calls.
    pub(super) fn wait_ns(&self) -> f64 {
        self.each * self.latency_ns
    }

    /// Caps a server's throughput `per_s` at the rate that its limit on calls in flight allows.
    pub(super) fn cap_throughput(&self, per_s: f64) -> f64 {
        self.limit.map_or(per_s, |limit| {
            per_s.min(f64::from(limit) * 1e9 / self.wait_ns())
        })
    }
}

/// Returns the combined capacity of `groups` in requests per second, limited by their dependencies.
///
/// Each group is paired with the capacity that it would have if its dependencies had no limit.
pub(super) fn capacity_per_s<'a>(groups: impl Iterator<Item = (&'a ServerGroup, f64)>) -> f64 {
    let mut calls: BTreeMap<&str, (f64, f64)> = BTreeMap::new();
    let mut total = 0.0;
    for (group, per_s) in groups {
        total += per_s;
        if let Some(CallsConfig {
            to,
            each,
            capacity_per_s,
            ..
        }) = &group.behavior.calls
        {
            calls.entry(to).or_insert((0.0, *capacity_per_s)).0 += each * per_s;
        }
    }
    // Convert each dependency's capacity from calls to requests of this fleet.
    let served = calls
        .values()
        .map(|(call_rate, capacity)| capacity / (call_rate / total));
    served.fold(total, f64::min)
}

impl Scenario {
    /// Returns the cost of calling this fleet as a dependency.
    pub(super) fn call_cost(&self) -> CallCost {
        let network_ns = self.network.round_trip_ns() + self.hop_ns() as f64;
        CallCost {
            latency_ns: self.mean_service_ns() + network_ns,
            capacity_per_s: self.capacity_per_s(),
        }
    }

    /// Recomputes the expected arrival rate of each dependency. Call it after changing the load.
    pub fn update_dependency_load(&mut self) {
        for index in 0..self.dependencies.len() {
            let Dependency { name, caller, .. } = &self.dependencies[index];
            let calling = caller
                .checked_sub(1)
                .map(|index| &self.dependencies[index].scenario);
            let rate = calling.unwrap_or(self).calls_per_s(name);
            self.dependencies[index].scenario.workload.arrivals = Arrivals::Poisson { rate };
        }
    }

    /// Returns the expected rate of calls from this fleet to the named dependency.
    pub(super) fn calls_per_s(&self, dependency: &str) -> f64 {
        // Assume that every server gets the same traffic, as it does under most policies.
        let share = |group: &ServerGroup| f64::from(group.count);
        let calls = self.servers.iter().filter_map(|group| {
            let calls = group
                .behavior
                .calls
                .as_ref()
                .filter(|calls| calls.to == dependency)?;
            Some(calls.each * share(group))
        });
        let each = calls.sum::<f64>() / self.servers.iter().map(share).sum::<f64>();
        let arrivals = self.arrivals_per_s();
        each * if arrivals > 0.0 {
            arrivals
        } else {
            self.capacity_per_s()
        }
    }
}
