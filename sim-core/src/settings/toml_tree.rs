//! Parses a settings file into a tree that keeps file order and source locations.
//!
//! The `toml` crate's spanned tables sort their keys and borrow from a single text. This tree owns
//! its values, so it can mix values from the file, a sweep and overrides.

use std::borrow::Cow;
use std::ops::Range;

use serde::Serialize;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::error::{ConfigError, Origin};

/// The input that a value came from. A greater input is applied later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourceLayer {
    /// The scenario file.
    File,
    /// A sweep file.
    Overlay,
    /// The command-line override with this index.
    Override(usize),
    /// A value that lbsim supplies itself, such as the defaults of a real proxy.
    BuiltIn,
}

/// The position of a key or value in its input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The input.
    pub layer: SourceLayer,
    /// Byte range within the input.
    pub span: Range<usize>,
}

/// A TOML value with its source location. It dereferences to the value.
#[derive(Clone, Debug, Serialize)]
pub struct TomlNode {
    /// Where the value is written.
    #[serde(skip)]
    pub location: Location,
    /// The value.
    pub value: Value,
}

/// A TOML value whose children have source locations.
#[derive(Clone, Debug, Serialize)]
pub enum Value {
    /// A string.
    Text(String),
    /// An integer, or `None` if it needs more than 128 bits.
    Integer(Option<i128>),
    /// A floating-point number.
    Float(f64),
    /// A boolean.
    Bool(bool),
    /// A date, or a value that is nested too deeply. No key accepts either.
    Other,
    /// An array.
    List(Vec<TomlNode>),
    /// A table, with its entries in file order.
    Table(Vec<Entry>),
}

/// One key of a table and its value.
#[derive(Clone, Debug, Serialize)]
pub struct Entry {
    /// The key, without quotes.
    pub key: String,
    /// Where the key is written.
    #[serde(skip)]
    pub key_location: Location,
    /// The value.
    pub node: TomlNode,
}

/// Formats `text` as a quoted TOML string.
pub fn quoted(text: &str) -> String {
    let quoted = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() => format!("\\u{:04X}", u32::from(c)),
        c => c.into(),
    });
    format!("\"{}\"", quoted.collect::<String>())
}

/// Formats `key` as a TOML key, quoting it only if necessary.
pub fn format_key(key: &str) -> Cow<'_, str> {
    let is_bare = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
    let can_be_bare = !key.is_empty() && key.chars().all(is_bare);
    if can_be_bare {
        key.into()
    } else {
        quoted(key).into()
    }
}

impl TomlNode {
    /// Parses TOML that lbsim supplies itself. Panics on a syntax error.
    pub fn built_in(text: &str) -> Self {
        parse_file(text, SourceLayer::BuiltIn).expect("settings are written as TOML")
    }
}

/// Maximum nesting depth of the tree. Valid keys are at most 6 levels deep.
const MAX_DEPTH: usize = 16;

/// Maximum number of syntax errors to report. Later errors are usually caused by earlier ones.
const MAX_SYNTAX_ERRORS: usize = 20;

/// Parses a settings file and marks all of its values as coming from `layer`.
///
/// # Errors
/// Returns up to 20 syntax errors.
pub fn parse_file(text: &str, layer: SourceLayer) -> Result<TomlNode, Vec<ConfigError>> {
    let (table, parser_errors) = DeTable::parse_recoverable(text);
    if !parser_errors.is_empty() {
        let mut errors: Vec<_> = parser_errors
            .iter()
            .take(MAX_SYNTAX_ERRORS)
            .map(|error| syntax_error(error, text, layer))
            .collect();
        errors.dedup();
        return Err(errors);
    }

    let location = Location { layer, span: 0..0 };
    Ok(TomlNode {
        location,
        value: Value::Table(entries(table.get_ref(), layer, 0, MAX_DEPTH)),
    })
}

/// Parses the value of an override. `offset` is the value's position in the `key=value` text.
///
/// Invalid TOML is taken as a bare string, unless it starts like an array or a table.
pub(crate) fn parse_override(
    value: &str,
    layer: SourceLayer,
    offset: usize,
) -> Result<TomlNode, String> {
    match DeValue::parse(value) {
        Ok(parsed) => Ok(node(&parsed, layer, offset, MAX_DEPTH)),
        Err(error) if value.starts_with(['[', '{']) => {
            Err(format!("invalid TOML: {}", error.message()))
        }
        Err(_) => {
            let span = offset..offset + value.len();
            Ok(TomlNode {
                location: Location { layer, span },
                value: Value::Text(value.to_owned()),
            })
        }
    }
}

/// The advice for a Windows path in double quotes, where each backslash starts an escape sequence.
pub(super) const BACKSLASH_FIX: &str =
    "in a Windows path, write `/` instead of `\\`, or put the path in single quotes";

