//! The formatter that prints the harmless words of a text and hides all others.
//!
//! It works on words and punctuation, so it needs no parser. That is why it also works for a
//! fragment of a line, for a malformed file, and for a file of an unknown format.

use std::collections::BTreeSet;
use std::fmt;

use super::{HIDDEN, UserText, keywords};

/// The characters between words. They are printed, because they show the structure of a line.
const PUNCTUATION: &str = " \t\r\n\"'`{}[](),;:=#";
/// Hidden words with only these characters between them become one [`HIDDEN`].
const MERGED_PUNCTUATION: &str = " \t,:=";
/// The most digits of a number that is printed after any keyword. It is enough for a count, a
/// percentage or a status code, and too short for a PIN.
const MAX_SHORT_NUMBER_DIGITS: usize = 3;
/// The most digits of a number that is printed after a keyword of a proxy. It is enough for any
/// 32-bit limit, and too short for the number of a payment card.
const MAX_LONG_NUMBER_DIGITS: usize = 10;
/// Parts of the keywords whose arguments are free text, such as the name and the value of a header.
const FREE_TEXT_PARTS: [&str; 3] = ["header", "_param", "set-var"];
/// The other keywords whose arguments are free text.
const FREE_TEXT_KEYWORDS: [&str; 9] = [
    "hdr",
    "env",
    "environment",
    "setenv",
    "presetenv",
    "set",
    "vars",
    "return",
    "respond",
];
/// The units of durations and sizes.
const UNITS: [&str; 12] = [
    "ns", "us", "ms", "s", "m", "h", "d", "k", "K", "M", "Mi", "Gi",
];

/// The words that may be printed. By default, these are the keywords of the supported formats and
/// the numbers that follow them.
#[derive(Clone, Debug, Default)]
pub struct AllowList {
    /// Further words, in their exact spelling.
    words: BTreeSet<String>,
    /// Further keys whose numbers are printed, however long they are.
    numeric_keys: BTreeSet<String>,
}

/// A [`UserText`] in which everything that could be secret is replaced with [`HIDDEN`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redacted {
    text: String,
    is_complete: bool,
}

impl Redacted {
    /// Returns whether nothing is hidden.
    pub const fn is_complete(&self) -> bool {
        self.is_complete
    }
}

impl fmt::Display for Redacted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

fn is_punctuation(c: char) -> bool {
    PUNCTUATION.contains(c)
}

/// Splits `text` into words, each with the punctuation before it. The last word may be empty.
fn split(mut text: &str) -> impl Iterator<Item = (&str, &str)> {
    std::iter::from_fn(move || {
        let (gap, rest) = text.split_at(text.find(|c| !is_punctuation(c)).unwrap_or(text.len()));
        let (word, rest) = rest.split_at(rest.find(is_punctuation).unwrap_or(rest.len()));
        text = rest;
        (!gap.is_empty() || !word.is_empty()).then_some((gap, word))
    })
}

/// If `word` is a number, a range, a percentage, a duration or a size, counts its digits.
fn count_digits(word: &str) -> Option<usize> {
    let mut units = word.split(|c: char| c.is_ascii_digit() || ".-%_".contains(c));
    let is_number = word
        .trim_start_matches('-')
        .starts_with(|c: char| c.is_ascii_digit())
        && units.all(|unit| unit.is_empty() || UNITS.contains(&unit));
    is_number.then(|| word.matches(|c: char| c.is_ascii_digit()).count())
}

fn is_short_number(word: &str) -> bool {
    count_digits(word).is_some_and(|digits| digits <= MAX_SHORT_NUMBER_DIGITS)
}

/// Where a word is within its line. A keyword in a comment or in a value is only a coincidence, so
/// it does not make the number after it harmless.
#[derive(Default)]
struct Position {
    is_in_comment: bool,
    is_in_quotes: bool,
    /// Whether an earlier keyword of the statement takes free text.
    is_in_free_text: bool,
}

