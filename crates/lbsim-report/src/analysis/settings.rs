//! Warns of stated settings that do not take effect. This needs no runs.

use lbsim_runner::results::Results;
use lbsim_runner::sweep::effects::UnreadKey;
use serde::Serialize;
use sim_core::config::{Model, OnNoServer, PolicyConfig, WhenFull};
use sim_core::settings::Value;
use sim_core::util::format::unique;

use super::run::Warning;

/// Why a load balancer can exceed `servers.N.limit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitBypass {
    /// The policy has a `capacity_gate`, which is off.
    GateIsOff,
    /// The policy has no `capacity_gate`.
    NoGate,
    /// `on_no_server = "least_bad"` uses a server that is at its limit.
    LeastBad,
    /// A request follows its connection.
    Connections,
    /// A request follows its sticky session.
    Sticky,
}

/// Lists the stated keys that some points do not read, and the limits that a policy can exceed.
pub fn warnings(results: &Results) -> Vec<Warning> {
    let mut warnings = group_unread_keys(&results.effects.unread);
    let mut bypasses = Vec::new();
    for point in &results.points {
        let front = point.scenario.resolved_for(point.policy_index);
        bypasses.extend(find_bypass(&front, point.config()).map(|it| (it, &*point.policy)));
        for dependency in &point.scenario.dependencies {
            let policy = &dependency.scenario.policies[0];
            let bypass = find_bypass(&dependency.scenario.resolved_for(0), policy);
            bypasses.extend(bypass.map(|it| (it, policy.name())));
        }
    }
    for cause in unique(bypasses.iter().map(|(cause, _)| *cause)) {
        let affected = bypasses.iter().filter(|(other, _)| *other == cause);
        let policies = unique(affected.map(|(_, policy)| (*policy).to_owned()));
        warnings.push(Warning::LimitExceeded { policies, cause });
    }
    warnings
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

/// Returns why `policy` can exceed a limit of `model`, which has the settings of that policy.
fn find_bypass(model: &Model, policy: &PolicyConfig) -> Option<LimitBypass> {
    let has_limit = model.groups_by_id().any(|(_, group)| group.limit.is_some());
    if !has_limit || model.health.has_server_queues() {
        return None;
    }
    let settings = Value::table(policy.underlying().to_key_values());
    match settings.get("capacity_gate").map(|it| &it.value) {
        None => Some(LimitBypass::NoGate),
        Some(Value::Bool(false)) => Some(LimitBypass::GateIsOff),
        _ if model.health.on_no_server == OnNoServer::LeastBad => Some(LimitBypass::LeastBad),
        _ if model.workload.attempts.connections.is_some() => Some(LimitBypass::Connections),
        _ if model
            .sticky
            .is_some_and(|it| it.when_full == WhenFull::Wait) =>
        {
            Some(LimitBypass::Sticky)
        }
        _ => None,
    }
}
