//! Selects what an error may quote from a scenario or sweep file.
//!
//! The user may have passed another file by mistake, such as `.env`, or pasted a secret into a
//! scenario. An excerpt therefore never has comments. Of an unrecognized file, it has only the words
//! of the scenario format. Of a scenario or a sweep, it also has the names of keys and tables, and the
//! values that are [harmless](Vocabulary::is_harmless) under their keys.

mod scan;
#[cfg(test)]
mod tests;
mod vocabulary;

use std::collections::BTreeSet;
use std::ops::Range;

use lbsim_redact::{HIDDEN, UserText};
use sim_core::config::{ConfigError, Origin};
use sim_core::settings::error::{ErrorKind, QuickFix};

use scan::{Role, scan};
use vocabulary::is_quantity_with_unit;
pub use vocabulary::{Vocabulary, declare_keys};

const QUOTES: [char; 2] = ['"', '\''];

/// A file is a scenario or a sweep if it has all keys of one of these sets. Keys such as `name` and
/// `duration` prove nothing, because other formats have them too.
const TELLTALE_KEYS: [&[&str]; 6] = [
    &["service_time"],
    &["workload", "arrivals"],
    &["workload", "servers"],
    &["servers", "concurrency"],
    &["axes"],
    &["name", "base"],
];

/// The lines around an error, without any text that could be secret.
#[derive(Default)]
pub struct Excerpt<'s> {
    /// The lines.
    pub text: String,
    /// The number of the first line in the file, counted from 1.
    pub first_line: usize,
    /// The bytes of `text` that the error is about.
    pub span: Range<usize>,
    /// The keys and values of the lines that `text` hides, without their quotes.
    hidden: Vec<&'s str>,
}

impl<'s> Excerpt<'s> {
    /// Quotes the lines of `source` that contain the bytes `span` of `error`.
    pub fn new(
        source: &'s str,
        span: Range<usize>,
        error: &ConfigError,
        vocabulary: &Vocabulary,
    ) -> Self {
        let mut before = &source[..span.start];
        if span.start == source.len() {
            // An error at the end of the file is shown on its last line.
            before = before.trim_end_matches('\n');
        }
        let start = before.rfind('\n').map_or(0, |it| it + 1);
        let last = span.end - usize::from(source[span.clone()].ends_with('\n'));
        let end = source[last..].find('\n');
        let end = end.map_or(source.len(), |length| last + length + 1);
        let mut excerpt = Self {
            first_line: source[..start].matches('\n').count() + 1,
            ..Self::default()
        };
        if matches!(error.origin, Origin::Override(_)) {
            source[start..end].clone_into(&mut excerpt.text);
            excerpt.span = span.start - start..span.end - start;
            return excerpt;
        }
        let is_lbsim_file = is_lbsim_file(source);
        let mut is_after_hidden = false;
        scan(source, |piece, role| {
            if piece.end <= start || piece.start >= end {
                return;
            }
            // A string can start before the first line and end after the last.
            let visible = piece.start.max(start)..piece.end.min(end);
            let text = &source[visible.clone()];
            let is_unknown_key = error.kind == ErrorKind::UnknownKey && piece == span;
            let is_harmless =
                is_harmless_value(&source[piece.clone()], role, is_lbsim_file, vocabulary);
            let shown = match role {
                Role::Comment => String::new(),
                _ if role == Role::Structure || is_harmless => text.to_owned(),
                _ if visible != piece => hide(text),
                Role::Key if is_lbsim_file || is_unknown_key => format_key(text),
                // What follows hidden text may be the rest of the same secret.
                _ if is_after_hidden => hide(text),
                Role::Malformed if is_lbsim_file => format_malformed(text, vocabulary),
                Role::Malformed => vocabulary.redact(text),
                _ if vocabulary.redact(text) == text => text.to_owned(),
                _ => hide(text),
            };
            if role == Role::Structure {
                is_after_hidden &= !text.contains('\n');
            } else if role != Role::Comment && shown != text {
                is_after_hidden = true;
                excerpt.hidden.push(text.trim().trim_matches(QUOTES));
            }
            excerpt.push(&shown, text, visible.start, &span);
        });
        excerpt
    }

    /// Appends `shown` in place of the text `original`, which starts at byte `start` of the file.
    /// Moves the ends of the error's `span` that are in `original` to the same place in `shown`.
    fn push(&mut self, shown: &str, original: &str, start: usize, span: &Range<usize>) {
        let offset = self.text.len();
        let position = |byte: usize, if_hidden: usize| {
            let (before, after) = original.split_at((byte - start).min(original.len()));
            if shown.starts_with(before) {
                offset + before.len()
            } else if shown.ends_with(after) {
                offset + shown.len() - after.len()
            } else {
                offset + if_hidden
            }
        };
        if span.start >= start {
            self.span.start = position(span.start, 0);
        }
        if span.end >= start {
            self.span.end = position(span.end, shown.len()).max(self.span.start);
        }
        self.text.push_str(shown);
    }

    /// Returns whether the lines have text that is hidden, other than comments.
    pub const fn hides_text(&self) -> bool {
        !self.hidden.is_empty()
    }
}

