//! Values laid over the tree of a scenario file before it is checked: those of a sweep, and overrides such as
//! `servers.0.capacity=8`.

use super::error::{ConfigError, Origin};
use super::reader::{covers, join};
use super::toml_tree::{Entry, Node, Place, Text, Value, parse_override};

/// Deepest key an override may name.
const SEGMENTS_MAX: usize = 12;

/// Another word for the key `policy`.
pub const SYSTEM: &str = "system";

/// Keys whose value may be a text, and the key of the table that it stands for.
const SHORT_FORMS: [(&str, &str); 1] = [("calls", "fleet")];

/// The key that a text at `key` is the value of, in a table in its place; `None` if it stands for none.
pub fn key_of_text(key: &str) -> Option<&'static str> {
    SHORT_FORMS
        .iter()
        .find(|(short, _)| *short == key)
        .map(|(_, long)| *long)
}

/// Makes the text at such a key the table that it stands for.
pub fn spell_out(Entry { key, node, .. }: &mut Entry) {
    if let (Value::Text(_), Some(long)) = (&node.value, key_of_text(key)) {
        let (key, key_place) = (long.to_owned(), node.place.clone());
        node.value = Value::Table(vec![Entry {
            key,
            key_place,
            node: node.clone(),
        }]);
    }
}

/// A dotted key with `policy` in place of [`SYSTEM`].
pub fn with_policy(key: &str) -> String {
    if covers(SYSTEM, key) {
        key.replacen(SYSTEM, "policy", 1)
    } else {
        key.to_owned()
    }
}

/// An override as the user wrote it; its places count in this text.
pub(crate) fn written(key: &str, value: &str) -> String {
    format!("{key}={value}")
}

/// Lays one override over the tree, or returns why that is impossible. Later ones win.
pub(crate) fn apply(root: &mut Node, number: usize, key: &str, value: &str) -> Option<ConfigError> {
    let text = Text::Override(number);
    let key_place = &Place {
        text,
        span: 0..key.len(),
    };
    let (origin, start) = (Origin::Override(written(key, value)), key.len() + 1);
    match parse_override(value, text, start) {
        Ok(node) => set(
            root,
            Overlay {
                key,
                key_place,
                value: &node,
            },
            origin,
        ),
        Err(problem) => {
            let span = Some(start..start + value.len());
            // Shells take quotes away, and make several words of `{a,b}`.
            let fix = format!(
                "write it as in a file, and all of it in single quotes: --set '{key}={{ name = \"text\" }}'"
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

/// A value of a sweep file, or of an override.
#[derive(Clone, Copy, Debug)]
pub struct Overlay<'a> {
    /// The dotted key of the scenario.
    pub key: &'a str,
    pub key_place: &'a Place,
    pub value: &'a Node,
}

/// Splits a dotted key at dots outside of double quotes; `None` if a part is empty or there are too many. Between quotes, a
/// backslash stands before a quote or another one.
pub fn segments(key: &str) -> Option<Vec<String>> {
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
        !quoted && segments.len() <= SEGMENTS_MAX && segments.iter().all(|s| !s.is_empty());
    usable.then_some(segments)
}

/// `policy = "a"` and `policy = ["a", "b"]` stand for a table of each name.
fn tables(names: &Node) -> Option<Vec<Entry>> {
    let names = match &names.value {
        Value::List(names) => &names[..],
        Value::Text(_) => std::slice::from_ref(names),
        _ => return None,
    };
    let table = |Node { place, value }: &Node| {
        let Value::Text(name) = value else {
            return None;
        };
        let node = Node {
            place: place.clone(),
            value: Value::Table(Vec::new()),
        };
        Some(Entry {
            key: name.clone(),
            key_place: place.clone(),
            node,
        })
    };
    names.iter().map(table).collect()
}

/// The value of `policy` instead of `old`. Names choose policies: what is set for these stays.
fn chosen(old: &Node, new: Node) -> Node {
    let (Value::Table(set), Some(mut tables)) = (&old.value, tables(&new)) else {
        return new;
    };
    let mut is_set = false;
    for entry in &mut tables {
        if let Some(known) = set.iter().find(|known| known.key == entry.key) {
            (is_set, entry.node) = (true, known.node.clone());
        }
    }
    if is_set {
        Node {
            value: Value::Table(tables),
            ..new
        }
    } else {
        new
    }
}

/// Puts a value at its key, or returns why that is impossible. Tables on the way are created. They replace other values: the type check that follows names
/// the override.
pub(crate) fn set(root: &mut Node, overlay: Overlay<'_>, origin: Origin) -> Option<ConfigError> {
    let Overlay {
        key,
        key_place,
        value,
    } = overlay;
    let span = Some(key_place.span.clone());
    let error = |problem: &str| ConfigError {
        origin,
        span,
        ..ConfigError::new(key, problem)
    };
    let Some(segments) = segments(&with_policy(key)) else {
        let allowed = "names and numbers joined by dots: servers.0.capacity";
        return Some(error("not a key").allowed(allowed));
    };
    let table = || Node {
        place: key_place.clone(),
        value: Value::Table(Vec::new()),
    };
    let mut target = root;
    for (depth, segment) in segments.iter().enumerate() {
        if depth == 1
            && segments[0] == "policy"
            && matches!(target.value, Value::List(_))
            && let Some(tables) = tables(target)
        {
            target.value = Value::Table(tables);
        }
        if !matches!(target.value, Value::Table(_) | Value::List(_)) {
            *target = table();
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
                        let is_number = segment.parse::<usize>().is_ok();
                        let rest = segments[depth + usize::from(is_number)..].join(".");
                        error.allowed = Some(format!("the number of an element, 0 to {last}"));
                        error.fix = Some(format!("write {}", join(&format!("{list}.0"), &rest)));
                    }
                    return Some(error);
                };
                item
            }
            Value::Table(entries) => {
                let index = entries.iter().position(|entry| entry.key == *segment);
                let index = index.unwrap_or_else(|| {
                    let key_place = key_place.clone();
                    entries.push(Entry {
                        key: segment.clone(),
                        key_place,
                        node: table(),
                    });
                    entries.len() - 1
                });
                if depth + 1 < segments.len() {
                    spell_out(&mut entries[index]);
                }
                &mut entries[index].node
            }
            _ => unreachable!("replaced by a table"),
        };
    }
    *target = if segments == ["policy"] {
        chosen(target, value.clone())
    } else {
        value.clone()
    };
    None
}
