//! Takes cells from a line of JSON. A nested field has a dotted name, such as `req.latency`, and lists are ignored.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::{Cells, Place, Selection};
use crate::log::bad_line::BadLine;

/// Deeper fields are ignored. Each level parses its text again, so this bounds the work per line.
const MAX_DEPTH: usize = 8;

/// Splits a line into a prefix, such as the name of a container, and the object that fills the rest of the line.
/// Returns `None` if there is no such object. After a quote, an object is part of a text line.
pub fn split_prefix(line: &str) -> Option<(&str, &str)> {
    let (prefix, object) = line.trim().split_at(line.trim().find(['{', '"'])?);
    (object.starts_with('{') && object.ends_with('}')).then_some((prefix, object))
}

/// Returns the letters before the object of `line`, which name the program that wrote the line. Digits
/// and the generated parts of a pod's name do not count, because they only tell replicas and times apart.
pub fn prefix_letters(line: &str) -> impl Iterator<Item = char> {
    let (prefix, _) = split_prefix(line).unwrap_or_default();
    prefix
        .split(|c: char| !c.is_alphanumeric())
        .filter(|word| !is_generated_by_kubernetes(word))
        .flat_map(str::chars)
        .filter(|c| c.is_alphabetic())
}

/// Returns whether `word` could be the hash or the random suffix in the name of a pod. Those have at least five
/// characters. Source: `alphanums` in Kubernetes' `apimachinery/pkg/util/rand/rand.go`.
fn is_generated_by_kubernetes(word: &str) -> bool {
    const ALPHABET: &str = "bcdfghjklmnpqrstvwxz2456789";
    const MIN_LENGTH: usize = 5;

    word.len() >= MIN_LENGTH && word.chars().all(|c| ALPHABET.contains(c))
}

/// Returns all cells of `line`, or none if it is no valid object.
pub fn list_cells(line: &str, has_prefix: bool) -> Vec<(Place, String)> {
    fn flatten(object: &str, path: &str, depth: usize, cells: &mut Vec<(Place, String)>) -> bool {
        visit_members(object, |key, value| {
            let name = format!("{path}{key}");
            if let Some(text) = read_scalar(value) {
                cells.push((Place::Key(name), text.into_owned()));
            } else if depth < MAX_DEPTH {
                flatten(value, &(name + "."), depth + 1, cells);
            }
        })
    }

    let mut cells = Vec::new();
    if !flatten(find_object(line, has_prefix), "", 1, &mut cells) {
        cells.clear();
    }
    cells
}

/// Fills `cells` with the `selection` from `line`. If a key is repeated, its last value counts. Calls `visit` with each
/// outermost member.
pub fn select<'a>(
    line: &'a str,
    has_prefix: bool,
    selection: &Selection,
    cells: &mut Cells<'a>,
    mut visit: impl FnMut(&str, &str),
) -> Result<(), BadLine> {
    let is_valid = visit_members(find_object(line, has_prefix), |key, value| {
        visit(key, value);
        select_member("", (key, value), selection, cells);
    });
    is_valid.then_some(()).ok_or(BadLine::NotJson)
}

/// Selects cells from a member of the object whose fields have names that start with `path`.
#[inline]
fn select_member<'a>(
    path: &str,
    (key, value): (&str, &'a str),
    selection: &Selection,
    cells: &mut Cells<'a>,
) {
    let end = path.len() + key.len();
    let mut inner_path = None;
    for (slot, place) in selection {
        let Place::Key(name) = place else { continue };
        // The first two tests rule out most names without comparing any text.
        let is_prefix = matches!(name.as_bytes().get(end), None | Some(b'.'))
            && name.as_bytes().get(path.len()) == key.as_bytes().first()
            && name.get(path.len()..end) == Some(key)
            && (path.is_empty() || name.starts_with(path));
        if !is_prefix {
            continue;
        }
        match name.get(..=end) {
            Some(deeper) => inner_path = Some(deeper),
            None => cells[*slot] = read_scalar(value),
        }
    }
    if let Some(inner_path) = inner_path {
        visit_members(value, |key, value| {
            select_member(inner_path, (key, value), selection, cells);
        });
    }
}

fn find_object(line: &str, has_prefix: bool) -> &str {
    if has_prefix {
        split_prefix(line).unwrap_or_default().1
    } else {
        line
    }
}

/// Returns the text of a valid JSON `value`, or `None` for an object or a list. A number keeps all its digits.
fn read_scalar(value: &str) -> Option<Cow<'_, str>> {
    match value.as_bytes() {
        [b'{' | b'[', ..] => None,
        [b'"', inside @ .., _] if inside.iter().all(|byte| *byte != b'\\') => {
            Some(value[1..=inside.len()].into())
        }
        [b'"', ..] => serde_json::from_str::<String>(value).ok().map(Cow::Owned),
        b"null" => Some("".into()),
        _ => Some(value.into()),
    }
}

/// Calls `visit` with the key and the unparsed value of each member of `object`. Returns whether it is a valid object.
fn visit_members<'a>(object: &'a str, visit: impl FnMut(&str, &'a str)) -> bool {
    /// A key, which is copied only if it has escapes.
    #[derive(Deserialize)]
    struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

    struct Members<F>(F);

    impl<'a, F: FnMut(&str, &'a str)> Visitor<'a> for Members<F> {
        type Value = ();

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<M: MapAccess<'a>>(mut self, mut map: M) -> Result<(), M::Error> {
            while let Some((key, value)) = map.next_entry::<Key<'a>, &'a RawValue>()? {
                self.0(&key.0, value.get());
            }
            Ok(())
        }
    }

    let mut parser = serde_json::Deserializer::from_str(object);
    parser.deserialize_map(Members(visit)).is_ok() && parser.end().is_ok()
}
