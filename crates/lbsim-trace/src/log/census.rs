//! Keeps an application's outgoing calls, which often have a status and a duration too, from counting as requests.
//!
//! A call has another message than a request, is another kind of span, or has other fields. Nothing shows which of two such
//! kinds of line are the requests, because a request can make any number of calls. The file is therefore refused, unless the
//! rarer kinds are too few to matter. All lines are counted, so their order changes nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use sim_core::UserError;
use sim_core::util::rng::mix;
use sim_core::util::time::Nanos;

use super::fields::{Part, normalize_name};
use super::format::LogFormat;
use super::records::Place;

/// The rarer kinds are replayed as requests if they have at most this share of the lines, and of their total duration.
const MAX_RARE_SHARE: f64 = 0.01;

/// Further kinds are not counted, which bounds the memory. Only a message that quotes the request can reach this limit.
const MAX_KINDS: usize = 2_000;

/// A field `kind` is the kind of a span only if the name of some field contains one of these words.
const SPAN_MARKS: [&str; 3] = ["attributes", "spanid", "traceid"];
/// The messages with which pino-http logs a failure, even if the response has started with a 2xx.
const FAILURE_MESSAGES: [&str; 2] = ["request aborted", "request errored"];

/// A field whose value names the kind of a line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Label {
    Message,
    /// The template of Serilog's message.
    Template,
    SpanKind,
}

impl Label {
    #[inline]
    fn find(name: &str) -> Option<Self> {
        let name = name.trim_start_matches(['@', '_']);
        let is_any = |names: &[&str]| names.iter().any(|it| it.eq_ignore_ascii_case(name));
        if is_any(&["msg", "message", "event"]) {
            Some(Self::Message)
        } else if is_any(&["mt", "messagetemplate", "message_template"]) {
            Some(Self::Template)
        } else {
            is_any(&["kind"]).then_some(Self::SpanKind)
        }
    }

    /// Returns whether this `value` is the same for all requests of one kind.
    fn is_fixed(self, value: &str) -> bool {
        self != Self::Message || !may_quote_request(value)
    }
}

/// What distinguishes the lines of requests from those of calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    /// A hash of the names of the outermost fields, and of the values of the labels among them.
    fields: u64,
    /// Whether the status is a 2xx. The message and the fields of any other request can describe its cause.
    pub is_2xx: bool,
    /// Whether the line has the field of the path.
    pub has_path: bool,
}

impl Kind {
    /// Adds an outermost field of the line.
    #[inline]
    pub fn add_field(&mut self, name: &str, value: &str) {
        let add = |hash: u64, byte: u8| hash.rotate_left(7) ^ u64::from(byte);
        let mut hash = mix(name.bytes().fold(0, add));
        // An escape of JSON has digits.
        let unescape = || serde_json::from_str::<String>(value).ok();
        if Label::find(name).is_some_and(|label| {
            label.is_fixed(value)
                || value.contains('\\') && unescape().is_some_and(|text| label.is_fixed(&text))
        }) {
            hash = mix(value.bytes().fold(hash, add));
        }
        self.fields = self.fields.wrapping_add(hash);
    }
}

/// Some lines with requests.
#[derive(Clone, Copy)]
struct Lines {
    /// The number of the first.
    first: u64,
    count: u64,
    duration_ns: u128,
}

impl Lines {
    fn join(self, other: Self) -> Self {
        Self {
            first: self.first.min(other.first),
            count: self.count + other.count,
            duration_ns: self.duration_ns + other.duration_ns,
        }
    }
}

/// The lines of one [`Kind`].
struct Group {
    lines: Lines,
    /// The names of their fields. A label also has its value, if that is fixed.
    fields: BTreeMap<String, Option<String>>,
}

/// The requests of an application's log, by their kind.
#[derive(Default)]
pub struct Census(BTreeMap<Kind, Group>);

impl Census {
    /// Counts the request of this `kind` in the `record` that starts in this `line` of `log`.
    pub fn add(
        &mut self,
        log: &LogFormat,
        (line, record): (u64, &str),
        kind: Kind,
        duration_ns: Nanos,
    ) {
        let lines = Lines {
            first: line,
            count: 1,
            duration_ns: duration_ns.into(),
        };
        if let Some(group) = self.0.get_mut(&kind) {
            group.lines = group.lines.join(lines);
        } else if self.0.len() < MAX_KINDS {
            let fields = list_fields(log, record);
            self.0.insert(kind, Group { lines, fields });
        }
    }

