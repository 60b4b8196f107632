//! Separates what a log confirms about the capacity of a fleet from what lbsim only estimates.

use lbsim_analysis::dependencies::is_proxy;
use lbsim_import::fleet_digest;
use lbsim_study::{Evidence, EvidenceObstacle, LoggedPeriod, Study};
use sim_core::config::{Bottleneck, Model};

use super::scenario_builder::ScenarioBuilder;

/// The estimate may exceed the highest capacity that fits the log by this factor. On real event
/// loops, that capacity was up to 10% too low.
const LOGGED_MAX_TOLERANCE: f64 = 1.15;
/// A period counts as a peak above this multiple of the current traffic. Multiples are shown with
/// one decimal, so a lower one would look equal to it.
const MIN_PEAK_RATIO: f64 = 1.1;

/// The traffic that a fleet can serve, as multiples of its current traffic.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TrafficMultiple {
    /// With all servers.
    pub all_up: f64,
    /// Without the server that has the most capacity. `None` if there is only one server.
    pub one_down: Option<f64>,
}

/// A lower bound on the traffic at which the fleet saturates.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Confirmed {
    /// The bound.
    pub traffic: TrafficMultiple,
    /// Why the log confirms no more than the rate that the fleet has served.
    pub obstacle: Option<EvidenceObstacle>,
}

/// Why no traffic is confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unconfirmed {
    /// The scenario was not imported from a log with enough response times.
    NoLog,
    /// The scenario describes another fleet than the logged one.
    FleetChanged,
    /// The current request rate is unknown.
    RateUnknown,
}

/// The limit at which an [`Estimate`] assumes that the servers saturate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AssumedLimit {
    /// The CPU of the servers.
    Cpu,
    /// The workers of the servers, with their number if all servers have the same.
    Workers(Option<u32>),
    /// Several limits, or those of dependencies.
    Study,
}

/// The traffic at which the simulated servers saturate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    /// The estimate. It is not a bound, because real servers can have other limits.
    pub traffic: TrafficMultiple,
    /// The limit that is assumed to be the only one.
    pub limit: AssumedLimit,
    /// Whether some servers can saturate before others, because they differ in capacity or in
    /// weight, or because requests are bound to them.
    pub can_be_uneven: bool,
    /// A sign in the log that the estimate is too high.
    pub doubt: Option<Doubt>,
}

/// A sign that the fleet has a limit that the scenario lacks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Doubt {
    /// In the backtest, the fleet did worse than predicted in a period with more load.
    Backtest {
        /// The requests per second in that period.
        per_s: f64,
        /// The servers that responded in that period.
        servers: u32,
    },
    /// The log suggests saturation below this many requests per second.
    Queueing(f64),
    /// The queueing in the log is no reliable sign of the capacity, so it cannot reveal a limit.
    Unexplained,
}

/// Why there is no [`Estimate`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoEstimate {
    /// The utilization of the servers rests on an assumption.
    LoadAssumed,
    /// The simulation does not reproduce the latencies of the log.
    ReplayMismatch,
    /// The request rate is unknown, or closed-loop clients adapt it to the servers.
    NoFixedRate,
}

/// What is known about the traffic at which a fleet saturates. It needs no simulation.
#[derive(Clone, Debug, PartialEq)]
pub struct Forecast {
    /// The mean request rate that the multiples refer to, in requests per second, if it is known.
    pub current_per_s: Option<f64>,
    /// What the log confirms.
    pub confirmed: Result<Confirmed, Unconfirmed>,
    /// What follows from the limits in the scenario.
    pub estimate: Result<Estimate, NoEstimate>,
    /// The replay and the backtest of the log, if the scenario was imported from one.
    pub evidence: Option<Evidence>,
}

impl Forecast {
    /// Derives the forecast for the user's scenario.
    pub(super) fn new(builder: &ScenarioBuilder<'_>) -> Self {
        let scenario = &builder.base;
        let evidence = match &scenario.evidence {
            None => Err(Unconfirmed::NoLog),
            Some(evidence) if evidence.fleet_digest == fleet_digest(&builder.stated) => {
                Ok(evidence)
            }
            Some(_) => Err(Unconfirmed::FleetChanged),
        };
        let estimate = estimate(scenario, evidence.ok());
        Self {
            current_per_s: current_per_s(scenario),
            confirmed: evidence.and_then(|it| confirm(scenario, it, estimate.as_ref().ok())),
            estimate,
            evidence: scenario.evidence.clone(),
        }
    }

    /// Returns whether the replay of the log forbids any statement about more traffic or fewer
    /// servers.
    pub fn has_replay_mismatch(&self) -> bool {
        self.estimate == Err(NoEstimate::ReplayMismatch)
    }

    /// Returns the requests per second in the busiest period of the log, if that is clearly more
    /// than the current traffic.
    pub fn peak_per_s(&self) -> Option<f64> {
        let evidence = self.evidence.as_ref()?;
        let periods = evidence.backtest.iter().chain(&evidence.replay);
        let peak_per_s = periods.map(|period| period.per_s).reduce(f64::max)?;
        (peak_per_s > MIN_PEAK_RATIO * self.current_per_s?).then_some(peak_per_s)
    }

