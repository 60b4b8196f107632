//! A sweep file: the base scenario, the axes, and the rules that select points.

pub(super) mod grid;
pub(super) mod parse;
mod policy_labels;

use sim_core::config::ConfigError;
use sim_core::metrics::columns::Metric;
use sim_core::settings::{BUILT_IN, Location, TomlNode, Value, path_covers};

use self::policy_labels::policy_labels;
use super::changes::{Change, Changes, VARIANT};
use crate::study::POLICY;

/// A parsed sweep file.
#[derive(Clone, Debug, Default)]
pub struct SweepFile {
    /// The name of the sweep, which is also the default name of its results directory. If the file
    /// sets no name, the plan fills in the name of the base scenario.
    pub name: String,
    /// The path of the base scenario, relative to the sweep file, and the position of that path in
    /// the file. `None` if there is no valid `base`.
    pub base: Option<(String, Location)>,
    /// The modifications of the base scenario, in this order: top-level keys such as `seed`, the
    /// keys in `[set]`, the axes, and the command-line options.
    pub changes: Changes,
    /// One axis for each key of `[axes]`, then one axis for each `[[zip]]`. The first axis varies
    /// slowest.
    pub axes: Vec<Axis>,
    /// The `[[include]]` rules. Unless the list is empty, a point must match at least one rule to
    /// be simulated.
    pub include: Vec<PointRule>,
    /// The `[[exclude]]` rules. A point that matches any rule is not simulated.
    pub exclude: Vec<PointRule>,
    /// The `baseline` rule, which selects the points that the other points are compared with.
    /// `None` if the file has no such rule.
    pub baseline: Option<PointRule>,
    /// The metrics for `points.csv` and `paired.csv`, in the order of the file. Empty means all.
    pub metrics: Vec<(&'static Metric, Location)>,
    /// Whether the command line has replaced an axis or the policies. If so, a rule that matches no
    /// point is not an error, because the values that it names may be gone.
    pub is_narrowed: bool,
}

/// One dimension of a sweep: a key with the values to try, or several keys that vary together.
#[derive(Clone, Debug)]
pub struct Axis {
    /// The keys that this axis varies. A `[[zip]]` has several keys, each with the same number of
    /// values.
    pub keys: Vec<Change>,
    /// For each value of the axis, the labels of the policies that the value selects. `None` unless
    /// the axis varies `policy`.
    pub policies: Option<Vec<Vec<String>>>,
}

/// An `include`, `exclude` or `baseline` rule. A point matches if it meets all conditions.
#[derive(Clone, Debug)]
pub struct PointRule {
    /// The path of the rule in error messages, such as `include.0`.
    pub path: String,
    /// The location of the rule in the sweep file.
    pub location: Location,
    /// The conditions, each a key with its accepted values. A point meets a condition if the
    /// point's value for the key is among the accepted values.
    pub conditions: Vec<Change>,
}

/// Scenario keys that `[set]` and the axes must not contain, each with its error message.
const FORBIDDEN_KEYS: [(&str, &str); 4] = [
    (
        "replications",
        "applies to the whole sweep; move it to the top of the file",
    ),
    ("name", "names the sweep; move it to the top of the file"),
    ("expect", "is not checked by a sweep"),
    ("engine.tick", "does not affect the results; remove it"),
];

/// Returns why a sweep cannot set or vary a key, or `None` if it can.
pub(super) fn forbidden_reason(key: &str) -> Option<&'static str> {
    let (_, reason) = FORBIDDEN_KEYS
        .iter()
        .find(|(forbidden, _)| path_covers(forbidden, key))?;
    Some(reason)
}

impl Axis {
    /// Returns the keys of this axis that get a column in the results. If the axis names its values
    /// with [`VARIANT`], only that key and [`POLICY`] get a column.
    pub(super) fn shown_keys(&self) -> impl Iterator<Item = &Change> {
        let has_names = self.keys.iter().any(|key| key.key == VARIANT);
        let is_shown = move |key: &&Change| !has_names || [VARIANT, POLICY].contains(&&*key.key);
        self.keys.iter().filter(is_shown)
    }

    /// Creates an axis from values that the code supplies, so the axis has no position in a sweep
    /// file.
    pub(super) fn from_values(key: &str, values: impl IntoIterator<Item = Value>) -> Self {
        Self::new(vec![Change::axis(
            key,
            &BUILT_IN,
            values.into_iter().map(TomlNode::from),
        )])
    }

