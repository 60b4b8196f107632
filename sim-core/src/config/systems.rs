//! `policy = "haproxy"` means all that a real system does, not only how it selects a server.
//!
//! Its defaults lie below the keys of the file, and those of `[policy.haproxy]` above them. What lbsim's own load
//! balancers do besides is not for it: no server reports to a real proxy, and proxies tell each other nothing.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::health::{HealthConfig, Reports};
use super::heartbeat::HeartbeatConfig;
use super::scenario::Scenario;
use super::workload::{Attempts, WorkloadConfig, no_keys};
use crate::document::error::ConfigError;
use crate::document::prelude::*;

use crate::policy::view::sets::ZoneRule;

settings! {
    /// What one kind of load balancer does with requests and servers besides selecting one: `[policy.haproxy]` may hold it beside
    /// the keys of the policy.
    pub struct Balancer {
        health: HealthConfig = HealthConfig::default();
        "workload" => attempts: Attempts = Attempts::default(), Table;
        "zones" => zones: ZoneRule = ZoneRule::All, OneOf;
        /// Whether servers send it heartbeats.
        has_reports: bool = false, no_keys;
    }
}

pub static OF_BALANCERS: LazyLock<Vec<&'static str>> = LazyLock::new(keys_of::<Balancer>);

/// Keys that are the same for all policies of a scenario.
pub static FOR_ALL: LazyLock<Vec<String>> = LazyLock::new(|| {
    let mut of_clients = keys_of::<WorkloadConfig>();
    of_clients.retain(|key| !keys_of::<Attempts>().contains(key));
    let of_clients = of_clients.into_iter().map(|key| format!("workload.{key}"));
    let others = keys_of::<Scenario>()
        .into_iter()
        .filter(|key| !OF_BALANCERS.contains(key));
    others
        .filter(|key| *key != "policy")
        .map(str::to_owned)
        .chain(of_clients)
        .collect()
});

/// Keys that real systems do not read: reports of servers, of which they get none, and what is about policies.
static NOT_OF_SYSTEMS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    [
        keys_of::<Reports>(),
        vec!["heartbeat", "gossip", "policy", "expect", "objective"],
    ]
    .concat()
});

impl Scenario {
    /// That of a policy: a real system has its own rules, all others those of the scenario.
    pub fn balancer(&self, policy: usize) -> Balancer {
        let own = self.systems.get(self.policies[policy].name()).cloned();
        own.unwrap_or_else(|| self.usual_balancer())
    }

    fn usual_balancer(&self) -> Balancer {
        Balancer {
            health: self.health.clone(),
            attempts: self.workload.attempts.clone(),
            zones: self.zones.clone(),
            has_reports: self.heartbeat.is_on,
        }
    }

    /// The scenario as a policy lives in it: what its load balancers do is what the scenario says.
    pub fn under(&self, policy: usize) -> Cow<'_, Self> {
        let Some(system) = self.systems.get(self.policies[policy].name()) else {
            return Cow::Borrowed(self);
        };
        let Balancer {
            health,
            attempts,
            zones,
            has_reports,
        } = system.clone();
        let heartbeat = HeartbeatConfig {
            is_on: has_reports,
            ..self.heartbeat.clone()
        };
        let workload = WorkloadConfig {
            attempts,
            ..self.workload.clone()
        };
        let (reports, gossip) = (Reports::default(), None);
        Cow::Owned(Self {
            workload,
            heartbeat,
            gossip,
            zones,
            health,
            reports,
            ..self.clone()
        })
    }

    /// The scenario with one of its policies.
    #[must_use]
    pub fn alone(&self, policy: usize) -> Self {
        let policy = self.policies[policy].clone();
        let mut alone = Self {
            expect: Vec::new(),
            ..self.clone()
        };
        alone.systems.retain(|name, _| *name == policy.name());
        alone.policies = vec![policy];
        alone
    }

    /// The same without a name: equal for policies that do the same.
    #[must_use]
    pub fn nameless(&self, policy: usize) -> Self {
        let policies = vec![self.policies[policy].plain().clone()];
        let (systems, expect) = (BTreeMap::new(), Vec::new());
        Self {
            policies,
            systems,
            expect,
            ..self.under(policy).into_owned()
        }
    }

    /// Policies that `other` has too become as they are there.
    pub fn adopt(&mut self, other: Self) {
        for given in other.policies {
            if let Some(own) = self
                .policies
                .iter_mut()
                .find(|own| own.name() == given.name())
            {
                *own = given;
            }
        }
        self.systems.extend(other.systems);
    }
}

