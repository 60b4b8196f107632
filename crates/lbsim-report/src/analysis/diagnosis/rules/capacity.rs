//! Rules for requests that are slow, time out or find no room.

use sim_core::config::{
    Arrivals, BadResponse, Discipline, FaultKind, PolicyConfig, ServerGroup, ZoneRule,
};
use sim_core::metrics::MetricId;
use sim_core::metrics::run_length::is_fixed_period;
use sim_core::metrics::stability::SATURATED_UTILIZATION;
use sim_core::model::key_popularity::Popularity;
use sim_core::model::result::Outcome::{Full, InFlight, Rejected, TimedOut};
use sim_core::model::result::utilization;
use sim_core::util::time::seconds;

use super::failures::{covers_failures, is_hang, is_server_pause};
use crate::analysis::dependencies::has_faults;
use crate::analysis::diagnosis::observations::{ActiveFault, MAJORITY};
use crate::analysis::diagnosis::remedy::is_round_robin;
use crate::analysis::diagnosis::{Cause, Diagnosis, Evidence, Observations, Remedy, ScalingLimit};

/// Highest utilization of a server, relative to the others, at which the load still counts as even.
const MAX_EVEN_IMBALANCE: f64 = 1.25;
/// Uneven load only matters if the busiest server is above this utilization.
const MIN_BUSY_UTILIZATION: f64 = 0.7;
/// Above this utilization, queues are long under any policy.
const MIN_CRITICAL_UTILIZATION: f64 = 0.9;
/// An overload explains failures if its share of the time exceeds this fraction of their share of
/// the requests. It is below 1 because queues stay full for a while afterwards.
const MIN_OVERLOAD_COVERAGE: f64 = 0.8;
/// Avoidable cache misses are reported above this share of what requests need.
const MIN_AVOIDABLE_MISS_SHARE: f64 = 0.2;
/// A cost explains bad results above this share of the latency, server time or requests.
const SIGNIFICANT_SHARE: f64 = 0.25;
/// Additional attempts overload servers that are not saturated on average only if more than this
/// share of the service time is wasted. An attempt that is refused costs nothing.
const MIN_WASTED_SHARE: f64 = 0.1;
/// Load balancers act together if `herd_index` exceeds that of random selection by this factor.
const MIN_HERD_FACTOR: f64 = 1.5;
/// A server is cold for this many times its `cold_start.decay`, after which 5% of the excess is left.
const COLD_DECAYS: u64 = 3;

/// With `n` points on a ring, a server's share varies by `1 / sqrt(n)`. From this many on, the
/// largest share stays near [`MAX_EVEN_IMBALANCE`].
const MIN_RING_POINTS_PER_SERVER: u32 = 100;

const MORE_SERVERS: [Remedy; 3] = [
    Remedy::AddServers,
    Remedy::ScaleSooner,
    Remedy::RaiseScalingMaximum,
];

/// Returns the load that the requests alone offer, and the attempts per request. Both are those of
/// the worst period if there is one.
fn load_and_amplification(run: &Observations<'_>) -> (f64, f64) {
    let load = run.mean(MetricId::OfferedLoad);
    let (period_ns, window) = (run.period_ns(), run.scenario.window());
    let arrived = |time_ns| run.sum_samples(time_ns, |bin| bin.counts.arrived);
    let per_worker = |time_ns| arrived(time_ns) / run.sum_samples(time_ns, |bin| bin.slots);
    let relative_load = per_worker(&period_ns) / per_worker(&window);
    if !relative_load.is_normal() {
        return (load, run.mean(MetricId::Amplification));
    }
    let attempts = run.sum_samples(&period_ns, |bin| bin.dispatched);
    (load * relative_load, attempts / arrived(&period_ns))
}

/// Returns whether the requests would fit without their additional attempts, but not with them.
fn is_overloaded_by_attempts(run: &Observations<'_>) -> bool {
    let (load, amplification) = load_and_amplification(run);
    load < SATURATED_UTILIZATION
        && load * amplification > SATURATED_UTILIZATION
        && (run.mean(MetricId::WastedShare) > MIN_WASTED_SHARE
            || run.mean(MetricId::Utilization) > SATURATED_UTILIZATION)
}

pub(super) fn check_retry_storm(run: &Observations<'_>) -> Option<Diagnosis> {
    let retries = run.metric_above(MetricId::RetriedTotal, run.mean(MetricId::HedgedTotal))?;
    if !is_overloaded_by_attempts(run) {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::RetryStorm, retries)
        .with(run.metric(MetricId::WastedShare))
        .with(run.setting("workload.retries.max"));
    Some(diagnosis.suggest([Remedy::SetRetryBudget, Remedy::LowerRetryBudget]))
}

