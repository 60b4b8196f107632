//! Safety rules for recommendations that the failure tests cannot enforce.
//!
//! The simulation has neither HTTP methods nor URLs. It cannot show that a retry charges a card
//! twice, or that one client can eject every server by calling a URL that always fails. These
//! rules therefore read the settings of a change. `data/calibration/bad_url.csv` has the
//! measurements on real proxies that they rest on.

use serde::Serialize;
use sim_core::config::{KeptSetting, Scenario};
use sim_core::model::failure::FailureKind;
use sim_core::settings::tables::at;
use sim_core::settings::units::parse_duration;
use sim_core::util::time::{Nanos, SECOND};
use toml::{Table, Value};

/// Outlier detection that may eject more than this fraction of the servers can cause an outage.
/// It is Envoy's default panic threshold: the point at which Envoy stops trusting its own checks.
const MAX_EJECTED_FRACTION: f64 = 0.5;

/// The longest default response timeout of any proxy that lbsim knows: that of NGINX and AWS ALB.
/// A longer one was raised on purpose, for example for WebSockets or downloads.
const MAX_DEFAULT_TIMEOUT_NS: Nanos = 60 * SECOND;

/// The reason why a change is never recommended for a fleet, whatever the simulation shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Hazard {
    /// The change needs HTTP, and the backend uses another protocol.
    NotHttp,
    /// The change retries requests that reached a server, and it cannot exclude POST requests.
    UnguardedRetries,
    /// The current outlier detection can eject most servers, and the change gives it more failures
    /// to count.
    MassEjection,
    /// The change touches a setting that the scenario lists under `keep`.
    KeptSetting,
    /// The change stops marking servers down, so backup servers would never receive traffic.
    NoFailover,
    /// The change shortens a response timeout that was raised on purpose.
    DeliberateTimeout,
}

/// A side effect of a change that is printed with the recommendation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Risk {
    /// The change retries requests that reached a server.
    Retries {
        /// A sentence from `changes.toml` that says which requests the proxy retries.
        guard: String,
        /// The most attempts per request, including the first.
        attempts: u32,
        /// The load that the retries caused on the real proxy during an outage.
        measured_load: Option<String>,
    },
    /// The change marks a server down when its health check takes too long.
    CheckTimeout {
        /// The new timeout of a health check.
        timeout_ns: Nanos,
    },
    /// The change aborts a request when its server sends nothing for too long.
    ResponseTimeout {
        /// The new timeout for a response.
        timeout_ns: Nanos,
    },
}

/// Returns the risks of applying `settings` to the load balancers of `tier`.
///
/// `guard` and `measured_load` are the keys of the same name in `changes.toml`.
///
/// # Errors
///
/// Returns the hazard if the change must not be recommended.
pub fn assess(
    settings: &Table,
    guard: Option<&str>,
    measured_load: Option<&str>,
    tier: &Scenario,
) -> Result<Vec<Risk>, Hazard> {
    let balancer = tier.balancer(0);
    let current = &balancer.attempts.retries;
    let duration_ns = |key: &str| parse_duration(at(settings, key)?.as_str()?).ok();
    let max_retries = at(settings, "workload.retries.max").and_then(Value::as_integer);
    let max_retries = max_retries.map_or(current.max, |max| max as u32);
    let listed_kinds = at(settings, "workload.retries.on").and_then(Value::as_array);
    let adds_retries_after = |kind: FailureKind| match listed_kinds {
        Some(kinds) => max_retries > 0 && kinds.contains(&FailureKind::WORDS[kind as usize].into()),
        None => max_retries > current.max && current.on.contains(&kind),
    };

    let shorter_timeout_ns = duration_ns("workload.retries.attempt_timeout")
        .filter(|new| current.attempt_timeout_ns.is_none_or(|old| *new < old));
    let reached_server = [
        FailureKind::Lost,
        FailureKind::Failed,
        FailureKind::TimedOut,
    ];
    // With a shorter timeout, existing retries also replay requests that would have succeeded.
    let replays = reached_server.into_iter().any(adds_retries_after)
        || shorter_timeout_ns.is_some()
            && max_retries > 0
            && current.on.contains(&FailureKind::TimedOut);

    let touches = |kept: &KeptSetting| match kept {
        KeptSetting::Policy => settings.contains_key("of"),
        KeptSetting::HealthChecks => settings.contains_key("health_checks"),
        KeptSetting::Retries => replays,
        KeptSetting::AttemptTimeout => shorter_timeout_ns.is_some(),
    };
    if tier.keep.iter().any(touches) {
        return Err(Hazard::KeptSetting);
    }
    let ejects_most = balancer
        .health
        .outlier_detection
        .is_some_and(|detection| detection.max_ejected > MAX_EJECTED_FRACTION);
    if ejects_most && (adds_retries_after(FailureKind::Failed) || shorter_timeout_ns.is_some()) {
        return Err(Hazard::MassEjection);
    }
    let has_backups = tier.servers.iter().any(|group| group.priority > 0);
    if has_backups && at(settings, "max_fails") == Some(&0.into()) {
        return Err(Hazard::NoFailover);
    }
    if shorter_timeout_ns.is_some() && current.attempt_timeout_ns > Some(MAX_DEFAULT_TIMEOUT_NS) {
        return Err(Hazard::DeliberateTimeout);
    }

    let mut risks = Vec::new();
    if replays {
        risks.push(Risk::Retries {
            guard: guard.ok_or(Hazard::UnguardedRetries)?.to_owned(),
            attempts: max_retries + 1,
            measured_load: measured_load.map(str::to_owned),
        });
    }
    risks.extend(shorter_timeout_ns.map(|timeout_ns| Risk::ResponseTimeout { timeout_ns }));
    let current_check_ns = balancer
        .health
        .health_checks
        .map(|checks| checks.timeout_ns);
    if let Some(timeout_ns) = duration_ns("health_checks.timeout")
        && current_check_ns.is_none_or(|old| timeout_ns < old)
    {
        risks.push(Risk::CheckTimeout { timeout_ns });
    }
    Ok(risks)
}

#[cfg(test)]
mod tests;
