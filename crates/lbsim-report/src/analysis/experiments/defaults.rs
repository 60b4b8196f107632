//! Lists the experiments of `--why` that each remove one key from the scenario, so that the key's default
//! applies.

use lbsim_runner::study::Assignment;
use sim_core::config::{BALANCER_KEYS, Scenario, is_in_tables};
use sim_core::settings::option_syntax::parse_value;
use sim_core::settings::overrides::UNSET;
use sim_core::settings::prelude::{KeyDoc, Shape};

use super::experiment::{Experiment, Group, Intervention, unset};
use super::keys::{ExplicitKey, list_keys};
use super::original::Original;
use super::roles::{IDENTITY_KEYS, Role, VARIANT_KEYS, role_of};

/// Lists one experiment for each explicit key that has a default and an effect, which removes that
/// key.
pub(super) fn unset_keys(original: &Original<'_>) -> Vec<Experiment> {
    let table = original.policy_table(original.scenario.policy.name());
    let policy_keys = list_keys(&table, &original.policy_path());

    // Besides the parameters of its algorithm, a policy's table can override scenario keys.
    let (balancer_keys, parameters): (Vec<_>, Vec<_>) = policy_keys
        .into_iter()
        .partition(|key| is_in_tables(&key.declared, &BALANCER_KEYS));
    let mut scenario_keys = original.explicit_keys();
    scenario_keys.extend(balancer_keys);
    scenario_keys.retain(|key| !original.point.audit.turned_off.contains(&key.path));

    let mut experiments = unset_scenario_keys(original, scenario_keys);
    experiments.extend(parameters.into_iter().filter_map(unset_policy_parameter));
    experiments
}

/// Lists the experiments that each remove one of `keys`, if that key can be removed. One
/// experiment removes the same key from all server groups.
fn unset_scenario_keys(original: &Original<'_>, keys: Vec<ExplicitKey<'_>>) -> Vec<Experiment> {
    let mut experiments: Vec<Experiment> = Vec::new();
    for key in keys {
        let Some(group) = group_for_removal(&key.declared) else {
            continue;
        };
        let Some(doc) = key.doc() else { continue };
        if !can_unset(&key, doc) {
            continue;
        }

        // A real proxy replaces some of the documented defaults with its own.
        let known_default = (!original.is_per_policy(&key.declared)).then_some(doc.default);
        match experiments
            .iter_mut()
            .find(|earlier| earlier.key == key.declared)
        {
            Some(same) => same.assignments.push(unset(key.path)),
            None => experiments.push(Experiment {
                group,
                key: key.declared.clone(),
                change: Intervention::Unset(known_default),
                assignments: vec![unset(key.path)],
            }),
        }
    }
    experiments
}

/// Returns the group of the experiment that removes the key `declared`, or `None` if no experiment
/// should remove that key.
fn group_for_removal(declared: &str) -> Option<Group> {
    match role_of(declared) {
        Role::Setting => Some(Group::Settings),
        Role::Fixed => None,
        // A condition such as `servers.N.pauses` is removed as a whole, not key by key.
        Role::Condition | Role::Work => {
            let parent = declared.rsplit_once('.').map_or("", |(table, _)| table);
            let is_outermost = matches!(role_of(parent), Role::Setting | Role::Fixed);
            is_outermost.then_some(Group::Conditions)
        }
    }
}

/// Returns whether an experiment should try removing `key`, which `doc` documents.
fn can_unset(key: &ExplicitKey<'_>, doc: &KeyDoc) -> bool {
    if doc.default.starts_with("required") || !doc.alternatives.is_empty() {
        return false;
    }

    // Removing a table resets all keys in it, which is more than one change. Remove a table
    // only if that turns its feature off, and not if the feature is on by default or the
    // table only groups keys.
    let is_one_change = !doc.default.is_empty()
        && (doc.default != "on" || key.value.as_str().is_some())
        && doc.shape != Shape::Tables;
    is_one_change || role_of(&key.declared) == Role::Work
}

