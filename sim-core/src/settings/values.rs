//! Readers for scalar values. On failure, each records an error and returns `None`.

use super::error::QuickFix;
use super::reader::{Item, SettingsReader};
use super::suggest::{did_you_mean, nearest};
use super::toml_tree::Value;
use super::units::{DURATION_SYNTAX, parse_duration};
use crate::util::time::Nanos;

/// Reads a string.
pub fn text(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<String> {
    if let Value::Text(text) = &item.node.value {
        return Some(text.clone());
    }
    reader.reject_type(item, "a quoted string");
    None
}

/// Reads a boolean.
pub(super) fn flag(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<bool> {
    if let Value::Bool(flag) = item.node.value {
        return Some(flag);
    }
    reader.reject_type(item, "true or false");
    None
}

/// Reads a finite number, written as an integer or a float.
pub(super) fn number(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<f64> {
    match item.node.value {
        Value::Float(float) if float.is_finite() => return Some(float),
        Value::Integer(Some(integer)) => return Some(integer as f64),
        Value::Float(_) => reader.reject(item, "must be a finite number"),
        _ => reader.reject_type(item, "a number"),
    };
    None
}

/// Reads a duration such as `"1.5ms"`.
pub(super) fn duration(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Nanos> {
    let error = match &item.node.value {
        Value::Text(text) => match parse_duration(text) {
            Ok(ns) => return Some(ns),
            Err(reason) => reader.reject(item, format!("is not a valid duration ({reason})")),
        },
        Value::Integer(Some(integer)) => {
            let error = reader.reject(item, "a duration needs a unit");
            let with_unit = |unit| QuickFix::Replace(format!("\"{integer}{unit}\""));
            error.quick_fixes = vec![with_unit("ms"), with_unit("s")];
            error.fix = Some(format!("for example, \"{integer}ms\" or \"{integer}s\""));
            error
        }
        _ => reader.reject_type(item, "a duration"),
    };
    error.allowed = Some(DURATION_SYNTAX.into());
    None
}

/// Records that `item` is not a valid range of IDs. `noun` is "servers" or "nodes".
///
/// A bare number could be a count or a single ID, so the error shows how to write both.
pub(crate) fn reject_ids(
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
    noun: &str,
    allowed: &str,
) {
    let number: Option<u32> = match &item.node.value {
        Value::Text(text) => text.trim().parse().ok(),
        Value::Integer(Some(integer)) => (*integer).try_into().ok(),
        _ => None,
    };

    let problem = match number {
        Some(_) => format!("is ambiguous: it could be a number of {noun} or an ID"),
        None => format!("is not a valid selection of {noun}"),
    };
    let error = reader.reject(item, problem);
    error.allowed = Some(allowed.to_owned());

    let Some(number) = number.map(u64::from) else {
        return;
    };
    let as_id = format!("\"{number}..{}\"", number + 1);
    if number == 0 {
        error.fix = Some(format!("use {as_id} for ID {number}"));
        error.quick_fixes = vec![QuickFix::Replace(as_id)];
    } else {
        let as_count = format!("\"0..{number}\"");
        error.fix = Some(format!(
            "use {as_count} for the first {number}, or {as_id} for ID {number}"
        ));
        error.quick_fixes = vec![QuickFix::Replace(as_count), QuickFix::Replace(as_id)];
    }
}

/// Reads a string that must be one of `words`.
pub(crate) fn word(
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
    words: impl Iterator<Item = &'static str>,
) -> Option<&'static str> {
    let names: Vec<&str> = words.collect();
    let error = if let Value::Text(text) = &item.node.value {
        if let Some(word) = names.iter().find(|name| *name == text) {
            return Some(word);
        }
        let error = reader.reject(item, "unknown value");
        error.fix = did_you_mean(text, &names);
        let closest = nearest(text, &names).map(|name| QuickFix::Replace(format!("\"{name}\"")));
        error.quick_fixes.extend(closest);
        error
    } else {
        reader.reject_type(item, "a string")
    };
    error.allowed = Some(format!("\"{}\"", names.join("\", \"")));
    None
}
