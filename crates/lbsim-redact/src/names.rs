//! Prints the names of directives and keys that lbsim does not know.
//!
//! The user needs such a name to see what is not simulated. It is printed only if a parser has read
//! it in the position of a name. The key of a YAML or TOML table must also have the shape of a name.
//! That is not enough for the first word of a statement, because a misplaced line break or semicolon
//! puts a value there. Such a word must be a name that a proxy has, or a misspelling of one.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use super::{AllowList, HIDDEN, UserText, keywords};

/// The names of the statements of HAProxy, NGINX and Caddy.
static STATEMENTS: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
    let lines = include_str!("statements.txt").lines();
    let lines = lines.filter(|line| !line.starts_with('#'));
    lines.flat_map(str::split_whitespace).collect()
});

/// A misspelled name may have one wrong letter for this many letters. Short words get none, because
/// too many other words are that close to them.
const LETTERS_PER_TYPO: usize = 7;
/// Words that a parser puts before a directive to say which block it is in.
const BLOCK_PREFIXES: [&str; 2] = ["global", "transport"];
/// HAProxy keywords whose second word is a part of the name, as in `option httplog`.
const GROUPS: [&str; 5] = [
    "option",
    "timeout",
    "http-request",
    "tcp-request",
    "rate-limit",
];
/// The characters between the parts of a key, a path or a reference such as `auth@file`.
const KEY_SEPARATORS: [char; 3] = ['.', '/', '@'];
/// The longest word in a name. `requiredDuringSchedulingIgnoredDuringExecution` is longer, but a
/// limit below 32 excludes most random tokens.
const MAX_WORD_LENGTH: usize = 31;
/// The most capitals in a row, as in `rewriteAppHTTPProbers`.
const MAX_CAPITALS: usize = 5;
/// The most digits in a word, as in `http_503`.
const MAX_DIGITS: usize = 3;

/// Returns whether `text` consists of words in snake case, kebab case or camel case, each with at
/// most one short number.
pub fn is_name(text: &str) -> bool {
    let is_word = |word: &str| {
        let mut numbers = word.split(char::is_alphabetic).filter(|it| !it.is_empty());
        let mut capitals = word.split(|c: char| !c.is_uppercase());
        word.len() <= MAX_WORD_LENGTH
            && word.chars().all(char::is_alphanumeric)
            && numbers.next().is_none_or(|it| it.len() <= MAX_DIGITS)
            && numbers.next().is_none()
            && capitals.all(|run| run.len() <= MAX_CAPITALS)
    };
    text.split(['_', '-']).all(is_word)
}

/// Formats a key such as `example.com/some.key`, and hides the parts that are not names.
pub(super) fn key_name(key: &str) -> String {
    let parts = key.split_inclusive(KEY_SEPARATORS).flat_map(|part| {
        let (name, separator) = part.split_at(part.trim_end_matches(KEY_SEPARATORS).len());
        let is_shown = keywords::contains(name) || is_name(name);
        [if is_shown { name } else { HIDDEN }, separator]
    });
    parts.collect()
}

/// Returns whether `word` is the name of a statement of a proxy, or a misspelling of one.
fn is_statement_name(word: &str) -> bool {
    let is_misspelling = |name: &&str| {
        let max_typos = word.len().min(name.len()) / LETTERS_PER_TYPO;
        word.len().abs_diff(name.len()) <= max_typos
            && strsim::osa_distance(word, name) <= max_typos
    };
    // A name with a digit or a capital added is a typical password.
    let is_plain = |c: char| c.is_ascii_lowercase() || "_-.".contains(c);
    keywords::contains(word)
        || STATEMENTS.contains(word)
        || word.chars().all(is_plain) && STATEMENTS.iter().any(is_misspelling)
}

/// Formats the first `word_count` words of `text`, a statement of HAProxy, NGINX or Caddy.
pub(super) fn statement_name(text: &str, word_count: usize) -> String {
    let (name, rest) = text.split_once(' ').unwrap_or((text, ""));
    if !is_statement_name(name) {
        HIDDEN.to_owned()
    } else if word_count <= 1 || rest.trim().is_empty() {
        name.to_owned()
    } else if BLOCK_PREFIXES.contains(&name) || GROUPS.contains(&name) {
        let rest = rest.split('(').next().unwrap_or_default();
        format!("{name} {}", statement_name(rest, word_count - 1))
    } else {
        directive_name(text, word_count)
    }
}

/// Formats the first `word_count` words of the directive `text`, which starts with a key.
pub(super) fn directive_name(text: &str, word_count: usize) -> String {
    match text.split_once(' ') {
        // A word that is alone on its line may be the rest of a wrapped value.
        None if !text.contains('.') => UserText::from(text).redacted().to_string(),
        None => key_name(text),
        Some((name, rest)) if word_count <= 1 || rest.trim().is_empty() => key_name(name),
        Some(_) => {
            let words: Vec<&str> = text.split(' ').take(word_count).collect();
            directive(words.join(" ").trim_end())
        }
    }
}

/// Formats the directive `text`: its name, and those arguments that are allowed.
pub(super) fn directive(text: &str) -> String {
    let mut allowed = AllowList::default();
    allowed.allow(&key_name(text.split(' ').next().unwrap_or_default()));
    allowed.redact(&text.into()).to_string()
}
