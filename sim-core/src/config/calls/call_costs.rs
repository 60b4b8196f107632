//! Estimates of what calls cost: the load on each dependency, the capacity that the dependencies
//! allow, and the latency when nothing is queued.
//!
//! Load flows from callers to callees. Costs flow back, so that each entry of `calls` knows its
//! effect on every service behind it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

use super::downstream_calls::MAX_CALLS_PER_ENTRY;
use crate::config::{
    Arrivals, AttemptConfig, CallsConfig, Dependency, FaultKind, HedgeAfter, Scenario, ServerGroup,
    WhenBusy,
};
use crate::settings::reader::CallCost;
use crate::util::histogram::LatencyHistogram;
use crate::util::rng::{Purpose, RngExt, SimRng, stream};
use crate::util::time::Nanos;

/// Number of latencies from which the wait for parallel calls is estimated. It gives the mean to
/// within about 2%.
const COST_SAMPLES: u64 = 1 << 11;
/// Number of latencies that [`Scenario::idle_latencies`] draws. It gives the p99 to within about 2%.
const IDLE_SAMPLES: u64 = 1 << 15;
/// Number of calls that [`Scenario::idle_latencies`] draws in all services together, at most. A
/// large graph gets fewer latencies per service, down to [`COST_SAMPLES`].
const IDLE_CALL_SAMPLES: u64 = 1 << 19;
/// Factor by which a fetch takes longer near the capacity than when nothing is queued, as in an
/// M/M/1 queue at 90%. Requests for an expired key keep missing during the fetch.
const SATURATED_FETCH_FACTOR: f64 = 10.0;
/// The arrival rate of a dependency that is expected to get no calls. A rate must be positive.
const MIN_CALLS_PER_S: f64 = 1e-3;

/// The cost of calling each dependency, by name.
type CallCosts = BTreeMap<String, CallCost>;

/// Returns the combined capacity of `groups` in requests per second, limited by all services behind
/// them.
///
/// Each group is paired with the capacity that it would have if its dependencies had no limit.
pub(crate) fn capacity_per_s<'a>(groups: impl Iterator<Item = (&'a ServerGroup, f64)>) -> f64 {
    let (total_per_s, utilizations) = utilizations_at_capacity(groups);
    total_per_s / utilizations.into_values().fold(1.0, f64::max)
}

/// Returns the sum of the capacities that are paired with `groups`, and the utilization that this
/// load would cause in each service behind them.
fn utilizations_at_capacity<'a>(
    groups: impl Iterator<Item = (&'a ServerGroup, f64)>,
) -> (f64, BTreeMap<&'a str, f64>) {
    let (mut total_per_s, mut utilizations) = (0.0, BTreeMap::new());
    for (group, per_s) in groups {
        total_per_s += per_s;
        for calls in &group.behavior.calls {
            for (name, per_call) in &calls.utilization_per_call {
                *utilizations.entry(name.as_str()).or_default() +=
                    per_s * calls.saturated_calls() * per_call;
            }
        }
    }
    (total_per_s, utilizations)
}

/// Returns whether two adjacent entries start together.
const fn start_together(first: &CallsConfig, second: &CallsConfig) -> bool {
    first.parallel && second.parallel
}

/// Draws the time that a request waits for the calls of `entries` when nothing else is queued.
///
/// `lookup` is a uniform draw from 0 to 1. The request misses the cache if it is below the miss
/// ratio.
fn draw_wait_ns(
    entries: &[CallsConfig],
    lookup: f64,
    costs: &CallCosts,
    rng: &mut SimRng,
) -> Nanos {
    let mut entry_wait_ns = |calls: &CallsConfig| {
        let cost = costs.get(&calls.to);
        let cost = cost.filter(|_| lookup < calls.request_share);
        cost.map_or(0, |cost| draw_entry_ns(calls, &cost.latencies_ns, rng))
    };
    let stages = entries.chunk_by(start_together);
    stages
        .filter_map(|stage| stage.iter().map(&mut entry_wait_ns).max())
        .fold(0, Nanos::saturating_add)
}

