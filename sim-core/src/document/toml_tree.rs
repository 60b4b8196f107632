//! A settings file as a tree of values with their places, in file order.
//!
//! The tables of `toml` sort keys and borrow from one text. This tree also holds values of overrides and sweeps.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::error::{ConfigError, Origin};

/// Which text a place is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Text {
    File,
    /// A sweep file.
    Overlay,
    /// The override with this number.
    Override(usize),
    /// Defaults of a real system.
    BuiltIn,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub text: Text,
    /// Bytes of the text.
    pub span: Range<usize>,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub place: Place,
    pub value: Value,
}

#[derive(Clone, Debug)]
pub enum Value {
    Text(String),
    /// `None` if the number needs more than 128 bits.
    Whole(Option<i128>),
    Float(f64),
    Flag(bool),
    /// A date, or a value nested too deep: no key takes one.
    Other,
    List(Vec<Node>),
    /// In file order.
    Table(Vec<Entry>),
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub key: String,
    pub key_place: Place,
    pub node: Node,
}

/// As TOML, in one line. Equal values have equal texts.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = |items: Vec<String>| items.join(", ");
        match self {
            Self::Text(text) => f.write_str(&quoted(text)),
            Self::Whole(Some(whole)) => whole.fmt(f),
            Self::Float(float) => float.fmt(f),
            Self::Flag(flag) => flag.fmt(f),
            Self::Whole(None) | Self::Other => f.write_str("?"),
            Self::List(items) => {
                write!(
                    f,
                    "[{}]",
                    joined(items.iter().map(|i| i.value.to_string()).collect())
                )
            }
            Self::Table(entries) => {
                let entry =
                    |Entry { key, node, .. }: &Entry| format!("{} = {}", name(key), node.value);
                write!(f, "{{ {} }}", joined(entries.iter().map(entry).collect()))
            }
        }
    }
}

/// A text as TOML has it.
pub fn quoted(text: &str) -> String {
    let quoted = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() => format!("\\u{:04X}", u32::from(c)),
        c => c.into(),
    });
    format!("\"{}\"", quoted.collect::<String>())
}

/// A key as TOML has it: with quotes if it needs them.
pub fn name(key: &str) -> Cow<'_, str> {
    let is_bare = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
    let needs_none = !key.is_empty() && key.chars().all(is_bare);
    if needs_none {
        key.into()
    } else {
        quoted(key).into()
    }
}

impl Node {
    /// The same as [`parse_file`] for settings that the program writes itself.
    pub fn built_in(text: &str) -> Self {
        parse_file(text, Text::BuiltIn).expect("settings are written as TOML")
    }

    /// None if this is no table.
    pub fn entries(&self) -> &[Entry] {
        if let Value::Table(entries) = &self.value {
            entries
        } else {
            &[]
        }
    }

    /// The value of a key; `None` also if this is no table.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.entries()
            .iter()
            .find(|entry| entry.key == key)
            .map(|entry| &entry.node)
    }

    pub fn entry_mut(&mut self, key: &str) -> Option<&mut Entry> {
        let Value::Table(entries) = &mut self.value else {
            return None;
        };
        entries.iter_mut().find(|entry| entry.key == key)
    }

    /// The value at a dotted path, in which elements of lists have numbers.
    pub fn at(&self, path: &str) -> Option<&Self> {
        path.split('.')
            .try_fold(self, |node, key| match &node.value {
                Value::List(items) => items.get(key.parse::<usize>().ok()?),
                _ => node.get(key),
            })
    }

    pub fn has(&self, path: &str) -> bool {
        self.at(path).is_some()
    }
}

/// Deepest nesting of the tree. No key is deeper than 6.
const DEPTH_MAX: usize = 16;

/// Most syntax errors reported: later ones mostly follow from earlier ones.
const SYNTAX_ERRORS_MAX: usize = 20;

/// Parses a file. All places in the tree are in `which`.
///
/// # Errors
/// The syntax errors, at most 20.
pub fn parse_file(text: &str, which: Text) -> Result<Node, Vec<ConfigError>> {
    let (table, errors) = DeTable::parse_recoverable(text);
    if !errors.is_empty() {
        let errors = errors.iter().take(SYNTAX_ERRORS_MAX);
        let mut errors: Vec<_> = errors
            .map(|error| syntax_error(error, text, which))
            .collect();
        errors.dedup();
        return Err(errors);
    }
    let place = Place {
        text: which,
        span: 0..0,
    };
    Ok(Node {
        place,
        value: Value::Table(entries(table.get_ref(), which, 0, DEPTH_MAX)),
    })
}

