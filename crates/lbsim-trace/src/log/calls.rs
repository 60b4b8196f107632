//! Keeps an application's outgoing calls, which often have a status and a duration too, from counting as requests.
//!
//! A call has another message than a request, is another kind of span, or has other fields. Nothing shows which of two such
//! kinds of line are the requests, because a request can make any number of calls. The file is therefore refused.

use std::collections::BTreeMap;

use sim_core::UserError;

use super::fields::normalize_name;
use super::format::LogFormat;
use super::records::Place;

/// The names under which loggers write the message of a line.
const MESSAGE_NAMES: [&str; 3] = ["msg", "message", "event"];
/// The names under which Serilog writes the template of that message.
const TEMPLATE_NAMES: [&str; 2] = ["mt", "messagetemplate"];
/// A field `kind` is the kind of a span only if the name of some field contains one of these words.
const SPAN_MARKS: [&str; 3] = ["attributes", "spanid", "traceid"];
/// The messages with which pino-http logs a failure, even if the response has started with a 2xx.
const FAILURE_MESSAGES: [&str; 2] = ["\"request aborted\"", "\"request errored\""];

/// The named fields of some successful requests.
#[derive(Default)]
struct Successes {
    /// The number of the line of each request.
    lines: Vec<u64>,
    /// The values of each field, by the index of their request in `lines`.
    fields: BTreeMap<String, BTreeMap<usize, String>>,
}

/// Fails if the successes among the `records` of an application's log are of two kinds. Each record comes with the number
/// of its line in `file`. Known failures do not count, because their message and their fields can describe the cause.
pub fn refuse_two_kinds(
    log: &LogFormat,
    records: &[(u64, &str)],
    file: &str,
) -> Result<(), UserError> {
    if !log.is_from_application || log.fields.main_duration().is_none() {
        return Ok(());
    }
    let successes = Successes::read(log, records);
    let difference = successes.find_other_message();
    let Some((index, name)) = difference.or_else(|| successes.find_other_fields()) else {
        return Ok(());
    };

    let name = name.escape_debug();
    let (first_line, line) = (successes.lines[0], successes.lines[index]);
    let problem = format!("this line differs from line {first_line} in the field `{name}`");
    Err(UserError::at(file, line as usize, problem)
        .with_note("one of the two lines may describe an outgoing call, and not a request")
        .with_help("remove any lines of outgoing calls, for example with grep")
        .with_help(format!(
            "if both lines are successful requests, remove the field `{name}`"
        )))
}

impl Successes {
    fn read(log: &LogFormat, records: &[(u64, &str)]) -> Self {
        let mut scratch = log.syntax.create_scratch();
        let mut successes = Self::default();
        for &(line, record) in records {
            let status = log.parse(record, &mut scratch, |entry| entry.status);
            let has_failed = FAILURE_MESSAGES.iter().any(|text| record.contains(text));
            if has_failed || !matches!(status, Ok(Some(200..300))) {
                continue;
            }

            for (place, value) in log.syntax.list_cells(record, &mut scratch) {
                if matches!(place, Place::Key(_) | Place::Pair(_)) {
                    let values = successes.fields.entry(log.syntax.name(&place));
                    values.or_default().insert(successes.lines.len(), value);
                }
            }
            successes.lines.push(line);
        }
        successes
    }

    /// Finds a request with another message or kind of span than the first. Returns its index, and the name of the field.
    fn find_other_message(&self) -> Option<(usize, &str)> {
        let mut names = self.fields.keys().map(|name| normalize_name(name).0);
        let has_spans = names.any(|name| SPAN_MARKS.iter().any(|mark| name.contains(mark)));

        for (name, values) in &self.fields {
            let normalized = &*normalize_name(name).0;
            let is_message = MESSAGE_NAMES.contains(&normalized);
            let is_kind = TEMPLATE_NAMES.contains(&normalized) || has_spans && normalized == "kind";
            if !is_message && !is_kind {
                continue;
            }

            let find_kind = |index| {
                values
                    .get(&index)
                    .filter(|text| is_kind || !may_quote_request(text))
            };
            if let Some(index) = (1..self.lines.len()).find(|it| find_kind(*it) != find_kind(0)) {
                return Some((index, name));
            }
        }
        None
    }

    /// Looks for two fields that divide the requests: each request has one of the fields, and never both. Returns the
    /// index of a request whose field the first request lacks, and the name of that field.
    fn find_other_fields(&self) -> Option<(usize, &str)> {
        let mut name_by_indices = BTreeMap::new();
        for (name, values) in &self.fields {
            // Nested fields can exclude each other in requests too, as `Content-Length` and `Transfer-Encoding` do.
            if !name.contains('.') {
                name_by_indices.insert(values.keys().copied().collect::<Vec<_>>(), name);
            }
        }

        for (indices, name) in &name_by_indices {
            let mut others: Vec<usize> = (0..self.lines.len()).collect();
            others.retain(|index| indices.binary_search(index).is_err());
            if indices[0] > 0 && name_by_indices.contains_key(&others) {
                return Some((indices[0], name));
            }
        }
        None
    }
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
    fn one_line_without_the_path_refuses_the_file_wherever_it_is() {
        let with_url = r#""status":200,"took_ms":5,"func":"log","url":"https://db/""#;
        let with_func = &format!(r#"{REQUEST},"func":"log""#);
        for (fields, line, field) in [
            ([(2_000, REQUEST), (1, PATHLESS)], 2_001, "path"),
            (
                [(9, REQUEST), (1, r#""status":500,"took_ms":9"#)],
                10,
                "path",
            ),
            ([(1, REQUEST), (200, PATHLESS)], 2, "path"),
            ([(9, with_func), (1, with_url)], 1, "url"),
        ] {
            let expected = format!(":{line}: this line lacks the field `{field}`");
            let error = summarize(&fields).expect_err(&expected);
            assert!(error.message().contains(&expected), "{}", error.message());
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