/// Draws the time until all calls of one entry have ended. Each takes one of `latencies_ns`.
fn draw_entry_ns(calls: &CallsConfig, latencies_ns: &[Nanos], rng: &mut SimRng) -> Nanos {
    // The settings may not have been validated yet.
    let count = (calls.each.min(MAX_CALLS_PER_ENTRY) + rng.random::<f64>()) as usize;
    // The range is a `u32`, because a `usize` would draw differently on 32-bit platforms.
    let draw_ns = |_| latencies_ns[rng.random_range(0..latencies_ns.len() as u32) as usize];
    let mut drawn_ns = (0..count).map(draw_ns);
    if !calls.parallel {
        return drawn_ns.fold(0, Nanos::saturating_add);
    }
    let connections = calls.limit.map_or(count, |limit| limit as usize);
    let mut ends_ns: BinaryHeap<_> = drawn_ns.by_ref().take(connections).map(Reverse).collect();
    for latency_ns in drawn_ns.filter(|_| calls.when_full == WhenBusy::Wait) {
        if let Some(mut first_free) = ends_ns.peek_mut() {
            first_free.0 = first_free.0.saturating_add(latency_ns);
        }
    }
    ends_ns.into_iter().map(|end| end.0).max().unwrap_or(0)
}

/// Returns the time after which a load balancer gives up on a call, or `Nanos::MAX`. An attempt
/// timeout counts only without retries.
fn longest_wait_ns(attempts: &AttemptConfig) -> Nanos {
    let retries = &attempts.retries;
    let attempt_ns = retries.attempt_timeout_ns.filter(|_| retries.max == 0);
    let limits_ns = attempts.deadline_ns().into_iter().chain(attempt_ns);
    limits_ns.min().unwrap_or(Nanos::MAX)
}

/// Estimates the attempts that `servers` must finish per call near their capacity, where queueing
/// exceeds any fixed hedge delay. Hedges that are canceled are neglected.
fn saturated_attempts(attempts: &AttemptConfig, servers: u32) -> f64 {
    let Some(hedge) = attempts.hedge.as_ref().filter(|hedge| !hedge.cancel) else {
        return 1.0;
    };
    let late_share = match hedge.after {
        HedgeAfter::Delay(_) => 1.0,
        HedgeAfter::Percentile(percentile) => 1.0 - percentile / 100.0,
    };
    let hedges = late_share * f64::from(hedge.max.min(servers.saturating_sub(1)));
    1.0 + hedges.min(f64::from(hedge.budget_ppm) / 1e6)
}

impl ServerGroup {
    /// Copies the costs of the called dependencies from `costs`, as far as they are listed.
    pub(crate) fn set_call_costs(&mut self, costs: &CallCosts) {
        for calls in &mut self.behavior.calls {
            if let Some(cost) = costs.get(&calls.to) {
                calls.latency_ns = cost.latency_ns;
                calls.utilization_per_call.clone_from(&cost.utilizations);
            }
        }
        for stage in self.behavior.calls.chunk_by_mut(start_together) {
            let sequential_ns = |calls: &CallsConfig| calls.mean_calls() * calls.latency_ns;
            let sequential_ns: f64 = stage.iter().map(sequential_ns).sum();
            if stage[0].parallel && sequential_ns > 0.0 {
                let mut rng = stream(0, 0, Purpose::Work, 0);
                // Evenly spaced lookups give each entry its exact share of the requests.
                let lookups = (0..COST_SAMPLES).map(|n| (n as f64 + 0.5) / COST_SAMPLES as f64);
                let waits_ns =
                    lookups.map(|lookup| draw_wait_ns(stage, lookup, costs, &mut rng) as f64);
                let share = waits_ns.sum::<f64>() / COST_SAMPLES as f64 / sequential_ns;
                for calls in stage {
                    calls.wait_share = share.min(1.0);
                }
            }
        }
    }
}