/// Parses the value of an override; a value that is not TOML is a text, unless it begins like a list or a table.
pub fn parse_override(value: &str, text: Text, offset: usize) -> Result<Node, String> {
    match DeValue::parse(value) {
        Ok(parsed) => Ok(node(&parsed, text, offset, DEPTH_MAX)),
        Err(error) if value.starts_with(['[', '{']) => {
            Err(format!("not TOML: {}", error.message()))
        }
        Err(_) => {
            let span = offset..offset + value.len();
            Ok(Node {
                place: Place { text, span },
                value: Value::Text(value.to_owned()),
            })
        }
    }
}

fn syntax_error(error: &toml::de::Error, text: &str, which: Text) -> ConfigError {
    let span = error
        .span()
        .map(|span| span.start.min(text.len())..span.end.min(text.len()));
    let origin = if which == Text::Overlay {
        Origin::Overlay
    } else {
        Origin::File
    };
    let error = ConfigError::new("", format!("not TOML: {}", error.message()));
    // A table of a key that has a value, as `policy = "nginx"` and `[policy.nginx]`.
    let key = span
        .clone()
        .filter(|_| error.problem.contains("cannot extend value"));
    let fix = key.map(|key| {
        let key = &text[key];
        let sets = |line: &str| {
            line.strip_prefix(key)
                .is_some_and(|rest| rest.trim_start().starts_with('='))
        };
        let line = text
            .lines()
            .position(sets)
            .map_or(String::new(), |at| format!(" in line {}", at + 1));
        format!("`{key}` has a value{line}: delete that, and keep this table")
    });
    ConfigError {
        origin,
        span,
        fix,
        ..error
    }
}

/// Text as terminals may get it: other control characters give them orders.
fn harmless(text: &str) -> String {
    text.replace(|c: char| c.is_control() && !c.is_whitespace(), "\u{fffd}")
}

fn entries(table: &DeTable<'_>, text: Text, offset: usize, depth: usize) -> Vec<Entry> {
    let mut entries: Vec<Entry> = table
        .iter()
        .map(|(key, value)| Entry {
            key: harmless(key.get_ref()),
            key_place: place(key, text, offset),
            node: node(value, text, offset, depth),
        })
        .collect();
    entries.sort_by_key(|entry| entry.key_place.span.start);
    entries
}

fn node(value: &Spanned<DeValue<'_>>, text: Text, offset: usize, depth: usize) -> Node {
    let place = place(value, text, offset);
    let below = depth.saturating_sub(1);
    let value = match value.get_ref() {
        DeValue::String(string) => Value::Text(harmless(string)),
        DeValue::Integer(whole) => {
            Value::Whole(i128::from_str_radix(whole.as_str(), whole.radix()).ok())
        }
        DeValue::Float(float) => Value::Float(float.as_str().parse().unwrap_or(f64::NAN)),
        DeValue::Boolean(flag) => Value::Flag(*flag),
        DeValue::Datetime(_) => Value::Other,
        DeValue::Array(_) | DeValue::Table(_) if depth == 0 => Value::Other,
        DeValue::Array(list) => Value::List(
            list.iter()
                .map(|item| node(item, text, offset, below))
                .collect(),
        ),
        DeValue::Table(table) => Value::Table(entries(table, text, offset, below)),
    };
    Node { place, value }
}

fn place<T>(spanned: &Spanned<T>, text: Text, offset: usize) -> Place {
    let span = spanned.span();
    Place {
        text,
        span: span.start + offset..span.end + offset,
    }
}

#[cfg(test)]
mod tests {
    use crate::document::toml_tree::*;

    #[test]
    fn every_syntax_error_is_reported() {
        let errors = parse_file("a = \nb = 1\nc = = 2\n", Text::File).expect_err("two errors");
        assert!(errors.len() >= 2, "{errors:?}");
    }

    #[test]
    fn no_name_gives_orders_to_a_terminal() {
        let root = parse_file("\"\\u001b]0;a\" = \"b\\u0007\\nc\"", Text::File).expect("TOML");
        assert_eq!(
            root.get("\u{fffd}]0;a").expect("a key").value.to_string(),
            "\"b\u{fffd}\\u000Ac\""
        );
    }

    #[test]
    fn a_value_and_a_table_of_one_key_are_one_error() {
        let text = "a = 1\npolicy = \"nginx\"\n[policy.nginx]\n";
        let errors = parse_file(text, Text::File).expect_err("an error");
        let fixes: Vec<_> = errors
            .into_iter()
            .map(|error| error.fix.unwrap_or_default())
            .collect();
        assert_eq!(
            fixes,
            ["`policy` has a value in line 2: delete that, and keep this table"]
        );
    }
}
