//! Keeps an application's outgoing calls, which often have a status and a duration too, from counting as requests.
//!
//! A call has another message than a request, is another kind of span, or lacks the field of the request's path. Nothing
//! shows which of two such kinds of line are the requests, because a request can make any number of calls. The file is
//! therefore refused.

use sim_core::UserError;

use super::choice::Choice;
use super::names::find_named_columns;
use super::sample::{Column, Sample};
use crate::log::fields::{Part, normalize_name};
use crate::log::values::parse_status;

/// The names under which loggers write the message of a line.
const MESSAGE_NAMES: [&str; 3] = ["msg", "message", "event"];
/// The names under which Serilog writes the template of that message.
const TEMPLATE_NAMES: [&str; 2] = ["mt", "messagetemplate"];

/// Chooses a field with a path that all requests of `sample` have, if only some have the field with the best name.
pub fn prefer_complete_path(sample: &Sample<'_>, choice: &mut Choice) {
    let mut named = find_named_columns(sample);
    named.retain(|(_, meaning)| meaning.part == Part::Path);
    let mut paths = named.iter().map(|(index, _)| &sample.columns[*index]);

    let is_complete = |column: &Column| column.cells.len() == sample.records().len();
    // A field such as `func` may only name the code that has written the line.
    let has_paths = |column: &Column| column.holds_for_most(|value| value.contains('/'));
    if paths.next().is_some_and(|best| !is_complete(best))
        && let Some(other) = paths.find(|other| is_complete(other) && has_paths(other))
    {
        choice.assign_if_missing(Part::Path, other);
    }
}

/// Fails if two lines of `sample` have a 2xx status, but different messages or kinds of span. Failures do not count,
/// because their message can name the cause.
pub fn refuse_two_kinds(sample: &Sample<'_>, choice: &Choice) -> Result<(), UserError> {
    let Some(status) = &choice.fields[Part::Status] else {
        return Ok(());
    };
    let statuses = sample.column(status);
    let normalize = |column: &Column| normalize_name(&column.name).0;
    let has_spans = sample.columns.iter().any(|column| {
        let name = normalize(column);
        name.starts_with("attributes") || name.ends_with("spanid")
    });

    for column in &sample.columns {
        let name = &*normalize(column);
        if MESSAGE_NAMES.contains(&name) {
            // A message with a digit or a slash can quote the request, so all such messages count as one.
            compare_kinds(sample, statuses, column, |text| {
                !text.contains(|c: char| c.is_ascii_digit() || c == '/')
            })?;
        } else if TEMPLATE_NAMES.contains(&name) || has_spans && name == "kind" {
            compare_kinds(sample, statuses, column, |_| true)?;
        }
    }
    Ok(())
}

/// Fails if two lines with a 2xx status differ in `kinds`. A text that is not `is_fixed` counts as missing.
fn compare_kinds(
    sample: &Sample<'_>,
    statuses: &Column,
    kinds: &Column,
    is_fixed: fn(&str) -> bool,
) -> Result<(), UserError> {
    let mut first = None;
    for (line, status) in &statuses.cells {
        let kind = kinds.cells.get(line).filter(|text| is_fixed(text));
        // pino-http logs "request aborted" with the status that the response would have had.
        let is_aborted = kind.is_some_and(|text| text.ends_with("aborted"));
        if is_aborted || !matches!(parse_status(status), Some(200..300)) {
            continue;
        }

        let (first_line, first_kind) = *first.get_or_insert((line, kind));
        if kind != first_kind {
            let name = kinds.name.escape_debug();
            let problem = format!("this line differs from line {first_line} in the field `{name}`");
            return Err(UserError::at(sample.file, *line as usize, problem)
                .with_note("one of the two lines may describe an outgoing call, and not a request")
                .with_help("remove any lines of outgoing calls, for example with grep")
                .with_help(format!(
                    "if both lines are requests, rename the field `{name}`"
                )));
        }
    }
    Ok(())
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
            (r#""n":1"#, 200, r#""msg":"call""#, true),
            (r#""@mt":"In {A:0}""#, 200, r#""@mt":"Out {A:0}""#, true),
            (
                r#""spanId":"a","kind":1"#,
                200,
                r#""spanId":"b","kind":2"#,
                true,
            ),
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
    fn a_duration_of_another_event_does_not_replace_the_requests() {
        let fields = [(9, r#""status":200,"path":"/a""#), (2, r#""took_ms":5"#)];
        let error = summarize(&fields).expect_err("no line has both");
        assert!(error.message().contains("no requests"), "{error:?}");
    }
}
