//! Extracts log lines from the formats that wrap them: the JSON of log collectors, prefixed lines,
//! `key=value` lines and tracing spans.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use serde::de::IgnoredAny;
use serde_json::{Map, Value, from_str};

use super::log::{Meaning, Part, is_text_log, meaning, split};
use super::reader::{Source, peek};
use super::spans::{has_spans, spans_to_json};
use super::times::parse_stamp;

/// Extracts log lines from a document, which is one line of the file or the whole file. Returns
/// `None` if the document is malformed.
type Unwrap = fn(&str) -> Option<String>;

/// Returns whether the start of a file is in a given envelope format.
type Recognize = fn(&str) -> bool;

const ENVELOPES: [(Recognize, Unwrap); 4] = [
    (has_spans, spans_to_json),
    (
        |head| holds_for_most(head, |line| inner_line(line).is_some()),
        inner_line,
    ),
    (
        |head| holds_for_most(head, |line| strip_prefix(line).is_some()),
        strip_prefix,
    ),
    (
        |head| !is_text_log(head) && holds_for_most(head, |line| pairs_to_json(line).is_some()),
        pairs_to_json,
    ),
];
/// The most envelopes that are removed from one line. A line that no envelope changes would
/// otherwise be unwrapped forever.
const MAX_LAYERS: usize = 8;
/// The number of lines from which the envelope is detected.
const SAMPLE_LINES: usize = 20;
/// The keys under which log collectors store a line: Docker, Filebeat and Google Cloud, journald,
/// Splunk.
const MESSAGE_KEYS: [&str; 4] = ["log", "message", "MESSAGE", "_raw"];
/// Fewer `key=value` pairs can occur in any text.
const MIN_PAIRS: usize = 4;

fn holds_for_most(head: &str, is: fn(&str) -> bool) -> bool {
    let lines = head
        .lines()
        .filter(|line| !line.trim().is_empty())
        .take(SAMPLE_LINES);
    let (yes, no): (Vec<&str>, Vec<&str>) = lines.partition(|line| is(line));
    yes.len() > no.len()
}

/// Removes all envelopes. Returns the start of the resulting log as text, and a reader for all of
/// it.
pub fn remove_envelopes(mut source: Source) -> io::Result<(String, Source)> {
    for _ in 0..MAX_LAYERS {
        let (head, whole) = peek(source)?;
        let Some((_, unwrap)) = ENVELOPES.into_iter().find(|(matches, _)| matches(&head)) else {
            return Ok((head, whole));
        };
        // The head may end within the first line.
        let first = head.split_once('\n').map_or("", |(first, _)| first);
        let is_single_document = has_spans(&head)
            && first.starts_with(['{', '['])
            && from_str::<IgnoredAny>(first).is_err();
        let (buffered, lines) = (BufReader::new(whole), Cursor::default());
        source = Box::new(Unwrapped {
            source: buffered,
            unwrap,
            is_single_document,
            lines,
        });
        // Malformed spans pass through unchanged, so another round would detect them forever.
        if has_spans(&head) {
            break;
        }
    }
    peek(source)
}

/// A reader that removes one envelope from `source`.
struct Unwrapped {
    source: BufReader<Source>,
    unwrap: Unwrap,
    /// Whether the file is one JSON document instead of one document per line.
    is_single_document: bool,
    /// The unread lines of the current document.
    lines: Cursor<Vec<u8>>,
}

impl Read for Unwrapped {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.lines.fill_buf()?.is_empty() {
            let mut document = Vec::new();
            let Self {
                source,
                is_single_document,
                ..
            } = self;
            let length = match is_single_document {
                true => source.read_to_end(&mut document),
                false => source.read_until(b'\n', &mut document),
            };
            if length? == 0 {
                return Ok(0);
            }
            let text = String::from_utf8_lossy(&document);
            let text = text.trim();
            // Pass a malformed document through, so that the log reader counts it as bad.
            let lines = (self.unwrap)(text).unwrap_or_else(|| text.to_owned());
            self.lines = Cursor::new((lines + "\n").into_bytes());
        }
        self.lines.read(buffer)
    }
}

/// Extracts the line from a collector's object such as `{"log": "192.0.2.1 - - ..."}`. Returns
/// `None` if the object is itself a request.
fn inner_line(line: &str) -> Option<String> {
    let object: Value = from_str(line).ok()?;
    let is_request_field = |key| {
        matches!(
            meaning(key),
            Some(Meaning {
                part: Part::Latency | Part::Status,
                ..
            })
        )
    };
    if object.as_object()?.keys().any(|key| is_request_field(key)) {
        return None;
    }
    let mut texts = MESSAGE_KEYS.iter().filter_map(|key| object[key].as_str());
    let is_line =
        |text: &&str| is_text_log(text) || text.starts_with('{') || pairs_to_json(text).is_some();
    texts.find(is_line).map(str::to_owned)
}

/// Extracts the JSON object from `web-1  | {...}` or `2026-11-24T10:00:00Z stdout F {...}`.
fn strip_prefix(line: &str) -> Option<String> {
    let object = &line[line
        .find('{')
        .filter(|at| *at > 0 && !line.starts_with('['))?..];
    from_str::<Map<String, Value>>(object)
        .is_ok()
        .then(|| object.to_owned())
}

/// Converts a line such as `2026-11-24T10:00:00Z app: status=200 took=31ms` into a JSON object.
fn pairs_to_json(line: &str) -> Option<String> {
    if line.starts_with('{') {
        return None;
    }
    let mut object = Map::new();
    for field in split::text(line) {
        let value = split::value(field);
        match split::name(field) {
            Some(name) => _ = object.insert(name.to_owned(), value.into()),
            None if object.is_empty() && parse_stamp(field, 0).is_some() => {
                object.insert("timestamp".to_owned(), value.into());
            }
            None => {}
        }
    }
    (object.len() >= MIN_PAIRS).then(|| Value::Object(object).to_string())
}