impl Position {
    /// Moves past the punctuation `gap` to `word`.
    fn advance(&mut self, gap: &str, word: &str) {
        for c in gap.chars() {
            match c {
                '\n' => *self = Self::default(),
                '"' | '\'' | '`' => self.is_in_quotes = !self.is_in_quotes,
                _ if self.is_in_quotes => {}
                '#' => self.is_in_comment = true,
                ';' | '}' | ']' => self.is_in_free_text = false,
                _ => {}
            }
        }
        let starts_comment = word.starts_with("//") || word.starts_with("/*");
        self.is_in_comment |= starts_comment && !self.is_in_quotes && !gap.ends_with(':');
        let lowercase = word.to_ascii_lowercase();
        self.is_in_free_text |= FREE_TEXT_KEYWORDS.contains(&word)
            || FREE_TEXT_PARTS.iter().any(|part| lowercase.contains(part))
                && !lowercase.contains("timeout");
    }

    /// Returns whether a number after `gap` can be the value of the keyword before it. Within
    /// quotes, that holds for `"port=8080"` but not for the words of a sentence.
    fn can_have_setting(&self, gap: &str) -> bool {
        let is_in_sentence = self.is_in_quotes && gap.trim().is_empty();
        !self.is_in_free_text && !is_in_sentence
    }
}

impl AllowList {
    /// Allows the words of `text`, which lbsim has written itself or prints anyway.
    pub fn allow(&mut self, text: &str) {
        let words = split(text).map(|(_, word)| word);
        let words = words.filter(|word| !word.is_empty() && !word.contains(char::is_control));
        self.words.extend(words.map(str::to_owned));
    }

    /// Allows the word `key`, and any number that follows it.
    pub fn allow_with_number(&mut self, key: &str) {
        self.words.insert(key.to_owned());
        self.numeric_keys.insert(key.to_owned());
    }

    /// Formats `text` with only the allowed words. It keeps the lines, the indentation, the
    /// brackets and the quotes.
    pub fn redact(&self, text: &UserText) -> Redacted {
        let mut output = String::new();
        let (mut previous, mut is_after_hidden, mut is_complete) = ("", false, true);
        let mut position = Position::default();
        for (gap, word) in split(text.for_parsing()) {
            position.advance(gap, word);
            let is_gap_within = |characters: &str| gap.chars().all(|c| characters.contains(c));
            let continues_hidden = is_after_hidden && is_gap_within(MERGED_PUNCTUATION);
            let is_shown = match count_digits(word) {
                // The rest of `user:password` or of `token=value`, and the padding of Base64.
                _ if is_after_hidden && is_gap_within(":=") => false,
                _ if word.is_empty() => true,
                Some(_) if continues_hidden => false,
                Some(_) if self.words.contains(word) => true,
                Some(_) if position.is_in_comment => false,
                Some(digits) => {
                    is_short_number(word)
                        || position.can_have_setting(gap) && self.takes_number(previous, digits)
                }
                None => self.is_allowed(word),
            };
            if is_shown {
                output.extend([gap, word]);
            } else if !continues_hidden {
                output.extend([gap, HIDDEN]);
            }
            is_complete &= is_shown;
            is_after_hidden = !is_shown;
            // The numbers of a list all belong to the key before it.
            if !is_shown || count_digits(word).is_none() {
                previous = if is_shown { word } else { "" };
            }
        }
        Redacted {
            text: output,
            is_complete,
        }
    }

    /// Returns whether `key` takes a number with this many digits.
    fn takes_number(&self, key: &str, digits: usize) -> bool {
        let key = key.rsplit(['.', '/']).next().unwrap_or(key);
        self.numeric_keys.contains(key)
            || digits <= MAX_LONG_NUMBER_DIGITS && keywords::takes_number(key)
    }

    /// Returns whether `word` is allowed, or is a path of allowed parts, such as a dotted key.
    fn is_allowed(&self, word: &str) -> bool {
        let is_known = |part: &str| {
            let is_marker = part.chars().all(|c| "-|<>?".contains(c));
            is_marker || self.words.contains(part) || keywords::contains(part)
        };
        // An edit names a new definition after an existing one, as in `shop-retry-2`.
        let is_derived_name = |part: &str| {
            part.rmatch_indices('-').take(2).any(|(dash, _)| {
                let mut suffixes = part[dash + 1..].split('-');
                self.words.contains(&part[..dash])
                    && suffixes.all(|it| keywords::contains(it) || is_short_number(it))
            })
        };
        let mut parts = word.split(['.', '/', '@']);
        is_known(word) || parts.all(|part| is_known(part) || is_derived_name(part))
    }
}
