//! Takes cells from a line of text without knowing its format. A word such as `rt=0.031` has a name, and the others
//! are numbered from the timestamp.

use std::net::{IpAddr, SocketAddr};

use memchr::{memchr, memchr2};

use super::{Cells, Place, Selection};
use crate::log::bad_line::BadLine;
use crate::log::values::{DateOrder, is_date, is_number, parse_stamp, unix_time_unit};

/// How a text log writes the timestamp from which its words are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampStyle {
    /// The timestamp is the first time in brackets. A date before it belongs to a prefix.
    InBrackets,
    /// The timestamp is the first word whose value is a date or a Unix time.
    Bare,
}

impl TimestampStyle {
    fn is_timestamp(self, word: &Word<'_>) -> bool {
        match (self, word.text.as_bytes()) {
            // An address such as `[2001:db8::7]:41234` has its port outside the brackets.
            (Self::InBrackets, [b'[', b'0'..=b'9', .., b']']) => {
                word.text.len() > 20 && is_date(word.text)
            }
            (Self::InBrackets, _) => false,
            // A whole number without a name could be an ID.
            (Self::Bare, _) => {
                let may_be_unix_time =
                    word.value.len() >= 10 && (word.name.is_some() || word.value.contains('.'));
                is_valid_date(word.value)
                    || (may_be_unix_time && unix_time_unit(word.value).is_some())
            }
        }
    }
}

fn is_valid_date(text: &str) -> bool {
    let is_plausible = text.len() >= "1/1/26 0:00".len() && text.as_bytes()[0].is_ascii_digit();
    is_plausible && parse_stamp(text, None, DateOrder::default()).is_some()
}

/// One word of a line.
struct Word<'a> {
    /// The whole word: `rt="0.1"`.
    text: &'a str,
    /// The name before `=` or `: `, if the word has one: `rt`.
    name: Option<&'a str>,
    /// The rest, without its quotes or brackets: `0.1`.
    value: &'a str,
}

impl<'a> Word<'a> {
    #[inline]
    fn new(text: &'a str) -> Self {
        let (name, value) =
            split_name(text).map_or((None, text), |(name, value)| (Some(name), value));
        let value = match value.as_bytes() {
            [b'"', inside @ .., b'"'] | [b'[', inside @ .., b']'] => &value[1..=inside.len()],
            _ => value,
        };
        Self { text, name, value }
    }
}

/// Splits a word such as `rt=0.1` or `rt: 0.1` into its name and the rest.
#[inline]
fn split_name(word: &str) -> Option<(&str, &str)> {
    let bytes = word.as_bytes();
    if !matches!(bytes.first()?, b'a'..=b'z' | b'A'..=b'Z' | b'_') {
        return None;
    }
    let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
    let (name, rest) = word.split_at(bytes.iter().position(|byte| !is_name(byte))?);
    match rest.as_bytes() {
        [b'=', ..] => Some((name, &rest[1..])),
        [b':', b' ', ..] => Some((name, rest[1..].trim_start())),
        _ => None,
    }
}

/// Splits a line at spaces and tabs. Quotes, brackets and braces group a word, and so do the commas and colons of a
/// list such as `0.1, 0.2 : 0.3`. If the timestamp is bare, a time zone belongs to the date before it.
struct Words<'a> {
    line: &'a str,
    /// The end of the previous word.
    at: usize,
    style: TimestampStyle,
}

impl<'a> Iterator for Words<'a> {
    type Item = Word<'a>;

    #[inline]
    fn next(&mut self) -> Option<Word<'a>> {
        let bytes = self.line.as_bytes();
        let start = skip_spaces(bytes, self.at)?;
        let mut part = start;
        self.at = find_end(bytes, start);

        while let Some(next) = skip_spaces(bytes, self.at) {
            let is_open = matches!(bytes[self.at - 1], b',' | b':')
                && bytes[start] != b'"'
                && !bytes[part..self.at].contains(&b'"');
            let is_joined = match bytes[next] {
                _ if is_open => true,
                b':' => find_end(bytes, next) == next + 1,
                b'+' | b'-' if self.style == TimestampStyle::Bare => is_zone_of(
                    &self.line[start..self.at],
                    &self.line[next..find_end(bytes, next)],
                ),
                _ => false,
            };
            if !is_joined {
                break;
            }
            part = next;
            self.at = find_end(bytes, next);
        }
        let mut word = Word::new(&self.line[start..self.at]);
        if bytes[self.at - 1].is_ascii_digit()
            && let Some(end) = self.find_end_of_unit()
        {
            word.value = &self.line[self.at - word.value.len()..end];
        }
        Some(word)
    }
}

impl Words<'_> {
    /// Returns the end of the next word, if that is the unit of the number before it, as in `27 ms`. The unit stays a
    /// word of its own too. In `0.027 us 200` and `0.027 ms 1795514400.123`, the word is the label of the next number.
    fn find_end_of_unit(&self) -> Option<usize> {
        let rest = self.line[self.at..].strip_prefix(' ')?;
        let length = rest
            .bytes()
            .take(5)
            .take_while(|byte| !matches!(byte, b' ' | b'\t'))
            .count();
        let (name, rest) = rest.split_at_checked(length)?;
        if !matches!(name, "ms" | "s" | "us" | "µs" | "ns" | "msec" | "sec") {
            return None;
        }

        let next = rest.split_whitespace().next().unwrap_or_default();
        let is_label = unix_time_unit(next).is_some()
            || (name == "us" && next.starts_with(|c: char| c.is_ascii_digit() || c == '-'));
        (!is_label).then_some(self.at + 1 + name.len())
    }
}

