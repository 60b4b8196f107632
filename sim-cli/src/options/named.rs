//! The syntax that `--policy` and `--fault` share: a name, with optional settings in parentheses.

use lbsim_runner::sweep::values::{parse_value, split_list};
use sim_core::settings::{Value, split_key};

/// A policy or a fault on the command line, such as `two_choices(choices=3)`.
#[derive(Clone, Debug, PartialEq)]
pub struct Named {
    /// The name of the policy or fault, such as `two_choices`.
    pub name: String,
    /// The `KEY=VALUE` pairs in the parentheses, such as `choices=3`. A key can contain dots.
    pub settings: Vec<(String, Value)>,
}

/// Splits `NAME(A,B)` into the name and the parts in the parentheses.
pub fn split_settings(text: &str) -> (&str, Vec<&str>) {
    match text.strip_suffix(')').and_then(|rest| rest.split_once('(')) {
        Some((name, "")) => (name.trim(), Vec::new()),
        Some((name, settings)) => (name.trim(), split_list(settings)),
        None => (text, Vec::new()),
    }
}

impl Named {
    /// Parses `NAME` or `NAME(KEY=VALUE,...)`, and fails on any other form. The error message ends
    /// with `syntax`, the caller's description of the valid forms.
    pub fn parse(text: &str, syntax: &str) -> Result<Self, String> {
        let (name, parts) = split_settings(text);
        if name.is_empty() || name.contains(['(', ')', '{', '=', '*', '/']) {
            return Err(syntax.to_owned());
        }
        let mut settings = Vec::new();
        for part in parts {
            let (key, value) = match part.split_once('=') {
                Some((key, value)) if split_key(key).is_some() => (key.trim(), value.trim()),
                _ => return Err(format!("a setting needs the form KEY=VALUE; {syntax}")),
            };
            settings.retain(|(earlier, _)| earlier != key);
            settings.push((key.to_owned(), parse_value(value)));
        }
        Ok(Self {
            name: name.to_owned(),
            settings,
        })
    }
}