    /// Fails if a large part of the requests of `file`, which has the format `log`, may be outgoing calls.
    pub fn refuse_two_kinds(&self, log: &LogFormat, file: &str) -> Result<(), UserError> {
        let by_path = self
            .0
            .iter()
            .map(|(kind, group)| (kind.has_path, group.lines));
        if let Some(path) = &log.fields[Part::Path]
            && matches!(path.place, Place::Key(_) | Place::Pair(_))
            && let Some(kinds) = self.find_two_kinds(by_path)
            && let Some((_, line)) = kinds.into_iter().find(|(has_path, _)| !has_path)
        {
            let field = path.name.escape_debug();
            let problem = format!("this line lacks the field `{field}`, which other lines have");
            return Err(UserError::at(file, line as usize, problem)
                .with_note("one of the two kinds of line may describe outgoing calls, and not requests")
                .with_help("keep only the lines of requests, for example with grep")
                .with_help(format!("if both kinds are requests, give each line the field `{field}`, which may be empty")));
        }

        let is_failure = |value: &String| FAILURE_MESSAGES.contains(&value.as_str());
        let mut successes: Vec<&Group> = self
            .0
            .iter()
            .filter(|(kind, _)| kind.is_2xx)
            .map(|(_, group)| group)
            .collect();
        successes.retain(|group| !group.fields.values().flatten().any(is_failure));
        let difference = self
            .find_other_label(&successes)
            .or_else(|| self.find_other_fields(&successes));
        let Some((name, [first_line, line])) =
            difference.filter(|_| log.fields.main_duration().is_some())
        else {
            return Ok(());
        };

        let name = name.escape_debug();
        let problem = format!("this line differs from line {first_line} in the field `{name}`");
        Err(UserError::at(file, line as usize, problem)
            .with_note("one of the two lines may describe an outgoing call, and not a request")
            .with_help("remove any lines of outgoing calls, for example with grep")
            .with_help(format!(
                "if both lines are successful requests, remove the field `{name}`"
            )))
    }

    /// Finds a label in which too many of the `successes` differ. Returns its name, and a line of each of two kinds.
    fn find_other_label<'g>(&self, successes: &[&'g Group]) -> Option<(&'g str, [u64; 2])> {
        let names = list_names(successes);
        let is_mark = |name: &&str| {
            SPAN_MARKS
                .iter()
                .any(|mark| normalize_name(name).0.contains(mark))
        };
        let has_spans = names.iter().any(is_mark);

        names.into_iter().find_map(|name| {
            Label::find(name).filter(|label| *label != Label::SpanKind || has_spans)?;
            let by_value = successes
                .iter()
                .map(|group| (group.fields.get(name).and_then(Option::as_ref), group.lines));
            Some((name, self.find_two_kinds(by_value)?.map(|(_, line)| line)))
        })
    }

    /// Like [`Self::find_other_label`], for two fields that divide the `successes`: each has one of the fields, and never both.
    fn find_other_fields<'g>(&self, successes: &[&'g Group]) -> Option<(&'g str, [u64; 2])> {
        // Nested fields can exclude each other in requests too, as `Content-Length` and `Transfer-Encoding` do.
        let outermost = list_names(successes)
            .into_iter()
            .filter(|name| !name.contains('.'));
        let find_presence = |name| -> Vec<bool> {
            successes
                .iter()
                .map(|group| group.fields.contains_key(name))
                .collect()
        };
        let name_by_presence: BTreeMap<_, _> =
            outermost.map(|name| (find_presence(name), name)).collect();

        name_by_presence.iter().find_map(|(presence, name)| {
            name_by_presence.get(&Vec::from_iter(presence.iter().map(|has| !has)))?;
            let by_presence = presence
                .iter()
                .zip(successes.iter().map(|group| group.lines));
            let [(_, first_line), (has_field, line)] = self.find_two_kinds(by_presence)?;
            has_field.then_some((*name, [first_line, line]))
        })
    }

    /// Joins the `groups` with equal keys. If too many lines lack the most frequent key, returns the two most frequent keys,
    /// each with its first line, in the order of these lines.
    fn find_two_kinds<K: Copy + Ord>(
        &self,
        groups: impl Iterator<Item = (K, Lines)>,
    ) -> Option<[(K, u64); 2]> {
        let mut by_key: BTreeMap<K, Lines> = BTreeMap::new();
        for (key, lines) in groups {
            by_key
                .entry(key)
                .and_modify(|it| *it = it.join(lines))
                .or_insert(lines);
        }
        let mut kinds = Vec::from_iter(by_key);
        kinds.sort_by_key(|(_, lines)| Reverse(lines.count));

        let all = self
            .0
            .values()
            .map(|group| group.lines)
            .reduce(Lines::join)?;
        let rare = kinds
            .iter()
            .skip(1)
            .map(|(_, lines)| *lines)
            .reduce(Lines::join)?;
        let is_negligible = rare.count as f64 <= MAX_RARE_SHARE * all.count as f64
            && rare.duration_ns as f64 <= MAX_RARE_SHARE * all.duration_ns as f64;

        let mut two = [kinds[0], kinds[1]].map(|(key, lines)| (key, lines.first));
        two.sort_by_key(|(_, line)| *line);
        (!is_negligible).then_some(two)
    }
}