pub(super) fn check_retried_timeouts(run: &Observations<'_>) -> Option<Diagnosis> {
    let retries = run.metric_above(MetricId::RetriedTotal, run.mean(MetricId::HedgedTotal))?;
    let wasted = run.metric_above(MetricId::WastedShare, SIGNIFICANT_SHARE)?;
    let busy = MIN_BUSY_UTILIZATION.max((1.0 + SIGNIFICANT_SHARE) * run.nominal_load());
    if !run.fails_with(&[TimedOut])
        || !has_constant_load(run)
        || run.mean(MetricId::Utilization) <= busy
    {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::RetriedTimeouts, wasted)
        .with([retries, run.setting("workload.retries.attempt_timeout")?]);
    Some(diagnosis.suggest([Remedy::RaiseTimeout]))
}

/// Returns whether neither the request rate nor the fleet changes during the run.
fn has_constant_load(run: &Observations<'_>) -> bool {
    let scenario = run.scenario;
    matches!(
        scenario.workload.arrivals,
        Arrivals::Poisson { .. } | Arrivals::Constant { .. }
    ) && !has_faults(scenario)
        && !scenario.is_autoscaled()
        && !run.point.is_dependency
}

pub(super) fn check_hedging(run: &Observations<'_>) -> Option<Diagnosis> {
    let hedges = run.metric(MetricId::HedgedTotal)?;
    if !is_overloaded_by_attempts(run) {
        return None;
    }
    let diagnosis =
        Diagnosis::new(Cause::Hedging, hedges).with(run.setting("workload.hedge.budget"));
    Some(diagnosis.suggest([Remedy::LowerHedgeBudget]))
}

/// Returns whether more requests arrive than the servers that were up could serve at their
/// configured speed.
fn exceeds_nominal_capacity(run: &Observations<'_>) -> bool {
    let configured = f64::from(run.scenario.configured_count());
    let servers = run.point.mean(MetricId::ServersMean).unwrap_or(configured);
    run.nominal_load() * configured >= SATURATED_UTILIZATION * servers
}

pub(super) fn check_overload_crashes(run: &Observations<'_>) -> Option<Diagnosis> {
    let crashes = run.metric(MetricId::OverloadCrashesTotal)?;
    // A liveness probe is right to restart a server that a fault has broken.
    let broken = run.broken_servers();
    let of_healthy = run.sum_servers(|id| !broken.contains(&id), |it| it.overload_crashes as f64);
    if of_healthy == Some(0.0) {
        return None;
    }
    let probe = run.setting("servers.N.liveness");
    if let (Some(pause), Some(_)) = (run.fault(is_server_pause), &probe) {
        let diagnosis =
            Diagnosis::new(Cause::PauseRestartsServers, crashes).with([pause.evidence()]);
        return Some(diagnosis.suggest([Remedy::RelaxLivenessProbe]));
    }
    let lacks_servers = run.nominal_load() >= 1.0 || run.scenario.is_autoscaled();
    let mut diagnosis = Diagnosis::new(Cause::OverloadCrashes, crashes)
        .with(run.setting("servers.N.crash.above"))
        .with(run.setting("servers.N.liveness.timeout"))
        .suggest([Remedy::RelaxLivenessProbe]);
    if lacks_servers {
        diagnosis = diagnosis.suggest(MORE_SERVERS);
    } else {
        diagnosis = diagnosis.suggest([Remedy::SelectByLoad]);
    }
    Some(diagnosis)
}

pub(super) fn check_autoscaler(run: &Observations<'_>) -> Option<Diagnosis> {
    if !run.scenario.is_autoscaled() || !run.faults.is_empty() {
        return None;
    }
    let shortage = run.metric_above(MetricId::OverloadedS, MAJORITY * run.window_s())?;
    let limit = ScalingLimit::from_peak(run.scenario, run.mean(MetricId::ServersMax));
    let diagnosis = Diagnosis::new(Cause::Underscaled(limit), shortage);
    Some((diagnosis.with(run.metric(MetricId::ServersMax))).suggest(MORE_SERVERS))
}

/// Returns a fault that keeps requests in flight. It fills any limit, so a higher one does not help.
fn holding_fault<'r>(run: &'r Observations<'_>) -> Option<&'r ActiveFault> {
    run.fault(|it| is_hang(it) || is_server_pause(it) || it.fault.kind.pauses_nodes())
}

/// Adds the fault that fills a limit, or else suggests `raise`.
fn explain_limit(run: &Observations<'_>, diagnosis: Diagnosis, raise: Remedy) -> Diagnosis {
    match holding_fault(run) {
        Some(fault) => (diagnosis.with([fault.evidence()])).suggest([Remedy::SetTimeout]),
        None => diagnosis.suggest([raise]),
    }
}

pub(super) fn check_connection_limit(run: &Observations<'_>) -> Option<Diagnosis> {
    let affected = run.mean(MetricId::QueuedTotal) + run.mean(MetricId::OverLimitTotal);
    if !run.is_limited_by_connections()
        || affected <= SIGNIFICANT_SHARE * run.mean(MetricId::Arrived)
        || run.mean(MetricId::Utilization) >= SATURATED_UTILIZATION
        || restrictive_group(run).is_some()
    {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::ConnectionLimit, run.setting("max_connections")?)
        .with(run.metric(MetricId::QueuedTotal))
        .with(run.metric(MetricId::OverLimitTotal));
    Some(explain_limit(run, diagnosis, Remedy::RaiseConnectionLimit))
}

