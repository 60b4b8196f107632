//! Rules for servers and load balancers that are down, return errors, or are marked as down.

use sim_core::config::fault_schedule::CrashMode;
use sim_core::config::{
    Avoid, EjectionCap, ErrorClass, Fault, FaultKind, PauseTargets, PolicyConfig,
};
use sim_core::metrics::MetricId;
use sim_core::model::failure::FailureKind;
use sim_core::model::result::Outcome::{Failed, Full, InFlight, Lost, Refused, Rejected, TimedOut};
use sim_core::model::result::SeriesBin;
use sim_core::util::time::seconds;

use crate::analysis::diagnosis::observations::{ActiveFault, MAJORITY};
use crate::analysis::diagnosis::{Cause, Diagnosis, Evidence, Observations, Remedy};

/// Failed servers attract requests if they get more than this multiple of an even share.
const MIN_ATTRACTION: f64 = 1.5;
/// Servers that are marked as down explain failures if their share of the time exceeds this
/// fraction of the failures' share of the requests. It is below 1 because the remaining servers
/// fail requests too, from overload.
const MIN_COVERAGE: f64 = 0.8;

/// Returns whether requests mostly fail at servers that are down or return errors.
pub(super) fn reaches_broken_servers(run: &Observations<'_>) -> bool {
    run.fails_with(&[Refused, Lost, Failed]) || hang(run).is_some()
}

/// Returns the fault that makes servers hang, if most of the timeouts or unfinished requests can be
/// due to it.
fn hang<'r>(run: &'r Observations<'_>) -> Option<&'r ActiveFault> {
    if run.failure().is_some() && !run.fails_with(&[TimedOut, InFlight]) {
        return None;
    }
    run.counter_of_failures(MetricId::DispatchedDeadTotal)?;
    run.fault(is_hang)
}

pub(super) fn is_hang(fault: &ActiveFault) -> bool {
    fault
        .crash_mode()
        .is_some_and(|mode| mode != CrashMode::Exit)
}

pub(super) fn is_server_pause(fault: &ActiveFault) -> bool {
    matches!(
        fault.fault.kind,
        FaultKind::Pause {
            targets: PauseTargets::Servers(_)
        }
    )
}

fn stops_balancers(fault: &ActiveFault) -> bool {
    fault.fault.kind.targets_nodes() && !fault.fault.kind.pauses_nodes()
}

/// Returns whether most failures fall into the samples for which `is_down` is true. Returns `None`
/// if the time series has no such failures, as when it was not kept.
fn mostly_fails_while(run: &Observations<'_>, is_down: fn(&SeriesBin) -> bool) -> Option<bool> {
    let (outcome, period_ns) = (run.failure()?.0, run.period_ns());
    let all = run.sum_samples(&period_ns, |bin| bin.counts.count(outcome));
    let while_down = run.sum_samples(&period_ns, |bin| {
        u64::from(is_down(bin)) * bin.counts.count(outcome)
    });
    (all > 0.0).then_some(while_down > MAJORITY * all)
}

/// Returns whether a pause holds up enough requests to explain the failures. `total` is the number
/// of servers or load balancers.
pub(super) fn covers_failures(run: &Observations<'_>, pause: &ActiveFault, total: u32) -> bool {
    let time_share = (pause.fault.for_ns).map_or(1.0, |ns| seconds(ns) / run.window_s());
    let held_share = time_share * pause.ids().count() as f64 / f64::from(total);
    run.worst_period.is_some() || held_share > MAJORITY * run.failure_share()
}

pub(super) fn check_all_balancers_down(run: &Observations<'_>) -> Option<Diagnosis> {
    let fault = (run.fault(|it| stops_balancers(it) && it.affects_all))
        .or_else(|| run.fault(stops_balancers))?;
    let is_outage = mostly_fails_while(run, |bin| bin.nodes_up == 0).unwrap_or(fault.affects_all);
    if !is_outage || !run.fails_with(&[Lost, Rejected]) {
        return None;
    }
    Some(Diagnosis::new(Cause::AllBalancersDown, run.failure_evidence()?).with([fault.evidence()]))
}

