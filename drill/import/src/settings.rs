//! Reads and changes the settings of a scenario that is being imported.
//!
//! They are a plain [`Table`], whose sorted keys give an imported file its order. [`get`], [`set`]
//! and [`remove`] take the path of a scenario key or of a parameter of a policy. In a debug build
//! they panic for any other path, so that a renamed key fails the tests.

use lbsim_runner::study::{Document, is_declared};
use toml::{Table, Value};

fn is_key(path: &str) -> bool {
    is_declared(path) || is_declared(&format!("policy.NAME.{path}"))
}

/// Returns the value of a key.
pub fn get<'t>(settings: &'t Table, path: &str) -> Option<&'t Value> {
    debug_assert!(is_key(path), "`{path}` is not a scenario key");
    at(settings, path)
}

/// Sets a key. If it has a table, a table is merged into that.
pub fn set(settings: &mut Table, path: &str, value: impl Into<Value>) {
    debug_assert!(is_key(path), "`{path}` is not a scenario key");
    merge_into(settings, nested(path, value));
}

/// Removes a key and returns its value.
pub fn remove(settings: &mut Table, path: &str) -> Option<Value> {
    debug_assert!(is_key(path), "`{path}` is not a scenario key");
    take(settings, path)
}

/// Converts settings to a document, from which a study can be resolved.
pub fn to_document(settings: &Table) -> Document {
    sim_core::settings::Value::from(settings).into()
}

/// Creates the nested tables that have only `value`, at a dotted path.
pub fn nested(path: &str, value: impl Into<Value>) -> Table {
    let (key, value) = match path.split_once('.') {
        Some((first, rest)) => (first, nested(rest, value).into()),
        None => (path, value.into()),
    };
    Table::from_iter([(key.to_owned(), value)])
}

/// Merges `overlay` into `base` recursively. Values other than tables are replaced.
pub fn merge_into(base: &mut Table, overlay: Table) {
    for (key, value) in overlay {
        match (base.get_mut(&key), value) {
            (Some(Value::Table(base)), Value::Table(overlay)) => merge_into(base, overlay),
            (_, value) => _ = base.insert(key, value),
        }
    }
}

/// Returns the value at a dotted path. Array elements are addressed by index.
pub fn at<'t>(settings: &'t Table, path: &str) -> Option<&'t Value> {
    let mut keys = path.split('.');
    let first = settings.get(keys.next()?);
    keys.try_fold(first?, |value, key| match value {
        Value::Array(items) => items.get(key.parse::<usize>().ok()?),
        value => value.get(key),
    })
}

/// Removes the value at a dotted path and returns it.
pub fn take(settings: &mut Table, path: &str) -> Option<Value> {
    match path.split_once('.') {
        None => settings.remove(path),
        Some((first, inner)) => take(settings.get_mut(first)?.as_table_mut()?, inner),
    }
}
