//! Leads from the common name of a concept, such as a server's capacity, to lbsim's setting.
//!
//! `concepts.toml` declares each concept once. The errors for unknown options, faults and keys, and
//! the search of `lbsim list`, all use that declaration.

use std::sync::LazyLock;

use lbsim_runner::study::KEYS;
use serde::Deserialize;
use sim_core::config::{ConfigError, Origin};
use sim_core::settings::error::{ErrorKind, QuickFix};
use sim_core::settings::tables::built_in;

static CONCEPTS: LazyLock<Vec<Concept>> =
    LazyLock::new(|| built_in(include_str!("concepts.toml"), "concept"));

/// Something that users look for under another name than that of its setting.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Concept {
    /// The option for the setting, without dashes. Users also try its name as a top-level key.
    option: Option<String>,
    /// An input refers to the concept if it contains one of these names.
    #[serde(default)]
    names: Vec<String>,
    /// Words that give a name another meaning, such as `queue` in `--queue-capacity`.
    #[serde(default)]
    unless: Vec<String>,
    /// The scenario key of the setting, followed by related keys.
    pub keys: Vec<String>,
    /// The advice for an unknown option or key.
    pub setting: Advice,
    /// The advice for an unknown fault, if it differs from `setting`.
    pub fault: Option<Advice>,
}

/// An explanation, with the same example for a command line and for a scenario file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Advice {
    /// A clause that names the setting.
    meaning: String,
    /// The example as command-line options.
    pub options: String,
    /// The example as lines of a scenario file.
    pub lines: Vec<Line>,
}

/// A line of a scenario file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Line {
    /// The header below which the line belongs, such as `[[servers]]`. `None` for a top-level key.
    pub table: Option<String>,
    /// The text of the line.
    pub toml: String,
}

impl Concept {
    /// Returns the concept that an unknown option, fault, key or search word refers to. Case and
    /// punctuation are ignored, so `--healthcheck` equals `health_check`.
    pub fn find(input: &str) -> Option<&'static Self> {
        CONCEPTS.iter().find(|concept| {
            contains_any(input, &concept.names) && !contains_any(input, &concept.unless)
        })
    }

    /// Returns the concept that the unknown key in `error` refers to. Returns `None` for any other
    /// error, and if the parser has already found the key that the user meant.
    pub(super) fn of_unknown_key(error: &ConfigError) -> Option<&'static Self> {
        if let Some(concept) = Self::of_option_used_as_key(error) {
            return Some(concept);
        }

        let concept = Self::find(&error.key)?;
        let (table, _) = error.key.rsplit_once('.').unwrap_or_default();
        if !concept.applies_in(table) {
            return None;
        }

        let needs_advice = match (error.kind, &error.quick_fixes[..]) {
            // `health_checks` is a good replacement for `health_check`, but `discovery` only looks
            // like `recovery`.
            (ErrorKind::UnknownKey, [QuickFix::Replace(name)]) => {
                !contains_any(name, &concept.names)
            }
            (ErrorKind::UnknownKey, _) => error.fix.is_none() || error.lists_similar_keys,
            // The parser reports `--set servers.capacity=8` as an invalid index.
            _ => table == "servers",
        };
        needs_advice.then_some(concept)
    }

    /// Returns the concept of an option, such as `--rate`, if `error` is about a key with that name.
    fn of_option_used_as_key(error: &ConfigError) -> Option<&'static Self> {
        let name = match error.kind {
            ErrorKind::UnknownKey => error.key.strip_prefix("workload.").unwrap_or(&error.key),
            // `--set servers=4` is a type error, because `servers` is a list. For the same mistake in
            // a file, the parser's own advice is more useful, if it has any.
            ErrorKind::WrongType if error.origin != Origin::File || error.fix.is_none() => {
                &error.key
            }
            _ => return None,
        };
        Self::of_option(&name.replace('_', "-"))
    }

    /// Returns the concept that the option with this `name`, such as `service-time`, sets.
    pub fn of_option(name: &str) -> Option<&'static Self> {
        CONCEPTS
            .iter()
            .find(|concept| concept.option.as_deref() == Some(name))
    }

    /// Returns whether an unknown key in the dotted `table` means this concept. The table of a specific
    /// feature has its own timeouts and latencies, so the list of its keys helps more there.
    fn applies_in(&self, table: &str) -> bool {
        let segments: Vec<&str> = table.split('.').collect();
        match segments[..] {
            ["" | "servers" | "balancers"] | ["servers" | "faults", _] => true,
            ["faults", _, kind] => self.keys.contains(&format!("faults.N.{kind}")),
            _ => self.keys[0].starts_with(&format!("{table}.")),
        }
    }
}

