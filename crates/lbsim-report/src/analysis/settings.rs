//! Warns of stated settings that do not take effect. This needs no runs.

use std::mem::discriminant;

use lbsim_runner::results::Results;
use lbsim_runner::sweep::effects::UnreadKey;
use serde::Serialize;
use sim_core::config::{EjectionCap, OnNoServer, OutlierAction, PolicyConfig, Scenario, WhenFull};
use sim_core::settings::Value;
use sim_core::settings::toml_tree::format_key;
use sim_core::util::format::unique;

use super::run::Warning;

/// Why a load balancer can exceed `servers.N.limit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitBypass {
    /// The policy has a `capacity_gate`, which is off.
    GateIsOff {
        /// The path of that key for each policy.
        keys: Vec<String>,
    },
    /// The policy has no `capacity_gate`.
    NoGate,
    /// `on_no_server = "least_bad"` uses a server that is at its limit.
    LeastBad,
    /// A request follows its connection.
    Connections,
    /// A request follows its sticky session.
    Sticky,
}

/// Lists the stated keys that some points do not read, and the settings that cannot do their job.
pub fn warnings(results: &Results) -> Vec<Warning> {
    let mut warnings = group_unread_keys(&results.effects.unread);
    if let Some(mismatch) = results.effects.trace_length {
        warnings.push(Warning::TraceLengthDiffers {
            trace_end_ns: mismatch.trace_end_ns,
            length_ns: mismatch.stated_ns,
        });
    } else if let Some(mismatch) = results.effects.duration_after_trace {
        warnings.push(Warning::TraceEndsEarly {
            trace_end_ns: mismatch.trace_end_ns,
            duration_ns: mismatch.stated_ns,
        });
    }
    let changes = &results.inputs.changes;
    let mut futile = Vec::new();
    for point in &results.points {
        let scenario = point.study.resolved_for(point.policy_index);
        if let Some(cause) = find_bypass(&scenario, point.config()) {
            add_bypass(&mut warnings, &point.policy, cause);
        }
        if changes.affects("outlier_detection") {
            futile.extend(check_ejection(&scenario));
        }
        if changes.affects("subset") || changes.affects("design") {
            futile.extend(check_subset(&scenario));
        }
    }
    warnings.extend(unique(futile.into_iter()));
    warnings
}

/// Adds `policy` to the warning that has this kind of cause, or starts one.
fn add_bypass(warnings: &mut Vec<Warning>, policy: &str, cause: LimitBypass) {
    for warning in warnings.iter_mut() {
        if let Warning::LimitExceeded {
            policies,
            cause: known,
        } = warning
            && discriminant(known) == discriminant(&cause)
        {
            *policies = unique(policies.drain(..).chain([policy.to_owned()]));
            if let (LimitBypass::GateIsOff { keys }, LimitBypass::GateIsOff { keys: more }) =
                (known, cause)
            {
                *keys = unique(keys.drain(..).chain(more));
            }
            return;
        }
    }
    let policies = vec![policy.to_owned()];
    warnings.push(Warning::LimitExceeded { policies, cause });
}

fn check_ejection(scenario: &Scenario) -> Option<Warning> {
    let ejection = scenario.health.outlier_detection?;
    let servers = scenario.server_count();
    let is_futile = ejection.action == OutlierAction::Eject
        && ejection.cap == EjectionCap::Never
        && ejection.max_ejected * f64::from(servers) < 1.0;
    is_futile.then_some(Warning::NoEjection {
        max_ejected: ejection.max_ejected,
        servers,
    })
}

fn check_subset(scenario: &Scenario) -> Option<Warning> {
    let size = scenario.subset?.size();
    let servers = scenario.server_count();
    (size >= servers).then_some(Warning::SubsetHasAllServers { size, servers })
}

/// Makes one warning of all keys that go unread for the same reasons.
fn group_unread_keys(unread: &[UnreadKey]) -> Vec<Warning> {
    let reasons = |key: &str| {
        let of_key = unread.iter().filter(|it| it.key == key);
        of_key.map(|it| it.with.clone()).collect::<Vec<_>>()
    };
    let all_keys = unique(unread.iter().map(|it| &*it.key));
    let group = |with: Vec<String>| {
        let keys = all_keys.iter().filter(|key| reasons(key) == with);
        Warning::KeysNotRead {
            keys: keys.map(|key| (*key).to_owned()).collect(),
            with,
        }
    };
    let groups = unique(all_keys.iter().map(|key| reasons(key)));
    groups.into_iter().map(group).collect()
}

/// Returns why `policy` can exceed a limit of `scenario`, which has the settings of that policy.
fn find_bypass(scenario: &Scenario, policy: &PolicyConfig) -> Option<LimitBypass> {
    let has_limit = scenario
        .groups_by_id()
        .any(|(_, group)| group.limit.is_some());
    if !has_limit || scenario.health.has_server_queues() {
        return None;
    }
    let settings = Value::table(policy.underlying().to_key_values());
    match settings.get("capacity_gate").map(|it| &it.value) {
        None => Some(LimitBypass::NoGate),
        Some(Value::Bool(false)) => {
            let key = format!("policy.{}.capacity_gate", format_key(policy.name()));
            Some(LimitBypass::GateIsOff { keys: vec![key] })
        }
        _ if scenario.health.on_no_server == OnNoServer::LeastBad => Some(LimitBypass::LeastBad),
        _ if scenario.workload.attempts.connections.is_some() => Some(LimitBypass::Connections),
        _ if scenario
            .sticky
            .is_some_and(|it| it.when_full == WhenFull::Wait) =>
        {
            Some(LimitBypass::Sticky)
        }
        _ => None,
    }
}
