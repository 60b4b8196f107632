//! Changes for scenarios with dependencies, in which each tier has its own load balancers.

use sim_core::config::{Dependency, FRONT, Scenario};
use toml::Table;

use super::change::Change;
use super::remediations::{catalog, for_tier};
use super::scenario_builder::{DEPENDENCIES_KEY, GENERIC_SYSTEM, system_name};
use super::template::Variable;

/// A new limit on a server's concurrent calls is this multiple of its mean calls in flight.
const CALL_LIMIT_FACTOR: f64 = 4.0;

/// The changes that apply to one tier.
struct TierChanges {
    changes: Vec<Change>,
    /// Whether the load balancers of the tier currently retry requests.
    has_retries: bool,
}

impl TierChanges {
    fn new(tier: &Scenario, changes: Vec<Change>) -> Self {
        Self {
            changes,
            has_retries: tier.balancer(0).attempts.retries.max > 0,
        }
    }
}

/// Returns the changes for each tier of a scenario, followed by those that span several tiers.
pub fn changes_for_all_tiers(front: &Scenario) -> Vec<Change> {
    let mut front_changes = for_tier(system_name(front), front, front);
    front_changes.extend(call_limit(front));
    if !front.dependencies.is_empty() {
        for change in &mut front_changes {
            label_directives(change, FRONT);
        }
    }
    let mut tiers = vec![TierChanges::new(front, front_changes)];
    for dependency in &front.dependencies {
        let changes = for_dependency(dependency, front);
        tiers.push(TierChanges::new(&dependency.scenario, changes));
    }
    let coordinated = coordinated_changes(&tiers);
    let single_tier = tiers.into_iter().flat_map(|tier| tier.changes);
    single_tier.chain(coordinated).collect()
}

/// Returns the changes for one dependency, with their settings nested under its key.
fn for_dependency(dependency: &Dependency, front: &Scenario) -> Vec<Change> {
    let (name, tier) = (dependency.name.as_str(), &dependency.scenario);
    let system = system_name(tier);
    let tier_path = [DEPENDENCIES_KEY, name];
    let mut changes = for_tier(system, tier, front);
    let nest_all = |changes: Vec<Change>, path: &[&str]| -> Vec<Change> {
        let nested = changes.into_iter().map(|change| nest(change, name, path));
        nested.collect()
    };

    let mut nested = if system == GENERIC_SYSTEM {
        // Such a dependency is typically a database. Retries belong in one tier only, so none are
        // added here. With a single server, only the settings of its clients make a difference.
        changes.retain(|change| {
            (tier.server_count() > 1 || change.sets("workload"))
                && change.max_retries().is_none_or(|max| max == 0)
        });
        // Outside of a `[policy.NAME]` table, the key that selects a policy is called `policy`.
        for change in &mut changes {
            if let Some(policy) = change.settings.remove("of") {
                change.settings.insert("policy".to_owned(), policy);
            }
        }
        nest_all(changes, &tier_path)
    } else {
        let policy_name = tier.policies[0].name();
        nest_all(changes, &[DEPENDENCIES_KEY, name, "policy", policy_name])
    };
    nested.extend(call_limit(tier).map(|change| nest(change, name, &tier_path)));
    nested
}

/// Assigns a change to the dependency `tier`, whose settings are at the key `path`.
fn nest(mut change: Change, tier: &str, path: &[&str]) -> Change {
    label_directives(&mut change, tier);
    change.name = format!("{tier}: {}", change.name);
    for key in path.iter().rev() {
        change.settings = Table::from_iter([((*key).to_owned(), change.settings.into())]);
    }
    change
}

fn label_directives(change: &mut Change, tier: &str) {
    for directive in &mut change.directives {
        directive.tier = Some(tier.to_owned());
    }
}

/// Returns the changes that only help when several tiers make them: retries in one tier only, a
/// retry budget in every tier that retries, and cancellation after a timeout in every tier.
fn coordinated_changes(tiers: &[TierChanges]) -> Vec<Change> {
    let retrying_tiers = || tiers.iter().filter(|tier| tier.has_retries);
    let no_retries = first_in_each(retrying_tiers(), |change| change.max_retries() == Some(0));
    let mut groups: Vec<Vec<&Change>> = (0..no_retries.len())
        .map(|kept| [&no_retries[..kept], &no_retries[kept + 1..]].concat())
        .collect();
    groups.push(first_in_each(retrying_tiers(), |change| {
        change.sets("budget")
    }));
    groups.push(first_in_each(tiers.iter(), |change| {
        change.sets("cancel_on_timeout")
    }));

    let combine_all = |group: &Vec<&Change>| {
        let (first, others) = group.split_first()?;
        let mut others = others.iter();
        others.try_fold((*first).clone(), |all, other| all.combine(other))
    };
    let multi_tier_groups = groups.iter().filter(|group| group.len() > 1);
    multi_tier_groups.filter_map(combine_all).collect()
}

/// Returns the first matching change of each tier that has one.
fn first_in_each<'t>(
    tiers: impl Iterator<Item = &'t TierChanges>,
    matches: impl Fn(&Change) -> bool,
) -> Vec<&'t Change> {
    tiers
        .filter_map(|tier| tier.changes.iter().find(|change| matches(change)))
        .collect()
}

/// Returns a change that limits the concurrent calls of each server in the tier's first group, and
/// fails further calls immediately. An existing limit keeps its value.
///
/// Returns `None` if these servers call no dependency.
fn call_limit(tier: &Scenario) -> Option<Change> {
    let calls = tier.servers[0].behavior.calls.as_ref()?;
    let calls_per_s = calls.each * tier.arrivals_per_s() / f64::from(tier.server_count());
    let new_limit = (CALL_LIMIT_FACTOR * calls_per_s * calls.latency_ns / 1e9)
        .ceil()
        .max(1.0);
    let limit = calls.limit.map_or(new_limit as i64, i64::from);
    let remediation = catalog("caller", &[Variable::new("{calls}", limit)]).pop()?;
    Some(remediation.change)
}
