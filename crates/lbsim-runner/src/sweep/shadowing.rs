//! Finds the axes that a proxy's table overrides: `policy.haproxy.health_checks.interval` takes
//! precedence over the axis `health_checks.interval`.

use std::collections::{BTreeMap, BTreeSet};

use sim_core::config::{BALANCER_KEYS, ConfigError};
use sim_core::settings::{Value, split_key};

use super::file::SweepFile;

/// The points in which one key of an axis is overridden.
#[derive(Clone, Debug, Default)]
pub struct Shadowing {
    /// The number of these points.
    pub points: usize,
    /// The keys that take precedence.
    pub by: BTreeSet<String>,
}

/// The overridden axes of a sweep, by their keys.
#[derive(Clone, Debug, Default)]
pub struct ShadowedAxes(pub BTreeMap<String, Shadowing>);

impl ShadowedAxes {
    /// Records the point of `policy` in the scenario with the keys `root`.
    pub(super) fn record(&mut self, file: &SweepFile, root: &Value, policy: &str) {
        for axis in file.keys() {
            if let Some(key) = find_overriding_key(root, &axis.key, policy) {
                let shadowing = self.0.entry(axis.key.clone()).or_default();
                shadowing.points += 1;
                shadowing.by.insert(key);
            }
        }
    }

    /// Returns an error for each axis that is overridden in all of the sweep's `points`.
    pub(super) fn errors(&self, file: &SweepFile, points: usize) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        for axis in &file.axes {
            for (index, key) in axis.keys.iter().enumerate() {
                if let Some(shadowing) = self.0.get(&key.key)
                    && shadowing.points == points
                    && let Some(other) = shadowing.by.first()
                {
                    let problem = format!("has no effect: `{other}` overrides it");
                    errors.push(
                        axis.error(index, problem)
                            .fix(format!("vary `{other}` instead")),
                    );
                }
            }
        }
        errors
    }
}

fn find_overriding_key(root: &Value, key: &str, policy: &str) -> Option<String> {
    let segments = split_key(key)?;
    if let [first, name, rest @ ..] = &segments[..]
        && first == "dependency"
    {
        let service = root.get(first)?.get(name)?;
        let policy = &service.get("policy")?.entries().first()?.key;
        let key = find_overriding_key(service, &rest.join("."), policy)?;
        return Some(format!("{first}.{name}.{key}"));
    }
    let table = root.get("policy")?.get(policy)?;
    let axis = Value::nested(key, root.at(key)?.value.clone());
    (BALANCER_KEYS.contains(&&*segments[0]) && replaces(table, &axis))
        .then(|| format!("policy.{policy}.{key}"))
}

/// Returns whether nothing of `value` remains when `overlay` is merged into it.
fn replaces(overlay: &Value, value: &Value) -> bool {
    let (Value::Table(_), Value::Table(entries)) = (overlay, value) else {
        return true;
    };
    entries.iter().all(|entry| {
        overlay
            .get(&entry.key)
            .is_some_and(|inner| replaces(inner, &entry.node))
    })
}