/// Returns whether `source` is clearly a scenario or a sweep.
fn is_lbsim_file(source: &str) -> bool {
    let mut keys = BTreeSet::new();
    scan(source, |piece, role| {
        if role == Role::Key {
            keys.extend(source[piece].trim_matches(QUOTES).split('.'));
        }
    });
    let has_all = |telltale: &&[&str]| telltale.iter().all(|key| keys.contains(key));
    TELLTALE_KEYS.iter().any(has_all)
}

/// Returns whether `text` is a value that may be printed whatever its words are.
fn is_harmless_value(
    text: &str,
    role: Role<'_>,
    is_lbsim_file: bool,
    vocabulary: &Vocabulary,
) -> bool {
    let Role::Value(path) = role else {
        return false;
    };
    is_lbsim_file && vocabulary.is_harmless(path, text.trim_matches(QUOTES).trim())
}

/// Replaces each line of `text` with [`HIDDEN`], and keeps the quotes around it.
fn hide(text: &str) -> String {
    let hide_line = |line: &str| {
        let content = line.trim_matches(|c: char| c.is_whitespace() || QUOTES.contains(&c));
        if content.is_empty() {
            line.to_owned()
        } else {
            line.replacen(content, HIDDEN, 1)
        }
    };
    text.split_inclusive('\n').map(hide_line).collect()
}

/// Formats a part of a scenario that is not TOML, such as `rate: "4200/s"`.
fn format_malformed(text: &str, vocabulary: &Vocabulary) -> String {
    let mut allowed = vocabulary.words.clone();
    let words = text.split(|c: char| !c.is_alphanumeric() && !"._%/".contains(c));
    for quantity in words.filter(|word| is_quantity_with_unit(word)) {
        allowed.allow(quantity);
    }
    allowed.redact(&text.into()).to_string()
}

/// Formats a key that scenarios may not have, with its quotes.
fn format_key(key: &str) -> String {
    let name = key.trim_matches(QUOTES);
    key.replacen(name, &UserText::from(name).key_name(), 1)
}

/// Formats the dotted key of an error. That of a failure test has the form `TEST: KEY`.
fn format_path(path: &str) -> String {
    match path.split_once(": ") {
        Some((test, key)) if test.starts_with("drill.tests.") => {
            format!("{}: {}", format_key(test), format_key(key))
        }
        _ => format_key(path),
    }
}

/// Returns `error`, which is in `source`, without the text that its [`Excerpt`] hides. An unknown
/// key is named only if it has the shape of a name.
pub fn redact_error(source: &str, error: &ConfigError, vocabulary: &Vocabulary) -> ConfigError {
    let mut error = error.clone();
    if matches!(error.origin, Origin::Override(_)) {
        return error;
    }
    let is_lbsim_file = is_lbsim_file(source);
    let value_text = error.value_text.clone().unwrap_or_default();
    let hidden = match error.span.clone() {
        Some(span) if source.get(span.clone()).is_some() => {
            Excerpt::new(source, span, &error, vocabulary).hidden
        }
        _ => {
            let path = error
                .key
                .split('.')
                .filter(|name| name.parse::<u32>().is_err());
            let role = Role::Value(&path.collect::<Vec<_>>());
            if is_harmless_value(&value_text, role, is_lbsim_file, vocabulary)
                || vocabulary.redact(&value_text) == value_text
            {
                Vec::new()
            } else {
                vec![value_text.trim_matches(QUOTES)]
            }
        }
    };
    if error.kind == ErrorKind::UnknownKey || !is_lbsim_file || !hidden.is_empty() {
        error.key = format_path(&error.key);
    }
    for text in hidden {
        remove_text(&mut error, text, vocabulary);
    }
    error
}

/// Removes `secret` from the texts of `error`. The problem can also quote a part of it, such as its
/// unit.
fn remove_text(error: &mut ConfigError, secret: &str, vocabulary: &Vocabulary) {
    // A syntax error has no key, and quotes only the punctuation that it expected.
    if !error.key.is_empty() {
        let problem = (error.problem).replace(&format!("`{secret}`"), &format!("`{HIDDEN}`"));
        let parts = problem.split('`').enumerate();
        let parts = parts.map(|(i, part)| {
            if i % 2 == 1 {
                vocabulary.redact(part)
            } else {
                part.to_owned()
            }
        });
        error.problem = parts.collect::<Vec<_>>().join("`");
        // The name of a file that cannot be read has no quotes, and may be a URL with a password.
        // Text without such punctuation could also be a word of the message.
        if secret.contains([':', '/', '@', '=', '?']) {
            error.problem = error.problem.replace(secret, HIDDEN);
        }
    }
    error.value_text = error
        .value_text
        .as_deref()
        .map(|text| vocabulary.redact(text));
    let has_secret = |text: &str| {
        text.match_indices(secret).any(|(start, _)| {
            !text[..start].ends_with(char::is_alphabetic)
                && !text[start + secret.len()..].starts_with(char::is_alphabetic)
        })
    };
    error.fix.take_if(|fix| has_secret(fix));
    error
        .quick_fixes
        .retain(|(QuickFix::Replace(text) | QuickFix::AddLine(text))| !has_secret(text));
}
