//! Logs inside other files: lines in the JSON of Docker, `key=value` lines, and spans of traces.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Map, Value, from_str};

use super::log::{Part, is_plain, meaning, split};
use super::reader::{Source, peek};
use super::times::parse_stamp;

/// The lines of a log in a document: a line of the file, or all of it. `None`: it is damaged.
type Unwrap = fn(&str) -> Option<String>;

/// Whether a file begins like this.
type Recognise = fn(&str) -> bool;

const WRAPPINGS: [(Recognise, Unwrap); 4] = [
    (has_spans, spans),
    (
        |head| are_most(head, |line| inner_line(line).is_some()),
        inner_line,
    ),
    (
        |head| are_most(head, |line| behind_prefix(line).is_some()),
        behind_prefix,
    ),
    (
        |head| !is_plain(head) && are_most(head, |line| pairs(line).is_some()),
        pairs,
    ),
];
/// Lines from which that is found.
const SAMPLE: usize = 20;
/// Keys of the lines that programs collect: Docker, Filebeat and Google Cloud, journald, Splunk.
const KEYS: [&str; 4] = ["log", "message", "MESSAGE", "_raw"];
/// Fewer pairs may stand in any text.
const PAIRS_LEAST: usize = 4;

/// Logs may have some of these keys too.
fn has_spans(head: &str) -> bool {
    let has = |key: &str| head.contains(key);
    has("\"spans\"") && (has("\"startTimeUnixNano\"") || has("\"processID\""))
}

fn are_most(head: &str, is: fn(&str) -> bool) -> bool {
    let lines = head
        .lines()
        .filter(|line| !line.trim().is_empty())
        .take(SAMPLE);
    let (yes, no): (Vec<&str>, Vec<&str>) = lines.partition(|line| is(line));
    yes.len() > no.len()
}

/// The lines of a log, whatever they are in.
pub fn unwrapped(mut source: Source) -> io::Result<(String, Source)> {
    loop {
        let (head, whole) = peek(source)?;
        let Some((_, unwrap)) = WRAPPINGS.into_iter().find(|(is_its, _)| is_its(&head)) else {
            return Ok((head, whole));
        };
        // The head may end within the first line.
        let first = head.split_once('\n').map_or("", |(first, _)| first);
        let is_one = first.starts_with(['{', '[']) && from_str::<IgnoredAny>(first).is_err();
        let (source_of_all, lines) = (BufReader::new(whole), Cursor::default());
        source = Box::new(Unwrapped {
            source: source_of_all,
            unwrap,
            is_one,
            lines,
        });
        // Damaged spans stay as they are, and would be found again.
        if has_spans(&head) {
            return peek(source);
        }
    }
}

struct Unwrapped {
    source: BufReader<Source>,
    unwrap: Unwrap,
    /// The file is one document.
    is_one: bool,
    /// Of the present document.
    lines: Cursor<Vec<u8>>,
}

impl Read for Unwrapped {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.lines.fill_buf()?.is_empty() {
            let mut document = Vec::new();
            let Self { source, is_one, .. } = self;
            let length = match is_one {
                true => source.read_to_end(&mut document),
                false => source.read_until(b'\n', &mut document),
            };
            if length? == 0 {
                return Ok(0);
            }
            let text = String::from_utf8_lossy(&document);
            let text = text.trim();
            // Who reads the lines counts those that are damaged.
            let lines = (self.unwrap)(text).unwrap_or_else(|| text.to_owned());
            self.lines = Cursor::new((lines + "\n").into_bytes());
        }
        self.lines.read(buffer)
    }
}

/// `{"log": "192.0.2.1 - - ...", "stream": "stdout"}`
fn inner_line(line: &str) -> Option<String> {
    let object: Value = from_str(line).ok()?;
    let is_of_request = |key| matches!(meaning(key), Some((Part::Took | Part::Status, ..)));
    if object.as_object()?.keys().any(|key| is_of_request(key)) {
        return None;
    }
    let mut texts = KEYS.iter().filter_map(|key| object[key].as_str());
    let is_line = |text: &&str| is_plain(text) || text.starts_with('{') || pairs(text).is_some();
    texts.find(is_line).map(str::to_owned)
}

