//! Keeps the words in `style.toml` out of the repository's code, messages and documentation.

use std::fs;
use std::path::Path;

use regex::bytes::Regex;
use serde::Deserialize;

use crate::repository::{ROOT, repository_paths};

/// A line that contains this text is not checked.
const ALLOW: &str = "lint:allow";

/// The content of `style.toml`, which documents the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WordList {
    extensions: Vec<String>,
    skip: Vec<String>,
    /// Pairs of a pattern and what to write instead.
    words: Vec<(String, String)>,
}

/// Finds the listed words in a text.
struct Checker {
    list: WordList,
    /// Matches any listed word. It has one capture group per entry of the list.
    regex: Regex,
}

impl Checker {
    fn new() -> Self {
        let list: WordList = toml::from_str(include_str!("style.toml")).expect("a word list");
        let groups: Vec<String> = list
            .words
            .iter()
            .map(|(word, _)| format!("({word})"))
            .collect();
        let pattern = format!(r"(?i-u)\b(?:{})\b", groups.join("|"));
        let regex = Regex::new(&pattern).expect("regular expressions");
        Self { list, regex }
    }

    fn covers(&self, path: &str) -> bool {
        let extension = Path::new(path).extension().unwrap_or_default();
        self.list
            .extensions
            .iter()
            .any(|known| extension == known.as_str())
            && !self
                .list
                .skip
                .iter()
                .any(|skipped| path.starts_with(skipped))
    }

    /// Returns the line number, the word and its replacement for each finding in `text`.
    fn check(&self, text: &str) -> Vec<(usize, String, &str)> {
        let words = split_identifiers(text);
        let mut findings = Vec::new();
        for captures in self.regex.captures_iter(&words) {
            let mut groups = captures.iter().skip(1).zip(&self.list.words);
            let found = groups.find_map(|(group, (_, instead))| Some((group?, instead)));
            let (word, instead) = found.expect("patterns have no capture groups of their own");
            let number = words[..word.start()].split(|byte| *byte == b'\n').count();
            if !text
                .lines()
                .nth(number - 1)
                .is_some_and(|line| line.contains(ALLOW))
            {
                let word = String::from_utf8_lossy(word.as_bytes()).into_owned();
                findings.push((number, word, instead.as_str()));
            }
        }
        findings
    }
}

/// Writes `snake_case` and `CamelCase` names as separate words. Line breaks are kept.
fn split_identifiers(text: &str) -> Vec<u8> {
    let mut words = Vec::with_capacity(text.len());
    let mut previous = b' ';
    for &byte in text.as_bytes() {
        if byte.is_ascii_uppercase() && previous.is_ascii_lowercase() {
            words.push(b' ');
        }
        words.push(if byte == b'_' { b' ' } else { byte });
        previous = byte;
    }
    words
}

#[test]
fn the_repository_uses_standard_terms() {
    let checker = Checker::new();
    let mut problems = Vec::new();
    let paths = repository_paths();
    let paths = paths.iter().map(|path| &path[1..]);
    for path in paths.filter(|path| checker.covers(path)) {
        let text = fs::read_to_string(Path::new(ROOT).join(path)).expect(path);
        for (line, word, instead) in checker.check(&text) {
            problems.push(format!("{path}:{line}: \"{word}\": write {instead}"));
        }
    }
    assert!(
        problems.is_empty(),
        "{}\nIf a word is right where it is, add a comment with `{ALLOW}` to its line.",
        problems.join("\n"),
    );
}

#[test]
fn words_are_found_in_prose_and_in_names_unless_they_are_allowed() {
    let text =
        "An accident, by\nfn is_calm(x: FilmPlayer)\naccidentally\nfilm // lint:allow\n5 % of";
    let checker = Checker::new();
    let findings = checker.check(text);
    let found: Vec<_> = findings
        .iter()
        .map(|(line, word, _)| (*line, &**word))
        .collect();
    assert_eq!(
        found,
        [(1, "accident"), (2, "calm"), (2, "Film"), (5, "5 % of")]
    );
}