pub(super) fn check_balancer_crashes(run: &Observations<'_>) -> Option<Diagnosis> {
    let fault = run.fault(stops_balancers)?;
    // The outcome of a request does not say which component went down.
    let is_lost_in_servers = match run.sum_servers(|_| true, |server| server.lost as f64) {
        Some(lost) => lost / run.point.runs.len() as f64 > MAJORITY * run.failure_count(),
        None => !run.faults.iter().all(stops_balancers),
    };
    if is_lost_in_servers || !run.fails_with(&[Lost]) {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::BalancerCrashes, run.failure_evidence()?)
        .with([fault.evidence()])
        .with(run.setting("nodes.failover_delay"));
    Some(diagnosis.suggest([Remedy::ShortenFailover]))
}

pub(super) fn check_balancer_paused(run: &Observations<'_>) -> Option<Diagnosis> {
    let balancers = run.scenario.nodes.count;
    let fault =
        run.fault(|it| it.fault.kind.pauses_nodes() && covers_failures(run, it, balancers))?;
    Some(Diagnosis::new(Cause::BalancerPaused, fault.evidence()).with(run.failure_evidence()))
}

pub(super) fn check_all_servers_down(run: &Observations<'_>) -> Option<Diagnosis> {
    let total_crash = run.fault(|it| it.crash_mode().is_some() && it.affects_all);
    let is_outage = mostly_fails_while(run, |bin| bin.servers == 0);
    if !is_outage.unwrap_or(total_crash.is_some()) || run.fails_with(&[Full, Failed]) {
        return None;
    }
    let fault = total_crash.or_else(|| run.fault(|it| it.crash_mode().is_some() || is_stop(it)))?;
    Some(Diagnosis::new(Cause::AllServersDown, run.failure_evidence()?).with([fault.evidence()]))
}

fn is_stop(fault: &ActiveFault) -> bool {
    matches!(
        fault.fault.kind,
        FaultKind::Restart { .. } | FaultKind::Remove { .. }
    )
}

pub(super) fn check_partition(run: &Observations<'_>) -> Option<Diagnosis> {
    let fault = run.fault(|it| matches!(it.fault.kind, FaultKind::Partition { .. }))?;
    if run.fails_with(&[Full, Failed]) {
        return None;
    }
    let cut = (run.counter_of_failures(MetricId::DispatchedCutTotal))
        .or_else(|| run.counter_of_failures(MetricId::ResponsesCutTotal))?;
    Some(Diagnosis::new(Cause::Partition, cut).with([fault.evidence()]))
}

/// Returns the kind of failed attempt behind the most frequent failure at broken servers.
fn failure_kind(run: &Observations<'_>) -> Option<FailureKind> {
    match run.failure()?.0 {
        Refused => Some(FailureKind::Refused),
        Lost => Some(FailureKind::Lost),
        Failed => run.faults.iter().find_map(|it| match it.fault.kind {
            FaultKind::FailFast {
                error: ErrorClass::Gateway,
                ..
            } => Some(FailureKind::GatewayError),
            FaultKind::FailFast { .. } => Some(FailureKind::Failed),
            _ => None,
        }),
        _ => None,
    }
}

/// Returns the changes after which a failed attempt is repeated on a server that works.
pub(super) fn retry_remedies(run: &Observations<'_>) -> Vec<Remedy> {
    match failure_kind(run) {
        Some(kind) if run.balancer.attempts.retries.on.contains(&kind) => {
            vec![Remedy::Retry(kind), Remedy::RetryOnAnotherServer]
        }
        Some(kind) => vec![Remedy::Retry(kind)],
        None => Vec::new(),
    }
}

/// Returns the counter of the attempts that reached broken servers.
fn wasted_attempts(run: &Observations<'_>) -> MetricId {
    if run.fails_with(&[Failed]) {
        MetricId::DispatchedFailedTotal
    } else {
        MetricId::DispatchedDeadTotal
    }
}

