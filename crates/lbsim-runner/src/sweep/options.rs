//! The axes that a command line adds to a sweep, or that replace those of its file.

use serde::{Deserialize, Serialize};
use sim_core::config::{ConfigError, Origin};
use sim_core::settings::Value;

use super::file::{Axis, POLICY, SweepFile, forbidden_reason, overlap};
use super::values::parse_value;
use crate::results::Inputs;

/// An axis that a command-line option defines.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OptionAxis {
    /// The option, such as `--balancers` or `--set`.
    pub option: String,
    /// Its argument on a command line that gives this axis. `--fault` can have several.
    pub arguments: Vec<String>,
    /// The name of the axis in results, which is usually a scenario key.
    pub key: String,
    /// The values, in the order given.
    pub values: Vec<OptionValue>,
    /// How many of [`Inputs::overrides`] apply before this axis.
    pub position: usize,
}

/// One value of an [`OptionAxis`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OptionValue {
    /// The value in results.
    pub label: String,
    /// The keys that it sets and their values, as for `--set`.
    pub overrides: Vec<(String, String)>,
}

impl OptionAxis {
    /// Returns whether an override of `key` applies to the points of the value with this index.
    ///
    /// If only some values have the tables that lead to `key`, it applies only to those. Otherwise
    /// `heartbeat.loss` would turn on the heartbeats of the value `off`, and `faults.0.slow.factor` would
    /// replace the fault of the value `crash`.
    pub(super) fn accepts(&self, index: usize, key: &str) -> bool {
        let count_tables = |value: &OptionValue| {
            let counts = value.overrides.iter().map(|(path, text)| {
                let stated = Value::nested(path, parse_value(text));
                let tables = key
                    .match_indices('.')
                    .filter_map(|(end, _)| stated.at(&key[..end]));
                tables
                    .filter(|it| matches!(it.value, Value::Table(_)))
                    .count()
            });
            counts.max()
        };
        let count = count_tables(&self.values[index]);
        self.values.iter().all(|other| count_tables(other) <= count)
    }

    /// Returns whether an error lies in this axis or in one of its values.
    pub fn is_origin_of(&self, error: &ConfigError) -> bool {
        let mut overrides = self.values.iter().flat_map(|value| &value.overrides);
        error.origin == self.origin()
            || overrides
                .any(|(key, value)| error.origin == Origin::Override(format!("{key}={value}")))
    }

    pub(super) fn origin(&self) -> Origin {
        Origin::Override(self.arguments.join(" "))
    }

    fn to_axis(&self) -> Axis {
        let values = self.values.iter().map(|value| parse_value(&value.label));
        Axis {
            option: Some(self.clone()),
            ..Axis::from_values(&self.key, values)
        }
    }
}

impl SweepFile {
    /// Applies a command line. An axis or an override replaces the file's axis of the same key.
    /// Returns an error for each one that would undo a part of the file's axes.
    pub(super) fn apply_options(&mut self, inputs: &Inputs) -> Vec<ConfigError> {
        let is_replaceable = |axis: &Axis, key: &str| {
            axis.option.is_none() && matches!(&axis.keys[..], [only] if only.key == key)
        };
        let mut errors = Vec::new();
        for (key, value) in &inputs.overrides {
            let position = self.axes.iter().position(|axis| is_replaceable(axis, key));
            self.is_narrowed |= position.is_some() || key == POLICY;
            match position {
                Some(index) if key == POLICY => drop(self.axes.remove(index)),
                // The axis stays, because rules may refer to it.
                Some(index) => self.axes[index] = Axis::from_values(key, [parse_value(value)]),
                None => {
                    let axis = self.keys().find(|axis| overlap(&axis.key, key));
                    errors.extend(axis.map(|axis| {
                        ConfigError {
                            origin: Origin::Override(format!("{key}={value}")),
                            span: Some(0..key.len()),
                            ..ConfigError::new(
                                key,
                                format!("conflicts with the axis `{}`", axis.key),
                            )
                            .fix("remove it, or make it part of the values of the axis")
                        }
                    }));
                }
            }
        }
        for option in &inputs.axes {
            let (key, axis) = (&option.key, option.to_axis());
            let mut file_axes = self.axes.iter().filter(|axis| axis.option.is_none());
            let other =
                file_axes.find_map(|axis| axis.keys.iter().find(|it| overlap(&it.key, key)));
            if forbidden_reason(key).is_some() {
                errors.push(
                    axis.error(0, "cannot vary within a sweep".to_owned())
                        .fix("give one value"),
                );
            } else if let Some(index) = self.axes.iter().position(|it| is_replaceable(it, key)) {
                self.axes[index] = axis;
                self.is_narrowed = true;
            } else if let Some(other) = other {
                let problem = format!("conflicts with the axis `{}`", other.key);
                errors.push(axis.error(0, problem).fix("list all values in one axis"));
            } else {
                self.is_narrowed |= key == POLICY;
                self.axes.push(axis);
            }
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_applies_to_the_values_that_have_its_table() {
        let faults = ["faults=[]", "faults=[{crash={}}]", "faults=[{slow={}}]"];
        let heartbeats = [
            "heartbeat=off",
            "heartbeat.interval=1s",
            "heartbeat.interval=2s",
        ];
        for (overrides, key, expected) in [
            (faults, "faults.0.at", [false, true, true]),
            (faults, "faults.0.slow.factor", [false, false, true]),
            (faults, "faults.1.lie", [true; 3]),
            (faults, "nodes.count", [true; 3]),
            (heartbeats, "heartbeat.loss", [false, true, true]),
            (heartbeats, "heartbeat", [true; 3]),
        ] {
            let values = overrides.map(|text| {
                let (key, value) = text.split_once('=').expect("KEY=VALUE");
                OptionValue {
                    label: text.to_owned(),
                    overrides: vec![(key.to_owned(), value.to_owned())],
                }
            });
            let axis = OptionAxis {
                values: values.into(),
                ..OptionAxis::default()
            };
            assert_eq!([0, 1, 2].map(|it| axis.accepts(it, key)), expected, "{key}");
        }
    }
}