pub(super) fn check_request_limit(run: &Observations<'_>) -> Option<Diagnosis> {
    if !run.fails_with(&[Rejected]) || run.mean(MetricId::Utilization) >= SATURATED_UTILIZATION {
        return None;
    }
    let rejected = run.counter_of_failures(MetricId::OverLimitTotal)?;
    let diagnosis = Diagnosis::new(Cause::RequestLimit, rejected).with([run.request_limit()?]);
    Some(explain_limit(run, diagnosis, Remedy::RaiseRequestLimit))
}

pub(super) fn check_handshakes(run: &Observations<'_>) -> Option<Diagnosis> {
    let work_ns = run.mean(MetricId::Arrived) * run.scenario.mean_service_ns();
    let significant = SIGNIFICANT_SHARE * work_ns / run.scenario.servers[0].handshake_ns? as f64;
    let opened = run.metric_above(MetricId::ConnectionsOpenedTotal, significant)?;
    let diagnosis =
        Diagnosis::new(Cause::HandshakeLoad, opened).with(run.setting("servers.0.handshake"));
    Some(diagnosis.suggest([Remedy::SpreadReconnects]))
}

/// Checks whether requests miss the cache although another server has their data, and whether those
/// misses cost a significant part of the latency or the server time.
pub(in crate::analysis::diagnosis) fn check_cache_misses(
    run: &Observations<'_>,
) -> Option<Diagnosis> {
    let (point, scenario) = (run.point, run.scenario);
    let miss_share = scenario.best_hit_ratio()? - point.mean(MetricId::CacheHitRatio)?;
    let penalty_ns = miss_share * scenario.miss_penalty_ns();
    let latency_ms = point.mean(MetricId::LatencyMsMean)?;
    let added_utilization = penalty_ns / 1e9 * scenario.arrivals_per_s() / scenario.slots() as f64;
    let is_costly =
        penalty_ns / 1e6 > SIGNIFICANT_SHARE * latency_ms || added_utilization > SIGNIFICANT_SHARE;
    // A slow server does not add cache misses, so it is the better explanation.
    let blames_slow_server = run.fault(is_slowdown).is_some();
    if miss_share <= MIN_AVOIDABLE_MISS_SHARE || !is_costly || blames_slow_server {
        return None;
    }
    let hits =
        (run.metric(MetricId::CacheHitRatio)).or_else(|| run.setting("servers.N.cache.size"))?;
    Some(Diagnosis::new(Cause::CacheMisses, hits).suggest([Remedy::RouteByKey]))
}

fn is_slowdown(fault: &ActiveFault) -> bool {
    matches!(
        fault.fault.kind,
        FaultKind::Slow { .. } | FaultKind::Concurrency { .. }
    )
}

/// Returns whether the problem lies with the servers of `fault`: it begins with the fault, or they
/// are much busier than the others.
fn singles_out(run: &Observations<'_>, fault: &ActiveFault) -> bool {
    let is_target = |id| fault.ids.iter().any(|ids| ids.contains(&id));
    let utilization = |of_targets: bool| {
        let includes = |id| is_target(id) == of_targets;
        let busy_ns = run.sum_servers(includes, |server| server.busy_ns as f64)?;
        Some(busy_ns / run.sum_servers(includes, |server| server.slot_ns as f64)?)
    };
    match (utilization(true), utilization(false)) {
        (Some(targets), Some(others)) if targets > MAX_EVEN_IMBALANCE * others => true,
        (Some(targets), Some(others)) if targets > SATURATED_UTILIZATION.max(others) => true,
        _ => run.worst_period.is_some() && fault.fault.for_ns.is_some(),
    }
}

pub(super) fn check_cold_server(run: &Observations<'_>) -> Option<Diagnosis> {
    if exceeds_nominal_capacity(run) || run.fails_with(&[Rejected]) {
        return None;
    }
    let initial = run.scenario.configured_count();
    let slow_new_server = run.fault(|it| is_slowdown(it) && it.ids().all(|id| id >= initial));
    let (fault, setting) = match slow_new_server {
        Some(fault) if singles_out(run, fault) => (fault, None),
        _ => (
            run.fault(|it| starts_cold_servers(run, it))?,
            Some((run.setting("faults.N.add.cold_start")).or(run.setting("servers.N.cold_start"))?),
        ),
    };
    let diagnosis = Diagnosis::new(Cause::ColdServer, fault.evidence())
        .with(setting)
        .with(run.failure_evidence());
    Some(diagnosis.suggest([Remedy::EnableSlowStart, Remedy::SelectByLoad]))
}

