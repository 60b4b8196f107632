//! Looks up what the name of a field implies, in `names.toml`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;
use sim_core::model::trace::Stamp;
use sim_core::settings::tables::built_in;
use sim_core::util::time::{Nanos, SECOND};

use super::Part;
use crate::log::values::unit;

/// What the name of a field implies.
#[derive(Clone, Copy)]
pub struct Meaning {
    /// What the field holds.
    pub part: Part,
    /// 0 if the whole name is known. If only its last segment is, the number of segments before that.
    pub depth: usize,
    /// How reliable the name is among those of its part. 0 is the best.
    pub rank: usize,
    /// The time unit of the values.
    pub unit_ns: Option<Nanos>,
    /// For a timestamp, whether it marks the start or the end of the request.
    pub stamp: Option<Stamp>,
}

/// The names of one part of a request: an entry of `names.toml`, which describes the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PartNames {
    part: Part,
    names: Vec<String>,
    #[serde(default)]
    units: BTreeMap<String, String>,
    #[serde(default)]
    stamps: BTreeMap<String, String>,
}

/// The meaning of each name in `names.toml`. A name that several parts have belongs to the first.
static MEANINGS: LazyLock<BTreeMap<String, Meaning>> = LazyLock::new(|| {
    let mut meanings = BTreeMap::new();
    for entry in built_in::<PartNames>(include_str!("names.toml"), "part") {
        for (rank, name) in entry.names.into_iter().enumerate() {
            let meaning = Meaning {
                part: entry.part,
                depth: 0,
                rank,
                unit_ns: entry.units.get(&name).and_then(|name| unit(name)),
                stamp: entry.stamps.get(&name).and_then(|name| Stamp::named(name)),
            };
            meanings.entry(name).or_insert(meaning);
        }
    }
    meanings
});

/// Looks up the meaning of a field name. The full dotted name is tried first, then its last segment.
pub fn find_meaning(name: &str) -> Option<Meaning> {
    let look_up = |name| match normalize_name(name) {
        // Without a unit, this is usually the status or the body.
        (name, None) if name == "response" => None,
        // Azure adds the time zone to the name, as in `timestamp [UTC]`.
        (name, unit_ns) => MEANINGS
            .get(&name)
            .or_else(|| MEANINGS.get(name.strip_suffix("utc")?))
            // A field such as `server_ms` names no server.
            .filter(|meaning| unit_ns.is_none() || meaning.part != Part::Server)
            .copied(),
    };
    if let Some(meaning) = look_up(name) {
        return Some(meaning);
    }
    Some(Meaning {
        depth: name.matches('.').count(),
        ..look_up(name.rsplit('.').next()?)?
    })
}

/// Returns the words of a field name in lowercase. `responseTime_ms` has three.
pub fn split_name(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    for c in name.chars() {
        let starts_word = c.is_uppercase() && spaced.ends_with(char::is_lowercase);
        if starts_word || !c.is_alphanumeric() {
            spaced.push(' ');
        }
        if c.is_alphanumeric() {
            spaced.push(c);
        }
    }
    spaced.split_whitespace().map(str::to_lowercase).collect()
}

/// Returns the unit in which a field name ends, even if it has no other word.
pub fn find_unit_in_name(name: &str) -> Option<Nanos> {
    let (stem, suffix_ns) = normalize_name(name);
    suffix_ns.or(unit(&stem).filter(|ns| *ns <= SECOND))
}

/// Returns a field name in lowercase without punctuation, and the unit in its suffix.
/// `responseTime_ms` becomes `responsetime` in milliseconds.
pub fn normalize_name(name: &str) -> (String, Option<Nanos>) {
    let words = split_name(name);
    // Units above a second do not count, because `latency_min` is a minimum.
    if let [stem @ .., suffix] = &words[..]
        && !stem.is_empty()
        && let Some(unit_ns) = unit(suffix)
        && unit_ns <= SECOND
    {
        return (stem.concat(), Some(unit_ns));
    }

    // In one case, `DurationMs` has no word boundary left.
    let joined = words.concat();
    match joined.strip_suffix("ms") {
        Some(stem) if MEANINGS.contains_key(stem) => (stem.to_owned(), unit("ms")),
        _ => (joined, None),
    }
}