/// Returns the start of the first word from `at` on, or `None` at the end of the line.
fn skip_spaces(bytes: &[u8], at: usize) -> Option<usize> {
    let spaces = bytes[at..]
        .iter()
        .position(|byte| !matches!(byte, b' ' | b'\t'));
    Some(at + spaces?)
}

/// Returns whether `word` is a time zone such as `+0100`, and `previous` is a date without brackets.
fn is_zone_of(previous: &str, word: &str) -> bool {
    word.len() == "+0100".len()
        && is_number(&word[1..])
        && !previous.ends_with(']')
        && is_valid_date(Word::new(previous).value)
}

/// Returns the end of the word that starts at `at`.
#[inline]
fn find_end(bytes: &[u8], mut at: usize) -> usize {
    let closing = match bytes[at] {
        b'[' => Some(b']'),
        b'{' => Some(b'}'),
        _ => None,
    };
    if let Some(closing) = closing {
        at = memchr(closing, &bytes[at..]).map_or(bytes.len(), |length| at + length + 1);
    }
    while let Some(length) = bytes[at..]
        .iter()
        .position(|byte| matches!(byte, b'"' | b' ' | b'\t'))
    {
        at += length;
        if bytes[at] != b'"' {
            return at;
        }
        at = find_closing_quote(bytes, at + 1).map_or(bytes.len(), |quote| quote + 1);
    }
    bytes.len()
}

/// Returns the offset of the quote that ends the quoted text at `at`. A backslash escapes a quote.
pub(super) fn find_closing_quote(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += memchr2(b'"', b'\\', bytes.get(at..)?)?;
        if bytes[at] == b'"' {
            return Some(at);
        }
        at += 2;
    }
}

/// Calls `visit` for each word of `line`, with its number if it is the timestamp or follows that. Returns the offset
/// of the timestamp.
fn visit_words<'a>(
    line: &'a str,
    style: TimestampStyle,
    mut visit: impl FnMut(Option<usize>, Word<'a>),
) -> Option<usize> {
    let mut words = Words { line, at: 0, style };
    let mut number = None;
    let mut timestamp_start = None;
    while let Some(word) = words.next() {
        number = number.map(|number| number + 1);
        if number.is_none() && style.is_timestamp(&word) {
            number = Some(0);
            timestamp_start = Some(words.at - word.text.len());
        }
        visit(number, word);
    }
    timestamp_start
}

/// Returns all cells of `line`, or none if it has no timestamp.
pub fn list_cells(line: &str, style: TimestampStyle) -> Vec<(Place, String)> {
    let mut cells = Vec::new();
    let mut request_line = None;
    let timestamp_start = visit_words(line, style, |number, word| {
        if let Some(name) = word.name {
            cells.push((Place::Pair(name.to_owned()), word.value.to_owned()));
        }
        if let Some(number) = number.filter(|number| *number == 0 || word.name.is_none()) {
            cells.push((Place::Word(number), word.value.to_owned()));
        }
        if number > Some(0) && word.text.starts_with('"') {
            request_line.get_or_insert(word.value);
        }
    });

    let Some(timestamp_start) = timestamp_start else {
        return Vec::new();
    };
    let client = find_client(&line[..timestamp_start]);
    cells.extend(request_line.map(|text| (Place::RequestLine, text.to_owned())));
    cells.extend(client.map(|text| (Place::Client, text.to_owned())));
    cells
}

/// Fills `cells` with the `selection` from `line`. Calls `visit` with each named word.
pub fn select<'a>(
    line: &'a str,
    style: TimestampStyle,
    selection: &Selection,
    cells: &mut Cells<'a>,
    mut visit: impl FnMut(&str, &str),
) -> Result<(), BadLine> {
    let numbers = selection.iter().filter_map(|(_, place)| match place {
        Place::Word(number) => Some(1_u64.rotate_left(*number as u32)),
        _ => None,
    });
    let number_bits = numbers.fold(0, |bits, bit| bits | bit);
    let mut has_seen_quotes = false;

    let timestamp_start = visit_words(line, style, |number, word| {
        let is_request_line = !has_seen_quotes && number > Some(0) && word.text.starts_with('"');
        has_seen_quotes |= is_request_line;
        if let Some(name) = word.name {
            visit(name, word.value);
        }
        // Most words are not selected, which this shows without a search.
        let may_have_number =
            number.is_some_and(|number| number_bits.rotate_right(number as u32) & 1 == 1);
        if !may_have_number && !is_request_line && word.name.is_none() {
            return;
        }

        for (slot, place) in selection {
            let is_here = match place {
                Place::Word(wanted) => number == Some(*wanted),
                // Names are short, so a loop is faster than a call of `memcmp`.
                Place::Pair(wanted) => word.name.is_some_and(|name| {
                    name.len() == wanted.len() && name.bytes().eq(wanted.bytes())
                }),
                Place::RequestLine => is_request_line,
                _ => false,
            };
            if is_here {
                cells[*slot].get_or_insert(word.value.into());
            }
        }
    });

    let timestamp_start = timestamp_start.ok_or(BadLine::NoTimestamp)?;
    if let Some((slot, _)) = selection.iter().find(|(_, place)| *place == Place::Client) {
        cells[*slot] = find_client(&line[..timestamp_start]).map(Into::into);
    }
    Ok(())
}

/// Returns the client in the text `before` the timestamp: the first IP address, which skips a syslog prefix, or else
/// the first word.
fn find_client(before: &str) -> Option<&str> {
    let is_address =
        |word: &&str| word.parse::<IpAddr>().is_ok() || word.parse::<SocketAddr>().is_ok();
    let mut words = before.split_whitespace();
    words.clone().find(is_address).or_else(|| words.next())
}