/// Returns whether `fault` starts servers that are still cold when the problem begins.
fn starts_cold_servers(run: &Observations<'_>, fault: &ActiveFault) -> bool {
    let first = fault.ids().next();
    let mut groups = run.scenario.groups_by_id();
    let group = groups.find(|(ids, _)| first.is_some_and(|id| ids.contains(&id)));
    let Some(cold_start) = group.and_then(|(_, group)| group.behavior.cold_start) else {
        return false;
    };
    let start_ns = match (&fault.fault.kind, fault.fault.for_ns) {
        (FaultKind::Add { .. }, _) => fault.fault.at_ns,
        (FaultKind::Crash { .. }, Some(for_ns)) => fault.fault.at_ns + for_ns,
        // Servers start throughout these faults.
        (FaultKind::Restart { .. } | FaultKind::Flap { .. }, _) => run.period_ns().start,
        _ => return false,
    };
    let period_ns = run.period_ns();
    start_ns < period_ns.end
        && period_ns.start < start_ns + COLD_DECAYS * cold_start.decay_ns
        && (run.worst_period.is_some() || singles_out(run, fault))
}

/// Finds timeouts that go on after the faults have ended, for longer than they lasted, because the
/// wait in a server's queue still exceeds the timeout.
pub(super) fn check_expired_queue(run: &Observations<'_>) -> Option<Diagnosis> {
    let period_ns = &run.worst_period.as_ref()?.time_ns;
    let mut end_ns = None;
    for ActiveFault { fault, .. } in &run.faults {
        end_ns = end_ns.max(Some(fault.at_ns.saturating_add(fault.for_ns?)));
    }
    let aftermath_ns = end_ns?..period_ns.end;
    if aftermath_ns.start > period_ns.start.midpoint(period_ns.end)
        || run.nominal_load() >= 1.0
        || !run.fails_with(&[TimedOut])
    {
        return None;
    }
    let longest_queue = run.sum_samples(&aftermath_ns, |bin| bin.waiting_max)
        / run.sum_samples(&aftermath_ns, |_| 1);
    let groups = run.scenario.servers.iter();
    let fastest_per_s = groups.map(|group| run.scenario.server_capacity(group).per_s());
    let wait_s = longest_queue / fastest_per_s.fold(0.0, f64::max);
    if wait_s.is_nan() || wait_s <= seconds(run.timeout_ns()?) {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::ExpiredQueue, run.metric(MetricId::TimedOut)?)
        .with(run.setting("servers.N.backlog"));
    Some(diagnosis.suggest([Remedy::ShortenQueues]))
}

pub(super) fn check_slow_servers(run: &Observations<'_>) -> Option<Diagnosis> {
    if run.nominal_load() >= 1.0 {
        return None;
    }
    let service_time = run.metric(MetricId::ServiceMsMean)?;
    if let Some(fault) = run.fault(|it| is_slowdown(it) && it.affects_all) {
        let is_significant = run.worst_period.is_some()
            || has_longer_service_times(run)
            || run.mean(MetricId::OfferedLoad) >= 1.0;
        let diagnosis =
            Diagnosis::new(Cause::AllServersSlow, fault.evidence()).with([service_time]);
        return is_significant.then_some(diagnosis);
    }
    let fault = run.fault(|it| is_slowdown(it) && singles_out(run, it))?;
    let diagnosis = Diagnosis::new(Cause::SlowServers, fault.evidence())
        .with(run.metric_above(MetricId::ImbalanceMaxOverMean, MAX_EVEN_IMBALANCE))
        .with(run.failure_evidence());
    Some(diagnosis.suggest([Remedy::SelectByLoad]))
}

pub(super) fn check_overload(run: &Observations<'_>) -> Option<Diagnosis> {
    // Otherwise the way in which requests are distributed makes them more expensive.
    if run.mean(MetricId::OfferedLoad) < 1.0 || !exceeds_nominal_capacity(run) {
        return None;
    }
    let crash = run.fault(|it| it.crash_mode().is_some());
    let diagnosis = Diagnosis::new(Cause::Overload, run.metric(MetricId::OfferedLoad)?);
    Some((diagnosis.with(crash.map(ActiveFault::evidence))).suggest(MORE_SERVERS))
}

