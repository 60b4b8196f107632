//! Carries the effect of an edit over to the user's scenario.
//!
//! The user's scenario has more than the configuration gives: measured traffic, service times and
//! overrides. The effect of an edit is therefore the difference between the imports of the
//! configuration before and after it, and only that difference is applied.

use crate::analysis::scenario::FailureTest;
use crate::analysis::scenario::Scenario;
use lbsim_runner::study::{Assignment, Document, assign};
use sim_core::config::{BALANCER_KEYS, Model, PolicyConfig};
use sim_core::settings::{Entry, Value};

/// Keys of a server group that describe the application. The importer only assumes them.
const APPLICATION_KEYS: [&str; 5] = ["concurrency", "cores", "cpu_time", "service_time", "name"];

/// The settings of one tier while a change is applied to them.
pub struct TierSettings<'a> {
    current: &'a Model,
    /// The custom tests of the tier. Only the front tier has any.
    current_tests: &'a [FailureTest],
    /// The parameters of the current policy that the user has stated.
    stated_policy: &'a Value,
    /// The whole `[policy.NAME]` table, once it has changed.
    pub policy: Option<Value>,
    /// The other keys that have changed, relative to the tier.
    pub overrides: Vec<Assignment>,
    /// The custom tests that have changed.
    pub tests: Vec<FailureTest>,
}

/// The tables of a tier in which every key is explicit.
struct Explicit {
    groups: Vec<Value>,
    policy: Value,
}

impl Explicit {
    fn new(scenario: &Model) -> Self {
        let document = Document::from(scenario.with_only_policy(0).to_value());
        let table = |key| document.get(key).expect("a model writes this key");
        let mut policy = table("policy").entries()[0].node.value.clone();
        policy.retain(|key| key != "of");
        Self {
            groups: table("servers")
                .items()
                .iter()
                .map(|it| it.value.clone())
                .collect(),
            policy,
        }
    }
}

impl<'a> TierSettings<'a> {
    /// Starts from the tier `number` of `front`.
    pub fn new(front: &'a Scenario, number: usize, stated_policy: &'a Value) -> Self {
        Self {
            current: front.service(number),
            current_tests: if number == 0 { &front.drill.tests } else { &[] },
            stated_policy,
            policy: None,
            overrides: Vec::new(),
            tests: Vec::new(),
        }
    }

    /// Returns the policy table for changing it.
    fn policy_mut(&mut self) -> &mut Value {
        self.policy.get_or_insert_with(|| {
            let mut policy = Explicit::new(self.current).policy;
            policy.insert("of", self.current.policies[0].kind());
            policy
        })
    }

    /// Switches to the policy `kind`. Parameters carry over only if the user has stated them and
    /// the new policy has them too.
    fn select_policy(&mut self, kind: &str) {
        if kind == self.current.policies[0].kind() {
            return;
        }
        let parameters = PolicyConfig::resolve(kind).map(|policy| policy.key_docs());
        let parameters = parameters.unwrap_or_default();
        let mut stated = self.stated_policy.clone();
        stated.retain(|key| {
            let mut names = parameters.iter().map(|it| it.path.rsplit('.').next());
            !is_proxy_key(key) && names.any(|name| name == Some(key))
        });
        let policy = self.policy_mut();
        policy.retain(is_proxy_key);
        policy.merge(&stated);
        policy.insert("of", kind);
    }

    /// Applies a setting that a rule states. For a real proxy, it belongs to its policy.
    pub fn apply_stated(&mut self, setting @ (key, value): &Assignment) {
        if self.current.policies[0].system().is_none() {
            self.overrides.push(setting.clone());
        } else {
            self.policy_mut().merge(&Value::nested(key, value.clone()));
        }
    }

    /// Applies the difference between the imports `before` and `after` an edit. Returns `None` if
    /// the edit regroups the servers.
    ///
    /// The number of load balancers stays, so that the tests which crash one can be compared.
    pub fn apply_difference(&mut self, before: &Scenario, after: &Scenario) -> Option<()> {
        let [current, old, new] = [self.current, &before.model, &after.model].map(Explicit::new);
        if before.policies[0].kind() != after.policies[0].kind() {
            self.select_policy(after.policies[0].kind());
        }
        if old.policy != new.policy {
            self.policy_mut().merge_diff(&old.policy, &new.policy);
        }
        let is_changed = |test: &&FailureTest| !before.drill.tests.contains(test);
        let is_unmodified = |test: &&FailureTest| {
            let mut originals = before.drill.tests.iter().filter(|old| old.id == test.id);
            originals.any(|original| self.current_tests.contains(original))
        };
        let tests = after
            .drill
            .tests
            .iter()
            .filter(is_changed)
            .filter(is_unmodified);
        self.tests.extend(tests.cloned());
        self.apply_to_groups(&current.groups, &old.groups, &new.groups)
    }

    fn apply_to_groups(&mut self, current: &[Value], old: &[Value], new: &[Value]) -> Option<()> {
        if old == new {
            return Some(());
        }
        if old.len() != new.len() || old.len() != current.len() && old.len() != 1 {
            return None;
        }
        for (index, group) in current.iter().enumerate() {
            // A single group of the configuration stands for all groups of the scenario.
            let source = index.min(old.len() - 1);
            let mut changed = group.clone();
            changed.merge_diff(&old[source], &new[source]);
            for Entry { key, node, .. } in changed.entries() {
                let is_same = group.get(key).is_some_and(|it| it.value == node.value);
                if !is_same && !APPLICATION_KEYS.contains(&key.as_str()) {
                    let path = format!("servers.{index}.{key}");
                    self.overrides.push(assign(path, node.value.clone()));
                }
            }
        }
        Some(())
    }
}

/// Returns whether a key of `[policy.NAME]` belongs to the proxy and not to its algorithm.
fn is_proxy_key(key: &str) -> bool {
    BALANCER_KEYS.contains(&key) || ["version", "plain"].contains(&key)
}
