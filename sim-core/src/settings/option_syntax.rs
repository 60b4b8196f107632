//! The syntax of values on a command line: lists, values without quotes, and a name with settings in
//! parentheses, as `--policy` and `--fault` take it.

use super::{Value, split_key};

/// Splits a command-line argument at the commas that are outside brackets and quotes.
pub fn split_list(text: &str) -> Vec<&str> {
    let mut depth = 0;
    let mut quote = None;
    let parts = text.split(|character| {
        match (quote, character) {
            (Some(open), _) if open == character => quote = None,
            (None, '"' | '\'') => quote = Some(character),
            (None, '[' | '{' | '(') => depth += 1,
            (None, ']' | '}' | ')') => depth -= 1,
            _ => {}
        }
        character == ',' && depth == 0 && quote.is_none()
    });
    parts.map(str::trim).collect()
}

/// Parses `text` as a TOML value. Text that is not valid TOML, such as `10ms`, becomes a string,
/// because the shell removes the quotes that TOML requires.
pub fn parse_value(text: &str) -> Value {
    match text.parse::<toml::Value>() {
        Ok(value) => (&value).into(),
        Err(_) => text.into(),
    }
}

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
    /// Parses `NAME` or `NAME(KEY=VALUE,...)`. The error message ends
    /// with `syntax`, the caller's description of the valid forms.
    ///
    /// # Errors
    /// The text has another form.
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
