//! Finds what may surprise the user about one point of a sweep: keys that the user has set but that
//! have no effect, and defaults that the results rely on.
//!
//! The checks use the resolved scenario, in which all defaults are filled in. What a key needs from the
//! other settings is declared beside the key, and [`super::prerequisites`] evaluates it.

use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};
use sim_core::config::{
    BALANCER_KEYS, Design, FaultKind, PolicyConfig, Scenario, is_ignored_by_proxies, is_in_tables,
};
use sim_core::model::failure::FailureKind;
use sim_core::settings::overrides::expand_index;
use sim_core::settings::prelude::{KeyDoc, OFF, ON, SettingsEnum, Shape};
use sim_core::settings::toml_tree::format_key;
use sim_core::settings::units::parse_duration;
use sim_core::settings::{Value, join, path_covers};
use sim_core::util::time::Nanos;

use super::POLICY;
use super::keys::{DESIGN, KEYS, read_path, write_path};
use super::leaves::{canonical_text, find, list_leaves};
pub use super::prerequisites::SideEffect;
use super::prerequisites::{Cause, FileWarning, Prerequisites};

/// The keys and tables whose computed defaults are not worth reporting to the user. These defaults
/// say nothing about the user's system, or only depend on the length of the run.
const INCIDENTAL_KEYS: [&str; 9] = [
    "duration",
    "warmup",
    "cooldown",
    "lead_in",
    "faults",
    "engine",
    "workload.arrivals",
    "membership.seeds",
    POLICY,
];
/// The keys that the measurement reads even if another setting turns them off.
const MEASURING_KEYS: [(&str, SideEffect); 2] = [
    ("heartbeat.interval", SideEffect::HerdWindow),
    ("outlier_detection.base_time", SideEffect::RecoveryWait),
];

/// The keys whose defaults are worth reporting: each default is an assumption about the user's
/// system, or is computed from other keys.
static NOTABLE_KEYS: LazyLock<Vec<&KeyDoc>> = LazyLock::new(|| {
    let is_notable = |key: &&KeyDoc| !key.acts_on.is_empty() || is_derived(key);
    KEYS.iter().filter(is_notable).collect()
});

/// Returns whether the default of `key` is computed from other keys. For example, the default
/// failure timeout is computed from the heartbeat interval.
///
/// Returns false for a table, for a key that selects one of several alternatives, and for
/// [`INCIDENTAL_KEYS`].
fn is_derived(key: &KeyDoc) -> bool {
    key.default_toml.is_none()
        && key.alternatives.is_empty()
        && !key.shape.is_table()
        && !matches!(key.shape, Shape::Choice(_))
        && !INCIDENTAL_KEYS
            .iter()
            .any(|table| path_covers(table, key.path))
}

/// What may surprise the user about the settings of one point of a sweep: keys that have no effect,
/// and defaults that the results rely on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SettingsAudit {
    /// The keys that the user has set but that have no effect on the simulated scenario, as far as they
    /// deserve a warning.
    pub ignored: Vec<IgnoredKey>,
    /// All keys that the user has set but that another setting turns off, with or without a warning.
    pub turned_off: Vec<String>,
    /// The keys that the user has set in a file or with an option and that have an effect, each with
    /// its value in the syntax of `--set`.
    pub explicit: Vec<(String, String)>,
    /// The keys to report to the user, because their defaults are assumptions about the user's
    /// system or are computed from other keys.
    ///
    /// Keys without an effect on the scenario are left out. A key is listed even if the user has
    /// set it. Many points have the same list, so a manifest stores it apart from the other fields.
    #[serde(skip)]
    pub settings: Vec<Setting>,
    /// Present if the user has set a `length` for a trace that does not loop, and the trace file
    /// has a different length.
    pub trace_length: Option<TraceMismatch>,
    /// Present if the user has set a `duration` that is longer than the trace, so that the run was
    /// shortened to end with the trace.
    pub duration_after_trace: Option<TraceMismatch>,
    /// Whether the scenario file gives its servers more workers than the log of `--trace` shows. The file was not written
    /// for that log, so its number can be the sample value of a template.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exceeds_logged_workers: bool,
}

