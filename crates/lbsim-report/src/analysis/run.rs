//! Findings about the results of one scenario: side effects of a policy, and reasons to distrust the
//! measurement.

use std::ops::RangeInclusive;

use lbsim_runner::results::{Point, Results};
use lbsim_runner::slo::LimitKind;
use serde::Serialize;
use sim_core::config::{Fault, FaultKind, PolicyConfig, Scenario, ServerGroup};
use sim_core::metrics::MetricId;
use sim_core::util::format::unique;
use sim_core::util::time::Nanos;

use crate::analysis::settings::{self, LimitBypass};

/// Smallest change in moves per session, or in the cache hit ratio, that is reported.
pub const MIN_NOTABLE_CHANGE: f64 = 0.01;

/// The servers' shares of the requests are reported if the highest exceeds the lowest by more than
/// this factor.
const MIN_NOTABLE_SHARE_RATIO: f64 = 1.5;
/// The busiest and the idlest of many servers differ by up to this many standard deviations by
/// chance.
const SHARE_NOISE_FACTOR: f64 = 7.0;
/// Servers that all return errors at the same rate count as healthy below this rate.
const MAX_HEALTHY_ERROR_RATE: f64 = 0.1;

/// Accepted values of `little_ratio`, whose ideal is 1. The range leaves room for chance and for
/// effects at both ends of the measurement window.
const LITTLE_RATIO_RANGE: RangeInclusive<f64> = 0.5..=1.5;
/// Little's law is only checked with at least this many served requests and sampled requests.
const LITTLE_MIN_REQUESTS: u64 = 1_000;
/// Little's law is only checked if the window is at least this many times a request's mean stay.
const LITTLE_MIN_WINDOW_RATIO: f64 = 50.0;

/// How unevenly the servers that were up throughout the window received requests. Both values are
/// shares of all attempts, as means over the replications.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct ServerShares {
    /// The share of the most loaded server.
    pub highest: f64,
    /// The share of the least loaded server.
    pub lowest: f64,
}

impl ServerShares {
    /// Returns the shares of a point. Returns `None` if they differ little or only by chance, or if
    /// the results of the servers were not kept. Backup servers are left out.
    pub fn for_point(point: &Point) -> Option<Self> {
        let study = &point.study;
        let window = study.window();
        let (mut most, mut fewest, mut total, mut runs) = (0.0, 0.0, 0.0, 0.0);
        for run in point.details() {
            let mut picks = Vec::new();
            for (ids, group) in study.groups_by_id().filter(|(_, it)| it.priority == 0) {
                let full_ns = u128::from(group.concurrency) * u128::from(window.end - window.start);
                let servers = run.servers.get(ids.start as usize..ids.end as usize)?;
                let always_up = servers.iter().filter(|server| server.slot_ns >= full_ns);
                picks.extend(always_up.map(|server| server.picks));
            }
            most += *picks.iter().max()? as f64;
            fewest += *picks.iter().min()? as f64;
            total += run.picks as f64;
            runs += 1.0;
        }
        let noise = SHARE_NOISE_FACTOR * (most / runs).sqrt();
        (most > MIN_NOTABLE_SHARE_RATIO * fewest && (most - fewest) / runs > noise).then(|| Self {
            highest: most / total,
            lowest: fewest / total,
        })
    }
}

/// Returns the mean number of ejections per run if all of them hit healthy servers, because no
/// fault makes one server worse than the others. Returns `None` otherwise, or without ejections.
pub fn healthy_ejections(point: &Point) -> Option<f64> {
    let study = &point.study;
    let leaves_servers_healthy = |(index, fault): (usize, &Fault)| match fault.kind {
        FaultKind::FailFast { share, .. } => {
            share < MAX_HEALTHY_ERROR_RATE && fault.affects_all(study, index)
        }
        FaultKind::BadRequests { .. }
        | FaultKind::Add { .. }
        | FaultKind::Reconnect { .. }
        | FaultKind::Spike { .. } => true,
        ref kind => kind.targets_nodes() || kind.affects_only_heartbeats(),
    };
    let are_healthy = study.faults.iter().enumerate().all(leaves_servers_healthy)
        && point.mean(MetricId::OverloadCrashesTotal).unwrap_or(0.0) == 0.0;
    let ejections = point.mean(MetricId::EjectionsTotal)?;
    (are_healthy && ejections > 0.0).then_some(ejections)
}

/// Returns how often a sticky session moved to another server, on average. Returns `None` without
/// sticky sessions, or below [`MIN_NOTABLE_CHANGE`].
pub fn sticky_session_moves(point: &Point) -> Option<f64> {
    let is_sticky = point.study.sticky.is_some();
    point
        .mean(MetricId::MovesPerSession)
        .filter(|moves| is_sticky && *moves >= MIN_NOTABLE_CHANGE)
}