/// Returns the [`Group::fields`] of `record`.
fn list_fields(log: &LogFormat, record: &str) -> BTreeMap<String, Option<String>> {
    let mut fields = BTreeMap::new();
    for (place, value) in log
        .syntax
        .list_cells(record, &mut log.syntax.create_scratch())
    {
        if let Place::Key(name) | Place::Pair(name) = place {
            let is_label = Label::find(&name).is_some_and(|label| label.is_fixed(&value));
            fields.insert(name, is_label.then_some(value));
        }
    }
    fields
}

fn list_names<'g>(groups: &[&'g Group]) -> BTreeSet<&'g str> {
    let names = groups.iter().flat_map(|group| group.fields.keys());
    names.map(String::as_str).collect()
}

/// Returns whether `message` may contain a number, a path or an action of Rails such as `#show`. Such a message varies
/// between requests of one kind, so it counts as missing.
fn may_quote_request(message: &str) -> bool {
    message.contains(|c: char| c.is_ascii_digit() || c == '/' || c == '#')
}

#[cfg(test)]
mod tests {
    use sim_core::config::TraceConfig;

    use super::*;
    use crate::tests::{open, write_temporary_file};
    use crate::{Summary, Traces};

    const REQUEST: &str = r#""status":200,"took_ms":5,"path":"/a""#;
    const PATHLESS: &str = r#""status":200,"took_ms":5"#;

    /// Summarizes a log that has each of the `fields` in that many lines, which are a second apart.
    fn summarize(fields: &[(usize, &str)]) -> Result<Summary, UserError> {
        let mut log = String::new();
        let lines = fields.iter().flat_map(|(count, it)| vec![it; *count]);
        for (second, fields) in (1..).zip(lines) {
            log = format!("{log}{{\"start_ms\":{second}007,{fields}}}\n");
        }
        let file = write_temporary_file(log.as_bytes());
        Traces::new(open).summarize(file.path(), &TraceConfig::default())
    }