pub(super) fn check_temporary_overload(run: &Observations<'_>) -> Option<Diagnosis> {
    let is_steady_overload = run.mean(MetricId::OfferedLoad) >= 1.0;
    let (cause, id) = if is_steady_overload {
        (Cause::Overload, MetricId::OfferedLoad)
    } else if has_constant_load(run) {
        // Only chance puts single samples above the capacity.
        return None;
    } else {
        (Cause::TemporaryOverload, MetricId::OverloadedS)
    };
    // The time for which all requests would have to fail to reach the observed number.
    let failing_s = run.failure_share() * run.window_s();
    let is_long_enough = run.failure().is_some()
        && run.mean(MetricId::OverloadedS) > MIN_OVERLOAD_COVERAGE * failing_s
        // Near saturation, chance alone overloads many samples.
        && run.mean(MetricId::OfferedLoad) <= MIN_CRITICAL_UTILIZATION;
    // Without errors, the slow period includes the time in which the queues drain.
    let period_ns = run.period_ns();
    let builds_queues = run.failure().is_none()
        && run.mean(MetricId::OfferedLoad) <= MIN_CRITICAL_UTILIZATION
        && run.mean(MetricId::OverloadedS)
            > SIGNIFICANT_SHARE * seconds(period_ns.end - period_ns.start);
    // The queues that a burst builds up last for much longer than the burst.
    let follows_burst = matches!(run.scenario.workload.arrivals, Arrivals::Burst { .. })
        && run.worst_period.is_some()
        && run.faults.is_empty();
    if !is_steady_overload
        && !is_long_enough
        && !builds_queues
        && !follows_burst
        && load_and_amplification(run).0 < 1.0
    {
        return None;
    }
    Some(Diagnosis::new(cause, run.metric(id)?).suggest(MORE_SERVERS))
}

fn has_longer_service_times(run: &Observations<'_>) -> bool {
    run.mean(MetricId::ServiceMsMean) * 1e6
        > (1.0 + SIGNIFICANT_SHARE) * run.scenario.mean_service_ns()
}

pub(super) fn check_service_times(run: &Observations<'_>) -> Option<Diagnosis> {
    if !has_longer_service_times(run) {
        return None;
    }
    let mut keys = ["servers.N.slowdown", "servers.N.antagonist"].into_iter();
    let setting = keys.find_map(|key| run.setting(key))?;
    let diagnosis = Diagnosis::new(
        Cause::LongerServiceTimes,
        run.metric(MetricId::ServiceMsMean)?,
    );
    Some(diagnosis.with([setting]).suggest([Remedy::SelectByLoad]))
}

pub(super) fn check_paused_servers(run: &Observations<'_>) -> Option<Diagnosis> {
    let servers = run.scenario.configured_count();
    let diagnosis = match run.fault(|it| is_server_pause(it) && covers_failures(run, it, servers)) {
        Some(fault) if fault.affects_all => {
            let diagnosis = Diagnosis::new(Cause::PausedServers, fault.evidence());
            return Some(diagnosis.with(run.failure_evidence()));
        }
        Some(fault) => Diagnosis::new(Cause::PausedServers, fault.evidence()),
        None => {
            run.failure()?;
            let paused = run.metric_above(MetricId::PausedShare, MAJORITY * run.failure_share())?;
            Diagnosis::new(Cause::PausedServers, paused)
                .with([run.setting("servers.N.pauses.rate")?])
        }
    };
    Some((diagnosis.with(run.failure_evidence())).suggest([Remedy::SelectByLoad]))
}

pub(super) fn check_slow_requests(run: &Observations<'_>) -> Option<Diagnosis> {
    let fault = run.fault(|it| {
        matches!(
            it.fault.kind,
            FaultKind::BadRequests {
                response: BadResponse::Slow(_),
                ..
            }
        )
    })?;
    let waited = run.metric(MetricId::WaitedShare)?;
    let diagnosis =
        Diagnosis::new(Cause::QueuedBehindSlowRequests, fault.evidence()).with([waited]);
    Some(diagnosis.suggest([Remedy::SelectByLoad]))
}

/// Returns the index of the first group whose limit keeps all load balancers together from filling
/// a server.
fn restrictive_group(run: &Observations<'_>) -> Option<usize> {
    let scenario = run.scenario;
    scenario.servers.iter().position(|group| {
        let needed = scenario.effective_concurrency(group);
        (group.limit).is_some_and(|limit| limit.saturating_mul(scenario.nodes.count) < needed)
    })
}

pub(super) fn check_server_limit(run: &Observations<'_>) -> Option<Diagnosis> {
    let group = restrictive_group(run)?;
    let affected = if run.fails_with(&[Rejected]) {
        run.metric(MetricId::Rejected)?
    } else {
        let significant = SIGNIFICANT_SHARE * run.mean(MetricId::Arrived);
        run.metric_above(MetricId::QueuedTotal, significant)?
    };
    let diagnosis = Diagnosis::new(Cause::PerServerLimit, affected)
        .with([run.setting(&format!("servers.{group}.limit"))?]);
    Some(explain_limit(run, diagnosis, Remedy::RaiseServerLimit))
}

pub(super) fn check_full_zone(run: &Observations<'_>) -> Option<Diagnosis> {
    let threshold = SATURATED_UTILIZATION.max(MAX_EVEN_IMBALANCE * run.mean(MetricId::Utilization));
    let busiest = run.metric_above(MetricId::ZoneUtilizationMax, threshold)?;
    if run.balancer.zones == ZoneRule::All {
        return None;
    }
    let diagnosis =
        Diagnosis::new(Cause::FullZone, busiest).with(run.metric(MetricId::Utilization));
    Some(diagnosis.suggest([Remedy::CrossZones]))
}

