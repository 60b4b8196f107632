//! The axes that a command line adds to a sweep, or that replace those of its file.

use serde::{Deserialize, Serialize};
use sim_core::config::{ConfigError, Origin};
use sim_core::settings::path_covers;
use sim_core::settings::prelude::OFF;

use super::file::{Axis, POLICY, SweepFile, forbidden_reason, overlap};
use super::values::parse_value;
use crate::results::Inputs;

/// An axis that a command-line option defines.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OptionAxis {
    /// The option, such as `--balancers` or `--by`.
    pub option: String,
    /// The name of the axis in results, which is usually a scenario key.
    pub key: String,
    /// The values, in the order given.
    pub values: Vec<OptionValue>,
}

/// One value of an [`OptionAxis`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OptionValue {
    /// The value in results.
    pub label: String,
    /// The keys that it sets and their values, as for `--set`. They apply after all others.
    pub overrides: Vec<(String, String)>,
}

impl OptionAxis {
    /// The option that makes an axis of any key.
    pub const BY: &str = "--by";

    /// Creates the axis of `--by KEY=VALUES`.
    pub fn by(key: &str, values: &[String]) -> Self {
        let value = |text: &String| OptionValue {
            label: text.clone(),
            overrides: vec![(key.to_owned(), text.clone())],
        };
        Self {
            option: Self::BY.to_owned(),
            key: key.to_owned(),
            values: values.iter().map(value).collect(),
        }
    }

    /// Returns the argument that follows [`Self::option`] on a command line.
    pub fn argument(&self) -> String {
        let labels: Vec<&str> = self.values.iter().map(|value| &*value.label).collect();
        if self.option == Self::BY {
            format!("{}={}", self.key, labels.join(","))
        } else {
            labels.join(",")
        }
    }

    /// Returns whether an error lies in this axis or in one of its values.
    pub fn is_origin_of(&self, error: &ConfigError) -> bool {
        let mut overrides = self.values.iter().flat_map(|value| &value.overrides);
        error.origin == self.origin()
            || overrides
                .any(|(key, value)| error.origin == Origin::Override(format!("{key}={value}")))
    }

    pub(super) fn origin(&self) -> Origin {
        Origin::Override(self.argument())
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
    /// Returns an error for each one that would undo another.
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
            let set = inputs.overrides.iter().find(|(set, value)| {
                path_covers(key, set)
                    || path_covers(set, key) && parse_value(value).as_str() == Some(OFF)
            });
            let other = self.keys().find(|other| overlap(&other.key, key));
            if let Some((set, _)) = set {
                let problem = format!("is an axis, but another option sets `{set}`");
                errors.push(axis.error(0, problem).fix("omit one of them"));
            } else if forbidden_reason(key).is_some() {
                errors.push(
                    axis.error(0, "cannot vary within a sweep".to_owned())
                        .fix("give one value with --set"),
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