    #[test]
    fn many_lines_without_the_path_refuse_the_file_wherever_they_are() {
        let with_url = r#""status":200,"took_ms":5,"func":"log","url":"https://db/""#;
        let with_func = &format!(r#"{REQUEST},"func":"log""#);
        for (fields, line, field) in [
            ([(2_000, REQUEST), (21, PATHLESS)], 2_001, "path"),
            (
                [(9, REQUEST), (1, r#""status":500,"took_ms":9"#)],
                10,
                "path",
            ),
            ([(3, REQUEST), (200, PATHLESS)], 4, "path"),
            ([(9, with_func), (1, with_url)], 1, "url"),
        ] {
            let expected = format!(":{line}: this line lacks the field `{field}`");
            let error = summarize(&fields).expect_err(&expected);
            assert!(error.message().contains(&expected), "{}", error.message());
        }
    }

    #[test]
    fn a_rarer_kind_is_replayed_up_to_a_hundredth_of_the_lines_and_of_their_duration() {
        let usual = &format!(r#"{REQUEST},"msg":"done""#);
        let slow = &usual.replace("done", "slow request");
        let slowest = &slow.replace(":5", ":200");
        for (count, rare, is_read) in [
            (30, &**slow, true),
            (31, slow, false),
            (1, slowest, false),
            (30, r#""status":200,"took_ms":5,"msg":"done""#, true),
        ] {
            for before in [0, 100, 2_900] {
                let lines = [
                    (before, &**usual),
                    (count, rare),
                    (3_000 - before - count, usual),
                ];
                let requests = summarize(&lines).ok().map(|summary| summary.requests);
                assert_eq!(
                    requests,
                    is_read.then_some(3_000),
                    "{count} {rare} {before}"
                );
            }
        }
    }

    #[test]
    fn a_request_may_have_an_empty_path_or_a_second_path() {
        for fields in [
            r#""status":200,"took_ms":5,"path":null"#,
            r#""status":200,"took_ms":5,"path":"""#,
            r#""status":200,"took_ms":5,"path":"/a","url":"/b""#,
        ] {
            let summary = summarize(&[(5, REQUEST), (5, fields)]).expect(fields);
            assert_eq!(summary.requests, 10, "{fields}");
        }

        let unrouted = r#""status":200,"took_ms":5,"attributes":{"http.target":"/a"}"#;
        let routed = &unrouted.replace('}', r#","http.route":"/:id"}"#);
        assert!(summarize(&[(5, routed), (5, unrouted)]).is_ok());
    }

    #[test]
    fn other_events_need_no_path_and_supply_none() {
        for (request, event) in [
            (r#""took_ms":5,"msg":"done""#, r#""url":"/a","msg":"hello""#),
            (r#""status":200,"path":"/a""#, r#""msg":"hello""#),
            (r#""status":200"#, r#""url":"/a""#),
            (REQUEST, r#""status":null,"took_ms":null"#),
        ] {
            let summary = summarize(&[(5, request), (9, event)]).expect(event);
            assert_eq!(summary.requests, 5, "{event}");
        }
    }

    #[test]
    fn all_lines_with_a_2xx_must_be_of_one_kind() {
        let done = r#""msg":"done""#;
        for (first, status, second, is_refused) in [
            (done, 200, r#""msg":"outgoing call""#, true),
            (r#""msg":"GET /a""#, 200, r#""msg":"call""#, true),
            (r#""n":1"#, 200, r#""n":1,"msg":"call""#, true),
            (r#""@mt":"In {A:0}""#, 200, r#""@mt":"Out {A:0}""#, true),
            (
                r#""spanId":"a","kind":1"#,
                200,
                r#""spanId":"b","kind":2"#,
                true,
            ),
            (r#""action":"show""#, 200, r#""peer":"pay""#, true),
            (r#""n":1"#, 200, r#""n":1,"user":"a""#, false),
            (
                r#""res":{"length":1}"#,
                200,
                r#""res":{"chunked":1}"#,
                false,
            ),
            (
                r#""traceId":"a","kind":"SERVER""#,
                200,
                r#""traceId":"a","kind":"CLIENT""#,
                true,
            ),
            (r#""msg":"Done #show""#, 200, r#""msg":"Done #edit""#, false),
            (done, 200, r#""msg":"request errored""#, false),
            (r#""kind":"read""#, 200, r#""kind":"write""#, false),
            (r#""msg":"GET /a""#, 200, r#""msg":"took 5 ms""#, false),
            (r#""msg":"re\u00e7u""#, 200, r#""msg":"appel\u00e9""#, true),
            (done, 200, done, false),
            (done, 200, r#""msg":"request aborted""#, false),
            (done, 201, r#""msg":"call""#, true),
            (done, 304, r#""msg":"cached""#, false),
        ] {
            let write = |status: u16, fields: &str| {
                format!(r#""status":{status},"took_ms":5,"path":"/a",{fields}"#)
            };
            let summary = summarize(&[
                (8, &write(200, first)),
                (1, &write(500, r#""msg":"boom""#)),
                (1, &write(500, r#""msg":"timeout""#)),
                (1, &write(status, second)),
            ]);
            let expected = ":11: this line differs from line 1 in the field";
            let is_expected = summary.err().map(|it| it.message().contains(expected));
            assert_eq!(is_expected, is_refused.then_some(true), "{second}");
        }
    }

    #[test]
    fn calls_are_found_late_in_a_log_and_without_a_status() {
        let write = |message| format!(r#""took_ms":5,"path":"/a","msg":"{message}""#);
        let fields = [(2_000, &*write("done")), (200, &*write("call"))];
        let line = summarize(&fields).expect_err("two kinds").line();
        assert!(matches!(line, Some(2_001..=2_200)), "{line:?}");
    }

    #[test]
    fn calls_are_found_although_their_lines_are_long() {
        let call = format!(r#"{REQUEST},"msg":"call","body":"{}""#, "x".repeat(9_000));
        let line = summarize(&[(9, REQUEST), (1, &call)])
            .expect_err("two kinds")
            .line();
        assert_eq!(line, Some(10));
    }

    #[test]
    fn a_duration_of_another_event_does_not_replace_the_requests() {
        let fields = [(9, r#""status":200,"path":"/a""#), (2, r#""took_ms":5"#)];
        let error = summarize(&fields).expect_err("no line has both");
        assert!(error.message().contains("no requests"), "{error:?}");
    }
}
