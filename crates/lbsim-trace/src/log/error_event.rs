//! Finds the lines of an application's log that have the status of an application error, but lack a field of its requests.
//!
//! Such a line can be all that a failed request has left in the log. It can also repeat a failure that another line has, or
//! describe an outgoing call that was retried. The file does not show which, so these lines are only counted.

use memchr::memchr3_iter;
use sim_core::util::time::Nanos;

use super::fields::{Part, find_meaning, split_name};
use super::format::LogFormat;
use super::outcome::{STATUS_INTERNAL_ERROR, convert_grpc_code};
use super::records::Scratch;
use super::values::parse_stamp;

/// A line with the status of an application error that is not read as a failed request.
#[derive(Clone, Copy)]
pub struct ErrorEvent {
    /// The number of the line, counted from 1.
    pub line: u64,
    /// Whether the line is replayed as a successful request, because its log has no field for the status.
    pub is_request: bool,
    /// Its timestamp, if it has one in the field of the requests.
    at_ns: Option<i64>,
}

impl ErrorEvent {
    /// Returns the event of the `record` in this `line`.
    pub fn new(
        log: &LogFormat,
        (line, record): (u64, &str),
        is_request: bool,
        scratch: &mut Scratch,
    ) -> Self {
        Self {
            line,
            is_request,
            at_ns: parse_time(log, record, scratch),
        }
    }

    /// Returns whether the event can lie in `window_ns`, which counts from the first arrival `first_ns`.
    pub fn may_be_within(self, window_ns: Option<(Nanos, Nanos)>, first_ns: i64) -> bool {
        let (Some(at_ns), Some((from_ns, to_ns))) = (self.at_ns, window_ns) else {
            return true;
        };
        (from_ns..to_ns).contains(&at_ns.max(first_ns).abs_diff(first_ns))
    }
}

/// Returns whether the status of an application error follows any name of a status in `record`. Events often have other fields
/// than requests do, or have the status only in their message. In a log without a field for the status, a status within a
/// sentence needs no name.
pub fn mentions_error(log: &LogFormat, record: &str) -> bool {
    if !log.has_error_events {
        return false;
    }

    // Most lines of an application can be events, and this search is much faster than splitting them into words.
    let [first, second, third] = if log.is_grpc { *b"512" } else { *b"555" };
    memchr3_iter(first, second, third, record.as_bytes()).any(|start| {
        let (before, rest) = record.split_at(start);
        if before.ends_with(is_in_word) {
            return false;
        }

        let (word, after) = rest.split_at(rest.find(|c| !is_in_word(c)).unwrap_or(rest.len()));
        let convert = |code| {
            if log.is_grpc {
                convert_grpc_code(code)
            } else {
                code
            }
        };
        word.parse().map(convert) == Ok(STATUS_INTERNAL_ERROR)
            && (ends_name_of_status(log, find_last_word(before))
                || !log.fields.has(Part::Status) && is_bare_word(before, after))
    })
}

/// A path such as `/status/500` is one word.
fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '/'
}

/// Returns whether the number between `before` and `after` is a word of a message, as in `Completed 500`, and neither the
/// value of a field nor a time.
fn is_bare_word(before: &str, after: &str) -> bool {
    let after_decimals = after.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let is_time = after_decimals.trim_start().starts_with("ms");
    let name = before.trim_end_matches([' ', '"']);
    let is_value = (name.ends_with("\":") || name.ends_with('=')) && !after.starts_with(' ');
    before.ends_with([' ', '"', '(', '[']) && !is_value && !is_time
}

/// Returns the last word of `text`, without the letter of an escape such as `\n` before it.
fn find_last_word(text: &str) -> &str {
    let text = text.trim_end_matches(|c| !is_in_word(c));
    let (before, word) = text.split_at(text.trim_end_matches(is_in_word).len());
    if before.ends_with('\\') {
        word.get(1..).unwrap_or(word)
    } else {
        word
    }
}

/// Returns whether `word` is the end of the name of the log's status, or of a usual name such as `errorCode`.
fn ends_name_of_status(log: &LogFormat, word: &str) -> bool {
    let last = split_name(word).pop();
    let own = log.fields[Part::Status].as_ref();
    let is_usual = |name: &str| find_meaning(name).is_some_and(|it| it.part == Part::Status);
    is_usual(word)
        || last.as_deref().is_some_and(is_usual)
        || own.is_some_and(|field| split_name(&field.name).pop() == last)
}

fn parse_time(log: &LogFormat, record: &str, scratch: &mut Scratch) -> Option<i64> {
    let field = log.fields[Part::Time].as_ref()?;
    let cells = log.syntax.list_cells(record, scratch);
    let (_, text) = cells.iter().find(|(place, _)| *place == field.place)?;
    let (ns, _) = parse_stamp(&field.style.normalize(text)?, field.unit_ns, log.date_order)?;
    Some(ns)
}

#[cfg(test)]
mod tests {
    use sim_core::config::{TraceConfig, TraceField};
    use sim_core::util::time::SECOND;

    use crate::Traces;
    use crate::tests::{open, write_temporary_file};

    /// Returns the requests, those with status 500, and the error events of `text`.
    fn count(text: &str, config: &TraceConfig) -> (u64, u64, u64) {
        let file = write_temporary_file(text.as_bytes());
        let summary = Traces::new(open).summarize(file.path(), config);
        let summary = summary.expect("valid");
        let errors = summary.classes[0].internal_errors;
        (summary.requests, errors, summary.count_error_events())
    }

