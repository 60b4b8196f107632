//! Splits a file that may not be valid TOML into keys, values and the rest.

use std::ops::Range;

use toml_parser::lexer::TokenKind;

/// What a piece of the file is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role<'a> {
    /// White space, a line break or punctuation where TOML allows it.
    Structure,
    /// A comment with its `#`.
    Comment,
    /// One part of a dotted key or of a table header, with its quotes.
    Key,
    /// A string or a bare word. The path has the names of its tables and keys, without indices.
    Value(&'a [&'a str]),
    /// The rest of a line, from the first token that TOML does not allow there.
    Malformed,
}

type Token = (TokenKind, Range<usize>);

/// What TOML allows next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Key,
    Value,
    Separator,
    HeaderEnd,
}

/// Calls `visit` with the bytes and the role of each piece of `source`, in order. The pieces cover
/// all of `source`. After a malformed line, the scan continues outside of any list or inline table.
pub fn scan(source: &str, mut visit: impl FnMut(Range<usize>, Role<'_>)) {
    use TokenKind::{
        Atom, BasicString, Comma, Comment, Dot, LeftCurlyBracket, LeftSquareBracket, LiteralString,
        MlBasicString, MlLiteralString, Newline, RightCurlyBracket, RightSquareBracket, Whitespace,
    };
    let tokens = tokenize(source);
    let mut rest = &tokens[..];
    let mut expected = Expected::Key;
    let (mut path, mut table_depth) = (Vec::new(), 0);
    // The closing bracket of each open list and inline table, and the length of its path.
    let mut open: Vec<(TokenKind, usize)> = Vec::new();
    while let [(kind, span), ..] = rest {
        let (mut length, mut role) = (1, Role::Structure);
        let innermost = open.last().copied();
        let is_in_list = innermost.is_some_and(|(closing, _)| closing == RightSquareBracket);
        match (kind, expected) {
            (Comment, _) => role = Role::Comment,
            (Newline, _) if open.is_empty() => expected = Expected::Key,
            (Whitespace | Newline, _) | (RightSquareBracket, Expected::HeaderEnd) => {}
            (LeftSquareBracket, Expected::Key) if open.is_empty() => {
                let is_double = matches!(rest.get(1), Some((LeftSquareBracket, _)));
                let brackets = 1 + usize::from(is_double);
                let (header, after) = rest.split_at(brackets + key_length(&rest[brackets..]));
                path.clear();
                visit_key(source, header, &mut path, &mut visit);
                (rest, table_depth, expected) = (after, path.len(), Expected::HeaderEnd);
                continue;
            }
            (_, Expected::Key) if starts_with_assignment(rest) => {
                let (key, after) = rest.split_at(key_length(rest) + 1);
                path.truncate(innermost.map_or(table_depth, |(_, depth)| depth));
                visit_key(source, key, &mut path, &mut visit);
                (rest, expected) = (after, Expected::Value);
                continue;
            }
            (LeftSquareBracket, Expected::Value) => open.push((RightSquareBracket, path.len())),
            (LeftCurlyBracket, Expected::Value) => {
                open.push((RightCurlyBracket, path.len()));
                expected = Expected::Key;
            }
            _ if innermost.is_some_and(|(closing, _)| closing == *kind) => {
                path.truncate(open.pop().map_or(0, |(_, depth)| depth));
                expected = Expected::Separator;
            }
            (Comma, Expected::Separator) if is_in_list => expected = Expected::Value,
            (Comma, Expected::Separator) if !open.is_empty() => expected = Expected::Key,
            (Atom | Dot, Expected::Value) => {
                length = count_while(rest, |kind| matches!(kind, Atom | Dot));
                // A bare word in a list is more likely a pasted line than an element.
                let is_number = source[span.clone()].starts_with(|c: char| c.is_ascii_digit());
                role = Role::Value(if is_in_list && !is_number { &[] } else { &path });
                expected = Expected::Separator;
            }
            (BasicString | LiteralString | MlBasicString | MlLiteralString, Expected::Value) => {
                (role, expected) = (Role::Value(&path), Expected::Separator);
            }
            _ => {
                length = count_while(rest, |kind| !matches!(kind, Newline | Comment));
                role = Role::Malformed;
                open.clear();
            }
        }
        visit(span.start..rest[length - 1].1.end, role);
        rest = &rest[length..];
    }
}

/// Splits `source` into tokens that cover all of it.
fn tokenize(source: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    for token in toml_parser::Source::new(source).lex() {
        let (kind, Range { start, end }) = (token.kind(), token.span().start()..token.span().end());
        let text = &source[start..end];
        // A string without its closing quote includes the comment of its line.
        let is_open = matches!(kind, TokenKind::BasicString | TokenKind::LiteralString)
            && !text.ends_with(&text[..1]);
        match text.find('#') {
            Some(offset) if is_open => {
                let middle = start + offset;
                tokens.extend([(kind, start..middle), (TokenKind::Comment, middle..end)]);
            }
            _ if kind == TokenKind::Eof => {}
            _ => tokens.push((kind, start..end)),
        }
    }
    // The lexer skips a byte order mark.
    let start = tokens.first().map_or(source.len(), |(_, span)| span.start);
    tokens.insert(0, (TokenKind::Whitespace, 0..start));
    tokens
}

fn count_while(tokens: &[Token], matches: impl Fn(TokenKind) -> bool) -> usize {
    tokens.iter().take_while(|(kind, _)| matches(*kind)).count()
}

const fn is_key_part(kind: TokenKind) -> bool {
    use TokenKind::{Atom, BasicString, LiteralString};
    matches!(kind, Atom | BasicString | LiteralString)
}

/// Counts the tokens of the dotted key that `tokens` start with, including its white space.
fn key_length(tokens: &[Token]) -> usize {
    let mut expects_part = true;
    let belongs = |(kind, _): &&Token| match *kind {
        TokenKind::Whitespace => true,
        TokenKind::Dot => !std::mem::replace(&mut expects_part, true),
        kind => is_key_part(kind) && std::mem::replace(&mut expects_part, false),
    };
    tokens.iter().take_while(belongs).count()
}

/// Returns whether `tokens` start with a key, `=` and a value. The last line of Base64 does not.
fn starts_with_assignment(tokens: &[Token]) -> bool {
    use TokenKind::{Comment, Equals, Newline, Whitespace};
    let mut after = tokens[key_length(tokens)..].iter().map(|(kind, _)| *kind);
    is_key_part(tokens[0].0)
        && after.next() == Some(Equals)
        && (after.find(|kind| *kind != Whitespace))
            .is_some_and(|kind| !matches!(kind, Equals | Newline | Comment))
}

/// Visits the tokens of a key with the punctuation around it, and appends its parts to `path`.
fn visit_key<'s>(
    source: &'s str,
    tokens: &[Token],
    path: &mut Vec<&'s str>,
    visit: &mut impl FnMut(Range<usize>, Role<'_>),
) {
    for (kind, span) in tokens {
        if is_key_part(*kind) {
            // The axes of a sweep are dotted keys in quotes.
            let names = source[span.clone()].trim_matches(['"', '\'']).split('.');
            path.extend(names.filter(|name| name.parse::<u8>().is_err()));
            visit(span.clone(), Role::Key);
        } else {
            visit(span.clone(), Role::Structure);
        }
    }
}
