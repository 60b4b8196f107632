//! Turns options into the overrides and axes of a scenario. For the same key, the later option wins.

use lbsim_report::format::errors::option_error;
use lbsim_runner::study::Document;
use lbsim_runner::sweep::file::{FAULTS, POLICY, TRAFFIC};
use lbsim_runner::sweep::options::{OptionAxis, OptionValue};
use lbsim_runner::sweep::values::parse_value;
use sim_core::UserError;
use sim_core::config::{ConfigError, Origin};
use sim_core::settings::overrides::UNSET;
use sim_core::settings::{Value, path_covers};

use super::SET;

/// What the options of a command line change in a scenario.
#[derive(Debug)]
pub struct Changes {
    /// In the order in which they apply. One without `arguments` sets one key to one value.
    changes: Vec<OptionAxis>,
    /// The keys of the scenario after all changes. An axis has its first value.
    document: Document,
}

/// Returns whether a change is an axis, and not the single value of one key.
const fn is_axis(change: &OptionAxis) -> bool {
    !change.arguments.is_empty()
}

/// Returns whether a change selects the policies or the faults. Other options can then change their
/// settings from any place on the command line.
fn is_selection(change: &OptionAxis) -> bool {
    [POLICY, FAULTS].contains(&&*change.key)
}

/// Returns whether no value of `change` leaves anything of an earlier value of `key`.
fn replaces(change: &OptionAxis, key: &str) -> bool {
    let is_replaced_by = |(path, value): &(String, String)| {
        let states_key = || Value::nested(path, parse_value(value)).has(key);
        path == key || path_covers(path, key) && (!is_selection(change) || states_key())
    };
    (change.values.iter()).all(|value| value.overrides.iter().any(is_replaced_by))
}

impl Changes {
    /// Starts without changes from the keys of a scenario.
    pub(super) fn new(scenario: Value) -> Self {
        Self {
            changes: Vec::new(),
            document: scenario.into(),
        }
    }

    /// Sets one key to a value in the syntax of `--set`. Errors in it will name `option`.
    pub fn set(&mut self, option: &str, key: &str, value: String) {
        let value = OptionValue {
            overrides: vec![(key.to_owned(), value.clone())],
            label: value,
        };
        self.push(option, Vec::new(), key, vec![value]);
    }

    /// Adds the axis `key` or, if there is only one value, its overrides. `option` with each of
    /// `arguments` gives these values on a command line.
    pub(super) fn add(
        &mut self,
        option: &str,
        arguments: Vec<String>,
        key: &str,
        values: Vec<OptionValue>,
    ) {
        match &values[..] {
            // No key can hold a factor, so it is an axis even if it is alone.
            [only] if key != TRAFFIC => {
                for (key, value) in &only.overrides {
                    self.set(option, key, value.clone());
                }
            }
            _ => self.push(option, arguments, key, values),
        }
    }

    /// Adds a change, which is an axis unless it has no `arguments`.
    pub(super) fn push(
        &mut self,
        option: &str,
        arguments: Vec<String>,
        key: &str,
        values: Vec<OptionValue>,
    ) {
        let first = values[0].overrides.iter();
        (self.document).set(first.map(|(key, value)| (key.clone(), parse_value(value))));
        let change = OptionAxis {
            option: option.to_owned(),
            arguments,
            key: key.to_owned(),
            values,
            position: 0,
        };
        // An earlier value may have created the table or the element that this one changes.
        let is_removal = !is_axis(&change) && change.values[0].label == UNSET;
        if key == POLICY {
            // The settings in the parentheses of an earlier `--policy` would select its policies again.
            self.changes.retain(|earlier| earlier.option != "--policy");
        }
        self.changes.retain(|earlier| {
            let mut overrides = earlier.values.iter().flat_map(|value| &value.overrides);
            is_removal && !is_axis(earlier)
                || earlier.key != change.key && !overrides.all(|(key, _)| replaces(&change, key))
        });
        let mut keys = self.changes.iter().map(|it| &it.key);
        let first_setting = keys.position(|it| is_selection(&change) && path_covers(key, it));
        (self.changes).insert(first_setting.unwrap_or(self.changes.len()), change);
    }

    /// Returns the keys of the scenario after all changes. An axis has its first value.
    pub const fn scenario(&self) -> &Value {
        self.document.root()
    }

    /// Returns the keys that get one value, with that value as `--set` takes it.
    pub fn overrides(&self) -> Vec<(String, String)> {
        let fixed = self.changes.iter().filter(|it| !is_axis(it));
        fixed
            .flat_map(|it| it.values[0].overrides.clone())
            .collect()
    }

    /// Returns the axes, each with its place among [`Self::overrides`].
    pub fn axes(&self) -> Vec<OptionAxis> {
        let (mut axes, mut position) = (Vec::new(), 0);
        for change in &self.changes {
            if is_axis(change) {
                axes.push(OptionAxis {
                    position,
                    ..change.clone()
                });
            } else {
                position += 1;
            }
        }
        axes
    }

    /// Returns whether an option changes `key`, a key inside it, or a table that contains it.
    pub fn affects(&self, key: &str) -> bool {
        let mut keys = self.changes.iter().map(|it| &it.key);
        keys.any(|changed| path_covers(changed, key) || path_covers(key, changed))
    }

    /// Describes the first of `errors` that lies in an option. It would otherwise be reported as the
    /// error of a `--set` that the user never typed.
    pub fn describe_error(&self, errors: &[ConfigError]) -> Option<UserError> {
        for error in errors
            .iter()
            .filter(|it| matches!(it.origin, Origin::Override(_)))
        {
            for change in &self.changes {
                if (change.option != SET || is_axis(change)) && change.is_origin_of(error) {
                    return Some(option_error(&change.option, error));
                }
            }
        }
        None
    }
}
