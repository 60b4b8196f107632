//! Strategies that damage files, plant secrets in them, or generate text.

use std::ops::Range;

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::corpus::Files;

/// A word that stands for a secret.
pub const CANARY: &str = "CANARY7x9";

/// Texts that mean something special in at least one format.
#[rustfmt::skip]
const FRAGMENTS: [&str; 64] = [
    " ", "\t", "\n", "\r\n", "\r", "\\", "\\\n", "\"", "'", "`", "#", " # é\n", "{", "}", "[", "]",
    "(", ")", ";", ",", ":", ": ", "=", "- ", "? ", "|", ">-\n", "&a ", "*a", "<<: *a\n", "!!x ",
    "---\n", "$", "${", "${a}", "{$a:b c}", "{{", "<<E\n", "\nE\n", "//", "/*", ".if 0\n",
    ".endif\n", "\u{feff}", "\u{85}", "\u{a0}", "\0", "é", "\u{1f980}", "0", "-1", "0.5", "1e999",
    "NaN", "65536", "4294967295", "18446744073709551615", "99999999h", "null", "true", "[]", "{}",
    "\"\"", "@",
];
/// The starts of files that the parser of each format accepts as its own.
const OPENINGS: [&str; 12] = [
    "",
    "backend a\n server b c ",
    "upstream a { server b; }\n",
    "reverse_proxy a ",
    "apiVersion: v1\nkind: Deployment\nspec: ",
    "clusters:\n- lb_policy: ",
    "[http.services.a.loadBalancer]\n",
    "http:\n services:\n  a:\n   loadBalancer: ",
    "services:\n a:\n  image: b\n  labels: ",
    "# TYPE a counter\na{",
    "time,latency\n1700000000,",
    "{\"resultType\": \"vector\", \"data\": {\"result\": ",
];
/// The ways in which a secret is written. `%` stands for it.
#[rustfmt::skip]
const HIDING_PLACES: [&str; 12] = [
    "%", " %", "% ", "\"%\"", "\"Bearer %", "=%", ":%@", "/%", "?key=%", "\n%\n", " # %\n",
    "http://user:%@host/%?key=%",
];

/// Returns the bytes of each word and of each other character of `text`, and the end of the text.
fn tokens(text: &str) -> Vec<Range<usize>> {
    let is_in_word = |c: char| c.is_alphanumeric() || "_-.".contains(c);
    let (mut tokens, mut start) = (Vec::new(), 0);
    while let Some(first) = text[start..].chars().next() {
        let length = text[start..].find(|c| !is_in_word(c));
        let length = length.unwrap_or(text.len() - start).max(first.len_utf8());
        tokens.push(start..start + length);
        start += length;
    }
    tokens.push(start..start);
    tokens
}

/// One change to a file.
#[derive(Clone, Debug)]
enum Mutation {
    /// Replaces this many tokens with a text.
    Replace(usize, String),
    /// Replaces a token with another one of the file.
    CopyToken(Index),
    /// Inserts a line of the file before the line of the token.
    CopyLine(Index),
    RemoveLine,
    Truncate,
    UseCrLf,
}

impl Mutation {
    fn apply(&self, text: &mut String, position: Index) {
        let tokens = tokens(text);
        let index = position.index(tokens.len());
        let token = tokens[index].clone();
        let line_of = |offset: usize| {
            let start = text[..offset].rfind('\n').map_or(0, |it| it + 1);
            start
                ..text[offset..]
                    .find('\n')
                    .map_or(text.len(), |it| offset + it + 1)
        };
        let (range, new) = match self {
            Self::Replace(count, new) => {
                let end = tokens.get(index + count).map_or(text.len(), |it| it.start);
                (token.start..end, new.clone())
            }
            Self::CopyToken(other) => (token, text[other.get(&tokens).clone()].to_owned()),
            Self::CopyLine(other) => {
                let start = line_of(token.start).start;
                let line = line_of(other.get(&tokens).start);
                (start..start, text[line].to_owned())
            }
            Self::RemoveLine => (line_of(token.start), String::new()),
            Self::Truncate => (token.start..text.len(), String::new()),
            Self::UseCrLf => (0..text.len(), text.replace('\n', "\r\n")),
        };
        text.replace_range(range, &new);
    }
}

fn fragment() -> impl Strategy<Value = String> {
    prop_oneof![9 => select(&FRAGMENTS[..]).prop_map(str::to_owned), 1 => ".{0,4}"]
}

fn damage() -> impl Strategy<Value = Mutation> {
    prop_oneof![
        10 => (0..3_usize, fragment()).prop_map(|(count, text)| Mutation::Replace(count, text)),
        3 => any::<Index>().prop_map(Mutation::CopyToken),
        3 => any::<Index>().prop_map(Mutation::CopyLine),
        3 => Just(Mutation::RemoveLine),
        1 => Just(Mutation::Truncate),
        1 => Just(Mutation::UseCrLf),
    ]
}

/// Selects a case of `corpus`, and applies up to three mutations to its files.
fn mutated(
    corpus: &'static [Files],
    mutation: impl Strategy<Value = Mutation>,
) -> impl Strategy<Value = Files> {
    let steps = prop::collection::vec((any::<(Index, Index)>(), mutation), 1..4);
    (select(corpus), steps).prop_map(|(mut files, steps)| {
        for ((file, position), mutation) in steps {
            mutation.apply(&mut file.get_mut(&mut files).1, position);
        }
        files
    })
}

/// Generates the cases of `corpus` with random damage.
pub fn damaged(corpus: &'static [Files]) -> impl Strategy<Value = Files> {
    mutated(corpus, damage())
}

/// Generates the cases of `corpus` with [`CANARY`] in random places.
pub fn with_canaries(corpus: &'static [Files]) -> impl Strategy<Value = Files> {
    let plant = |(count, place): (_, &str)| Mutation::Replace(count, place.replace('%', CANARY));
    mutated(
        corpus,
        (0..2_usize, select(&HIDING_PLACES[..])).prop_map(plant),
    )
}

/// Generates text that starts like a supported format, or not, and continues at random.
pub fn arbitrary_text() -> impl Strategy<Value = String> {
    let piece = prop_oneof![3 => fragment(), 1 => "[ab]"];
    (select(&OPENINGS[..]), prop::collection::vec(piece, 0..16))
        .prop_map(|(opening, pieces)| opening.to_owned() + &pieces.concat())
}
