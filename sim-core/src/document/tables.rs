//! Dotted keys in tables of TOML without places.

use serde::de::DeserializeOwned;
use toml::{Table, Value};

/// Gives a dotted key a value in TOML. Tables are joined.
pub fn set(settings: &mut Table, key: &str, value: &str) {
    lay(
        settings,
        format!("{key} = {value}")
            .parse()
            .expect("the value is TOML"),
    );
}

/// Lays the values of a table over another one, tables over tables.
pub fn lay(under: &mut Table, over: Table) {
    for (key, value) in over {
        match (under.get_mut(&key), value) {
            (Some(Value::Table(under)), Value::Table(over)) => lay(under, over),
            (_, value) => _ = under.insert(key, value),
        }
    }
}

/// The value of a dotted key, in which elements of lists have numbers.
pub fn at<'t>(settings: &'t Table, path: &str) -> Option<&'t Value> {
    let mut keys = path.split('.');
    let first = settings.get(keys.next()?);
    keys.try_fold(first?, |value, key| match value {
        Value::Array(items) => items.get(key.parse::<usize>().ok()?),
        value => value.get(key),
    })
}

/// Takes a dotted key out.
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
