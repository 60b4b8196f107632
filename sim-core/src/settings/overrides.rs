//! Applies sweep values and command-line overrides, such as `servers.0.concurrency=8`, to a parsed
//! scenario file before it is read.

use super::error::{ConfigError, Origin};
use super::reader::join;
use super::toml_tree::{Entry, Location, SourceLayer, TomlNode, Value, parse_override};

/// Maximum number of segments in an override's key.
const MAX_SEGMENTS: usize = 12;

/// Pairs of an outer and an inner key for which `outer = "x"` is short for `outer.inner = "x"`.
const SHORT_FORMS: [(&str, &str); 1] = [("calls", "to")];

/// Returns the inner key that a string at `key` is shorthand for, if `key` has a shorthand.
pub fn shorthand_key(key: &str) -> Option<&'static str> {
    SHORT_FORMS
        .iter()
        .find(|(short, _)| *short == key)
        .map(|(_, long)| *long)
}

/// Returns whether `segments[depth]` is an index into a key that holds one entry or a list of
/// entries, such as the `1` in `calls.1.limit`. The key reference lists paths without that index.
pub fn is_entry_index(segments: &[impl AsRef<str>], depth: usize) -> bool {
    depth > 0
        && shorthand_key(segments[depth - 1].as_ref()).is_some()
        && segments[depth].as_ref().parse::<usize>().is_ok()
}

/// Splits a dotted path, and leaves out the segments for which [`is_entry_index`] is true.
pub fn split_without_entry_index(path: &str) -> Vec<&str> {
    let segments: Vec<&str> = path.split('.').collect();
    let kept = (0..segments.len()).filter(|&depth| !is_entry_index(&segments, depth));
    kept.map(|depth| segments[depth]).collect()
}

/// Expands a shorthand such as `calls = "db"` to the table `calls = { to = "db" }`, also in each
/// element of a list. A list of one element becomes that element.
pub(crate) fn expand_shorthand(Entry { key, node, .. }: &mut Entry) {
    let Some(long) = shorthand_key(key) else {
        return;
    };
    let expand = |node: &mut TomlNode| {
        if let Value::Text(_) = node.value {
            node.value = Value::Table(vec![Entry {
                key: long.to_owned(),
                key_location: node.location.clone(),
                node: node.clone(),
            }]);
        }
    };
    let Value::List(elements) = &mut node.value else {
        return expand(node);
    };
    elements.iter_mut().for_each(expand);
    if let [only] = &elements[..]
        && matches!(only.value, Value::Table(_))
    {
        *node = only.clone();
    }
}

/// Formats an override as `key=value`. Spans in its errors are relative to this text.
pub(crate) fn format_override(key: &str, value: &str) -> String {
    format!("{key}={value}")
}

/// Applies pairs of a dotted key and a value in TOML syntax to the tree, in order. Returns an error
/// for each pair that cannot be applied.
pub fn apply_overrides(root: &mut TomlNode, overrides: &[(String, String)]) -> Vec<ConfigError> {
    let numbered = overrides.iter().enumerate();
    let errors = numbered.filter_map(|(index, (key, value))| apply(root, index, key, value));
    errors.collect()
}

fn apply(root: &mut TomlNode, index: usize, key: &str, value: &str) -> Option<ConfigError> {
    let layer = SourceLayer::Override(index);
    let key_location = &Location {
        layer,
        span: 0..key.len(),
    };
    let (origin, start) = (Origin::Override(format_override(key, value)), key.len() + 1);
    match parse_override(value, layer, start) {
        Ok(node) => set(
            root,
            Overlay {
                key,
                key_location,
                value: &node,
            },
            origin,
        ),
        Err(problem) => {
            let span = Some(start..start + value.len());
            // Shells strip quotes and expand `{a,b}` into several words.
            let fix = format!(
                "use TOML syntax and quote the whole argument: --set \
                 '{key}={{ name = \"text\" }}'"
            );
            Some(
                ConfigError {
                    origin,
                    span,
                    ..ConfigError::new(key, problem)
                }
                .fix(fix),
            )
        }
    }
}

/// A value from a sweep file or an override, and the scenario key that it sets.
#[derive(Clone, Copy, Debug)]
pub struct Overlay<'a> {
    /// Dotted path of the scenario key.
    pub key: &'a str,
    /// Where the key is written.
    pub key_location: &'a Location,
    /// The new value.
    pub value: &'a TomlNode,
}

