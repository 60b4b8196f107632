//! The keywords of the configuration formats: those of `directives.txt` and `keywords.toml`.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use serde::Deserialize;

/// A key that has a number in Envoy's wrapper types, but also holds the value of a header or of an
/// environment variable.
const AMBIGUOUS_KEY: &str = "value";

/// The content of `keywords.toml`. Each text is a list of words.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeywordFile {
    numeric: String,
    other: Vec<String>,
    messages: String,
}

static FILE: LazyLock<KeywordFile> =
    LazyLock::new(|| toml::from_str(include_str!("keywords.toml")).expect("valid TOML"));

#[derive(Default)]
struct Keywords {
    /// All keywords as they are listed, and also in their normal form.
    all: BTreeSet<String>,
    /// The normal forms of the keywords that are followed by a number.
    numeric: BTreeSet<String>,
}

impl Keywords {
    fn add(&mut self, word: &str) {
        self.all.extend([word.to_owned(), normalize(word)]);
    }
}

static KEYWORDS: LazyLock<Keywords> = LazyLock::new(|| {
    let mut keywords = Keywords::default();
    let lines = include_str!("directives.txt").lines();
    for line in lines.filter(|line| !line.starts_with('#')) {
        let (directive, takes_number) = match line.strip_suffix(" NUMBER") {
            Some(directive) => (directive, true),
            None => (line, false),
        };
        let mut words = directive.trim_end_matches('*').split([' ', '.', '/']);
        words.clone().for_each(|word| keywords.add(word));
        let last = words
            .next_back()
            .filter(|it| takes_number && *it != AMBIGUOUS_KEY);
        keywords.numeric.extend(last.map(normalize));
    }
    let lists = FILE.other.iter().chain([&FILE.numeric]);
    for word in lists.flat_map(|list| list.split_whitespace()) {
        keywords.add(word);
    }
    let numeric = FILE.numeric.split_whitespace();
    keywords.numeric.extend(numeric.map(normalize));
    keywords
});

/// Returns the form that `lb_policy`, `lb-policy` and `lbPolicy` have in common.
fn normalize(word: &str) -> String {
    word.replace(['_', '-'], "").to_ascii_lowercase()
}

/// Returns whether `word` is a keyword. One that starts with a capital must be spelled as listed.
pub fn contains(word: &str) -> bool {
    KEYWORDS.all.contains(word)
        || word.starts_with(|c: char| c.is_ascii_lowercase())
            && KEYWORDS.all.contains(&normalize(word))
}

/// Returns whether the keyword `word` is followed by a limit, a duration or a port.
pub fn takes_number(word: &str) -> bool {
    KEYWORDS.numeric.contains(&normalize(word))
}

/// Iterates over the words that are common in error messages.
pub fn message_words() -> impl Iterator<Item = &'static str> {
    FILE.messages.split_whitespace()
}