fn total_error_fault<'r>(run: &'r Observations<'_>) -> Option<&'r ActiveFault> {
    run.fault(|it| matches!(it.fault.kind, FaultKind::FailFast { .. }) && it.affects_all)
}

pub(super) fn check_all_servers_return_errors(run: &Observations<'_>) -> Option<Diagnosis> {
    let fault = total_error_fault(run)?;
    if !run.fails_with(&[Failed]) {
        return None;
    }
    let errors = run.metric(MetricId::DispatchedFailedTotal)?;
    Some(Diagnosis::new(Cause::AllServersReturnErrors, errors).with([fault.evidence()]))
}

pub(super) fn check_new_server_not_listening(run: &Observations<'_>) -> Option<Diagnosis> {
    let initial = run.scenario.configured_count();
    let starts_down = |added: &ActiveFault| {
        let is_crash = |it: &ActiveFault| {
            it.crash_mode() == Some(CrashMode::Exit)
                && it.fault.at_ns == added.fault.at_ns
                && it.ids().all(|id| id >= initial)
        };
        matches!(added.fault.kind, FaultKind::Add { .. }) && run.fault(is_crash).is_some()
    };
    let added = run.fault(starts_down)?;
    if !run.fails_with(&[Refused]) || run.broken_servers().iter().any(|id| *id < initial) {
        return None;
    }
    let refused = run.metric(MetricId::DispatchedDeadTotal)?;
    let diagnosis = Diagnosis::new(Cause::NewServerNotListening, refused).with([added.evidence()]);
    Some((diagnosis.suggest([Remedy::AddHealthChecks])).suggest(retry_remedies(run)))
}

pub(super) fn check_registry_down(run: &Observations<'_>) -> Option<Diagnosis> {
    let outage = run.fault(|it| matches!(it.fault.kind, FaultKind::RegistryCrash { .. }))?;
    let Fault { at_ns, for_ns, .. } = outage.fault;
    let outage_ns = at_ns..at_ns.saturating_add(for_ns.unwrap_or(u64::MAX));
    let crash = run.fault(|it| it.crash_mode().is_some() && outage_ns.contains(&it.fault.at_ns))?;
    let diagnosis = Diagnosis::new(
        Cause::RegistryDown,
        run.metric(MetricId::DispatchedDeadTotal)?,
    )
    .with([outage.evidence(), crash.evidence()]);
    Some(diagnosis.suggest([Remedy::AddOutlierDetection]))
}

pub(super) fn check_panic(run: &Observations<'_>) -> Option<Diagnosis> {
    let panics = run.metric(MetricId::PanicsTotal)?;
    // With fewer broken servers, the panic has another reason and may have been brief.
    if 1.0 - run.broken_share() >= run.balancer.health.panic_threshold() {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::Panic, panics).with(run.setting("panic_threshold"));
    Some(diagnosis.suggest([Remedy::LowerPanicThreshold]))
}

pub(super) fn check_retries_denied(run: &Observations<'_>) -> Option<Diagnosis> {
    run.failure()?;
    let denied = run.counter_of_failures(MetricId::RetriesDeniedTotal)?;
    let diagnosis = Diagnosis::new(Cause::RetriesDenied, denied)
        .with(run.setting("workload.retries.budget"))
        .with(run.setting("workload.retries.concurrency"));
    Some(diagnosis.suggest([Remedy::RaiseRetryLimit]))
}

pub(super) fn check_non_idempotent_requests(run: &Observations<'_>) -> Option<Diagnosis> {
    let (kind, retries) = (failure_kind(run)?, &run.balancer.attempts.retries);
    let share = 1.0 - f64::from(run.scenario.workload.idempotent_ppm) / 1e6;
    if retries.max == 0 || !retries.applies_to(kind, true) || retries.applies_to(kind, false) {
        return None;
    }
    let threshold = MAJORITY * run.failure_share() / share;
    let failed = run.metric_above(MetricId::NonIdempotentFailedRate, threshold)?;
    let diagnosis = Diagnosis::new(Cause::NonIdempotentRequests, failed);
    Some(diagnosis.with(run.setting("workload.retries.non_idempotent")))
}