/// A key that the user has set but that has no effect on the scenario of one sweep point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IgnoredKey {
    /// The ignored scenario key, or the command-line option that sets the key.
    pub key: String,
    /// The setting that makes `key` ineffective, such as `design=health_checks`.
    pub cause: String,
    /// What the key still does, if anything.
    pub side_effect: Option<SideEffect>,
}

impl IgnoredKey {
    /// Creates the entry of a key that has no side effect.
    pub fn new(key: &str, cause: String) -> Self {
        Self {
            key: key.to_owned(),
            cause,
            side_effect: None,
        }
    }
}

/// A `duration` or a trace `length` that the user has set, and that differs from the real end of
/// the trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceMismatch {
    /// The duration or length that the user has set, in nanoseconds.
    pub explicit_ns: Nanos,
    /// The time of the trace's last request, in nanoseconds.
    pub trace_end_ns: Nanos,
}

/// A key that affects the scenario of one sweep point, with its value and where the value comes
/// from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Setting {
    /// The dotted path of the key, such as `servers.0.backlog`.
    pub key: String,
    /// The key's entry in the scenario reference, with its default and its meaning.
    #[serde(serialize_with = "write_path", deserialize_with = "read_path")]
    pub doc: &'static KeyDoc,
    /// The key's value in the syntax of `--set`. A table is shown as `on`, unless it selects one of
    /// several alternatives. It is then shown as the name of that alternative.
    pub value: String,
    /// Whether the user has set the key in a file or with an option. False if the value is only
    /// implied by the key `design`, or by a policy that models a real proxy such as HAProxy.
    pub is_explicit: bool,
    /// Whether the key's default is computed from other keys. Always false if the policy models a
    /// real proxy, which brings its own defaults.
    pub is_derived: bool,
}

impl SettingsAudit {
    /// Returns whether the user has set `key` in a file or with an option. Returns false for any
    /// key that is not in [`Self::settings`].
    pub fn is_explicit(&self, key: &str) -> bool {
        let mut settings = self.settings.iter();
        settings.any(|setting| setting.key == key && setting.is_explicit)
    }

    /// Returns whether the user has set `key` or a key inside it, at the top level or in the table of the
    /// policy of `scenario`.
    pub fn states(&self, scenario: &Scenario, key: &str) -> bool {
        let of_policy = format!("{POLICY}.{}.{key}", format_key(scenario.policy.name()));
        self.explicit
            .iter()
            .any(|(path, _)| path_covers(key, path) || path_covers(&of_policy, path))
    }

    /// Returns whether the point relies on the default of `servers.N.backlog`.
    pub fn assumes_backlog(&self) -> bool {
        let mut settings = self.settings.iter();
        settings.any(|setting| setting.doc.path == "servers.N.backlog" && !setting.is_explicit)
    }

    /// Checks the settings of one point, and records its ignored keys and the defaults that it
    /// relies on.
    ///
    /// `explicit` is the scenario file with the options and the sweep file applied, before any
    /// defaults are filled in. `is_changed` says whether they affect a key. `is_generated` is true if
    /// lbsim generated the scenario file, so that only the changed keys come from the user.
    /// `all_policies` holds the scenario of each policy in `explicit`.
    pub fn audit_keys(
        &mut self,
        explicit: &Value,
        scenario: &Scenario,
        all_policies: &[Arc<Scenario>],
        is_changed: impl Fn(&str) -> bool,
        is_generated: bool,
    ) {
        let resolved = ResolvedPoint::new(explicit, scenario);
        let is_meant_for_another_system = |key: &str, value: &Value, cause: &Cause| {
            let is_selected = [POLICY, DESIGN, &cause.key].into_iter().any(&is_changed);
            is_selected || !path_covers(POLICY, key) && is_used(explicit, all_policies, key, value)
        };

        for (key, value) in list_leaves("", explicit) {
            let Some(cause) = resolved.reason_to_ignore(&key, value) else {
                self.ignored
                    .extend(resolved.find_ignored_retry_kind(&key, value));
                self.explicit.push((key, format_value(value)));
                continue;
            };

            let is_reported = match cause.file_warning {
                _ if is_changed(&key) => true,
                _ if is_generated => false,
                FileWarning::Always => true,
                FileWarning::IfUnused => !is_meant_for_another_system(&key, value, &cause),
                FileWarning::Never => false,
            };
            if is_reported {
                let plain_key = resolved.without_policy_path(&key);
                let measuring = MEASURING_KEYS.iter().find(|(path, _)| *path == plain_key);
                self.ignored.push(IgnoredKey {
                    side_effect: measuring.map(|&(_, effect)| effect).or(cause.side_effect),
                    ..IgnoredKey::new(&key, cause.setting())
                });
            }
            self.turned_off.push(key);
        }

        self.ignored.extend(resolved.find_ignored_faults());
        self.settings = resolved.list_settings();
        self.duration_after_trace = find_shortened_duration(explicit, scenario);
    }
}