/// How often load balancers mistook healthy servers or peers for failed ones, as means per run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct FalseAlarms {
    /// Times that a load balancer marked a healthy server as failed.
    pub failures: f64,
    /// Fraction of the servers that were wrongly marked as failed, on average over time and load
    /// balancers.
    pub failure_share: f64,
    /// Times that a load balancer suspected a live peer.
    pub suspicions: f64,
    /// Times that a load balancer declared a live peer dead.
    pub deaths: f64,
}

impl FalseAlarms {
    /// Returns the false alarms of a point. Counts that are unknown are 0.
    pub fn for_point(point: &Point) -> Self {
        let mean = |id: MetricId| point.mean(id).unwrap_or(0.0);
        Self {
            failures: mean(MetricId::FalseFailuresTotal),
            failure_share: mean(MetricId::FalseFailureShare),
            suspicions: mean(MetricId::FalseSuspicionsTotal),
            deaths: mean(MetricId::FalseDeathsTotal),
        }
    }
}

/// A reason to distrust the measurement.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Warning {
    /// The run ends before its trace does, or before the load balancers can know of its last change.
    RunEndsEarly {
        /// The end of the trace, or the last change plus the delays.
        required_ns: Nanos,
        /// Duration of the run.
        duration_ns: Nanos,
        /// Whether `required_ns` is the end of the trace.
        is_trace: bool,
    },
    /// The stated `length` of a trace is not that of its file.
    TraceLengthDiffers {
        /// The end of the trace.
        trace_end_ns: Nanos,
        /// The stated length.
        length_ns: Nanos,
    },
    /// The run ends with its trace, before the stated `duration`.
    TraceEndsEarly {
        /// The end of the trace.
        trace_end_ns: Nanos,
        /// The stated duration.
        duration_ns: Nanos,
    },
    /// A fault is over before the measurement window starts.
    FaultDuringWarmup {
        /// Start of the fault.
        fault_ns: Nanos,
        /// Start of the measurement window.
        window_start_ns: Nanos,
    },
    /// A fault starts before the end of a stated warm-up, or so soon after it that the requests in
    /// flight are not all measured.
    WarmupHidesFault {
        /// Start of the fault.
        fault_ns: Nanos,
        /// Start of the measurement window.
        window_start_ns: Nanos,
    },
    /// The SLO states a limit on the downtime, but no point has one.
    NoDowntime,
    /// Policies select by the reported load, but the design carries none.
    NoLoadReports {
        /// Labels of the affected policies.
        policies: Vec<String>,
    },
    /// Formulas read variables that come from load reports, and servers send none.
    FormulaWithoutReports {
        /// The labels of the policies.
        policies: Vec<String>,
    },
    /// Round robin ignores the weights of the servers, which differ.
    WeightsIgnored {
        /// Labels of the affected policies.
        policies: Vec<String>,
    },
    /// Some points do not read keys that the user has stated.
    KeysNotRead {
        /// The keys, or the options that set them.
        keys: Vec<String>,
        /// The settings of those points that are the reason, such as `design=health_checks`.
        with: Vec<String>,
    },
    /// Outlier detection may eject less than one server.
    NoEjection {
        /// The value of `outlier_detection.max_ejected`.
        max_ejected: f64,
        /// Number of servers.
        servers: u32,
    },
    /// A subset is at least as large as the fleet.
    SubsetHasAllServers {
        /// Minimum number of servers in a subset.
        size: u32,
        /// Number of servers.
        servers: u32,
    },
    /// Load balancers can exceed `servers.N.limit`.
    LimitExceeded {
        /// Labels of the affected policies.
        policies: Vec<String>,
        /// The reason.
        cause: LimitBypass,
    },
    /// Little's law, which holds in every steady state, is violated. This indicates a bug in lbsim.
    LittlesLawViolated {
        /// Label of the policy.
        policy: String,
        /// The metric `little_ratio`.
        ratio: f64,
    },
}

/// Lists the warnings about the results of one scenario or of a grid.
pub fn warnings(results: &Results) -> Vec<Warning> {
    let points = &results.points;
    let mut warnings = settings::warnings(results);
    warnings.extend(check_durations(points));
    warnings.extend(
        points
            .iter()
            .find_map(|point| check_fault_times(&point.study)),
    );
    warnings.extend(check_downtime_limit(points));
    let policies = labels(points, |it| lacks_load_reports(it) && !is_formula(it));
    if !policies.is_empty() {
        warnings.push(Warning::NoLoadReports { policies });
    }
    let policies = labels(points, |it| lacks_load_reports(it) && is_formula(it));
    if !policies.is_empty() {
        warnings.push(Warning::FormulaWithoutReports { policies });
    }
    let policies = labels(points, ignores_weights);
    if !policies.is_empty() {
        warnings.push(Warning::WeightsIgnored { policies });
    }
    warnings.extend(points.iter().filter_map(check_littles_law));
    warnings
}