pub(super) fn check_stopped_before_discovery(run: &Observations<'_>) -> Option<Diagnosis> {
    let fault = run.fault(is_stop)?;
    if !run.fails_with(&[Refused]) || run.fault(|it| it.crash_mode().is_some()).is_some() {
        return None;
    }
    let refused = run.metric(MetricId::DispatchedDeadTotal)?;
    let diagnosis = Diagnosis::new(Cause::StoppedBeforeDiscovery, refused).with([fault.evidence()]);
    Some((diagnosis.suggest([Remedy::DrainFirst])).suggest(retry_remedies(run)))
}

pub(super) fn check_ejection_limit(run: &Observations<'_>) -> Option<Diagnosis> {
    let outliers = run.balancer.health.outlier_detection?;
    let limit = outliers.max_ejected * f64::from(run.scenario.configured_count());
    let allowed = match outliers.cap {
        EjectionCap::Never => limit.floor(),
        EjectionCap::ButOne => limit.floor().max(1.0),
        EjectionCap::Once => limit.ceil(),
    };
    // Health checks and heartbeats take servers out regardless of the limit.
    let is_detected_otherwise = !run.fails_with(&[Failed]) && has_active_detection(run);
    let kind = failure_kind(run).unwrap_or(FailureKind::TimedOut);
    if run.broken_servers().len() as f64 <= allowed
        || is_detected_otherwise
        || !outliers.on.contains(kind)
        || run.fault(|it| fails_checks(run, it)).is_some()
    {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::EjectionLimit, run.metric(wasted_attempts(run))?)
        .with([run.setting("outlier_detection.max_ejected")?]);
    Some(diagnosis.suggest([Remedy::RaiseEjectionLimit]))
}

fn has_active_detection(run: &Observations<'_>) -> bool {
    let health = &run.balancer.health;
    run.balancer.has_heartbeats
        || health.health_checks.is_some()
        || health.discovery.reports_crashes
}

/// Returns whether the fault makes servers return errors that health checks notice.
fn fails_checks(run: &Observations<'_>, fault: &ActiveFault) -> bool {
    let checks = run.balancer.health.health_checks;
    checks.is_some_and(|checks| checks.are_requests())
        && matches!(
            fault.fault.kind,
            FaultKind::FailFast {
                passes_checks: false,
                ..
            }
        )
}

pub(super) fn check_prefers_failed_servers(run: &Observations<'_>) -> Option<Diagnosis> {
    let prefers_idle = matches!(
        run.policy(),
        PolicyConfig::LeastConnections(_)
            | PolicyConfig::LeastConnectionsInTurns(_)
            | PolicyConfig::LeastTime(_)
            | PolicyConfig::LeastRequest(_)
            | PolicyConfig::TwoChoices(_)
            | PolicyConfig::WeightedTwoChoices(_)
            | PolicyConfig::RingRandom(_)
            | PolicyConfig::PeakEwma(_)
    );
    let (wasted, even_share) = (wasted_attempts(run), run.broken_share());
    if !prefers_idle || !run.fails_with(&[Refused, Failed]) || even_share == 0.0 {
        return None;
    }
    // Attempts would not show this, because retries may return to the same server.
    let error_rate = (run.worst_period.as_ref())
        .map_or_else(|| run.failure_share(), |period| period.counts.error_rate());
    if error_rate <= MIN_ATTRACTION * even_share {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::PrefersFailedServers, run.metric(wasted)?)
        .with(run.metric(MetricId::DispatchedTotal))
        .suggest([Remedy::AddOutlierDetection]);
    Some(diagnosis.suggest(retry_remedies(run)))
}