/// Returns the `duration` that the user has set and the end of the trace, if the run was shortened
/// to end with the trace.
fn find_shortened_duration(explicit: &Value, scenario: &Scenario) -> Option<TraceMismatch> {
    let explicit_ns = parse_duration(explicit.get("duration")?.as_str()?).ok()?;
    (explicit_ns > scenario.duration_ns).then_some(TraceMismatch {
        explicit_ns,
        trace_end_ns: scenario.trace_end_ns()?,
    })
}

/// Formats a value as `--set` takes it.
fn format_value(value: &Value) -> String {
    match value {
        Value::Table(_) => ON.to_owned(),
        _ => canonical_text(value),
    }
}

/// Returns whether `key`, which `explicit` sets to `value`, has an effect on any of `scenarios`.
fn is_used(explicit: &Value, scenarios: &[Arc<Scenario>], key: &str, value: &Value) -> bool {
    scenarios.iter().any(|scenario| {
        let point = ResolvedPoint::new(explicit, scenario);
        point.reason_to_ignore(key, value).is_none()
    })
}

/// The settings of one point of a sweep, both as the user wrote them and with all defaults filled
/// in.
struct ResolvedPoint<'a> {
    /// The keys that are set in the scenario file, in the sweep file or on the command line.
    explicit: &'a Value,
    policy: &'a PolicyConfig,
    prerequisites: Prerequisites<'a>,
    /// The resolved scenario, in which a preset or named policy is replaced by its underlying
    /// algorithm.
    scenario: Scenario,
}

impl<'a> ResolvedPoint<'a> {
    fn new(explicit: &'a Value, scenario: &'a Scenario) -> Self {
        let mut resolved = scenario.without_policy_name();
        resolved.health.panic_threshold = Some(resolved.health.panic_threshold());
        Self {
            explicit,
            policy: &scenario.policy,
            prerequisites: Prerequisites { explicit, scenario },
            scenario: resolved,
        }
    }

    fn is_proxy(&self) -> bool {
        self.policy.system().is_some()
    }

    /// Returns the path and the value of the setting that overrides `key` in the policy's own
    /// table, such as `[policy.haproxy]`. Always returns `None` unless the policy models a real
    /// proxy.
    fn in_policy_table(&self, key: &str) -> Option<(String, &'a Value)> {
        if !self.is_proxy() || !is_in_tables(key, &BALANCER_KEYS) {
            return None;
        }
        let table = self.policy_path();
        let leaves = list_leaves(&table, find(self.explicit, &table)?);
        let path = join(&table, key);
        let mut keys = leaves.into_iter().filter(|(other, _)| *other != table);
        keys.find(|(other, value)| path_covers(other, &path) && format_value(value) != ON)
    }