    /// Returns `count` successes in JSON, one per second.
    fn write_successes(count: u64) -> String {
        let line = |second| {
            format!(r#"{{"start_ms":{second}007,"status":200,"path":"/a","took_ms":50}}"#) + "\n"
        };
        (1..=count).map(line).collect()
    }

    #[test]
    fn a_line_with_status_500_is_a_request_only_if_it_has_all_fields() {
        for (fields, expected) in [
            (r#""status":500,"path":"/a","took_ms":9"#, (6, 1, 0)),
            (r#""status":500,"path":"/a","took_ms":null"#, (6, 1, 0)),
            (r#""status":500,"path":"/a""#, (5, 0, 1)),
            (r#""status":500,"msg":"unhandled""#, (5, 0, 1)),
            (r#""status_code":"500","took_ms":9"#, (5, 0, 1)),
            (r#""err":{"statusCode":500},"status":500"#, (5, 0, 1)),
            (r#""errorCode":500"#, (5, 0, 1)),
            (r#""msg":"boom\nstatus: 500""#, (5, 0, 1)),
            (r#""path":"/status/500""#, (5, 0, 0)),
            (r#""msg":"failed with status 500""#, (5, 0, 1)),
            (r#""status":503"#, (5, 0, 0)),
            (r#""status":13"#, (5, 0, 0)),
            (r#""status":499,"code":512"#, (5, 0, 0)),
            (r#""status":404,"bytes":500"#, (5, 0, 0)),
        ] {
            let text = write_successes(5) + &format!(r#"{{"start_ms":6011,{fields}}}"#);
            assert_eq!(count(&text, &TraceConfig::default()), expected, "{fields}");
        }
    }

    #[test]
    fn the_codes_of_grpc_count_like_their_statuses() {
        let successes = write_successes(5).replace(":200,", ":0,");
        for (code, is_error) in [(2, 1), (5, 0), (13, 1), (14, 0), (15, 1)] {
            let event = format!(r#"{{"start_ms":6011,"path":"/a","status":{code}}}"#);
            let request = event.replace('}', r#","took_ms":9}"#);
            let counts = count(
                &format!("{successes}{event}\n{request}"),
                &TraceConfig::default(),
            );
            assert_eq!(counts, (6, is_error, is_error), "{code}");
        }
    }

    #[test]
    fn an_event_counts_in_its_window_and_without_a_time_in_every_window() {
        let events = "{\"start_ms\":3500,\"status\":500}\n{\"status\":500}\n";
        let text = write_successes(9) + events;
        for (from_s, to_s, expected) in [(0, 2, 1), (2, 4, 2), (3, 5, 1)] {
            let config = TraceConfig {
                window_ns: Some((from_s * SECOND, to_s * SECOND)),
                ..TraceConfig::default()
            };
            assert_eq!(count(&text, &config), (2, 0, expected), "from {from_s} s");
        }
    }

    #[test]
    fn an_event_can_have_the_stated_field_of_the_status() {
        let text = write_successes(5) + r#"{"start_ms":6011,"status":500}"#;
        let mut config = TraceConfig::default();
        config.layout.status = TraceField::Named("reply.rc".to_owned());
        assert_eq!(
            count(&text.replace("status", "reply.rc"), &config),
            (5, 0, 1)
        );
    }

    #[test]
    fn a_line_that_cannot_be_read_can_be_an_event() {
        let text = write_successes(200) + "ERROR: status=500";
        assert_eq!(count(&text, &TraceConfig::default()), (200, 0, 1));
    }

    #[test]
    fn a_request_is_an_event_too_if_only_its_message_has_the_status() {
        let successes = write_successes(5).replace(r#""status":200,"#, "");
        for (fields, events) in [
            (r#""msg":"status=500""#, 1),
            (r#""msg":"GET /a -> 500 in 9 ms""#, 1),
            (r#""msg":"GET /a 500 9 ms""#, 1),
            (r#""msg":"GET /a took 500.2 ms""#, 0),
            (r#""msg":"500 GET /a""#, 1),
            (r#""msg":"GET /a: 500""#, 1),
            (r#""msg":"GET /a (500)""#, 1),
            (r#""bytes": 500"#, 0),
            (r#""bytes":"500""#, 0),
        ] {
            let line = format!(r#"{{"start_ms":6011,"path":"/a","took_ms":9,{fields}}}"#);
            let counts = count(&format!("{successes}{line}"), &TraceConfig::default());
            assert_eq!(counts, (6, 0, events), "{fields}");
        }
    }

    #[test]
    fn no_event_counts_if_the_status_is_off() {
        let text = write_successes(5) + r#"{"start_ms":6011,"status":500}"#;
        let mut config = TraceConfig::default();
        config.layout.status = TraceField::Off;
        assert_eq!(count(&text, &config), (5, 0, 0));
    }

    #[test]
    fn events_count_in_text_unless_a_known_proxy_logs_every_request() {
        for (request, events) in [
            ("level=info status=200 duration=12ms", 1),
            (
                "heroku[router]: path=/ dyno=web.1 connect=0ms service=12ms status=200",
                0,
            ),
        ] {
            let line = |second, text| format!("2026-11-04T10:00:0{second}.123+00:00 {text}\n");
            let requests: String = (0..5).map(|second| line(second, request)).collect();
            let text = requests + &line(6, "app[web.1]: ERROR: status=500, msg=failed");
            assert_eq!(count(&text, &TraceConfig::default()), (5, 0, events));
        }
    }
}
