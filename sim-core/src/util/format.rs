//! Formatting of counts, lists, durations and names for messages.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use super::time::{Nanos, describe_duration};

/// Returns a `'static` copy of `name`. Each distinct name is allocated once and never freed.
pub(crate) fn intern(name: &str) -> &'static str {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = names.get(name) {
        return known;
    }
    let name = name.to_owned().leak();
    names.insert(name);
    name
}

/// Formats an integer with commas between the thousands: `4,200`.
pub fn group_digits(integer: u64) -> String {
    let digits = integer.to_string();
    let groups: Vec<_> = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .map(String::from_utf8_lossy)
        .collect();
    groups.join(",")
}

/// Formats a count with a regular English noun: `1 server`, `2,000 servers`.
pub fn pluralize(count: u64, noun: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{} {noun}{ending}", group_digits(count))
}

/// Number of items that [`join_truncated`] spells out, so that a list fits on one line.
pub const MAX_LISTED: usize = 5;

/// Joins the first [`MAX_LISTED`] texts with commas and counts the rest: `a, b, c, d, e and 2
/// more`.
pub fn join_truncated(texts: &[impl std::borrow::Borrow<str>]) -> String {
    match texts.len().saturating_sub(MAX_LISTED) {
        0 => texts.join(", "),
        more => format!("{} and {more} more", texts[..MAX_LISTED].join(", ")),
    }
}

/// Formats a duration in nanoseconds, rounded to three significant digits: `12.3 ms`.
pub fn format_rounded_duration(ns: f64) -> String {
    let step = 10_f64.powi(ns.max(1.0).log10().floor() as i32 - 2);
    describe_duration(((ns / step).round() * step) as Nanos)
}

/// Formats a size with a binary unit: `1.5 GiB`.
pub fn format_bytes(bytes: u64) -> String {
    let units = ["bytes", "KiB", "MiB", "GiB", "TiB"];
    let power = (bytes.max(1).ilog2() / 10).min(4) as usize;
    let amount = bytes as f64 / (1_u64 << (10 * power)) as f64;
    let digits = usize::from(power > 0 && amount < 100.0);
    format!("{amount:.digits$} {}", units[power])
}

/// Makes names distinct by numbering repetitions: the second `random` becomes `random-2`.
pub fn disambiguate<'n>(names: impl Iterator<Item = &'n str>) -> Vec<String> {
    let mut seen: Vec<&str> = Vec::new();
    let name = |name| {
        seen.push(name);
        match seen.iter().filter(|other| **other == name).count() {
            1 => name.to_owned(),
            count => format!("{name}-{count}"),
        }
    };
    names.map(name).collect()
}

/// Collects the distinct items in order of first appearance. Takes O(n^2) time.
pub fn unique<T: PartialEq>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut kept = Vec::new();
    for item in items {
        if !kept.contains(&item) {
            kept.push(item);
        }
    }
    kept
}

/// Quotes an argument for a POSIX shell, if it needs quotes. Where possible, the result means the
/// same in PowerShell.
pub fn shell_quote(argument: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "_-.,:/=%+@".contains(c);
    if !argument.is_empty() && argument.chars().all(is_safe) {
        return argument.to_owned();
    }
    // PowerShell cannot read the POSIX escape of a single quote.
    if argument.contains('\'') && !argument.contains(['"', '$', '`', '\\', '!']) {
        return format!("\"{argument}\"");
    }
    format!("'{}'", argument.replace('\'', "'\\''"))
}

/// Formats a path as one argument of a command, like [`shell_quote`]. A path that would look like an option
/// gets the prefix `./`, but `-` still means standard input.
pub fn shell_quote_path(path: impl AsRef<Path>) -> String {
    let text = path.as_ref().to_string_lossy();
    if text.starts_with('-') && text != "-" {
        return shell_quote(&format!("./{text}"));
    }
    shell_quote(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_argument_gets_double_quotes_only_if_a_shell_expands_nothing_in_them() {
        for (argument, expected) in [
            ("a=1,2", "a=1,2"),
            ("", "''"),
            ("crash(at=1s)", "'crash(at=1s)'"),
            ("a={b='1s'}", r#""a={b='1s'}""#),
            ("it's $HOME", r"'it'\''s $HOME'"),
        ] {
            assert_eq!(shell_quote(argument), expected);
        }
    }

    #[test]
    fn a_path_is_one_word_and_no_option() {
        for (path, expected) in [
            ("a/-x.toml", "a/-x.toml"),
            ("-x.toml", "./-x.toml"),
            ("--my results", "'./--my results'"),
            ("-", "-"),
        ] {
            assert_eq!(shell_quote_path(path), expected);
        }
    }
}