    /// Returns the setting that makes `key` ineffective, such as `balancers.count=1` for a gossip key.
    /// Returns `None` if `key` has an effect. `value` is the value of `key`.
    fn reason_to_ignore(&self, key: &str, value: &Value) -> Option<Cause> {
        let is_off = value.as_str() == Some(OFF);
        if let Some((path, other)) = self.in_policy_table(key)
            && other != value
        {
            return Some(Cause::selection(&path, &format_value(other)));
        }
        if self.is_proxy() && is_ignored_by_proxies(key) {
            return (!is_off).then(|| Cause::selection(POLICY, self.policy.name()));
        }

        if let Some(design) = self.prerequisites.design() {
            let is_replaced = design
                .conflicts(self.explicit)
                .iter()
                .any(|conflict| path_covers(conflict, key));
            // With `design=health_checks`, `heartbeat=off` has no effect: that design sends no
            // heartbeats anyway, and its health checks still run.
            let has_checks_instead = design == Design::HealthChecks && key == "heartbeat" && is_off;
            if is_replaced || has_checks_instead {
                return Some(Cause::selection(DESIGN, design.word()));
            }
        }

        // A feature that the user turns off is off just as they asked. However, a key such as
        // `heartbeat.failure_timeout=off` does not turn off whatever replaces the heartbeats.
        if is_off && !key.starts_with("heartbeat.") {
            return None;
        }
        self.prerequisites.find_cause(self.without_policy_path(key))
    }

