//! Requires that all requests of an application's log have the field of the path, or none.
//!
//! An application often logs its outgoing calls with a status and a duration too, but without that field, or with another
//! one. A request can make any number of calls, so not even the frequency of a kind of line shows whether it is a request.

use std::collections::BTreeSet;

use sim_core::UserError;
use sim_core::config::TraceConfig;

use super::choice::Choice;
use super::names::find_named_columns;
use super::sample::{Column, Sample};
use crate::log::bad_line::BadLine;
use crate::log::fields::Part;

/// Chooses the field of the path, and removes the requests without it from `sample`, so that they supply no other field.
/// Fails if they are more than the bad lines that `config` allows.
pub fn keep_one_kind(
    sample: &mut Sample<'_>,
    choice: &mut Choice,
    config: &TraceConfig,
) -> Result<(), UserError> {
    if choice.program.is_some() {
        return Ok(());
    }
    let requests = list_requests(sample, choice);
    let mut paths = Vec::new();
    for (index, meaning) in find_named_columns(sample) {
        let column = &mut sample.columns[index];
        if meaning.part == Part::Path && column.place.is_named_in_line() {
            // Other events can have a path even if no request has one.
            column.cells.retain(|line, _| requests.contains(line));
            paths.extend((!column.cells.is_empty()).then_some(index));
        }
    }

    let mut paths = paths.into_iter().map(|index| &sample.columns[index]);
    let Some(mut path) = paths.next() else {
        return Ok(());
    };
    let is_complete = |column: &Column| column.cells.len() == requests.len();
    if !is_complete(path) {
        // A field such as `func` may only name the code that has written the line.
        let has_paths = |column: &Column| column.holds_for_most(|value| value.contains('/'));
        path = (paths.find(|other| is_complete(other) && has_paths(other))).unwrap_or(path);
    }

    let mut others = requests.clone();
    others.retain(|line| !path.cells.contains_key(line));
    if let Some(line) = others.first()
        && others.len() as f64 > config.bad_lines_max * requests.len() as f64
    {
        return Err(describe_two_kinds(sample.file, path, *line, others.len()));
    }

    choice.assign_if_missing(Part::Path, path);
    sample.remove(&others);
    Ok(())
}

/// Lists the lines of `sample` that have a duration, or all lines if none has one.
fn list_requests(sample: &Sample<'_>, choice: &Choice) -> BTreeSet<u64> {
    let mut durations = Vec::new();
    if let Some(field) = choice.fields.main_duration() {
        durations.push(sample.column(field));
    } else {
        let named = find_named_columns(sample).into_iter();
        let named = named.filter(|(_, meaning)| meaning.part.is_main_duration());
        durations.extend(named.map(|(index, _)| &sample.columns[index]));
    }
    // A duration of a step may be only in the lines of that step.
    match durations.into_iter().rev().max_by_key(|it| it.cells.len()) {
        Some(column) => column.cells.keys().copied().collect(),
        None => sample.lines().collect(),
    }
}

/// Creates the error for a `file` in which `count` requests lack the field `path`, the first of them in this `line`.
fn describe_two_kinds(file: &str, path: &Column, line: u64, count: usize) -> UserError {
    let field = path.name.clone();
    let first = path.cells.keys().next().expect("some line has a path");
    let note = format!(
        "in a sample of the requests, {} have this field, such as line {first}, and {count} lack it. Either kind may \
         describe outgoing calls",
        path.cells.len()
    );
    UserError::at(file, line as usize, BadLine::MissingPath { field })
        .with_note(note)
        .with_help("keep only the lines of requests, for example with grep")
        .with_help("if both kinds are requests, give each line this field, which may be empty")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{open, write_temporary_file};
    use crate::{Summary, Traces};

    /// Summarizes a log with one line per second, which has each of the `fields` that many times.
    fn summarize(fields: &[(usize, &str)]) -> Result<Summary, UserError> {
        let mut log = String::new();
        let lines = fields.iter().flat_map(|(count, it)| vec![it; *count]);
        for (second, fields) in (1..).zip(lines) {
            log = format!("{log}{{\"start_ms\":{second}007,{fields}}}\n");
        }
        let file = write_temporary_file(log.as_bytes());
        Traces::new(open).summarize(file.path(), &TraceConfig::default())
    }

    const REQUEST: &str = r#""status":200,"took_ms":5,"path":"/a""#;
    const CALL: &str = r#""status":500,"took_ms":5,"upstream":"db""#;

    #[test]
    fn a_few_lines_without_the_path_are_bad_and_supply_no_field() {
        let summary = summarize(&[(99, REQUEST), (1, CALL)]).expect("1% may be bad");
        let counts = [summary.requests, summary.skipped.bad_count()];
        assert_eq!((counts, summary.count_error_events()), ([99, 1], 1));
        assert_eq!(summary.layout.server, None);
    }

    #[test]
    fn more_lines_without_the_path_are_refused_anywhere_in_the_file() {
        let with_url = r#""status":200,"took_ms":5,"func":"log","url":"https://db/""#;
        let with_func = &format!(r#"{REQUEST},"func":"log""#);
        for (fields, expected) in [
            (
                [(98, REQUEST), (1, CALL)],
                ":99: the line lacks the field `path`",
            ),
            (
                [(1, REQUEST), (200, r#""status":200,"took_ms":5"#)],
                ":2: the line lacks",
            ),
            ([(2_000, REQUEST), (21, CALL)], ":2001: the line lacks"),
            (
                [(9, with_func), (1, with_url)],
                ":1: the line lacks the field `url`",
            ),
        ] {
            let error = summarize(&fields).expect_err(expected);
            assert!(error.message().contains(expected), "{}", error.message());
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
    fn the_path_of_another_event_is_not_required() {
        let fields = [(5, r#""took_ms":5"#), (5, r#""url":"/a""#)];
        assert_eq!(summarize(&fields).expect("one kind").requests, 5);
    }
}