pub(super) fn check_hung_server(run: &Observations<'_>) -> Option<Diagnosis> {
    let fault = hang(run)?;
    let accepts_connections = fault.crash_mode() == Some(CrashMode::Hang);
    let attempts = run.metric(MetricId::DispatchedDeadTotal)?;
    let diagnosis = Diagnosis::new(Cause::HungServer, attempts)
        .with(run.timeout())
        .suggest([Remedy::SetTimeout, Remedy::AddHealthChecks]);
    Some(diagnosis.suggest(accepts_connections.then_some(Remedy::CheckWithRequests)))
}

pub(super) fn check_merge_window(run: &Observations<'_>) -> Option<Diagnosis> {
    let health = &run.balancer.health;
    let window_ms = 1e3 * seconds(health.discovery.merge_window_ns?);
    // The time in which one load balancer sends a server enough requests to eject it.
    let per_s = run.mean(MetricId::Arrived)
        / run.window_s()
        / f64::from(run.scenario.nodes.count)
        / f64::from(run.scenario.configured_count());
    let ejection_ms = 1e3 * f64::from(health.outlier_detection?.consecutive_failures) / per_s;
    let delay = run.metric_above(MetricId::DetectionMsMean, ejection_ms / MAJORITY)?;
    run.metric(MetricId::EjectionsTotal)?;
    if MAJORITY * run.mean(MetricId::DetectionMsMean) > window_ms {
        return None;
    }
    let diagnosis =
        Diagnosis::new(Cause::MergeWindow, delay).with(run.setting("discovery.merge_window"));
    Some(diagnosis.suggest([Remedy::DisableMergeWindow]))
}

pub(super) fn check_retries_hit_failed_servers(run: &Observations<'_>) -> Option<Diagnosis> {
    let retries = &run.balancer.attempts.retries;
    // With as many broken servers as attempts, a request can fail without returning to one.
    if !matches!(retries.avoid, Avoid::Nothing | Avoid::Redraw(_))
        || !retries.applies_to(failure_kind(run)?, true)
        || !(1..=retries.max as usize).contains(&run.broken_servers().len())
    {
        return None;
    }
    let diagnosis = Diagnosis::new(
        Cause::RetriesHitFailedServers,
        run.counter_of_failures(MetricId::RetriedTotal)?,
    )
    .with(run.setting("workload.retries.avoid"));
    Some(diagnosis.suggest([Remedy::RedrawMoreOften, Remedy::RetryOnAnotherServer]))
}

pub(super) fn check_detection(run: &Observations<'_>) -> Option<Diagnosis> {
    if !run.fails_with(&[Refused]) {
        return None;
    }
    let refused = run.metric(MetricId::DispatchedDeadTotal)?;
    let has_passive_detection =
        run.balancer.health.outlier_detection.is_some() || run.max_fails().is_some();
    let diagnosis = if !has_active_detection(run) && !has_passive_detection {
        let unset = ["health_checks", "outlier_detection"].map(|key| Evidence::Unset { key });
        Diagnosis::new(Cause::NoFailureDetection, refused).with(unset)
    } else {
        // There is no detection time if the crash or the run ends first.
        let delay = match run.metric(MetricId::DetectionMsMean) {
            Some(measured) => measured,
            None if run.balancer.has_heartbeats => run.setting("heartbeat.failure_timeout")?,
            None => run.setting("health_checks.interval")?,
        };
        Diagnosis::new(Cause::DetectionDelay, refused)
            .with([delay])
            .suggest([Remedy::ShortenHeartbeatTimeout, Remedy::ShortenHealthChecks])
    };
    Some((diagnosis.suggest([Remedy::AddHealthChecks])).suggest(retry_remedies(run)))
}

/// Explains requests that were lost, if no rule says more.
pub(super) fn explain_losses(run: &Observations<'_>, lost: Evidence) -> Diagnosis {
    let fault = run.fault(|it| it.crash_mode().is_some() || is_stop(it));
    let diagnosis =
        Diagnosis::new(Cause::ServerCrashes, lost).with(fault.map(ActiveFault::evidence));
    (diagnosis.suggest([Remedy::DrainFirst])).suggest(retry_remedies(run))
}