/// The object in `web-1  | {...}`, and in `2026-11-24T10:00:00Z stdout F {...}`.
fn behind_prefix(line: &str) -> Option<String> {
    let object = &line[line
        .find('{')
        .filter(|at| *at > 0 && !line.starts_with('['))?..];
    from_str::<Map<String, Value>>(object)
        .is_ok()
        .then(|| object.to_owned())
}

/// `2026-11-24T10:00:00Z app: status=200 took=31ms` as an object.
fn pairs(line: &str) -> Option<String> {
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
    (object.len() >= PAIRS_LEAST).then(|| Value::Object(object).to_string())
}

/// Spans of Jaeger and OpenTelemetry: what servers did, each with the attributes of its process.
fn spans(text: &str) -> Option<String> {
    let mut lines = String::new();
    for document in Deserializer::from_str(text).into_iter::<Value>() {
        visit(&document.ok()?, &Map::new(), &mut lines);
    }
    Some(lines)
}

/// Finds spans at any depth. `around`: the attributes of the process above.
fn visit(value: &Value, around: &Map<String, Value>, lines: &mut String) {
    if let Value::Array(items) = value {
        return items.iter().for_each(|item| visit(item, around, lines));
    }
    let Value::Object(object) = value else { return };
    let mut process = around.clone();
    attributes(&value["resource"], &mut process);
    // Each span has them all: a process may have thousands.
    process.retain(|name, _| meaning(name).is_some());
    for span in value["spans"].as_array().into_iter().flatten() {
        let mut fields = process.clone();
        let of_span = span["processID"].as_str().map(|id| &value["processes"][id]);
        attributes(of_span.unwrap_or(&Value::Null), &mut fields);
        fields.retain(|name, _| meaning(name).is_some());
        attributes(span, &mut fields);
        let number = |key: &str| {
            span[key]
                .as_u64()
                .or_else(|| span[key].as_str()?.parse().ok())
        };
        // Jaeger has microseconds.
        let jaeger = number("startTime").zip(number("duration"));
        let start = jaeger
            .map(|(at, took)| (at * 1_000, took * 1_000))
            .or_else(|| {
                let (start, end) = (number("startTimeUnixNano")?, number("endTimeUnixNano")?);
                Some((start, end.saturating_sub(start)))
            });
        let kind = fields
            .remove("span.kind")
            .unwrap_or(span["kind"].clone())
            .to_string();
        let is_server = kind == "2" || kind.to_lowercase().contains("server");
        let Some((start_ns, took_ns)) = start.filter(|_| is_server) else {
            continue;
        };
        fields.insert("start_ns".to_owned(), start_ns.into());
        fields.insert("span_ns".to_owned(), took_ns.into());
        *lines += &(Value::Object(fields).to_string() + "\n");
    }
    let inner = object.iter().filter(|(key, _)| *key != "spans");
    inner.for_each(|(_, inner)| visit(inner, &process, lines));
}

/// `{"key": "http.status_code", "value": 200}`, with the type around the value in OpenTelemetry.
fn attributes(of: &Value, found: &mut Map<String, Value>) {
    found.extend(
        of["serviceName"]
            .as_str()
            .map(|name| ("service.name".to_owned(), name.into())),
    );
    for list in ["tags", "attributes"] {
        for one in of[list].as_array().into_iter().flatten() {
            let typed = one["value"]
                .as_object()
                .and_then(|typed| typed.values().next());
            let value = typed.unwrap_or(&one["value"]).clone();
            found.extend(one["key"].as_str().map(|key| (key.to_owned(), value)));
        }
    }
}
