//! Takes cells from a line of text that has a known format: variables, with literal text between them.
//!
//! A variable ends at the first place where the next literal text follows. The search never goes back, so a line
//! takes linear time, and a field cannot move in silence because some other split happens to fit.

use std::ops::Range;

use memchr::memchr_iter;
use serde::Deserialize;

use super::words::find_closing_quote;
use crate::log::bad_line::BadLine;

/// The most places at which a line is tried. Syslog, `kubectl` and `grep` each add up to seven words before a line.
const MAX_STARTS: usize = 20;

/// The format of a line. A line may have a prefix before it.
#[derive(Clone, Debug)]
pub struct Pattern {
    /// The text before the first variable.
    leading: String,
    /// The variables in order.
    pub variables: Vec<Variable>,
    /// The index of the last variable that every line has. It can be cut off by the end of the line.
    last_required: usize,
    /// Whether further fields may follow.
    pub allows_tail: bool,
}

/// A variable of a [`Pattern`].
#[derive(Clone, Debug)]
pub struct Variable {
    /// The name by which a scenario selects it.
    pub name: String,
    /// What its values look like.
    pub shape: Shape,
    /// The number of spaces within a value, such as 2 in `GET / HTTP/1.1`.
    pub spaces: usize,
    /// The text up to the next variable. It is empty only for the last variable.
    pub following: String,
}

/// What the values of a [`Variable`] look like. A number can also be `-`, empty, or a list such as `0, 27 : 3`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Shape {
    /// Anything.
    #[default]
    Text,
    /// An IP address, which can have colons.
    Address,
    /// A date or a Unix time.
    Date,
    /// A whole number.
    Integer,
    /// A number that can have decimals.
    Number,
    /// A whole number with at most three digits.
    Status,
    /// Text in braces, or nothing. Without a value, the space after it is left out too.
    Optional,
}

impl Shape {
    fn fits(self, value: &str) -> bool {
        let is_of_integer =
            |byte: u8| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b',' | b' ' | b':');
        // A space that does not separate the items of a list shows that the value includes another field.
        let is_stray_space = |run: &[u8; 3]| matches!(run, [before, b' ', after] if !b",:".contains(before) && *after != b':');
        let is_one_field = || !value.as_bytes().array_windows().any(is_stray_space);
        let is_of_number = |byte: u8| byte == b'.' || is_of_integer(byte);
        match self {
            Self::Text | Self::Optional => true,
            Self::Address => is_one_field(),
            Self::Date => {
                let is_unix_time = value.len() >= 10 && value.bytes().all(is_of_number);
                let is_date = value.len() >= "1/1/26 0:00".len() && value.contains(':');
                // With a bracket, the value would start in a prefix such as `haproxy[812]:`.
                value.starts_with(char::is_alphanumeric)
                    && (is_unix_time || is_date && !value.contains(['[', ']']))
            }
            Self::Integer => value.bytes().all(is_of_integer) && is_one_field(),
            Self::Number => value.bytes().all(is_of_number) && is_one_field(),
            Self::Status => {
                Self::Integer.fits(value)
                    && value.bytes().take_while(u8::is_ascii_digit).count() <= 3
            }
        }
    }
}

impl Pattern {
    /// Creates a pattern. There must be at least one variable.
    pub fn new(leading: String, mut variables: Vec<Variable>) -> Self {
        if let Some(last) = variables
            .last_mut()
            .filter(|last| last.following.is_empty())
        {
            last.following.push(' ');
        }
        let last_required = variables
            .iter()
            .rposition(|variable| variable.shape != Shape::Optional);
        Self {
            leading,
            last_required: last_required.unwrap_or(0),
            allows_tail: true,
            variables,
        }
    }

    /// Fills `spans` with the place of each variable in `line`. The error names the first variable that is missing
    /// or has another shape.
    pub fn find(&self, line: &str, spans: &mut Vec<Range<usize>>) -> Result<(), BadLine> {
        let bytes = line.as_bytes();
        let can_start = |at: &usize| match self.leading.as_bytes() {
            [] => {
                *at == 0
                    || (bytes[at - 1].is_ascii_whitespace() && !bytes[*at].is_ascii_whitespace())
            }
            leading => bytes[*at] == leading[0] && bytes[*at..].starts_with(leading),
        };

        let mut most_matched = 0;
        for start in (0..bytes.len()).filter(can_start).take(MAX_STARTS) {
            spans.clear();
            if self
                .match_from(line, start + self.leading.len(), spans)
                .is_some()
            {
                return Ok(());
            }
            most_matched = most_matched.max(spans.len());
        }
        let field = self.variables[most_matched].name.clone();
        Err(BadLine::MissingField { field })
    }

