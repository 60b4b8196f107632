//! Helpers for dotted keys in plain [`toml::Table`]s, which have no source locations.

use serde::de::DeserializeOwned;
use toml::{Table, Value};

/// Sets the dotted `key` to `value`, merging tables. Panics if `value` is not valid TOML.
pub fn set(settings: &mut Table, key: &str, value: &str) {
    merge_into(
        settings,
        format!("{key} = {value}")
            .parse()
            .expect("the value is TOML"),
    );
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

/// Reads the `[[name]]` tables of a TOML file that is compiled into lbsim.
///
/// Panics if the file has no such tables or if one does not match `T`. That is a bug in lbsim.
pub fn built_in<T: DeserializeOwned>(text: &str, name: &str) -> Vec<T> {
    let mut file: Table = text.parse().expect("a built-in file is TOML");
    let tables = file.remove(name).expect("a built-in file has its tables");
    tables
        .try_into()
        .expect("a built-in table has the expected keys")
}