pub(super) fn check_short_timeout(run: &Observations<'_>) -> Option<Diagnosis> {
    if !run.fails_with(&[TimedOut]) {
        return None;
    }
    // Most of the requests that time out would do so without any queueing.
    let (timeout_ns, quantile) = (run.timeout_ns()?, 1.0 - MAJORITY * run.failure_share());
    let is_too_slow = |group: &ServerGroup| {
        let latencies = run.scenario.unqueued_latencies(group);
        latencies.and_then(|it| it.quantile_ns(quantile)) > Some(timeout_ns)
    };
    if !run.scenario.servers.iter().all(is_too_slow) {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::ShortTimeout, run.timeout()?)
        .with(run.metric(MetricId::ServiceMsMean));
    Some(diagnosis.suggest([Remedy::RaiseTimeout]))
}

/// Returns the `herd_index` above which load balancers act together.
///
/// If a server expects `m` attempts per interval, the busiest of `n` servers gets about
/// `m + sqrt(2 m ln n)` by chance (Raab and Steger, "Balls into Bins", 1998), and at least one.
fn herd_threshold(run: &Observations<'_>) -> f64 {
    let scenario = run.scenario;
    let largest_share = |size: &dyn Fn(&ServerGroup) -> f64| {
        let groups = scenario.servers.iter().filter(|group| group.count > 0);
        let total: f64 = (groups.clone())
            .map(|it| size(it) * f64::from(it.count))
            .sum();
        groups.map(size).fold(0.0, f64::max) / total
    };
    let share = largest_share(&|group| group.weight).max(largest_share(&|group| {
        scenario.server_capacity(group).per_s()
    })) / (1.0 - run.broken_share());
    let per_s = run.mean(MetricId::Arrived) * run.mean(MetricId::Amplification) / run.window_s();
    let attempts = per_s * seconds(scenario.heartbeat.interval_ns);
    let (expected, servers) = (share * attempts, f64::from(scenario.configured_count()));
    let by_chance = expected + (2.0 * expected * libm::log(servers)).sqrt() + 1.0;
    // With few servers, the factor alone would ask for more than all attempts.
    let index = by_chance / attempts;
    (MIN_HERD_FACTOR * index).min(index.midpoint(1.0))
}

/// Returns whether a setting concentrates requests on some servers, whatever the policy selects.
fn restricts_servers(run: &Observations<'_>) -> bool {
    let scenario = run.scenario;
    scenario.sticky.is_some()
        || run.balancer.attempts.connections.is_some()
        || run.balancer.zones != ZoneRule::All && !scenario.zone_names().is_empty()
        || scenario.servers.iter().any(|group| group.priority > 0)
}

pub(super) fn check_lockstep(run: &Observations<'_>) -> Option<Diagnosis> {
    if run.scenario.nodes.count == 1 || !is_round_robin(run.policy()) || restricts_servers(run) {
        return None;
    }
    let herd_index = run.metric_above(MetricId::HerdIndex, herd_threshold(run))?;
    let diagnosis = Diagnosis::new(Cause::Lockstep, herd_index).with(run.setting("nodes.count"));
    Some(diagnosis.suggest([Remedy::SelectAtRandom]))
}

/// If nothing else changes, herding is the reason for uneven load and for servers that look full.
pub(super) fn check_herding_under_constant_load(run: &Observations<'_>) -> Option<Diagnosis> {
    if has_constant_load(run) && !restricts_servers(run) {
        check_herding(run)
    } else {
        None
    }
}

pub(super) fn check_herding(run: &Observations<'_>) -> Option<Diagnosis> {
    // A custom policy can read the heartbeats without declaring it.
    let selects_by_heartbeats = run.point.config().requirements().reported_load
        || matches!(run.policy(), PolicyConfig::Custom(_));
    if !run.balancer.has_heartbeats || !selects_by_heartbeats {
        return None;
    }
    // A preference for one server has no impact while requests neither wait nor overflow there.
    if !run.fails_with(&[Full]) && significant_wait(run).is_none() {
        return None;
    }
    let evidence = run
        .metric_above(MetricId::HerdIndex, herd_threshold(run))
        .or_else(|| moving_herd(run))?;
    let diagnosis =
        Diagnosis::new(Cause::Herding, evidence).with(run.setting("heartbeat.interval"));
    Some(diagnosis.suggest([Remedy::UseTwoChoices, Remedy::ShortenHeartbeats]))
}

fn significant_wait(run: &Observations<'_>) -> Option<Evidence> {
    run.metric_above(
        MetricId::WaitMsMean,
        SIGNIFICANT_SHARE * run.mean(MetricId::LatencyMsMean),
    )
}