/// Explains requests that got an error, if no rule says more.
pub(super) fn explain_errors(run: &Observations<'_>, failed: Evidence) -> Diagnosis {
    let diagnosis = Diagnosis::new(Cause::ServerErrors, failed);
    let Some(fault) = run.fault(|it| matches!(it.fault.kind, FaultKind::FailFast { .. })) else {
        return diagnosis;
    };
    (diagnosis.with([fault.evidence()]))
        .suggest([Remedy::AddOutlierDetection])
        .suggest(retry_remedies(run))
}

/// Checks whether the load balancers have taken out so many servers that requests fail.
pub(super) fn check_marked_down(run: &Observations<'_>) -> Option<Diagnosis> {
    run.failure()?;
    // Outside a period that stands out, full servers may be the reason for the ejections.
    if !run.fails_with(&[Rejected]) && run.worst_period.is_none() {
        return None;
    }
    let mut diagnosis = find_ejections(run).or_else(|| find_false_failures(run))?;
    let pause = run.fault(is_server_pause);
    let bad_requests = run.fault(|it| matches!(it.fault.kind, FaultKind::BadRequests { .. }));
    if let Some(fault) = bad_requests
        && diagnosis.cause == Cause::TooManyEjections
    {
        diagnosis.cause = Cause::BadRequestsEjectServers;
        return Some(diagnosis.with([fault.evidence()]));
    }
    match pause {
        Some(fault) if run.fails_with(&[Rejected]) => {
            diagnosis.cause = Cause::PauseTakesServersOut;
            Some(diagnosis.with([fault.evidence()]))
        }
        // Requests that time out or overflow a queue do so at the paused servers.
        Some(_) => None,
        None => Some(diagnosis),
    }
}

fn find_ejections(run: &Observations<'_>) -> Option<Diagnosis> {
    let remedies = [Remedy::LowerEjectionLimit, Remedy::RaiseMaxFails];
    // The remaining servers have room unless more than the spare ones are out.
    let spare_servers = (1.0 - run.nominal_load()) * f64::from(run.scenario.configured_count());
    if let Some(ejections) = run.metric_above(MetricId::EjectionsTotal, MAJORITY * spare_servers) {
        let diagnosis = Diagnosis::new(Cause::TooManyEjections, ejections)
            .with(run.setting("outlier_detection.max_ejected"));
        return Some(diagnosis.suggest(remedies));
    }
    // No metric counts the servers that `max_fails` takes out. Nothing else makes NGINX reject a
    // request, unless its servers have a limit.
    let max_fails = run.max_fails()?;
    if !run.fails_with(&[Rejected]) || run.setting("servers.N.limit").is_some() {
        return None;
    }
    let diagnosis = Diagnosis::new(Cause::TooManyEjections, run.metric(MetricId::Rejected)?)
        .with([max_fails])
        .with(run.setting("fail_timeout"));
    Some(diagnosis.suggest(remedies))
}

fn find_false_failures(run: &Observations<'_>) -> Option<Diagnosis> {
    let threshold = MIN_COVERAGE * run.failure_share();
    let share = run.metric_above(MetricId::FalseFailureShare, threshold);
    if let Some(fault) = total_error_fault(run) {
        let Fault { at_ns, for_ns, .. } = fault.fault;
        let diagnosis = match for_ns {
            Some(for_ns) if at_ns + for_ns <= run.scenario.warmup_ns => {
                Diagnosis::new(Cause::LateReadmission, share?)
            }
            _ if !run.fails_with(&[Rejected]) => return None,
            _ => Diagnosis::new(Cause::AllServersReturnErrors, run.failure_evidence()?),
        };
        return Some(diagnosis.with([fault.evidence()]));
    }
    let count = run.metric_above(MetricId::FalseFailuresTotal, 0.0)?;
    let diagnosis = Diagnosis::new(Cause::FalseFailures, share?).with([count]);
    Some(diagnosis.suggest([Remedy::RelaxHealthChecks, Remedy::RelaxHeartbeatTimeout]))
}
