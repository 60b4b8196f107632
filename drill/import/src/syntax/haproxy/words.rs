//! Splits a line into words. Source: HAProxy src/tools.c, `parse_line`.

use std::ops::Range;

use sim_core::UserError;

use super::Environment;
use crate::SourceFile;
use crate::syntax::statement::{Statement, Word};

/// A line that has at least one word.
pub(super) struct Line {
    pub statement: Statement,
    /// Whether a word contains the default value of an environment variable.
    pub uses_default: bool,
}

/// A reference to an environment variable: `$NAME`, `${NAME}`, `${NAME-default}` or `${NAME[*]}`.
struct Variable<'t> {
    name: &'t str,
    default: Option<&'t str>,
    /// Whether spaces in the value separate words.
    is_list: bool,
    /// The length of the reference in bytes, without the `$`.
    length: usize,
}

/// Splits the line at `range`. Returns `None` if it is empty or a comment.
///
/// A variable that has neither a value in `environment` nor a default becomes `${NAME}`.
pub(super) fn split(
    file: &SourceFile,
    range: Range<usize>,
    environment: &Environment,
) -> Result<Option<Line>, UserError> {
    let line = &file.text()[range.clone()];
    let mut rest = line.split(['\r', '\n']).next().unwrap_or_default();
    let end = range.start + rest.len();
    let (mut words, mut uses_default) = (Vec::new(), false);
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() || rest.starts_with('#') {
            break;
        }
        let start = end - rest.len();
        let values = read_word(&mut rest, environment, &mut uses_default).map_err(|mark| {
            let message = format!("the string that starts with {mark} is never closed");
            file.locate(start).error(message)
        })?;
        let span = start..end - rest.len();
        words.extend(values.into_iter().map(|value| Word {
            value,
            span: span.clone(),
        }));
    }
    let (Some(first), Some(last)) = (words.first(), words.last()) else {
        return Ok(None);
    };
    let statement = Statement {
        file: file.clone(),
        span: first.span.start..last.span.end,
        words,
        block: None,
    };
    Ok(Some(Line {
        statement,
        uses_default,
    }))
}

/// Consumes one word. It has several values if it expands a list. The error is the open quote.
fn read_word(
    rest: &mut &str,
    environment: &Environment,
    uses_default: &mut bool,
) -> Result<Vec<String>, char> {
    let (mut values, mut value, mut open_quote) = (Vec::new(), String::new(), None);
    while let Some(c) = rest.chars().next() {
        if open_quote.is_none() && (c == '#' || c.is_ascii_whitespace()) {
            break;
        }
        *rest = &rest[c.len_utf8()..];
        match (c, open_quote) {
            ('"' | '\'', None) => open_quote = Some(c),
            _ if open_quote == Some(c) => open_quote = None,
            ('\\', None | Some('"')) => value.push(read_escape(rest, open_quote.is_some())),
            ('$', Some('"')) => {
                let Some(variable) = Variable::parse(rest) else {
                    value.push(c);
                    continue;
                };
                *rest = &rest[variable.length..];
                let known = environment.get(variable.name).map(String::as_str);
                *uses_default |= known.is_none() && variable.default.is_some();
                match known.or(variable.default) {
                    Some(list) if variable.is_list => {
                        for (number, item) in list.split_ascii_whitespace().enumerate() {
                            values.extend((number > 0).then(|| std::mem::take(&mut value)));
                            value += item;
                        }
                    }
                    Some(text) if value.len() + text.len() <= MAX_EXPANDED_BYTES => value += text,
                    _ => value.extend(["${", variable.name, "}"]),
                }
            }
            _ => value.push(c),
        }
    }
    values.push(value);
    open_quote.map_or(Ok(values), Err)
}

/// The length beyond which variables in a word are not expanded. Each `setenv` could otherwise
/// double a value.
const MAX_EXPANDED_BYTES: usize = 4_096;

/// Consumes what follows a backslash and returns its meaning. An unknown escape is a backslash.
fn read_escape(rest: &mut &str, is_quoted: bool) -> char {
    let hex = || u8::from_str_radix(rest.get(1..3)?, 16).ok();
    let (meaning, length) = match rest.chars().next() {
        Some(c @ (' ' | '\\' | '#' | '\'' | '"')) => (c, 1),
        Some('$') if is_quoted => ('$', 1),
        Some('t') => ('\t', 1),
        Some('n') => ('\n', 1),
        Some('r') => ('\r', 1),
        Some('x') => hex().map_or(('\\', 0), |byte| (char::from(byte), 3)),
        _ => ('\\', 0),
    };
    *rest = &rest[length..];
    meaning
}

impl<'t> Variable<'t> {
    /// Parses the text after a `$`.
    fn parse(text: &'t str) -> Option<Self> {
        let (inner, length) = if let Some(braced) = text.strip_prefix('{') {
            let (inner, _) = braced.split_once('}')?;
            (inner, inner.len() + 2)
        } else {
            let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
            let length = text.len() - text.trim_start_matches(is_name).len();
            (&text[..length], length)
        };
        let (name, default) = match inner.split_once('-') {
            Some((name, default)) => (name, Some(default)),
            None => (inner, None),
        };
        (!name.is_empty()).then(|| Self {
            name: name.trim_end_matches("[*]"),
            default,
            is_list: name.ends_with("[*]"),
            length,
        })
    }
}

/// Returns a spelling that HAProxy reads as the single word `value`.
pub fn quote(value: &str) -> String {
    if value.is_empty() {
        return "''".to_owned();
    }
    let escape = |c: char| match c {
        ' ' | '\\' | '#' | '\'' | '"' => format!("\\{c}"),
        _ if c.is_ascii_control() => format!("\\x{:02x}", u32::from(c)),
        _ => c.to_string(),
    };
    value.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> Vec<String> {
        let environment = Environment::from([("SET".to_owned(), "a b".to_owned())]);
        let line = split(&SourceFile::new("f", text), 0..text.len(), &environment);
        let words = line.expect("valid").expect("a statement").statement.words;
        words.into_iter().map(|word| word.value).collect()
    }

    #[test]
    fn quotes_and_escapes_follow_haproxy() {
        assert_eq!(values("a b#c 'd"), ["a", "b"]);
        assert_eq!(values(r#"a"b #"'c\' d\ e\# '' "#), [r"ab #c\", "d e#", ""]);
        assert_eq!(values(r"\r\n\x41 \. \xZ"), ["\r\nA", r"\.", r"\xZ"]);
    }

    #[test]
    fn variables_expand_only_in_double_quotes() {
        assert_eq!(values(r#"$SET '$SET' "\$SET""#), ["$SET"; 3]);
        assert_eq!(values(r#""$SET:1" "${SET-x}""#), ["a b:1", "a b"]);
        assert_eq!(
            values(r#""${SET[*]}" "${X-5s}" "$X""#),
            ["a", "b", "5s", "${X}"]
        );
    }

    #[test]
    fn expansion_is_bounded() {
        let word = |length| values(&format!("{}\"$SET\"", "x".repeat(length))).remove(0);
        assert!(word(MAX_EXPANDED_BYTES - 3).ends_with("a b"));
        assert!(word(MAX_EXPANDED_BYTES - 2).ends_with("${SET}"));
    }

    #[test]
    fn a_quoted_value_is_read_back_unchanged() {
        for value in ["", "plain", "a b#c", "\"$SET\" 'x'", "one\nserver two\\"] {
            assert_eq!(values(&quote(value)), [value]);
        }
    }
}