/// Finds a herd that moves from server to server within a heartbeat interval, which `herd_index`
/// misses: requests wait far longer than with independent random choices, while servers are idle.
fn moving_herd(run: &Observations<'_>) -> Option<Evidence> {
    if run.scenario.nodes.count == 1
        || !has_constant_load(run)
        || restricts_servers(run)
        || run.scenario.subset.is_some()
        || run.mean(MetricId::PausedShare) > 0.0
        || has_longer_service_times(run)
    {
        return None;
    }
    for group in &run.scenario.servers {
        run.metric_above(
            MetricId::WaitMsMean,
            MIN_HERD_FACTOR * random_wait_ms(run, group)?,
        )?;
    }
    run.metric_above(MetricId::QueueBesideIdleShare, MAJORITY)
}

/// Estimates the mean wait at a server of `group` with Poisson arrivals at the fleet's utilization
/// (Sakasegawa, "An approximation formula Lq = a * rho^b / (1 - rho)", 1977).
fn random_wait_ms(run: &Observations<'_>, group: &ServerGroup) -> Option<f64> {
    const QUANTILES: u32 = 1_000;
    let latencies = run.scenario.unqueued_latencies(group)?;
    let (mut sum_ms, mut sum_of_squares) = (0.0, 0.0);
    for index in 0..QUANTILES {
        let ms =
            1e3 * seconds(latencies.quantile_ns((f64::from(index) + 0.5) / f64::from(QUANTILES))?);
        sum_ms += ms;
        sum_of_squares += ms * ms;
    }
    let (load, workers) = (
        run.mean(MetricId::Utilization),
        f64::from(run.scenario.effective_concurrency(group)),
    );
    let residual_ms = sum_of_squares / (2.0 * sum_ms);
    Some(
        residual_ms * libm::pow(load, (2.0 * (workers + 1.0)).sqrt() - 1.0)
            / (workers * (1.0 - load)),
    )
}

/// Returns the utilization of the busiest server. Without the results of the servers, it is an
/// estimate that is exact for servers of equal size.
fn highest_utilization(run: &Observations<'_>) -> f64 {
    let servers = run.point.details().flat_map(|result| &result.servers);
    let highest = servers.filter_map(|it| utilization([it])).reduce(f64::max);
    highest.unwrap_or_else(|| {
        run.mean(MetricId::ImbalanceMaxOverMean) * run.mean(MetricId::Utilization)
    })
}

pub(super) fn check_idle_backups(run: &Observations<'_>) -> Option<Diagnosis> {
    let broken = run.broken_servers();
    let working = run
        .scenario
        .groups_by_id()
        .filter(|(ids, _)| ids.clone().any(|id| !broken.contains(&id)));
    let priorities: Vec<_> = working.map(|(_, group)| group.priority).collect();
    let (first, last) = (*priorities.iter().min()?, *priorities.iter().max()?);
    if first == 0 || first == last {
        return None;
    }
    let imbalance = run.metric_above(MetricId::ImbalanceMaxOverMean, MAX_EVEN_IMBALANCE)?;
    Some(Diagnosis::new(Cause::IdleBackups, imbalance).suggest([Remedy::UseAllBackups]))
}

pub(super) fn check_small_ring(run: &Observations<'_>) -> Option<Diagnosis> {
    let (PolicyConfig::RingHash(ring), Some(Popularity::Uniform { count })) =
        (run.policy(), &run.scenario.workload.keys)
    else {
        return None;
    };
    let enough = MIN_RING_POINTS_PER_SERVER.saturating_mul(run.scenario.configured_count());
    // Too few keys, or servers of unequal size, make the load uneven on any ring.
    let mut capacities = run
        .scenario
        .servers
        .iter()
        .map(|it| run.scenario.server_capacity(it).per_s() / it.weight);
    let first = capacities.next()?;
    if ring.points_per_weight.is_some()
        || ring.minimum_ring_size >= enough
        || *count < enough.into()
        || capacities.any(|other| other.max(first) > MAX_EVEN_IMBALANCE * other.min(first))
    {
        return None;
    }
    check_uneven_load(run)?;
    let diagnosis = Diagnosis::new(
        Cause::SmallRing,
        run.metric(MetricId::ImbalanceMaxOverMean)?,
    )
    .with(run.setting("minimum_ring_size"));
    Some(diagnosis.suggest([Remedy::EnlargeRing]))
}

pub(in crate::analysis::diagnosis) fn check_queues_beside_idle_servers(
    run: &Observations<'_>,
) -> Option<Diagnosis> {
    let share = run.metric_above(MetricId::QueueBesideIdleShare, MAJORITY)?;
    let wait = significant_wait(run)?;
    Some(Diagnosis::new(Cause::QueuesBesideIdleServers, share).with([wait]))
}

pub(super) fn check_unused_servers(run: &Observations<'_>) -> Option<Diagnosis> {
    let (subset, idle) = (run.setting("subset")?, run.metric(MetricId::IdleServers)?);
    // Priorities and faults leave servers idle too.
    if highest_utilization(run) <= MIN_BUSY_UTILIZATION
        || run.scenario.has_priorities()
        || !run.faults.is_empty()
    {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::UnusedServers, idle).with([subset]);
    Some(diagnosis.suggest([Remedy::EnlargeSubsets]))
}