/// Lists the policies of the points that are affected, once each.
fn labels(points: &[Point], is_affected: fn(&Point) -> bool) -> Vec<String> {
    let affected = points.iter().filter(|point| is_affected(point));
    let labels = unique(affected.map(|point| point.policy.as_str()));
    labels.into_iter().map(str::to_owned).collect()
}

fn lacks_load_reports(point: &Point) -> bool {
    point.config().requirements().reported_load && !point.study.has_load_reports()
}

fn is_formula(point: &Point) -> bool {
    matches!(point.config().underlying(), PolicyConfig::Expression(_))
}

fn ignores_weights(point: &Point) -> bool {
    let groups = || {
        point
            .study
            .groups_by_id()
            .filter(|(ids, _)| !ids.is_empty())
    };
    // Servers of different priorities do not compete for a request.
    let has_lighter_peer = |(_, group): (_, &ServerGroup)| {
        groups().any(|(_, peer)| peer.priority == group.priority && peer.weight < group.weight)
    };
    matches!(point.config().underlying(), PolicyConfig::RoundRobin(_))
        && groups().any(has_lighter_peer)
}

/// Warns of the point that needs the longest run, if it does not get it. The points need no runs.
pub fn check_durations(points: &[Point]) -> Option<Warning> {
    let required_ns = |point: &Point| point.study.required_duration_ns(point.policy_index);
    let early = points
        .iter()
        .filter(|point| required_ns(point) > Some(point.study.duration_ns));
    let point = early.max_by_key(|point| required_ns(point))?;
    Some(Warning::RunEndsEarly {
        required_ns: required_ns(point)?,
        duration_ns: point.study.duration_ns,
        is_trace: required_ns(point) == point.study.trace_end_ns(),
    })
}

fn check_fault_times(scenario: &Scenario) -> Option<Warning> {
    let window_start_ns = scenario.window().start;
    let is_over = |fault: &&Fault| {
        fault
            .for_ns
            .is_some_and(|for_ns| fault.at_ns.saturating_add(for_ns) <= window_start_ns)
    };
    Some(match scenario.faults.iter().find(is_over) {
        Some(fault) => Warning::FaultDuringWarmup {
            fault_ns: fault.at_ns,
            window_start_ns,
        },
        None => Warning::WarmupHidesFault {
            fault_ns: scenario.first_cut_off_fault_ns()?,
            window_start_ns,
        },
    })
}

fn check_downtime_limit(points: &[Point]) -> Option<Warning> {
    let mut stated = points.iter().flat_map(|point| &point.study.slo);
    let is_limited =
        stated.any(|it| LimitKind::of(it) == Some(LimitKind::Downtime) && !it.is_off());
    let has_incident = |point: &Point| point.study.incident(point.policy_index).is_some();
    (is_limited && !points.iter().any(has_incident)).then_some(Warning::NoDowntime)
}

fn check_littles_law(point: &Point) -> Option<Warning> {
    let study = &point.study;
    let ratio = point.mean(MetricId::LittleRatio)?;
    let stay_ms = point.mean(MetricId::WaitMsMean)? + point.mean(MetricId::ServiceMsMean)?;
    let window = study.window();
    let window_ms = (window.end - window.start) as f64 / 1e6;
    let served: u64 = point.details().map(|run| run.served).sum();
    let bins = point.details().flat_map(|run| &run.series);
    let sampled: u64 = bins.map(|bin| bin.active + bin.waiting).sum();
    // Samples that coincide with heartbeats are not taken at random times, so they are biased.
    let samples_follow_heartbeats = study.heartbeat.is_on
        && study
            .engine
            .sample_interval_ns
            .is_multiple_of(study.heartbeat.interval_ns);
    let is_checkable = !study.has_any_faults()
        && !samples_follow_heartbeats
        && point.is_steady()
        && served.min(sampled) >= LITTLE_MIN_REQUESTS
        && window_ms >= LITTLE_MIN_WINDOW_RATIO * stay_ms;
    (is_checkable && !LITTLE_RATIO_RANGE.contains(&ratio)).then(|| Warning::LittlesLawViolated {
        policy: point.policy.clone(),
        ratio,
    })
}

#[cfg(test)]
mod tests;