    pub(super) fn new(keys: Vec<Change>) -> Self {
        Self {
            policies: policy_labels(&keys),
            keys,
        }
    }
}

impl SweepFile {
    /// Returns the keys of all axes.
    pub fn keys(&self) -> impl Iterator<Item = &Change> {
        self.axes.iter().flat_map(|axis| &axis.keys)
    }

    /// Returns the keys of the axes that get a column in the results.
    pub fn shown_keys(&self) -> impl Iterator<Item = &Change> {
        self.axes.iter().flat_map(Axis::shown_keys)
    }

    /// Returns the axis keys that have several values and a column in the results, except for
    /// `policy`.
    pub fn varied_keys(&self) -> impl Iterator<Item = &Change> {
        let keys = self.shown_keys();
        keys.filter(|change| change.key != POLICY && change.values.len() > 1)
    }

    /// Returns those of [`Self::shown_keys`] whose values are text even if they look like numbers.
    pub(crate) fn text_axes(&self) -> Vec<String> {
        let axes = self.shown_keys().filter(|axis| axis.has_text_labels());
        axes.map(|axis| axis.key.clone()).collect()
    }

    /// Returns the groups of keys that vary together, one group per `[[zip]]`. A key whose values
    /// are all equal is omitted, and so is a group with fewer than two remaining keys.
    pub(crate) fn zips(&self) -> Vec<Vec<String>> {
        let mut zips = Vec::new();
        for axis in &self.axes {
            let mut varying_keys = Vec::new();
            for key in &axis.keys {
                let varies = key
                    .values
                    .iter()
                    .any(|value| value.label != key.values[0].label);
                if varies {
                    varying_keys.push(key.key.clone());
                }
            }

            if varying_keys.len() > 1 {
                zips.push(varying_keys);
            }
        }
        zips
    }

    /// Adds the options of a command line to the sweep. An option replaces the file's axis for the
    /// same key.
    ///
    /// Returns an error for each option that varies a key which must not vary, or that would
    /// replace only part of an axis. For example, an option cannot set `heartbeat.interval` if the
    /// file varies `heartbeat`.
    pub(super) fn add_changes(&mut self, changes: &Changes) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        for change in changes.iter() {
            if change.is_axis {
                errors.extend(self.update_axes(change, &change.key));
            } else {
                errors.extend(
                    change
                        .overrides()
                        .filter_map(|setting| self.update_axes(change, &setting.key)),
                );
            }
        }
        self.changes.0.extend(changes.iter().cloned());
        errors
    }

    /// Updates the axes for a command-line option, `change`, that sets `key`. Returns an error if
    /// the option cannot be combined with the file's axes, or if `key` must not vary.
    fn update_axes(&mut self, change: &Change, key: &str) -> Option<ConfigError> {
        if change.is_axis && forbidden_reason(key).is_some() {
            let error = change.error(key, "cannot vary within a sweep");
            return Some(error.fix("give one value"));
        }

        let Some((index, other)) = self.find_overlapping_axis(key) else {
            // Even without an axis, the rules may name the policies that this option replaces.
            self.is_narrowed |= key == POLICY;
            if change.is_axis {
                self.axes.push(Axis::new(vec![change.clone()]));
            }
            return None;
        };

        // An option can replace only a whole axis, and not one key of a table or of a `[[zip]]`.
        if other != key || self.axes[index].keys.len() > 1 {
            let error = change.error(key, format!("conflicts with the axis `{other}`"));
            return Some(error.fix("remove it, or make it part of the values of the axis"));
        }

        self.is_narrowed = true;
        self.changes.0.retain(|replaced| replaced.key != key);
        if change.is_axis {
            self.axes[index] = Axis::new(vec![change.clone()]);
        } else if key == POLICY {
            self.axes.remove(index);
        } else {
            // Keep the axis with this single value, because an `include`, `exclude` or `baseline`
            // rule may refer to it.
            let value = change.overrides().find(|setting| setting.key == key)?;
            self.axes[index] = Axis::from_values(key, [value.value.value.clone()]);
        }
        None
    }

    /// Returns the index and the key of the first axis of the sweep file that overlaps `key`.
    fn find_overlapping_axis(&self, key: &str) -> Option<(usize, String)> {
        for (index, axis) in self.axes.iter().enumerate() {
            for other in &axis.keys {
                let is_from_file = other.arguments.is_empty();
                if is_from_file && other.overlaps(key) {
                    return Some((index, other.key.clone()));
                }
            }
        }
        None
    }
}