/// Splits a dotted key at the dots outside double quotes. Inside quotes, a backslash escapes the
/// next character.
///
/// Returns `None` if a quote is unclosed, a segment is empty or there are too many segments.
pub fn split_key(key: &str) -> Option<Vec<String>> {
    let mut segments = vec![String::new()];
    let mut quoted = false;
    let mut rest = key.trim().chars();
    while let Some(c) = rest.next() {
        match c {
            '\\' if quoted => segments.last_mut()?.push(rest.next()?),
            '"' => quoted = !quoted,
            '.' if !quoted => segments.push(String::new()),
            c => segments.last_mut()?.push(c),
        }
    }
    let usable =
        !quoted && segments.len() <= MAX_SEGMENTS && segments.iter().all(|s| !s.is_empty());
    usable.then_some(segments)
}

/// Expands `policy = "a"` or `policy = ["a", "b"]` to one empty table per name.
fn policy_tables(names: &TomlNode) -> Option<Vec<Entry>> {
    let names = match &names.value {
        Value::List(names) => &names[..],
        Value::Text(_) => std::slice::from_ref(names),
        _ => return None,
    };
    let table = |TomlNode { location, value }: &TomlNode| {
        let Value::Text(name) = value else {
            return None;
        };
        let node = TomlNode {
            location: location.clone(),
            value: Value::Table(Vec::new()),
        };
        Some(Entry {
            key: name.clone(),
            key_location: location.clone(),
            node,
        })
    };
    names.iter().map(table).collect()
}

/// Returns the value of `policy` after `new` overrides `old`. If `new` lists policy names, the
/// parameters that `old` sets for those policies are kept.
fn override_policies(old: &TomlNode, new: TomlNode) -> TomlNode {
    let (Value::Table(existing), Some(mut tables)) = (&old.value, policy_tables(&new)) else {
        return new;
    };
    let mut keeps_parameters = false;
    for entry in &mut tables {
        if let Some(old_entry) = existing.iter().find(|old_entry| old_entry.key == entry.key) {
            (keeps_parameters, entry.node) = (true, old_entry.node.clone());
        }
    }
    if keeps_parameters {
        TomlNode {
            value: Value::Table(tables),
            ..new
        }
    } else {
        new
    }
}

/// Stores the overlay's value at its key. Returns an error if the key is malformed or a list index
/// is out of range.
///
/// Missing parent tables are created. A scalar in the way is replaced by a table, and the type
/// error that results later points at the override.
pub fn set(root: &mut TomlNode, overlay: Overlay<'_>, origin: Origin) -> Option<ConfigError> {
    let Overlay {
        key,
        key_location,
        value,
    } = overlay;
    let span = Some(key_location.span.clone());
    let error = |problem: &str| ConfigError {
        origin,
        span,
        ..ConfigError::new(key, problem)
    };
    let Some(segments) = split_key(key) else {
        let allowed = "names and indexes joined by dots, such as servers.0.concurrency";
        return Some(error("is not a valid key").allowed(allowed));
    };
    let table = || TomlNode {
        location: key_location.clone(),
        value: Value::Table(Vec::new()),
    };
    let mut target = root;
    for (depth, segment) in segments.iter().enumerate() {
        if depth == 1
            && segments[0] == "policy"
            && matches!(target.value, Value::List(_))
            && let Some(tables) = policy_tables(target)
        {
            target.value = Value::Table(tables);
        }
        if !matches!(target.value, Value::Table(_) | Value::List(_)) {
            *target = table();
        }
        // A single entry is not stored in a list, but it has the index 0.
        if is_entry_index(&segments, depth) && matches!(target.value, Value::Table(_)) {
            if segment == "0" {
                continue;
            }
            target.value = Value::List(vec![target.clone()]);
        }
        target = match &mut target.value {
            Value::List(items) => {
                let last = items.len().checked_sub(1);
                let item = segment
                    .parse()
                    .ok()
                    .and_then(|index: usize| items.get_mut(index));
                let Some(item) = item else {
                    let list = segments[..depth].join(".");
                    let mut error = error(&format!("`{list}` has no element `{segment}`"));
                    if let Some(last) = last {
                        let is_index = segment == "*" || segment.parse::<usize>().is_ok();
                        let rest = segments[depth + usize::from(is_index)..].join(".");
                        error.allowed = Some(format!("an index from 0 to {last}"));
                        error.fix = Some(format!("write {}", join(&format!("{list}.0"), &rest)));
                    }
                    return Some(error);
                };
                item
            }
            Value::Table(entries) => {
                let index = entries.iter().position(|entry| entry.key == *segment);
                let index = index.unwrap_or_else(|| {
                    let key_location = key_location.clone();
                    entries.push(Entry {
                        key: segment.clone(),
                        key_location,
                        node: table(),
                    });
                    entries.len() - 1
                });
                if depth + 1 < segments.len() {
                    expand_shorthand(&mut entries[index]);
                }
                &mut entries[index].node
            }
            _ => unreachable!("replaced by a table"),
        };
    }
    *target = if segments == ["policy"] {
        override_policies(target, value.clone())
    } else {
        value.clone()
    };
    None
}