/// Converts an error of the TOML parser, and adds a fix for two common mistakes.
fn syntax_error(parser_error: &toml::de::Error, text: &str, layer: SourceLayer) -> ConfigError {
    let span = parser_error
        .span()
        .map(|span| span.start.min(text.len())..span.end.min(text.len()));
    let origin = if layer == SourceLayer::Overlay {
        Origin::Overlay
    } else {
        Origin::File
    };
    let message = parser_error.message();
    let error = ConfigError {
        origin,
        span: span.clone(),
        ..ConfigError::new("", format!("invalid TOML: {message}"))
    };
    let Some(span) = span else {
        return error;
    };

    // The `toml` crate has no error kinds, so its message is the only way to recognize a key with
    // both a value and a table, as in `policy = "nginx"` followed by `[policy.nginx]`.
    if message.contains("cannot extend value") {
        let key = &text[span];
        let line = match find_assignment(text, key) {
            Some(number) => format!(" on line {number}"),
            None => String::new(),
        };
        return error.fix(format!(
            "`{key}` is already set{line}; delete that line and keep this table"
        ));
    }

    // The parser reports each backslash of a Windows path. These errors are moved to the first
    // backslash of the string, so that they are equal and the caller keeps only one.
    let is_about_escape = message.contains("escaped value") || message.contains("unicode value");
    if is_about_escape && let Some(backslash) = find_first_backslash(&text[..span.start]) {
        return ConfigError {
            span: Some(backslash..backslash + 1),
            problem: "invalid TOML: this string has an invalid escape sequence".into(),
            ..error.fix(BACKSLASH_FIX)
        };
    }

    error
}

/// Returns the byte offset of the first backslash after the last double quote in `text`.
fn find_first_backslash(text: &str) -> Option<usize> {
    let string_start = text.rfind('"')? + 1;
    let offset = text[string_start..].find('\\')?;
    Some(string_start + offset)
}

/// Returns the number of the first line that assigns a value to `key`, counting from 1.
fn find_assignment(text: &str, key: &str) -> Option<usize> {
    let index = text.lines().position(|line| {
        line.strip_prefix(key)
            .is_some_and(|rest| rest.trim_start().starts_with('='))
    })?;
    Some(index + 1)
}

/// Replaces control characters, so that echoing a key or value cannot inject terminal escape
/// sequences.
pub(super) fn sanitize(text: &str) -> String {
    text.replace(|c: char| c.is_control() && !c.is_whitespace(), "\u{fffd}")
}

fn entries(table: &DeTable<'_>, layer: SourceLayer, offset: usize, depth: usize) -> Vec<Entry> {
    let mut entries: Vec<Entry> = table
        .iter()
        .map(|(key, value)| Entry {
            key: sanitize(key.get_ref()),
            key_location: locate(key, layer, offset),
            node: node(value, layer, offset, depth),
        })
        .collect();
    entries.sort_by_key(|entry| entry.key_location.span.start);
    entries
}

fn node(value: &Spanned<DeValue<'_>>, layer: SourceLayer, offset: usize, depth: usize) -> TomlNode {
    let location = locate(value, layer, offset);
    let child_depth = depth.saturating_sub(1);
    let value = match value.get_ref() {
        DeValue::String(string) => Value::Text(sanitize(string)),
        DeValue::Integer(integer) => {
            Value::Integer(i128::from_str_radix(integer.as_str(), integer.radix()).ok())
        }
        DeValue::Float(float) => Value::Float(float.as_str().parse().unwrap_or(f64::NAN)),
        DeValue::Boolean(flag) => Value::Bool(*flag),
        DeValue::Datetime(_) => Value::Other,
        DeValue::Array(_) | DeValue::Table(_) if depth == 0 => Value::Other,
        DeValue::Array(list) => Value::List(
            list.iter()
                .map(|item| node(item, layer, offset, child_depth))
                .collect(),
        ),
        DeValue::Table(table) => Value::Table(entries(table, layer, offset, child_depth)),
    };
    TomlNode { location, value }
}

fn locate<T>(spanned: &Spanned<T>, layer: SourceLayer, offset: usize) -> Location {
    let span = spanned.span();
    Location {
        layer,
        span: span.start + offset..span.end + offset,
    }
}

#[cfg(test)]
mod tests {
    use crate::settings::toml_tree::*;

    #[test]
    fn every_syntax_error_is_reported() {
        let errors =
            parse_file("a = \nb = 1\nc = = 2\n", SourceLayer::File).expect_err("two errors");
        assert!(errors.len() >= 2, "{errors:?}");
    }

    #[test]
    fn a_windows_path_in_double_quotes_gives_one_error_with_a_fix() {
        let parse = |text| parse_file(text, SourceLayer::File).expect_err("an error");
        let errors = parse(r#"file = "C:\Users\me\logs\access.log""#);
        assert_eq!(errors.len(), 1, "{errors:?}");
        assert_eq!(errors[0].span, Some(10..11));
        assert!(errors[0].fix.is_some());
        // The backslashes of these lines are valid, and the mistake comes later.
        for text in [r#"a = "b\n" c"#, r#"a = "C:\\b"#, r#"a = ['5"', 'c\d' e]"#] {
            assert_eq!(parse(text)[0].fix, None, "{text}");
        }
    }

    #[test]
    fn control_characters_are_replaced() {
        let root =
            parse_file("\"\\u001b]0;a\" = \"b\\u0007\\nc\"", SourceLayer::File).expect("TOML");
        assert_eq!(
            root.get("\u{fffd}]0;a").expect("a key").value.to_string(),
            "\"b\u{fffd}\\u000Ac\""
        );
    }

    #[test]
    fn key_with_both_a_value_and_a_table_gives_one_error() {
        let text = "a = 1\npolicy = \"nginx\"\n[policy.nginx]\n";
        let errors = parse_file(text, SourceLayer::File).expect_err("an error");
        let fixes: Vec<_> = errors
            .into_iter()
            .map(|error| error.fix.unwrap_or_default())
            .collect();
        assert_eq!(
            fixes,
            ["`policy` is already set on line 2; delete that line and keep this table"]
        );
    }
}
