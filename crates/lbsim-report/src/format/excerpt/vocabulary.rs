//! The words of the scenario format, and the values that are harmless under each of its keys.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::{LazyLock, OnceLock};

use lbsim_redact::AllowList;
use sim_core::config::CustomPolicy;
use sim_core::metrics::{METRICS, MetricId};
use sim_core::settings::prelude::Shape;

use crate::reference::{self, Key};

/// The most digits of a number with a unit under an unknown key, as in `"250000/s"`.
const MAX_QUANTITY_DIGITS: usize = 6;
/// The most digits in a text, and in a number under a misplaced or misspelled key. That is enough
/// for any 32-bit limit, and too short for the number of a payment card.
const MAX_DIGITS: usize = 10;
/// The shortest key that may have a typo. Shorter ones are too close to words such as `pin`.
const MIN_MISSPELLED_LENGTH: usize = 7;
/// The most letters of a word in a text. Random tokens have more.
const MAX_WORD_LETTERS: usize = 19;
/// The most letters of a word in capitals, or before a number, as in `zone1`. A longer word with a
/// number is a typical password.
const MAX_SHORT_WORD_LETTERS: usize = 4;
/// The units of durations, rates and factors, and their common misspellings.
const UNITS: [&str; 12] = [
    "ns", "us", "ms", "s", "sec", "m", "min", "h", "d", "x", "req", "rps",
];

/// See [`declare_keys`].
static PROGRAM_KEYS: OnceLock<Vec<Key>> = OnceLock::new();

/// Declares the keys of a table that `lbsim` skips and this program reads, so that excerpts show
/// them. Call it once, before any error is formatted.
pub fn declare_keys(keys: Vec<Key>) {
    assert!(PROGRAM_KEYS.set(keys).is_ok(), "keys are declared once");
}

/// The keys, policies, metrics and fixed values of scenario and sweep files.
#[derive(Clone)]
pub struct Vocabulary {
    /// All of these words.
    pub words: AllowList,
    /// The path of each key without list indices. A policy's parameters have the path `policy.KEY`.
    paths: BTreeSet<Vec<&'static str>>,
    /// The last parts of the keys that take numbers.
    numeric_keys: BTreeSet<&'static str>,
    /// The paths of the tables whose keys the user names, such as the server count by zone.
    maps: BTreeSet<Vec<&'static str>>,
}

/// Returns whether `shape` or one of its alternatives or elements satisfies `matches`.
fn has_shape(shape: Shape, matches: fn(Shape) -> bool) -> bool {
    match shape {
        Shape::Either(a, b) => has_shape(*a, matches) || has_shape(*b, matches),
        Shape::List(element) => has_shape(*element, matches),
        _ => matches(shape),
    }
}