/// Everything that is wrong with a scenario that `reader` has read from `root`, under any of its policies.
pub fn errors(
    scenario: &mut Scenario,
    root: &Node,
    reader: &mut SettingsReader<'_>,
) -> Vec<ConfigError> {
    let mut of_all = scenario.errors(reader);
    let mut errors = read(scenario, root, reader);
    if scenario.systems.len() == scenario.policies.len() {
        // What the file leaves out may be in the defaults of each system.
        of_all.retain(|error| is_below(&error.key, &NOT_OF_SYSTEMS) || errors.contains(error));
    }
    errors.retain(|error| !of_all.contains(error));
    errors.append(&mut of_all);
    errors
}

pub fn is_below(key: &str, tables: &[&str]) -> bool {
    key.split('.')
        .next()
        .is_some_and(|first| tables.contains(&first))
}

/// Reads how each real system among the policies of `scenario` is set, and returns everything that is wrong with it.
fn read(scenario: &mut Scenario, root: &Node, all: &SettingsReader<'_>) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    for policy in &scenario.policies {
        let Some((system, variant)) = policy.system() else {
            continue;
        };
        let name = policy.name();
        let own = root.get("policy").and_then(|policies| policies.get(name));
        let mut tree = surroundings(scenario);
        let has = |key| root.has(key) || own.is_some_and(|own| own.has(key));
        // Istio's rule between zones acts only with outlier detection.
        let has_zones =
            has("outlier_ejection") && !scenario.zone_names().is_empty() && !scenario.has_tiers();
        lay(&mut tree, &system.tree(variant), &|key| {
            key != "zones" || has_zones
        });
        if tree.has("health_checks") || has("health_checks") {
            lay(&mut tree, &system.checks(), &|_| true);
        }
        lay(&mut tree, root, &|key| !NOT_OF_SYSTEMS.contains(&key));
        if let Some(own) = own {
            lay(&mut tree, own, &|key| OF_BALANCERS.contains(&key));
        }
        let mut reader = all.again();
        let found = Scenario::read(&mut reader, &tree, &[]);
        for mut error in found.errors(&mut reader) {
            if own.is_some_and(|own| own.has(&error.key)) {
                error.key = format!("policy.{name}.{}", error.key);
            } else if error.fix.is_none()
                && is_below(&error.key, &OF_BALANCERS)
                && !root.has(&error.key)
            {
                error.fix = Some(format!("write {} below [policy.{name}]", error.key));
            }
            errors.push(error);
        }
        let entries = own
            .and_then(|own| own.get("workload"))
            .map_or(&[][..], Node::entries);
        let is_of_clients = |entry: &&Entry| FOR_ALL.contains(&format!("workload.{}", entry.key));
        for Entry { key, node, .. } in entries.iter().filter(is_of_clients) {
            let path = join(&format!("policy.{name}.workload"), key);
            let problem = "is the same for all policies";
            let error = reader.refuse_at(&path, Some(&node.place), problem);
            error.fix = Some("write it below [workload]".to_owned());
            errors.append(&mut reader.errors);
        }
        scenario.systems.insert(name, found.usual_balancer());
    }
    errors
}

/// What is the same for all policies, and that there are no heartbeats.
fn surroundings(scenario: &Scenario) -> Node {
    let engine = Written::Table(Keys::written(|keys| scenario.engine.clone().keys(keys)));
    Node::built_in(&format!("heartbeat = \"off\"\nengine = {engine}\n"))
}

/// Lays those entries of a table over another one. Tables are joined, other values replaced.
pub fn lay(under: &mut Node, over: &Node, is_laid: &dyn Fn(&str) -> bool) {
    let (Value::Table(entries), Value::Table(new)) = (&mut under.value, &over.value) else {
        return under.clone_from(over);
    };
    for entry in new.iter().filter(|entry| is_laid(&entry.key)) {
        match entries.iter_mut().find(|known| known.key == entry.key) {
            Some(known) => {
                lay(&mut known.node, &entry.node, &|_| true);
                known.key_place = entry.key_place.clone();
            }
            None => entries.push(entry.clone()),
        }
    }
    under.place = over.place.clone();
}
