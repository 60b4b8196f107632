//! Lays out imported settings as a scenario file that is easy to read and to edit.

use std::fmt::Write as _;

use sim_core::settings::toml_tree::format_key;
use toml::{Table, Value};

/// The keys that come before all others in their table, in this order.
const FIRST_KEYS: [&str; 7] = [
    "name", "duration", "warmup", "servers", "count", "key", "value",
];
/// The path of the assumptions. Each of its keys comes last in its table.
const ASSUMPTIONS: [&str; 2] = ["drill", "assumptions"];
/// The column, counted from 0, at which trailing comments start.
const COMMENT_COLUMN: usize = 48;
/// Trailing comments, by the name of the section and the start of the key.
const COMMENTS: [(&str, &str, &str); 9] = [
    ("", "duration", "simulated time"),
    ("nodes", "count", "number of load balancers"),
    (
        "servers",
        "concurrency",
        "requests that one server processes concurrently",
    ),
    (
        "servers",
        "cpu_time",
        "the part of the service time that needs a core",
    ),
    (
        "servers",
        "backlog",
        "further requests that may queue on one server",
    ),
    (
        "servers",
        "service_time",
        "processing time per request, without queueing",
    ),
    (
        "workload",
        "idempotent",
        "fraction of requests that are safe to repeat",
    ),
    ("workload", "arrivals.poisson.rate", "total of all clients"),
    (
        "workload",
        "arrivals.trace.file",
        "the logged requests, which are replayed",
    ),
];

/// Formats `settings` as TOML: one section per top-level table, with dotted keys within it.
pub fn format(settings: &Table) -> String {
    let mut text = String::new();
    write_section(&mut text, &[], None, settings);
    text
}

/// Writes the table at `path` and the sections below it. `item_header` is the header if the table
/// is an item of an array.
fn write_section(text: &mut String, path: &[&str], item_header: Option<String>, table: &Table) {
    let mut entries = Vec::from_iter(table);
    entries.sort_by_key(|(key, _)| {
        let position = FIRST_KEYS.iter().position(|first| first == key);
        (
            ASSUMPTIONS.contains(&key.as_str()),
            position.unwrap_or(FIRST_KEYS.len()),
        )
    });
    let (sections, values): (Vec<_>, Vec<_>) = entries
        .into_iter()
        .partition(|(_, value)| is_section(path, value));
    let needs_header = !path.is_empty() && (!values.is_empty() || sections.is_empty());
    if let Some(header) = item_header.or_else(|| needs_header.then(|| format!("[{}]", join(path))))
    {
        let _ = writeln!(text, "\n{header}");
    }
    for (key, value) in values {
        write_value(text, path.last().unwrap_or(&""), &format_key(key), value);
    }
    for (key, value) in sections {
        let path = [path, &[key.as_str()]].concat();
        if path == ASSUMPTIONS {
            text.push_str(
                "\n# Values that lbsim had to assume. An entry stops applying when you change its key above.",
            );
        }
        if let Value::Table(inner) = value {
            write_section(text, &path, None, inner);
        }
        for item in value
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_table)
        {
            write_section(text, &path, Some(format!("[[{}]]", join(&path))), item);
        }
    }
}

/// Returns whether a value in the table at `path` gets a header of its own.
fn is_section(path: &[&str], value: &Value) -> bool {
    match value {
        Value::Table(_) => matches!(path, [] | ["policy" | "dependency"] | ["dependency", _]),
        Value::Array(items) => !items.is_empty() && items.iter().all(Value::is_table),
        _ => false,
    }
}

fn join(path: &[&str]) -> String {
    let keys: Vec<_> = path.iter().map(|key| format_key(key)).collect();
    keys.join(".")
}

/// Writes one line for `value`, or one for each value within it if it is a table.
fn write_value(text: &mut String, section: &str, key: &str, value: &Value) {
    if let Some(table) = value.as_table().filter(|table| !table.is_empty()) {
        for (inner, value) in table {
            write_value(
                text,
                section,
                &format!("{key}.{}", format_key(inner)),
                value,
            );
        }
        return;
    }
    let line = format!("{key} = {value}");
    let is_about =
        |(name, start, _): &&(&str, &str, &str)| *name == section && key.starts_with(start);
    // A comment is not repeated on the next line.
    let is_new = |comment: &&str| !text.trim_end().ends_with(comment);
    let comment = COMMENTS
        .iter()
        .find(is_about)
        .map(|entry| entry.2)
        .filter(is_new);
    let _ = match comment {
        Some(comment) => writeln!(text, "{line:<0$} # {comment}", COMMENT_COLUMN - 1),
        None => writeln!(text, "{line}"),
    };
}
