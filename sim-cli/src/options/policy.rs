//! The option `--policy`: names of policies, each with optional settings in parentheses.

use lbsim_runner::sweep::values::{parse_value, split_list};
use sim_core::config::System;
use sim_core::settings::toml_tree::format_key;
use sim_core::settings::{Value, split_key};

/// The forms of the option, for error messages.
const SYNTAX: &str = "write a name, 'two_choices(choices=3)', or a formula as \
                      'mine(lowest=(active+1)/weight)'";

/// A policy on the command line.
#[derive(Clone, Debug, PartialEq)]
pub struct NamedPolicy {
    /// Its name in the scenario.
    pub name: String,
    /// The dotted keys in its table, and their values.
    settings: Vec<(String, Value)>,
}

impl NamedPolicy {
    /// Returns the scenario key and the value of each setting.
    pub fn overrides(&self) -> impl Iterator<Item = (String, Value)> {
        let table = format!("policy.{}", format_key(&self.name));
        let settings = self.settings.iter();
        settings.map(move |(key, value)| (format!("{table}.{key}"), value.clone()))
    }

    /// Returns whether it is one of the algorithms of the real proxy `system`.
    pub fn is_of(&self, system: &System) -> bool {
        System::for_policy(&self.name).is_some_and(|it| it.name == system.name)
    }

    fn parse(text: &str) -> Result<Self, String> {
        let (name, settings) = match text.strip_suffix(')').and_then(|it| it.split_once('(')) {
            Some((name, settings)) => (name.trim(), split_list(settings)),
            None => (text, Vec::new()),
        };
        if name.is_empty() || name.contains(['(', ')', '{', '=', '*', '/']) {
            return Err(SYNTAX.to_owned());
        }
        let parse_setting = |setting: &str| match setting.split_once('=') {
            Some((key, value)) if split_key(key).is_some() => {
                Ok((key.trim().to_owned(), parse_value(value.trim())))
            }
            _ => Err(format!("a setting needs the form KEY=VALUE; {SYNTAX}")),
        };
        Ok(Self {
            name: name.to_owned(),
            settings: (settings.into_iter().map(parse_setting)).collect::<Result<_, _>>()?,
        })
    }
}

/// The policies in one argument, each with its text.
#[derive(Clone, Debug)]
pub struct PolicyList(Vec<(String, NamedPolicy)>);

impl PolicyList {
    /// Parses a list such as `random,two_choices(choices=3)`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let parse = |text: &str| Ok((text.to_owned(), NamedPolicy::parse(text)?));
        let policies: Result<_, String> = split_list(text).into_iter().map(parse).collect();
        policies.map(Self)
    }
}

/// Returns the policies of all arguments. A scenario needs distinct names, so a policy with settings
/// is named by its whole text if its name occurs twice.
pub fn resolve(lists: &[PolicyList]) -> Vec<NamedPolicy> {
    let all = || lists.iter().flat_map(|list| &list.0);
    let mut policies = Vec::new();
    for (text, policy) in all() {
        let mut policy = policy.clone();
        let is_repeated = all().filter(|(_, it)| it.name == policy.name).count() > 1;
        if is_repeated && !policy.settings.is_empty() {
            let kind = std::mem::replace(&mut policy.name, text.clone());
            if (policy.settings.iter()).all(|(key, _)| key != "of" && key != "lowest") {
                policy.settings.push(("of".to_owned(), kind.into()));
            }
        }
        policies.push(policy);
    }
    policies
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overrides(argument: &str) -> Vec<String> {
        let policies = resolve(&[PolicyList::parse(argument).expect(argument)]);
        let overrides = policies.iter().flat_map(NamedPolicy::overrides);
        overrides
            .map(|(key, value)| format!("{key}={value}"))
            .collect()
    }

    #[test]
    fn a_formula_can_have_commas_parentheses_and_comparisons() {
        assert_eq!(
            overrides("random, mine(lowest=min(load, k) == (1), constants.k=2)"),
            [
                "policy.mine.lowest=\"min(load, k) == (1)\"",
                "policy.mine.constants.k=2"
            ]
        );
    }

    #[test]
    fn variants_of_one_policy_get_distinct_names() {
        assert_eq!(
            overrides("c3,c3(a=1)"),
            ["policy.\"c3(a=1)\".a=1", "policy.\"c3(a=1)\".of=\"c3\""]
        );
    }

    #[test]
    fn other_forms_are_rejected() {
        for argument in [
            "a,",
            "a(b)",
            "a(b=1",
            "(active+1)/weight",
            "{a={b=1}}",
            "a=1",
        ] {
            assert!(PolicyList::parse(argument).is_err(), "{argument}");
        }
    }
}