    /// Returns the top-level key that `key` stands for if it is a load balancer key in the policy's own
    /// table. Returns any other key as it is.
    fn without_policy_path<'k>(&self, key: &'k str) -> &'k str {
        match key.strip_prefix(&(self.policy_path() + ".")) {
            Some(plain_key) if is_in_tables(plain_key, &BALANCER_KEYS) => plain_key,
            _ => key,
        }
    }

    /// Returns the element `timed_out` as ignored if `key` lists it among the failures to retry, but no
    /// timeout causes that failure.
    fn find_ignored_retry_kind(&self, key: &str, value: &Value) -> Option<IgnoredKey> {
        let handling = &self.scenario.handling;
        let missing_timeout = match self.without_policy_path(key) {
            "retries.on" if handling.timeouts.attempt_ns.is_none() => "timeouts.attempt",
            "clients.retries.on" if !handling.can_time_out() => "clients.timeout",
            _ => return None,
        };

        let mut kinds = value.items().iter();
        if !kinds.any(|kind| kind.as_str() == Some(FailureKind::TimedOut.word())) {
            return None;
        }
        let cause = Cause::new(missing_timeout, OFF).setting();
        Some(IgnoredKey::new(&format!("{key}=[\"timed_out\"]"), cause))
    }

    /// Returns the faults that have no effect because they only falsify load reports, and the
    /// servers send no load reports.
    fn find_ignored_faults(&self) -> Vec<IgnoredKey> {
        if self.scenario.heartbeat.has_reports() || self.is_proxy() {
            return Vec::new();
        }

        // `lie` also changes the load in probes and responses, but not a server's totals.
        let needs = self.policy.requirements();
        let reads_signaled_load = needs.probes || needs.response_signals && !needs.counters;

        let mut ignored = Vec::new();
        for fault in &self.scenario.faults {
            let has_effect = reads_signaled_load && matches!(fault.kind, FaultKind::Lie { .. });
            if fault.kind.falsifies_reports() && !has_effect {
                let cause = self.prerequisites.missing_heartbeats();
                ignored.push(IgnoredKey::new(fault.kind.name(), cause.setting()));
            }
        }
        ignored
    }

    fn policy_path(&self) -> String {
        join(POLICY, &format_key(self.policy.name()))
    }

    fn is_explicit(&self, key: &str) -> bool {
        let paths = [key, &join(&self.policy_path(), key)];
        paths.iter().any(|path| find(self.explicit, path).is_some())
            || self.in_policy_table(key).is_some()
    }

    /// Returns whether `key` can affect the results of the point. `value` is the resolved value of
    /// `key`.
    fn has_effect(&self, key: &str, value: &Value) -> bool {
        if self.prerequisites.find_cause(key).is_some() {
            return false;
        }

        let scenario = &self.scenario;
        match key {
            "balancers.failover_delay" => {
                let mut kinds = scenario.faults.iter().map(|fault| &fault.kind);
                kinds.any(|kind| matches!(kind, FaultKind::NodeCrash { .. }))
            }
            // The load balancer of a retry matters only if a fault affects some of them.
            "clients.retries.same_balancer" => {
                let mut kinds = scenario.faults.iter().map(|fault| &fault.kind);
                let mut events = scenario.events().into_iter();
                kinds.any(|kind| matches!(kind, FaultKind::Network { .. }))
                    || events.any(|event| !event.nodes.is_empty())
            }
            // Without retries, it is not worth reporting that the attempt timeout is off: a request
            // then has only one attempt, which the request's own timeout covers.
            "timeouts.attempt" if value.as_str() == Some(OFF) => scenario.handling.retries.max > 0,
            _ => self.in_policy_table(key).is_some() || self.reason_to_ignore(key, value).is_none(),
        }
    }

    /// Returns whether the user has set another key to `value`, which suggests that `key` took its default
    /// from there. That key is in the same table, except that `timeouts.request` follows `clients.timeout`.
    fn copies_explicit_key(&self, key: &str, value: &Value, resolved: &Value) -> bool {
        let table = match key.rsplit_once('.') {
            Some(("timeouts", _)) => "clients",
            Some((table, _)) => table,
            None => return false,
        };
        let sources = find(resolved, table).map_or(&[][..], Value::entries);
        sources.iter().any(|source| {
            source.node.value == *value && self.is_explicit(&join(table, &source.key))
        })
    }

    /// Lists the [`NOTABLE_KEYS`] that affect the point's scenario, with their values.
    fn list_settings(&self) -> Vec<Setting> {
        let resolved = self.to_value_with_policy_parameters();
        let off = Value::from(OFF);

        let mut settings = Vec::new();
        for &doc in NOTABLE_KEYS.iter() {
            // A scenario does not write a table that is off, such as the backoff of clients.
            let is_optional =
                doc.default == OFF && matches!(doc.shape, Shape::Either(_, Shape::Like(_)));

            for key in self.list_keys(doc, &resolved) {
                let value = match find(&resolved, &key) {
                    Some(value) => value,
                    None if is_optional => &off,
                    None => continue,
                };
                if !self.has_effect(&key, value) {
                    continue;
                }

                let is_derived = is_derived(doc) && !self.is_proxy();
                let text = match (doc.shape, value.entries()) {
                    (Shape::Choice(_), [chosen]) => chosen.key.clone(),
                    _ => format_value(value),
                };
                let is_explicit = self.is_explicit(&key)
                    || (is_derived && self.copies_explicit_key(&key, value, &resolved));
                settings.push(Setting {
                    doc,
                    value: text,
                    is_explicit,
                    is_derived,
                    key,
                });
            }
        }

        settings
    }

    /// Returns the scenario as a table, in which `policy.NAME` holds the parameters of the policy's
    /// underlying algorithm.
    fn to_value_with_policy_parameters(&self) -> Value {
        let algorithm = self.policy.underlying();
        let mut resolved = self.scenario.to_value();
        let parameters = Value::table(algorithm.to_key_values());
        resolved.retain(|key| key != POLICY);
        resolved.insert(POLICY, Value::table([(self.policy.name(), parameters)]));
        resolved
    }

    /// Returns the keys of `resolved` that `doc` describes, such as one key per server group. A
    /// parameter of another algorithm has no key.
    fn list_keys(&self, doc: &KeyDoc, resolved: &Value) -> Vec<String> {
        let policy_parameter = doc
            .path
            .strip_prefix("policy.")
            .and_then(|path| path.split_once('.'));
        match policy_parameter {
            Some((kind, parameter)) if kind == self.policy.underlying().kind() => {
                vec![join(&self.policy_path(), parameter)]
            }
            Some(_) => Vec::new(),
            None => expand_index(resolved, doc.path),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::study::is_declared;

    /// This module names scenario keys in strings, so renaming a key would silently turn off the
    /// checks on it.
    #[test]
    fn all_listed_keys_are_declared() {
        let mut undeclared = [&INCIDENTAL_KEYS[..], &MEASURING_KEYS.map(|(path, _)| path)].concat();
        undeclared.retain(|path| !is_declared(path));
        assert!(undeclared.is_empty(), "{undeclared:?}");
    }
}
