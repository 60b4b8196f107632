//! Estimates the traffic at which a fleet saturates, without a simulation.
//!
//! The estimate is the current rate times `min(1 / CPU utilization, workers / requests in
//! progress)`. A request that waits in a queue is not in progress. An import stores both terms in
//! the scenario, as the CPU time and the service time of a request, so the estimate follows an edit.

use super::scenario::Scenario;
use lbsim_report::analysis::dependencies::is_proxy;
use sim_core::config::{Bottleneck, Model};

/// The limit at which an [`Estimate`] assumes that the servers saturate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AssumedLimit {
    /// The CPU of the servers.
    Cpu,
    /// The workers of the servers, with their number if all servers have the same.
    Workers(Option<u32>),
    /// Several limits, or those of dependencies.
    Scenario,
}

/// The traffic at which the servers saturate. It is not a bound, because real servers can have
/// other limits.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    /// The current mean request rate, in requests per second.
    pub current_per_s: f64,
    /// The multiple of the current rate that saturates all servers.
    pub all_up: f64,
    /// The same without the server that has the most capacity. `None` if there is only one server.
    pub one_down: Option<f64>,
    /// The limit that is assumed to be the only one.
    pub limit: AssumedLimit,
    /// Whether some servers can saturate before others, because they differ in capacity or in
    /// weight, or because requests are bound to them.
    pub can_be_uneven: bool,
}

/// Why there is no [`Estimate`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoEstimate {
    /// The utilization of the servers rests on an assumption.
    LoadAssumed,
    /// The request rate is unknown, or closed-loop clients adapt it to the servers.
    NoFixedRate,
}

/// Estimates the traffic at which the servers of `scenario` saturate.
pub fn estimate(scenario: &Scenario) -> Result<Estimate, NoEstimate> {
    if !scenario.load_assumptions().is_empty() {
        return Err(NoEstimate::LoadAssumed);
    }
    let is_open_loop = scenario.closed_loops().flatten().count() == 0;
    let current_per_s = match scenario.offered_per_s() {
        Some(per_s) if is_open_loop && per_s > 0.0 => per_s,
        _ => return Err(NoEstimate::NoFixedRate),
    };
    let all_up = scenario.capacity_per_s() / current_per_s;
    let is_bound = scenario.sticky.is_some() || scenario.policies[0].requirements().keys;
    Ok(Estimate {
        current_per_s,
        all_up,
        one_down: remaining_capacity(scenario).map(|share| share * all_up),
        limit: assumed_limit(scenario),
        can_be_uneven: is_bound || has_unequal_servers(scenario),
    })
}

/// Iterates over the indices of the groups that have servers and are not backups.
fn primary_groups(scenario: &Model) -> impl Iterator<Item = usize> {
    let groups = &scenario.servers;
    let top_priority = groups.iter().map(|group| group.priority).min();
    (0..groups.len()).filter(move |index| {
        Some(groups[*index].priority) == top_priority && groups[*index].count > 0
    })
}

fn server_per_s(scenario: &Model, group: usize) -> f64 {
    scenario.server_capacity(&scenario.servers[group]).per_s()
}

fn has_unequal_servers(scenario: &Model) -> bool {
    let traits = |group| {
        (
            server_per_s(scenario, group),
            scenario.servers[group].weight,
        )
    };
    let mut groups = primary_groups(scenario).map(traits);
    let first = groups.next();
    groups.any(|group| Some(group) != first)
}

/// Returns the fraction of the capacity that remains without the server that has the most. Returns
/// `None` if there is only one server, or if the servers are proxies.
fn remaining_capacity(scenario: &Model) -> Option<f64> {
    if is_proxy(scenario) {
        return None;
    }
    let per_s = |group: &usize| server_per_s(scenario, *group);
    let strongest = primary_groups(scenario).max_by(|a, b| per_s(a).total_cmp(&per_s(b)))?;
    let mut reduced = scenario.clone();
    reduced.servers[strongest].count -= 1;
    primary_groups(&reduced).next()?;
    Some(reduced.capacity_per_s() / scenario.capacity_per_s())
}

fn assumed_limit(scenario: &Model) -> AssumedLimit {
    let all_are = |bottleneck| {
        let mut groups = primary_groups(scenario).map(|index| &scenario.servers[index]);
        groups.all(|group| scenario.server_capacity(group).bottleneck() == bottleneck)
    };
    if !scenario.dependencies.is_empty() {
        AssumedLimit::Scenario
    } else if all_are(Bottleneck::Cpu) {
        AssumedLimit::Cpu
    } else if all_are(Bottleneck::Workers) {
        let mut counts = primary_groups(scenario).map(|index| scenario.servers[index].concurrency);
        let first = counts.next();
        AssumedLimit::Workers(first.filter(|first| counts.all(|count| count == *first)))
    } else {
        AssumedLimit::Scenario
    }
}

#[cfg(test)]
mod tests {
    //! The test fleet has 10 servers, saturates at 1,000 req/s, and receives 500.

    use super::*;
    use crate::analysis::fixtures::scenario;

    fn percent(multiple: f64) -> u32 {
        (100.0 * multiple).round() as u32
    }

    #[test]
    fn the_estimate_follows_the_tighter_limit_and_loses_the_strongest_server() {
        let cores = ("servers.0.cores", "1");
        let unequal = "[{ count = 5, concurrency = 10, service_time.constant.mean = '100ms' }, \
                       { count = 1, concurrency = 50, service_time.constant.mean = '100ms' }]";
        let weighted = "[{ count = 9, concurrency = 10, service_time.constant.mean = '100ms' }, \
                        { count = 1, concurrency = 10, service_time.constant.mean = '100ms', weight = 3 }]";
        for (settings, traffic, limit, can_be_uneven) in [
            (
                &[][..],
                (200, Some(180)),
                AssumedLimit::Workers(Some(10)),
                false,
            ),
            (
                &[cores, ("servers.0.cpu_time", "5ms")],
                (200, Some(180)),
                AssumedLimit::Workers(Some(10)),
                false,
            ),
            (
                &[cores, ("servers.0.cpu_time", "16ms")],
                (125, Some(113)),
                AssumedLimit::Cpu,
                false,
            ),
            (
                &[("servers.0.count", "1")],
                (20, None),
                AssumedLimit::Workers(Some(10)),
                false,
            ),
            (
                &[("servers", unequal)],
                (200, Some(100)),
                AssumedLimit::Workers(None),
                true,
            ),
            (
                &[("servers", weighted)],
                (200, Some(180)),
                AssumedLimit::Workers(Some(10)),
                true,
            ),
        ] {
            let estimate = estimate(&scenario(settings)).expect("an estimate");
            let actual = (
                (percent(estimate.all_up), estimate.one_down.map(percent)),
                estimate.limit,
                estimate.can_be_uneven,
            );
            assert_eq!(actual, (traffic, limit, can_be_uneven), "{settings:?}");
        }
    }
}
