//! Selects the changes that are worth simulating for a fleet.

use sim_core::config::Scenario;
use sim_core::policy::view::sets::ZoneRule;

use super::change::Change;
use super::multi_tier::changes_for_all_tiers;
use super::scenario_builder::ScenarioBuilder;

/// Returns the changes that give a valid scenario and alter its behavior, including those that have
/// a hazard.
pub fn candidates(builder: &ScenarioBuilder<'_>) -> Vec<Change> {
    let current = behavior(builder, &builder.current);
    let current_timeout_ns = current.as_ref().and_then(attempt_timeout_ns);
    // A policy that hashes request keys stays. With another one, clients would lose the state that
    // their server keeps for them. LLM routers only lose cached prompts, which is simulated.
    let policy = &builder.base.policies[0];
    let needs = policy.requirements();
    let must_keep_policy = policy.system().is_some() && needs.keys && !needs.prompts;

    let is_worth_trying = |change: &Change| {
        if must_keep_policy && change.new_policy().is_some() {
            return false;
        }
        let Some(changed) = behavior(builder, change) else {
            return false;
        };
        // A new timeout per attempt is useless unless it expires before that of the whole request.
        let is_timeout_reachable = attempt_timeout_ns(&changed)
            .filter(|timeout_ns| Some(*timeout_ns) != current_timeout_ns)
            .zip(changed.workload.attempts.timeout_ns)
            .is_none_or(|(attempt_ns, request_ns)| attempt_ns < request_ns);
        is_timeout_reachable && Some(changed) != current
    };
    let mut changes = changes_for_all_tiers(&builder.base);
    changes.retain(is_worth_trying);
    changes
}

/// Returns the scenario with `change` in a normal form, which is equal for changes that behave the
/// same. Returns `None` if the scenario is invalid.
fn behavior(builder: &ScenarioBuilder<'_>, change: &Change) -> Option<Scenario> {
    let mut scenario = builder.build_without_fault(change).ok()?.canonical_for(0);
    if scenario.zone_names().is_empty() {
        scenario.zones = ZoneRule::All;
    }
    Some(scenario)
}

const fn attempt_timeout_ns(scenario: &Scenario) -> Option<u64> {
    scenario.workload.attempts.retries.attempt_timeout_ns
}