    /// Adds the spans of the variables, the first of which starts `at` this offset, as long as they match.
    fn match_from(&self, line: &str, mut at: usize, spans: &mut Vec<Range<usize>>) -> Option<()> {
        let mut previous = self.leading.as_str();
        for (index, variable) in self.variables.iter().enumerate() {
            let rest = &line[at..];
            let is_in_quotes = previous.ends_with('"');
            let (value, next) = variable.take(rest, is_in_quotes, index >= self.last_required)?;

            // Text can have spaces. After anything else, a further field may be the one that was meant.
            let has_tail = index + 1 == self.variables.len() && next < rest.len();
            if has_tail
                && !self.allows_tail
                && (variable.shape != Shape::Text || variable.following != " ")
            {
                return None;
            }

            let text = &rest[value.clone()];
            let has_prefix = previous.is_empty()
                && value.start == 0
                && text.bytes().filter(u8::is_ascii_whitespace).count() > variable.spaces;
            if has_prefix || !variable.shape.fits(text) {
                return None;
            }
            spans.push(at + value.start..at + value.end);
            at += next;
            previous = &variable.following;
        }
        Some(())
    }
}

impl Variable {
    /// Returns the span of the value at the start of `rest`, and the start of the next value. If the variable
    /// `may_end_line`, the line can end within or after the value.
    fn take(
        &self,
        rest: &str,
        is_in_quotes: bool,
        may_end_line: bool,
    ) -> Option<(Range<usize>, usize)> {
        let unquoted = if is_in_quotes {
            rest
        } else {
            rest.trim_start_matches('"')
        };
        if self.shape == Shape::Optional && !unquoted.starts_with('{') {
            let following = self.following.trim_start();
            return rest
                .starts_with(following)
                .then_some((0..0, following.len()));
        }

        let (value, end) = if unquoted.len() < rest.len() {
            // Some values get quotes that the format does not show, as with HAProxy's flag `+Q`.
            match find_closing_quote(rest.as_bytes(), 1) {
                Some(quote) => (1..quote, quote + 1),
                None => (1..rest.len(), rest.len()),
            }
        } else if self.shape == Shape::Optional {
            let end = rest.find('}').map_or(rest.len(), |brace| brace + 1);
            (0..end, end)
        } else {
            let end = self.find_end(rest).unwrap_or(rest.len());
            (0..end, end)
        };

        if rest[end..].starts_with(&self.following) {
            return Some((value, end + self.following.len()));
        }
        // A proxy truncates a long line, but a number without the text after it may be incomplete.
        let is_complete =
            self.following == " " || matches!(self.shape, Shape::Text | Shape::Optional);
        (may_end_line && is_complete && end == rest.len()).then_some((value, end))
    }

    /// Returns the end of the value at the start of `rest`, or `None` if the following text is missing.
    fn find_end(&self, rest: &str) -> Option<usize> {
        let bytes = rest.as_bytes();
        let following = self.following.as_bytes();
        let inner_spaces = if following[0] == b' ' { self.spaces } else { 0 };
        memchr_iter(following[0], bytes)
            .skip(inner_spaces)
            .find(|&at| {
                let (before, after) = bytes.split_at(at);
                (following.len() == 1 || after.starts_with(following))
                    && !self.goes_on(before, after)
            })
    }

    /// Returns whether a value goes on between `before` and `after`, although the following text comes next.
    fn goes_on(&self, before: &[u8], after: &[u8]) -> bool {
        match self.following.as_bytes() {
            [b'"', ..] => {
                before
                    .iter()
                    .rev()
                    .take_while(|byte| **byte == b'\\')
                    .count()
                    % 2
                    == 1
            }
            // NGINX lists one value per attempt, as in `0.1, 0.2 : 0.3`.
            b" " => before.ends_with(b",") || before.ends_with(b" :") || after.starts_with(b" : "),
            b"," => after.starts_with(b", "),
            b":" if self.shape == Shape::Address => {
                let next_mark = after[1..]
                    .iter()
                    .find(|byte| !byte.is_ascii_hexdigit() && **byte != b'.');
                next_mark == Some(&b':')
            }
            _ => false,
        }
    }
}
