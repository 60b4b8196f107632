//! Expands variables such as `{zone}` in the built-in failure tests and changes.

use sim_core::settings::{Entry, Value};

/// A variable of a template, and its value for one fleet.
#[derive(Clone, Debug)]
pub struct Variable {
    /// The variable as templates spell it, including the braces.
    token: &'static str,
    /// `None` if the fleet lacks what the variable stands for. A template that uses the variable
    /// then does not apply to the fleet.
    value: Option<Value>,
}

impl Variable {
    /// Creates a variable that has a value.
    pub fn new(token: &'static str, value: impl Into<Value>) -> Self {
        Self::optional(token, Some(value))
    }

    /// Creates a variable that has no value for some fleets.
    pub fn optional(token: &'static str, value: Option<impl Into<Value>>) -> Self {
        Self {
            token,
            value: value.map(Into::into),
        }
    }
}

/// Replaces the variables in `text`. If two have the same token, the first one is used.
///
/// Returns `None` if `text` uses a variable that has no value.
pub fn expand_text(text: &str, variables: &[Variable]) -> Option<String> {
    let mut text = text.to_owned();
    for Variable { token, value } in variables {
        if text.contains(token) {
            text = match value.as_ref()? {
                Value::Text(string) => text.replace(token, string),
                other => text.replace(token, &other.to_string()),
            };
        }
    }
    Some(text)
}

/// Replaces the variables in all strings inside `value`. A string that consists of one variable
/// takes the type of that variable, so `"{twice}"` can become an integer.
///
/// Returns `None` if `value` uses a variable that has no value.
pub fn expand_value(value: &Value, variables: &[Variable]) -> Option<Value> {
    match value {
        Value::Text(text) => match variables.iter().find(|variable| variable.token == text) {
            Some(variable) => variable.value.clone(),
            None => expand_text(text, variables).map(Value::Text),
        },
        Value::List(items) => {
            let items = items.iter().map(|item| expand_value(item, variables));
            items.collect::<Option<Vec<_>>>().map(Value::list)
        }
        Value::Table(entries) => {
            let expand = |it: &Entry| Some((it.key.clone(), expand_value(&it.node, variables)?));
            let pairs = entries.iter().map(expand);
            pairs.collect::<Option<Vec<_>>>().map(Value::table)
        }
        other => Some(other.clone()),
    }
}

#[cfg(test)]
mod tests {
    use sim_core::settings::TomlNode;

    use super::*;

    #[test]
    fn variables_keep_their_type_unless_they_are_part_of_a_longer_string() {
        let variables = [
            Variable::new("{count}", 8),
            Variable::new("{count}", 9),
            Variable::new("{zone}", "a \"b\""),
            Variable::optional("{missing}", None::<String>),
        ];
        let parse = |text: &str| TomlNode::built_in(text).value;
        for (template, expected) in [
            ("a.b = ['{count}']", Some("a.b = [8]")),
            ("a = '0..{count}'", Some("a = '0..8'")),
            ("a = 'zone {zone}'", Some("a = 'zone a \"b\"'")),
            ("a = '{unknown}'", Some("a = '{unknown}'")),
            ("a = '{missing}'", None),
            ("a = ['in {missing}']", None),
        ] {
            let expanded = expand_value(&parse(template), &variables);
            assert_eq!(expanded, expected.map(parse), "{template}");
        }
    }
}