impl Advice {
    /// Formats the advice for the name `input`, with an example in the syntax of its `origin`.
    pub(super) fn describe(&self, input: &str, origin: &Origin) -> String {
        let meaning = &self.meaning;

        // An example would mislead if it set another key than the one that the user asked for.
        if let Some(key) = find_spelled_key(input)
            && !self.options.contains(key)
        {
            return match origin {
                Origin::Option(_) => format!("write `--set {key}=VALUE`; {meaning}"),
                _ => format!("the key is `{key}`; {meaning}"),
            };
        }

        let example = match origin {
            Origin::Option(_) | Origin::Override(_) => format!("`{}`", self.options),
            Origin::File => {
                let lines: Vec<String> = self.lines.iter().map(Line::describe).collect();
                lines.join(", and ")
            }
            // A sweep file has neither options nor the tables of a scenario.
            Origin::Overlay => return meaning.clone(),
        };
        format!("{meaning}; for example, write {example}")
    }
}

impl Line {
    fn describe(&self) -> String {
        match &self.table {
            Some(table) => format!("`{}` in {table}", self.toml),
            None => format!("`{}` above the first [section]", self.toml),
        }
    }
}

/// Returns the tip for an unknown command-line `option`, if its name refers to a concept.
pub fn advise_on_option(option: &str) -> Option<String> {
    // The examples turn a feature on, which is the opposite of what `--no-gossip` asks for.
    if option.starts_with("--no-") || option.starts_with("--disable-") {
        return None;
    }

    let concept = Concept::find(option)?;
    let origin = Origin::Option(option.to_owned());
    Some(concept.setting.describe(option, &origin))
}

/// Returns the fix for an `error` about an unknown key or fault, if its name refers to a concept.
pub fn advise_on_key(error: &ConfigError) -> Option<String> {
    let concept = Concept::of_unknown_key(error)?;
    let advice = match &concept.fault {
        Some(fault) if error.key.starts_with("faults.") => fault,
        _ => &concept.setting,
    };
    Some(advice.describe(&error.key, &error.origin))
}

/// Returns the scenario key that differs from `input` only in case, in punctuation or in the plural
/// of a table's name, such as `health_checks.timeout` for `--health-check-timeout`.
pub fn find_spelled_key(input: &str) -> Option<&'static str> {
    let input = to_letters(input);
    let mut paths = KEYS.iter().map(|key| key.path);
    paths.find(|path| input == to_letters(path) || input == to_letters(&path.replace("s.", ".")))
}

/// Returns whether `text` contains one of `words`, ignoring case and punctuation.
fn contains_any(text: &str, words: &[String]) -> bool {
    let letters = to_letters(text);
    words.iter().any(|word| letters.contains(&to_letters(word)))
}

/// Returns the letters and digits of `text`, in lowercase.
pub fn to_letters(text: &str) -> String {
    text.to_lowercase()
        .replace(|c: char| !c.is_alphanumeric(), "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_finds_its_concept_and_every_key_exists() {
        for concept in CONCEPTS.iter() {
            for name in &concept.names {
                let keys = Concept::find(name).map(|found| &found.keys);
                assert_eq!(keys, Some(&concept.keys), "{name}");
            }
            for path in &concept.keys {
                assert!(KEYS.iter().any(|key| key.path == path), "{path}");
            }
        }
    }
}