    /// Returns the sign that the estimate is too high, if there is one.
    pub fn doubt(&self) -> Option<Doubt> {
        self.estimate.ok()?.doubt
    }
}

fn current_per_s(scenario: &Model) -> Option<f64> {
    scenario.offered_per_s().filter(|per_s| *per_s > 0.0)
}

fn confirm(
    scenario: &Model,
    evidence: &Evidence,
    estimate: Option<&Estimate>,
) -> Result<Confirmed, Unconfirmed> {
    let current_per_s = current_per_s(scenario).ok_or(Unconfirmed::RateUnknown)?;
    // A limit that the user has stated holds, even if the log does not show it.
    let all_up = (evidence.confirmed_per_s / current_per_s)
        .min(estimate.map_or(f64::INFINITY, |it| it.traffic.all_up));
    // The scenario may have a limit that all servers share. The log may have one in each server.
    let servers = f64::from(
        primary_groups(scenario)
            .map(|it| scenario.servers[it].count)
            .sum::<u32>(),
    );
    let remaining = remaining_capacity(scenario).map(|share| share.min(1.0 - 1.0 / servers));
    Ok(Confirmed {
        traffic: TrafficMultiple {
            all_up,
            one_down: remaining.map(|share| share * all_up),
        },
        obstacle: evidence.obstacle,
    })
}

/// Estimates the saturation. `unchanged` is the evidence if it describes this very fleet.
fn estimate(scenario: &Study, unchanged: Option<&Evidence>) -> Result<Estimate, NoEstimate> {
    // An edit does not repair the imported service times, so a failed check still counts.
    let evidence = scenario.evidence.as_ref();
    if !scenario.load_assumptions().is_empty() {
        return Err(NoEstimate::LoadAssumed);
    }
    if evidence
        .and_then(|it| it.replay)
        .is_some_and(|replay| !replay.matches)
    {
        return Err(NoEstimate::ReplayMismatch);
    }
    let is_open_loop = scenario.closed_loops().flatten().count() == 0;
    let current_per_s = current_per_s(scenario).filter(|_| is_open_loop);
    let current_per_s = current_per_s.ok_or(NoEstimate::NoFixedRate)?;
    let all_up = scenario.capacity_per_s() / current_per_s;
    let max_per_s = unchanged.and_then(|it| it.max_per_s);
    let queueing = max_per_s.filter(|max| LOGGED_MAX_TOLERANCE * max < scenario.capacity_per_s());
    let is_unexplained =
        unchanged.and_then(|it| it.obstacle) == Some(EvidenceObstacle::Unexplained);
    let is_bound = scenario.sticky.is_some() || scenario.policies[0].requirements().keys;
    Ok(Estimate {
        traffic: TrafficMultiple {
            all_up,
            one_down: remaining_capacity(scenario).map(|share| share * all_up),
        },
        limit: assumed_limit(scenario),
        can_be_uneven: is_bound || has_unequal_servers(scenario),
        doubt: evidence
            .and_then(backtest_doubt)
            .or(queueing.map(Doubt::Queueing))
            .or(is_unexplained.then_some(Doubt::Unexplained)),
    })
}

/// Returns the lowest load above the fitted one at which the backtest predicted too low a latency.
fn backtest_doubt(evidence: &Evidence) -> Option<Doubt> {
    // A backtest without a limit says nothing about the limit of the scenario.
    let backtest = Some(&evidence.backtest).filter(|_| !evidence.is_backtest_unlimited)?;
    let (fitted, predicted) = backtest.split_first()?;
    let missed = predicted.iter().filter(|period| is_underestimated(period));
    let busier = missed.filter(|period| period.per_server_per_s() > fitted.per_server_per_s());
    let lowest = busier.min_by(|a, b| a.per_server_per_s().total_cmp(&b.per_server_per_s()))?;
    Some(Doubt::Backtest {
        per_s: lowest.per_s,
        servers: lowest.servers,
    })
}

/// Returns whether the simulation of `period` does not match the log, and is on the whole faster.
pub fn is_underestimated(period: &LoggedPeriod) -> bool {
    let [logged, simulated] =
        [period.logged, period.simulated].map(|it| it.mean_ns as f64 * it.p99_ns as f64);
    !period.matches && simulated < logged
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
        AssumedLimit::Study
    } else if all_are(Bottleneck::Cpu) {
        AssumedLimit::Cpu
    } else if all_are(Bottleneck::Workers) {
        let mut counts = primary_groups(scenario).map(|index| scenario.servers[index].concurrency);
        let first = counts.next();
        AssumedLimit::Workers(first.filter(|first| counts.all(|count| count == *first)))
    } else {
        AssumedLimit::Study
    }
}

#[cfg(test)]
mod tests;