impl Scenario {
    /// Recomputes the expected arrival rate of each dependency and the cost of each call. Call it
    /// after changing the load or a dependency.
    pub fn update_dependency_load(&mut self) {
        if self.dependencies.is_empty() {
            return;
        }
        self.set_miss_ratios();
        for index in 0..self.dependencies.len() {
            let Dependency { name, callers, .. } = &self.dependencies[index];
            let rate = self.calls_per_s(name, callers);
            let scenario = &mut self.dependencies[index].scenario;
            scenario.workload.arrivals = Arrivals::Poisson { rate };
            scenario.set_miss_ratios();
        }
        let mut costs = CallCosts::new();
        for Dependency { name, scenario, .. } in self.dependencies.iter_mut().rev() {
            scenario.set_call_costs(&costs);
            costs.insert(name.clone(), scenario.call_cost(name, &costs));
        }
        self.set_call_costs(&costs);
    }

    /// Samples the latency of each service when nothing is queued, as its load balancers see it:
    /// network delay, service time, cache misses and all calls. The list is indexed by service.
    ///
    /// Returns `None` if a trace provides the service times.
    pub fn idle_latencies(&self) -> Option<Vec<LatencyHistogram>> {
        if self.workload.has_traced_service_times() {
            return None;
        }
        let (mut costs, mut histograms) = (CallCosts::new(), Vec::new());
        let edges: usize = self
            .dependencies
            .iter()
            .map(|dependency| dependency.callers.len())
            .sum();
        let count = (IDLE_CALL_SAMPLES / edges.max(1) as u64).clamp(COST_SAMPLES, IDLE_SAMPLES);
        for service in (0..self.service_count()).rev() {
            let (name, scenario) = (self.service_name(service), self.service(service));
            let latencies_ns = scenario.draw_idle_latencies_ns(count, &costs);
            let mut histogram = LatencyHistogram::default();
            for &latency_ns in &latencies_ns {
                histogram.record(latency_ns);
            }
            histograms.push(histogram);
            costs.insert(
                name.to_owned(),
                scenario.call_cost_with(name, &latencies_ns),
            );
        }
        histograms.reverse();
        Some(histograms)
    }

    /// Returns the expected rate of calls from the services `callers` to the named dependency.
    pub(super) fn calls_per_s(&self, dependency: &str, callers: &[usize]) -> f64 {
        let rates = callers.iter().map(|&caller| {
            let caller = self.service(caller);
            caller.calls_per_request(dependency, CallsConfig::mean_calls) * caller.expected_per_s()
        });
        rates.sum::<f64>().max(MIN_CALLS_PER_S)
    }

    /// Returns the mean arrival rate, or the capacity if the rate is unknown.
    pub(crate) fn expected_per_s(&self) -> f64 {
        let arrivals_per_s = self.arrivals_per_s();
        if arrivals_per_s > 0.0 {
            arrivals_per_s
        } else {
            self.capacity_per_s()
        }
    }

    /// Sets the share of requests that reach each `on_miss` entry.
    pub(crate) fn set_miss_ratios(&mut self) {
        let miss_ratio = |group: &ServerGroup| self.on_miss_ratio(group, 0.0);
        let miss_ratios: Vec<_> = self.all_groups().map(miss_ratio).collect();
        for (group, miss_ratio) in self.all_groups_mut().zip(miss_ratios) {
            for calls in &mut group.behavior.calls {
                calls.request_share = miss_ratio.filter(|_| calls.on_miss).unwrap_or(1.0);
            }
        }
    }

    /// Copies the costs of the called dependencies from `costs`, as far as they are listed.
    pub(crate) fn set_call_costs(&mut self, costs: &CallCosts) {
        self.all_groups_mut()
            .for_each(|group| group.set_call_costs(costs));
        let miss_ratio = |group: &ServerGroup| {
            group.behavior.cache.as_ref()?.ttl_ns?;
            let fetches = group.behavior.calls.iter().filter(|calls| calls.on_miss);
            let fetch_ns = fetches.map(|calls| calls.each * calls.latency_ns * calls.wait_share);
            self.on_miss_ratio(group, SATURATED_FETCH_FACTOR * fetch_ns.sum::<f64>())
        };
        let miss_ratios: Vec<_> = self.all_groups().map(miss_ratio).collect();
        for (group, miss_ratio) in self.all_groups_mut().zip(miss_ratios) {
            for calls in &mut group.behavior.calls {
                calls.saturated_share = miss_ratio.filter(|_| calls.on_miss);
            }
        }
    }

