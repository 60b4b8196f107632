//! The rules that find a cause, and the order in which they are tried.
//!
//! A rule returns `None` unless the run has the evidence for its cause.

mod capacity;
mod failures;

use sim_core::model::result::Outcome;

pub(super) use self::capacity::{check_cache_misses, check_queues_beside_idle_servers};
use super::{Cause, Diagnosis, Observations};

type Rule = fn(&Observations<'_>) -> Option<Diagnosis>;

/// Rules for components that are down. They apply however requests fail.
const OUTAGE_RULES: &[Rule] = &[
    failures::check_all_balancers_down,
    failures::check_balancer_crashes,
    capacity::check_overload_crashes,
    failures::check_all_servers_down,
    failures::check_partition,
];

/// Rules for requests that reach a server that is down or returns errors.
const BROKEN_SERVER_RULES: &[Rule] = &[
    failures::check_all_servers_return_errors,
    failures::check_new_server_not_listening,
    failures::check_registry_down,
    failures::check_panic,
    failures::check_retries_denied,
    failures::check_non_idempotent_requests,
    failures::check_stopped_before_discovery,
    failures::check_ejection_limit,
    failures::check_prefers_failed_servers,
    failures::check_hung_server,
    failures::check_merge_window,
    failures::check_retries_hit_failed_servers,
    failures::check_detection,
];

/// Rules for requests that are slow, time out or find no room. A specific reason for the lack of
/// capacity comes before the lack itself.
const CAPACITY_RULES: &[Rule] = &[
    capacity::check_short_drain,
    capacity::check_retry_storm,
    capacity::check_retried_timeouts,
    capacity::check_hedging,
    capacity::check_autoscaler,
    capacity::check_connection_limit,
    capacity::check_request_limit,
    capacity::check_handshakes,
    capacity::check_cache_misses,
    capacity::check_cold_server,
    capacity::check_expired_queue,
    capacity::check_slow_servers,
    capacity::check_overload,
    capacity::check_unused_servers,
    failures::check_marked_down,
    failures::check_balancer_paused,
    capacity::check_paused_servers,
    capacity::check_slow_requests,
    capacity::check_server_limit,
    capacity::check_full_zone,
    capacity::check_short_timeout,
    capacity::check_lockstep,
    capacity::check_idle_backups,
    capacity::check_small_ring,
    capacity::check_herding_under_constant_load,
    capacity::check_uneven_load,
    capacity::check_service_times,
    capacity::check_temporary_overload,
    capacity::check_reported_full,
    capacity::check_herding,
    capacity::check_shedding,
    capacity::check_lifo,
    capacity::check_near_saturation,
    capacity::check_short_queues,
];

/// Returns the diagnosis of the first rule that matches. Its remedies are not checked yet.
pub(super) fn diagnose(run: &Observations<'_>) -> Option<Diagnosis> {
    let specific = if failures::reaches_broken_servers(run) {
        BROKEN_SERVER_RULES
    } else {
        CAPACITY_RULES
    };
    let mut rules = OUTAGE_RULES.iter().chain(specific);
    rules
        .find_map(|rule| rule(run))
        .or_else(|| name_failure(run))
}

/// Says only how requests fail. Unless a fault shows why, there is no remedy.
fn name_failure(run: &Observations<'_>) -> Option<Diagnosis> {
    let (outcome, id) = run.failure()?;
    let failed = run.metric(id)?;
    Some(match outcome {
        Outcome::Ok => return None,
        Outcome::Full => Diagnosis::new(Cause::FullServers, failed).with(run.exceeded_backlogs()),
        Outcome::Rejected => Diagnosis::new(Cause::NoServerAvailable, failed),
        Outcome::TimedOut => Diagnosis::new(Cause::Timeouts, failed).with(run.timeout()),
        Outcome::InFlight => Diagnosis::new(Cause::Unfinished, failed).with(run.setting("drain")),
        Outcome::Refused => Diagnosis::new(Cause::ServersDown, failed),
        Outcome::Lost => failures::explain_losses(run, failed),
        Outcome::Failed => failures::explain_errors(run, failed),
    })
}

#[cfg(test)]
mod tests;
