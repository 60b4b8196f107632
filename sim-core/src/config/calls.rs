//! `calls` of a group of servers: what their requests need of a fleet behind, and what that costs.

use std::collections::BTreeMap;

use super::{Arrivals, FleetBehind, Scenario, ServerGroup, no_keys};
use crate::document::prelude::*;

settings! {
    /// A request that has done its own work calls the fleet behind, and keeps its slot until the answer. It needs no processor
    /// meanwhile.
    pub struct CallsConfig {
        /// The fleet behind that each request calls when its own work is done: a [fleet.NAME]. calls = "NAME" is short for it.
        "fleet" => fleet: String = "database".to_owned(), Text("the name of a [fleet.NAME]"), "required";
        /// Calls of a request, one after the other; of 0.3, three of ten requests make one. More: more load behind.
        "each" => each: f64 = 1.0, above(0.0).to(1000.0);
        /// Most calls that a server has under way: its pool of connections, or its circuit breaker. Lower: less load behind at
        /// once, and requests wait or fail.
        "limit" => limit: Option<u32> = None, Or("unlimited", count(1..).of("calls"));
        /// What a call does when there are so many. wait: it waits for one to end, in the slot of its request. fail: its request
        /// fails at once.
        "when_full" => when_full: WhenBusy = WhenBusy::Wait, OneOf;
        /// What the server answers when a call has failed. false: an error of its own, as an application does. true: what it
        /// was told, as a proxy does: a load balancer in front may ask another one when it is `full`.
        "passes_errors" => passes_errors: bool = false, Flag, "false; true where nothing says what the servers can do";
        /// Mean latency of a call while nothing waits [ns].
        latency_ns: f64 = 0.0, no_keys;
        /// Calls that the fleet behind can serve.
        capacity_per_s: f64 = f64::INFINITY, no_keys;
    }

    #[derive(Copy, Eq)]
    pub enum WhenBusy {
        "wait" => Wait;
        "fail" => Fail;
    }
}

impl CallsConfig {
    /// `costs`: of each fleet behind, as [`Scenario::cost_of_calls`] has them.
    pub(super) fn learn(&mut self, costs: &BTreeMap<String, [f64; 2]>) {
        if let Some(&costs) = costs.get(&self.fleet) {
            [self.latency_ns, self.capacity_per_s] = costs;
        }
    }

    /// How long a request keeps its slot for its calls [ns].
    pub(super) fn wait_ns(&self) -> f64 {
        self.each * self.latency_ns
    }

    /// What a server serves a second that could serve so much if others were quick.
    pub(super) fn limited(&self, per_s: f64) -> f64 {
        self.limit.map_or(per_s, |limit| {
            per_s.min(f64::from(limit) * 1e9 / self.wait_ns())
        })
    }
}

/// What groups serve a second together. Each comes with what it could serve if the fleets behind were large enough.
pub(super) fn capacity_per_s<'a>(groups: impl Iterator<Item = (&'a ServerGroup, f64)>) -> f64 {
    let mut calls: BTreeMap<&str, (f64, f64)> = BTreeMap::new();
    let mut all = 0.0;
    for (group, per_s) in groups {
        all += per_s;
        if let Some(CallsConfig {
            fleet,
            each,
            capacity_per_s,
            ..
        }) = &group.conduct.calls
        {
            calls.entry(fleet).or_insert((0.0, *capacity_per_s)).0 += each * per_s;
        }
    }
    // Each fleet behind can serve so many requests of this one.
    let served = calls
        .values()
        .map(|(called, capacity)| capacity / (called / all));
    served.fold(all, f64::min)
}

impl Scenario {
    /// For a server in front: mean latency while nothing waits [ns], and calls that can be served a second.
    pub(super) fn cost_of_calls(&self) -> [f64; 2] {
        let network_ns = self.network.round_trip_ns() + self.hop_ns() as f64;
        [self.service_ns_mean() + network_ns, self.capacity_per_s()]
    }

    /// Works out anew how many calls each fleet behind is to expect, after the load in front has changed.
    pub fn expect_calls(&mut self) {
        for place in 0..self.behind.len() {
            let FleetBehind { name, caller, .. } = &self.behind[place];
            let calling = caller
                .checked_sub(1)
                .map(|place| &self.behind[place].scenario);
            let rate = calling.unwrap_or(self).calls_per_s(name);
            self.behind[place].scenario.workload.arrivals = Arrivals::Poisson { rate };
        }
    }

    /// Calls of a fleet behind that are to be expected in a second.
    pub(super) fn calls_per_s(&self, fleet: &str) -> f64 {
        // Most policies send each server as many.
        let share = |group: &ServerGroup| f64::from(group.count);
        let calls = self.servers.iter().filter_map(|group| {
            let calls = group
                .conduct
                .calls
                .as_ref()
                .filter(|calls| calls.fleet == fleet)?;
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
