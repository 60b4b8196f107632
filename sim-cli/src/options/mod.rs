//! The options that change a scenario. Without a file, they change `data/fleet.toml`.
//!
//! Every option is a shorthand for scenario keys. One value overrides the keys, and several values
//! make an axis.

mod policy;
mod shorthand;
mod slo;

use clap::{Arg, ArgAction, ArgMatches};
use lbsim_report::analysis::scenario::{is_sweep, parse_override};
use lbsim_report::format::errors::option_error;
use lbsim_runner::sweep::file::POLICY;
use lbsim_runner::sweep::options::{OptionAxis, OptionValue};
use sim_core::UserError;
use sim_core::config::{Origin, System};
use sim_core::settings::{Value, path_covers};

pub use self::policy::{NamedPolicy, PolicyList};
use self::shorthand::{Choice, SHORTHANDS, Shorthand};
pub use self::slo::Slo;
use crate::input::ScenarioInput;

/// The heading of the options in the help.
pub const HEADING: &str = "Options that change the scenario";

/// The options of a command line that change its scenario.
#[derive(Clone, Default)]
pub struct Options {
    /// The shorthands that were given, each with its one or more values.
    shorthands: Vec<(&'static Shorthand, Vec<Choice>)>,
    /// The arguments of `--policy`.
    pub(crate) policy_lists: Vec<PolicyList>,
    /// The limits of `--slo`.
    pub(crate) slo: Option<Slo>,
    /// The keys and values of `--set`.
    pub set: Vec<(String, String)>,
}

/// The value that an option gives to a scenario key.
#[derive(Debug)]
pub struct OptionOverride {
    /// The option, such as `--rate`.
    pub flag: &'static str,
    /// The dotted key.
    pub key: String,
    /// The value.
    pub value: Value,
}

impl clap::Args for Options {
    fn augment_args(command: clap::Command) -> clap::Command {
        command.args(Self::arguments())
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

/// A command may have only some of [`Options::arguments`].
impl clap::FromArgMatches for Options {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut shorthands = Vec::new();
        for shorthand in &SHORTHANDS {
            let choices = values_of::<Vec<Choice>>(matches, shorthand.flag).pop();
            shorthands.extend(choices.map(|choices| (shorthand, choices)));
        }
        Ok(Self {
            shorthands,
            policy_lists: values_of(matches, "--policy"),
            slo: values_of(matches, "--slo").pop(),
            set: values_of(matches, "--set"),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Returns the parsed arguments of an option, or none if the command does not have the option.
fn values_of<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, flag: &str) -> Vec<T> {
    if !matches.ids().any(|id| id == flag) {
        return Vec::new();
    }
    let values = matches.get_many(flag);
    values.into_iter().flatten().cloned().collect()
}

/// Declares an option with a value. Its ID is `flag`.
fn argument(flag: &'static str, value_name: &'static str, help: &'static str) -> Arg {
    Arg::new(flag)
        .long(flag.trim_start_matches('-'))
        .value_name(value_name)
        .help(help)
        .help_heading(HEADING)
}

impl Options {
    /// Returns the declarations of all options. The ID of each is its flag, such as `--rate`.
    pub fn arguments() -> impl Iterator<Item = Arg> {
        let shorthands = SHORTHANDS
            .iter()
            .map(|it| argument(it.flag, it.value_name, it.help).value_parser(it.parse));
        let policy = argument(
            "--policy",
            "NAMES",
            "Policies to simulate, such as round_robin,adaptive. See `lbsim list policies`. \
             Settings go in parentheses: 'two_choices(choices=3)', or \
             'mine(lowest=active/weight)' for a formula",
        );
        let slo = argument(
            "--slo",
            "LIMITS",
            "Limits to meet, such as errors=0.1%,p99=500ms. A percentage alone is the error rate, \
             which is 1% unless stated. Latency counts only if it has a limit: the mean or any \
             percentile",
        );
        let set = argument(
            "--set",
            "KEY=VALUE",
            "Override any scenario key, such as heartbeat.interval=1s. See `lbsim list keys`",
        );
        shorthands.chain([
            (policy.action(ArgAction::Append)).value_parser(PolicyList::parse),
            slo.value_parser(clap::value_parser!(Slo)),
            set.action(ArgAction::Append).value_parser(parse_override),
        ])
    }

    /// Returns the flags of the options that were given.
    pub fn given(&self) -> impl Iterator<Item = &'static str> {
        let others = [
            (!self.policy_lists.is_empty()).then_some("--policy"),
            self.slo.is_some().then_some("--slo"),
            (!self.set.is_empty()).then_some("--set"),
        ];
        let shorthands = self.shorthands.iter().map(|(option, _)| option.flag);
        shorthands.chain(others.into_iter().flatten())
    }

    /// Returns the policies of `--policy`.
    pub fn policies(&self) -> Vec<NamedPolicy> {
        policy::resolve(&self.policy_lists)
    }

    /// Removes a shorthand such as `--rate`, and returns the first value that it gives to its keys.
    pub fn take(&mut self, flag: &str) -> Option<Value> {
        let index = self.shorthands.iter().position(|(it, _)| it.flag == flag)?;
        let (_, mut choices) = self.shorthands.remove(index);
        Some(choices.swap_remove(0).value)
    }

    /// Fails if a shorthand has several values, for a command that handles one scenario.
    pub fn reject_lists(&self) -> Result<(), UserError> {
        match self.lists().next() {
            Some((option, _)) => Err(
                UserError::new(format!("{} has several values", option.flag))
                    .with_help("give one, or compare them with `lbsim sweep`"),
            ),
            None => Ok(()),
        }
    }

    /// Returns the shorthands that have several values.
    fn lists(&self) -> impl Iterator<Item = &(&'static Shorthand, Vec<Choice>)> {
        let shorthands = self.shorthands.iter();
        shorthands.filter(|(_, choices)| choices.len() > 1)
    }

    /// Returns an axis for each shorthand that has several values. `scenario` has the keys of the file.
    pub(crate) fn axes(&self, scenario: &Value) -> Result<Vec<OptionAxis>, UserError> {
        let mut axes = Vec::new();
        for (option, choices) in self.lists() {
            let keys = option.keys_in(scenario)?;
            let to_value = |Choice { label, value }: &Choice| OptionValue {
                label: label.clone(),
                overrides: (keys.iter().map(|key| (key.clone(), value.to_string()))).collect(),
            };
            axes.push(OptionAxis {
                option: option.flag.to_owned(),
                key: keys[0].clone(),
                values: choices.iter().map(to_value).collect(),
            });
        }
        Ok(axes)
    }

    /// Expands all options except `--set` and the axes. `scenario` has the keys of the file.
    ///
    /// # Errors
    /// An option has no single key in the scenario, so that it would be ambiguous or have no effect.
    pub fn expand(&self, scenario: &Value) -> Result<Vec<OptionOverride>, UserError> {
        let mut overrides = Vec::new();
        let mut add = |flag, key, value| overrides.push(OptionOverride { flag, key, value });
        for (option, choices) in &self.shorthands {
            if let [Choice { value, .. }] = &choices[..] {
                for key in option.keys_in(scenario)? {
                    add(option.flag, key, value.clone());
                }
            }
        }
        let policies = self.policies();
        if let Some(value) = policy_value(&policies, scenario) {
            add("--policy", POLICY.to_owned(), value);
        }
        for (key, value) in policies.iter().flat_map(NamedPolicy::overrides) {
            add("--policy", key, value);
        }
        if let Some(slo) = &self.slo {
            for (metric, limit) in slo.limits(scenario.has("slo")) {
                add(
                    "--slo",
                    format!("slo.{metric}"),
                    format!("<= {limit}").into(),
                );
            }
        }
        Ok(overrides)
    }

    /// Returns the keys of `input` that the options with one value change, and their values as `--set`
    /// takes them.
    ///
    /// # Errors
    /// An option does not apply to the scenario, its value is invalid there, or `--set` would undo it.
    pub fn overrides(&self, input: &ScenarioInput) -> Result<Vec<(String, String)>, UserError> {
        let expanded = match input.settings() {
            Some(scenario) => self.expand(&scenario)?,
            None => Vec::new(),
        };
        for OptionOverride { flag, key, .. } in &expanded {
            if let Some((other, _)) = self.set.iter().find(|(other, _)| path_covers(other, key)) {
                return Err(
                    UserError::new(format!("{flag} and --set {other} both set `{key}`"))
                        .with_help("omit one of them"),
                );
            }
        }
        let pairs = expanded
            .iter()
            .map(|it| (it.key.clone(), it.value.to_string()));
        let overrides: Vec<_> = pairs.chain(self.set.iter().cloned()).collect();
        if expanded.is_empty() || is_sweep(&input.text) {
            return Ok(overrides);
        }
        // The command would report these errors as those of a `--set` that the user never typed.
        for error in input.parse_settings(&overrides).err().unwrap_or_default() {
            let is_cause = |it: &&OptionOverride| {
                error.origin == Origin::Override(format!("{}={}", it.key, it.value))
            };
            if let Some(OptionOverride { flag, .. }) = expanded.iter().find(is_cause) {
                return Err(option_error(flag, &error, &input.custom_policies));
            }
        }
        Ok(overrides)
    }
}

/// Describes what the built-in `scenario` contributes, one statement per line: the options for the
/// values that it states and that none of `changed_keys` replaces, and that the rest are defaults.
pub(crate) fn describe_assumed(scenario: &Value, changed_keys: &[&str]) -> String {
    let is_assumed = |key: &str| {
        let overlaps = |changed: &&str| path_covers(changed, key) || path_covers(key, changed);
        !changed_keys.iter().any(overlaps)
    };
    let mut options = Vec::new();
    for option in &SHORTHANDS {
        let key = &option.keys_in(scenario).expect("all options apply to it")[0];
        if let Some(mut value) = scenario.at(key)
            && is_assumed(key)
        {
            // The argument of `--service-time` is the mean inside the distribution.
            while let [only] = value.entries() {
                value = &only.node;
            }
            let argument = match value.as_str() {
                Some(text) => text.to_owned(),
                None => value.value.to_string(),
            };
            options.push(format!("`{} {argument}`", option.flag));
        }
    }
    if is_assumed(POLICY) {
        let policies = scenario.get(POLICY).expect("it lists policies").items();
        let names: Vec<&str> = policies.iter().filter_map(|it| it.as_str()).collect();
        options.push(format!("`--policy {}`", names.join(",")));
    }
    let has_default_design = ["design", "heartbeat", "gossip", "subset"].map(is_assumed);
    let defaults = if has_default_design.contains(&false) {
        "Other keys have their defaults."
    } else {
        "Other keys have their defaults, so servers broadcast heartbeats."
    };
    format!("{}\n{defaults}", options.join(" "))
        .trim()
        .to_owned()
}

/// Returns the value of `policy` for the `policies` of `--policy`, if there are any. Another
/// algorithm of the same proxy keeps the proxy's settings, so that only the algorithm differs.
fn policy_value(policies: &[NamedPolicy], scenario: &Value) -> Option<Value> {
    if let Some((system, configured)) = configured_proxy(scenario)
        && policies.iter().any(|policy| policy.is_of(system))
    {
        let settings_of = |policy: &NamedPolicy| {
            if policy.is_of(system) {
                configured.clone()
            } else {
                Value::default()
            }
        };
        let tables = policies.iter().map(|it| (&it.name, settings_of(it)));
        return Some(Value::table(tables));
    }
    match policies {
        [] => None,
        [policy] => Some(policy.name.as_str().into()),
        _ => Some(Value::list(
            policies.iter().map(|it| it.name.as_str().into()),
        )),
    }
}

/// Returns the real proxy of a scenario that has no other policy, and the settings of that proxy.
pub fn configured_proxy(scenario: &Value) -> Option<(&'static System, &Value)> {
    let [policy] = scenario.get(POLICY)?.entries() else {
        return None;
    };
    let settings = &policy.node.value;
    if !matches!(settings, Value::Table(_)) || settings.has("use") {
        return None;
    }
    Some((System::for_policy(&policy.key)?, settings))
}

#[cfg(test)]
mod tests;