impl Vocabulary {
    /// Returns the vocabulary of a program that has the policies `custom` besides the built-in ones.
    pub fn with(custom: &[CustomPolicy]) -> Cow<'static, Self> {
        static BUILT_IN: LazyLock<Vocabulary> = LazyLock::new(|| Vocabulary::new(&[]));
        if custom.is_empty() {
            Cow::Borrowed(&BUILT_IN)
        } else {
            Cow::Owned(Self::new(custom))
        }
    }

    fn new(custom: &[CustomPolicy]) -> Self {
        let mut vocabulary = Self {
            words: AllowList::default(),
            paths: ["of", "version"].map(|key| vec!["policy", key]).into(),
            numeric_keys: BTreeSet::new(),
            maps: BTreeSet::new(),
        };
        vocabulary.words.allow("of version plain preset nan inf");
        for key in [reference::scenario_keys(custom), reference::sweep_keys()]
            .into_iter()
            .flatten()
        {
            vocabulary.add(&[], &key);
        }
        for key in PROGRAM_KEYS.get().into_iter().flatten() {
            vocabulary.add(&[], key);
        }
        for policy in reference::policies(custom) {
            vocabulary.words.allow(policy.name);
            for key in &policy.parameters {
                vocabulary.add(&["policy"], key);
            }
        }
        for metric in METRICS {
            vocabulary.words.allow_with_number(metric.name);
        }
        vocabulary
    }

    /// Formats `text` with only the words of the scenario format.
    pub fn redact(&self, text: &str) -> String {
        self.words.redact(&text.into()).to_string()
    }

    fn add(&mut self, prefix: &[&'static str], key: &Key) {
        let mut path = prefix.to_vec();
        path.extend(key.path.split('.').filter(|part| *part != "N"));
        self.words.allow(&path.join(" "));
        if let Shape::Choice(words) | Shape::Words(words) | Shape::List(&Shape::Words(words)) =
            key.shape
        {
            self.words.allow(&words.join(" "));
        }
        let is_number = |shape| matches!(shape, Shape::Integer { .. } | Shape::Number { .. });
        if let Some(last) = path.last()
            && (has_shape(key.shape, is_number) || key.unit.is_some())
        {
            self.numeric_keys.insert(last);
            self.words.allow_with_number(last);
        }
        if has_shape(key.shape, |shape| matches!(shape, Shape::Map(_))) {
            self.maps.insert(path.clone());
        }
        self.paths.insert(path);
    }

    /// Returns whether a scenario or a sweep has a key with this path.
    fn is_declared(&self, mut path: &[&str]) -> bool {
        loop {
            path = match path {
                _ if self.paths.contains(path) => return true,
                ["expect" | "slo" | "target", .., last] => {
                    return MetricId::from_name(last).is_some();
                }
                ["policy", _, key] if self.paths.contains(&["policy", *key][..]) => return true,
                // These tables contain the keys of a scenario.
                [
                    "axes" | "zip" | "set" | "include" | "exclude" | "baseline",
                    rest @ ..,
                ]
                | ["policy" | "dependency", _, rest @ ..]
                | ["drill", "tests", rest @ ..] => rest,
                _ => return false,
            }
        }
    }

    /// Returns whether `path` ends in a key that takes a number, even if it is misplaced or
    /// misspelled.
    fn takes_number(&self, path: &[&str]) -> bool {
        let [parent @ .., last] = path else {
            return false;
        };
        // `session` is one letter away from `sessions`, but it is another word.
        let is_misspelled = |key: &&str| {
            key.len() >= MIN_MISSPELLED_LENGTH
                && key.strip_suffix('s') != Some(*last)
                && strsim::osa_distance(key, last) == 1
        };
        self.numeric_keys.contains(last)
            || self.maps.contains(parent)
            || self.numeric_keys.iter().any(is_misspelled)
    }

    /// Returns whether `value`, without its quotes, may be printed from a scenario or a sweep in
    /// which it has this `path`.
    pub fn is_harmless(&self, path: &[&str], value: &str) -> bool {
        let digits = value.matches(|c: char| c.is_ascii_digit()).count();
        if self.is_declared(path) {
            return is_quantity(value) || digits <= MAX_DIGITS && is_plain_text(value);
        }
        is_quantity_with_unit(value)
            || is_quantity(value) && digits <= MAX_DIGITS && self.takes_number(path)
    }
}

/// Returns whether `text` is a number, a range or a bound, with or without a unit.
fn is_quantity(text: &str) -> bool {
    let mut units = text.split(|c: char| c.is_ascii_digit() || " ._%/<>=+-".contains(c));
    text.contains(|c: char| c.is_ascii_digit())
        && units.all(|unit| unit.is_empty() || unit == "e" || UNITS.contains(&unit))
}

/// Returns whether `text` is a short duration, rate, percentage or bound. No secret has that form.
pub fn is_quantity_with_unit(text: &str) -> bool {
    let digits = text.matches(|c: char| c.is_ascii_digit()).count();
    let has_unit =
        text.starts_with(['<', '>']) || text.ends_with(|c: char| c == '%' || c.is_alphabetic());
    is_quantity(text) && has_unit && digits <= MAX_QUANTITY_DIGITS
}

/// Returns whether `text` consists of ordinary words and numbers, as a name, a path or a formula
/// does. A URL, a token and most passwords do not.
fn is_plain_text(text: &str) -> bool {
    let is_plain_word = |word: &str| {
        let letters = word.trim_matches(|c: char| c.is_ascii_digit());
        let length = letters.chars().count();
        let is_ordinary = length <= MAX_WORD_LETTERS
            && word.ends_with(letters)
            && !letters.chars().skip(1).any(char::is_uppercase);
        letters.chars().all(char::is_alphabetic)
            && (is_ordinary || length <= MAX_SHORT_WORD_LETTERS)
    };
    !text.contains("://")
        && !text.contains(|c: char| c == '@' || c.is_control())
        && text
            .split(|c: char| !c.is_alphanumeric())
            .all(is_plain_word)
}