    /// Returns the groups of [`Self::all_groups`] for modification.
    fn all_groups_mut(&mut self) -> impl Iterator<Item = &mut ServerGroup> {
        let faults = self.faults.iter_mut();
        let added = faults.filter_map(|fault| match &mut fault.kind {
            FaultKind::Add { group } => Some(group),
            _ => None,
        });
        self.servers.iter_mut().chain(added)
    }

    /// Returns the cost of calling this service, which is the dependency `name`. `costs` must list
    /// the services that it calls.
    pub(super) fn call_cost(&self, name: &str, costs: &CallCosts) -> CallCost {
        self.call_cost_with(name, &self.draw_idle_latencies_ns(COST_SAMPLES, costs))
    }

    fn call_cost_with(&self, name: &str, idle_latencies_ns: &[Nanos]) -> CallCost {
        let (capacity_per_s, behind) = utilizations_at_capacity(self.primary_capacities());
        let utilizations = behind.into_iter().chain([(name, 1.0)]);
        let balancer = (!self.policies.is_empty()).then(|| self.balancer(0));
        let attempts = balancer.unwrap_or_default().attempts;
        let (hop_ns, limit_ns) = (self.hop_ns(), longest_wait_ns(&attempts));
        let limited_ns = || idle_latencies_ns.iter().map(|&ns| ns.min(limit_ns));
        let limited_share = limited_ns().map(|ns| ns as f64).sum::<f64>()
            / idle_latencies_ns.iter().map(|&ns| ns as f64).sum::<f64>();
        let mean_ns = limited_share * (self.mean_service_ns() + self.network.round_trip_ns());
        let load = saturated_attempts(&attempts, self.server_count());
        CallCost {
            latency_ns: mean_ns + hop_ns as f64,
            latencies_ns: limited_ns()
                .map(|ns| ns.saturating_add(hop_ns))
                .collect::<Arc<_>>(),
            utilizations: utilizations
                .map(|(name, utilization)| (name.to_owned(), load * utilization / capacity_per_s))
                .collect(),
        }
    }

    /// Draws about `count` latencies of this service when nothing is queued, with equal traffic to
    /// each server of the highest priority.
    fn draw_idle_latencies_ns(&self, count: u64, costs: &CallCosts) -> Vec<Nanos> {
        let groups = || self.primary_capacities().map(|(group, _)| group);
        let servers: u64 = groups().map(|group| u64::from(group.count)).sum();
        let mut rng = stream(0, 0, Purpose::Work, 1);
        let mut latencies_ns = Vec::new();
        for group in groups() {
            let count = (count * u64::from(group.count)).div_ceil(servers.max(1));
            let (cache, calls) = (&group.behavior.cache, &group.behavior.calls);
            let penalty = cache.as_ref().and_then(|cache| cache.miss_penalty.as_ref());
            let penalty = penalty.map(|penalty| (penalty.sampler(), self.group_miss_ratio(group)));
            for local_ns in self.draw_unqueued_ns(group, count) {
                let lookup: f64 = rng.random();
                let penalty_ns = penalty
                    .as_ref()
                    .filter(|(_, miss_ratio)| lookup < *miss_ratio)
                    .map_or(0, |(penalty, _)| penalty.sample_ns(rng.random()) as Nanos);
                let wait_ns = draw_wait_ns(calls, lookup, costs, &mut rng);
                let local_ns = local_ns.saturating_add(penalty_ns);
                latencies_ns.push(local_ns.saturating_add(wait_ns));
            }
        }
        latencies_ns
    }
}
