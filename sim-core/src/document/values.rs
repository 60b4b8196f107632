//! Reads single values. Each function returns `None` after reporting why a value cannot be read.

use super::reader::{Item, SettingsReader};
use super::suggest::did_you_mean;
use super::toml_tree::Value;
use super::units::{DURATION_FORM, parse_duration};
use crate::base::time::Nanos;

pub fn text(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<String> {
    if let Value::Text(text) = &item.node.value {
        return Some(text.clone());
    }
    reader.refuse_type(item, "a text in quotes");
    None
}

pub(super) fn flag(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<bool> {
    if let Value::Flag(flag) = item.node.value {
        return Some(flag);
    }
    reader.refuse_type(item, "true or false");
    None
}

/// A finite number, with or without a decimal point.
pub(super) fn number(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<f64> {
    match item.node.value {
        Value::Float(float) if float.is_finite() => return Some(float),
        Value::Whole(Some(whole)) => return Some(whole as f64),
        Value::Float(_) => reader.refuse(item, "must be a finite number"),
        _ => reader.refuse_type(item, "a number"),
    };
    None
}

pub(super) fn duration(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Nanos> {
    let error = match &item.node.value {
        Value::Text(text) => match parse_duration(text) {
            Ok(ns) => return Some(ns),
            Err(reason) => reader.refuse(item, format!("not a duration: {reason}")),
        },
        Value::Whole(Some(whole)) => {
            let error = reader.refuse(item, "a duration needs a unit");
            error.fix = Some(format!("write \"{whole}ms\" or \"{whole}s\", say"));
            error
        }
        _ => reader.refuse_type(item, "a duration"),
    };
    error.allowed = Some(DURATION_FORM.into());
    None
}

/// Reports that `item` names no servers or nodes. A number alone could be how many or which one.
pub fn refuse_ids(reader: &mut SettingsReader<'_>, item: &Item<'_>, whom: &str, allowed: &str) {
    let number: Option<u32> = match &item.node.value {
        Value::Text(text) => text.trim().parse().ok(),
        Value::Whole(Some(whole)) => (*whole).try_into().ok(),
        _ => None,
    };
    let problem = match number {
        Some(_) => format!("may mean how many {whom}, or which one"),
        None => format!("names no {whom}"),
    };
    let error = reader.refuse(item, problem);
    error.allowed = Some(allowed.to_owned());
    error.fix = number.map(|number| {
        let count = match number {
            0 => String::new(),
            _ => format!("\"0..{number}\" for {number} of them, "),
        };
        format!(
            "write {count}\"{number}..{}\" for number {number}",
            u64::from(number) + 1
        )
    });
}

/// One of a few words.
pub fn word(
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
    words: impl Iterator<Item = &'static str>,
) -> Option<&'static str> {
    let names: Vec<&str> = words.collect();
    let error = if let Value::Text(text) = &item.node.value {
        if let Some(word) = names.iter().find(|name| *name == text) {
            return Some(word);
        }
        let error = reader.refuse(item, "unknown choice");
        error.fix = did_you_mean(text, &names);
        error
    } else {
        reader.refuse_type(item, "one of a few words")
    };
    error.allowed = Some(format!("\"{}\"", names.join("\", \"")));
    None
}