pub(super) fn check_uneven_load(run: &Observations<'_>) -> Option<Diagnosis> {
    let imbalance = run.metric_above(MetricId::ImbalanceMaxOverMean, MAX_EVEN_IMBALANCE)?;
    let is_relevant = if run.fails_with(&[Rejected]) {
        // A load balancer only rejects a request that a server with spare capacity could take if
        // the request is bound to another one.
        run.policy().requirements().keys || run.scenario.sticky.is_some()
    } else {
        highest_utilization(run) > MIN_BUSY_UTILIZATION
    };
    // A server that hangs or is unreachable makes the load uneven, not the policy.
    if !is_relevant || run.fault(is_hang).is_some() {
        return None;
    }
    let mut diagnosis =
        Diagnosis::new(Cause::UnevenLoad, imbalance).with(run.metric(MetricId::Utilization));
    if run.policy().requirements().keys {
        diagnosis = diagnosis.with(run.setting("workload.keys"));
    }
    // No policy moves requests to a later priority.
    if run.scenario.has_priorities() {
        return Some(diagnosis.with(run.settings("servers.N.priority").pop()));
    }
    let pinning =
        ["sticky.by", "workload.connections.per_node", "subset"].map(|key| run.setting(key));
    let remedies = [Remedy::SetWeights, Remedy::BoundLoad, Remedy::SelectByLoad];
    Some(
        diagnosis
            .with(pinning.into_iter().flatten())
            .suggest(remedies),
    )
}

pub(super) fn check_reported_full(run: &Observations<'_>) -> Option<Diagnosis> {
    if !run.fails_with(&[Rejected])
        || !run.balancer.has_heartbeats
        || run.mean(MetricId::Utilization) > MIN_CRITICAL_UTILIZATION
        // Servers or load balancers that are down cause rejections too.
        || run.worst_period.is_some() && !run.faults.is_empty()
    {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::ReportedFull, run.metric(MetricId::Rejected)?)
        .with([run.setting("capacity_gate")?])
        .with(run.metric(MetricId::Utilization));
    Some(diagnosis.suggest([Remedy::ShortenHeartbeats, Remedy::DisableCapacityGate]))
}

pub(super) fn check_shedding(run: &Observations<'_>) -> Option<Diagnosis> {
    if !run.fails_with(&[Full]) {
        return None;
    }
    let shed = run.counter_of_failures(MetricId::ShedTotal)?;
    Some(Diagnosis::new(Cause::LoadShedding, shed).with(run.setting("servers.N.shed")))
}

pub(super) fn check_lifo(run: &Observations<'_>) -> Option<Diagnosis> {
    let mut groups = run.scenario.servers.iter();
    let group = groups.position(|group| group.behavior.discipline == Discipline::Lifo)?;
    if !run.fails_with(&[TimedOut, InFlight]) {
        return None;
    }
    let waited = run.metric_above(MetricId::WaitedShare, SIGNIFICANT_SHARE)?;
    let diagnosis = Diagnosis::new(Cause::LifoStarvation, waited);
    Some(diagnosis.with(run.setting(&format!("servers.{group}.discipline"))))
}

/// A fallback without a remedy: it does not tell what keeps the servers busy.
pub(super) fn check_near_saturation(run: &Observations<'_>) -> Option<Diagnosis> {
    let utilization = run.metric_above(MetricId::Utilization, MIN_CRITICAL_UTILIZATION)?;
    Some(Diagnosis::new(Cause::NearSaturation, utilization))
}

/// Finds requests that would have succeeded if the run had waited for them.
pub(super) fn check_short_drain(run: &Observations<'_>) -> Option<Diagnosis> {
    if !run.fails_with(&[InFlight])
        || !run.point.is_steady()
        || is_fixed_period(run.scenario)
        || run.scenario.drain_ns >= run.scenario.default_drain_ns()
    {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::Unfinished, run.metric(MetricId::InFlight)?);
    Some(
        diagnosis
            .with(run.setting("drain"))
            .suggest([Remedy::RaiseDrain]),
    )
}

pub(super) fn check_short_queues(run: &Observations<'_>) -> Option<Diagnosis> {
    // A fault or a burst overflows queues that are long enough otherwise.
    if !run.fails_with(&[Full])
        || run.worst_period.is_some()
        || run.mean(MetricId::WaitMsMean) >= run.mean(MetricId::ServiceMsMean)
    {
        return None;
    }
    let backlog = run.exceeded_backlogs().into_iter().next()?;
    let diagnosis = Diagnosis::new(Cause::ShortQueues, run.metric(MetricId::Full)?).with([backlog]);
    Some(diagnosis.suggest([Remedy::RaiseBacklog]))
}
