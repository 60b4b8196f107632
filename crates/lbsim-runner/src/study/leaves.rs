//! Reads the values of a scenario file by their dotted paths, before the file is resolved.

use sim_core::settings::toml_tree::format_key;
use sim_core::settings::{Value, join, split_key};

/// Returns the value at a dotted path, whose segments may be quoted. If the path omits the index of
/// a list, the first element of the list is used.
pub(crate) fn find<'v>(root: &'v Value, path: &str) -> Option<&'v Value> {
    let mut value = root;
    for segment in split_key(path)? {
        value = match value.child(&segment) {
            Some(child) => child,
            None => value.items().first()?.get(&segment)?,
        };
    }
    Some(value)
}

/// Flattens `value`, whose dotted path is `path`, into pairs of a dotted path and a value. Tables
/// and lists of tables are split up, and other lists stay whole.
pub(crate) fn list_leaves<'v>(path: &str, value: &'v Value) -> Vec<(String, &'v Value)> {
    let mut leaves = Vec::new();
    for entry in value.entries() {
        leaves.extend(list_leaves(
            &join(path, &format_key(&entry.key)),
            &entry.node,
        ));
    }
    if value
        .items()
        .iter()
        .any(|item| matches!(item.value, Value::Table(_)))
    {
        for (index, item) in value.items().iter().enumerate() {
            leaves.extend(list_leaves(&format!("{path}.{index}"), item));
        }
    }
    if leaves.is_empty() {
        leaves.push((path.to_owned(), value));
    }
    leaves
}

/// Returns the label of a value, which results show and which `include`, `exclude` and `baseline`
/// rules compare. A string is shown without quotes.
pub(crate) fn canonical_text(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        _ => format!("{value:#}"),
    }
}