/// Returns the experiment that removes `key` from a `[policy.NAME]` table. Returns `None` for a key
/// that defines which policy runs, and for a nested key, which is removed along with its table.
fn unset_policy_parameter(key: ExplicitKey<'_>) -> Option<Experiment> {
    let is_nested = key.declared.contains('.');
    let defines_policy =
        is_in_tables(&key.declared, &IDENTITY_KEYS) || is_in_tables(&key.declared, &VARIANT_KEYS);
    if is_nested || defines_policy {
        return None;
    }

    Some(Experiment {
        group: Group::Settings,
        key: key.path.clone(),
        change: Intervention::Unset(None),
        assignments: vec![unset(key.path)],
    })
}

/// Returns the overrides of `experiment`, rewritten to set the key to its documented default
/// instead of removing the key.
///
/// Returns `None` unless the experiment removes a key with a known default. Returns an empty
/// list if that default contradicts the scenario's `design`.
pub(super) fn make_default_explicit(
    original: &Original<'_>,
    experiment: &Experiment,
) -> Option<Vec<Assignment>> {
    let Intervention::Unset(Some(default)) = experiment.change else {
        return None;
    };
    let mut assignments = experiment.assignments.clone();
    for (key, value) in assignments
        .iter_mut()
        .filter(|(_, value)| value.as_str() == Some(UNSET))
    {
        *value = parse_value(default);
        if original.contradicts_design(key, value) {
            return Some(Vec::new());
        }
    }
    Some(assignments)
}

/// Records the value that a removed setting has in the `changed` scenario, if `experiment` does not know that value
/// from the documentation. A table has no single value to record.
pub(super) fn name_default(experiment: &mut Experiment, changed: &Scenario) {
    let is_unknown = match experiment.change {
        Intervention::Unset(Some(default)) => default.contains(' '),
        Intervention::Unset(None) => true,
        _ => false,
    };
    if !is_unknown || experiment.group != Group::Settings {
        return;
    }

    // The resolved scenario has the keys of a proxy at its top level, and those of a server group below an index.
    let settings = changed.to_value();
    let (removed_path, _) = &experiment.assignments[0];
    let node = settings
        .at(&experiment.key)
        .or_else(|| settings.at(removed_path));
    if let Some(node) = node
        && node.entries().is_empty()
    {
        experiment.change = Intervention::Reset(node.value.clone());
    }
}

#[cfg(test)]
mod tests {
    use sim_core::settings::option_syntax::parse_value;

    use crate::analysis::experiments::fixtures::{
        FLEET, Recorder, experiments, plan_failing_point,
    };
    use crate::analysis::experiments::{Intervention, explain};

    #[test]
    fn a_default_that_depends_on_the_policy_is_named_with_its_value() {
        let text = format!("{FLEET}timeouts.attempt = '7s'\npolicy.haproxy.capacity_gate = true");
        let (document, point) = plan_failing_point(&text);
        let explanation = explain(&[point], 0, &document, &Recorder::default()).expect("valid");

        for (key, default) in [
            ("timeouts.attempt", "50s"),
            ("policy.haproxy.capacity_gate", "false"),
        ] {
            let mut experiments = explanation.trials.iter().map(|trial| &trial.experiment);
            let expected = Intervention::Reset(parse_value(default));
            assert!(
                experiments.any(|it| it.key == key && it.change == expected),
                "{key}"
            );
        }
    }

    #[test]
    fn no_experiment_changes_a_key_that_is_turned_off() {
        for (policy, is_tried) in [("haproxy", true), ("grpc", false)] {
            let text = format!("{FLEET}policy.{policy}.health_checks.rise = 7");
            let (_, all) = experiments(&text);
            let changes_rise = all.iter().any(|(key, _)| key == "health_checks.rise");
            assert_eq!(changes_rise, is_tried, "{policy}");
        }
    }
}
