//! Requires that all requests of an application's log have the field of the path, or none.
//!
//! An application often logs its outgoing calls with a status and a duration too, but without that field, or with another
//! one. A request can make any number of calls, so not even the frequency of a kind of line shows whether it is a request.

use std::collections::BTreeSet;

use sim_core::UserError;

use super::choice::Choice;
use super::names::find_named_columns;
use super::sample::{Column, Sample};
use crate::log::bad_line::BadLine;
use crate::log::fields::Part;
use crate::log::values::is_placeholder;

/// Chooses the field of the path, and removes the requests without it from `sample`, so that they supply no other field.
/// The reader counts them as bad lines. Fails if they are most of the sample, because they are then more likely the requests.
pub fn keep_one_kind(sample: &mut Sample<'_>, choice: &mut Choice) -> Result<(), UserError> {
    if choice.program.is_some() || !sample.syntax.has_events() {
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
        && others.len() > path.cells.len()
    {
        let field = path.name.clone();
        let first = path.cells.keys().next().expect("some line has a path");
        let error = UserError::at(sample.file, *line as usize, BadLine::MissingPath { field });
        return Err(error.with_note(format!(
            "line {first} has this field, but most lines lack it"
        )));
    }

    choice.assign_if_missing(Part::Path, path);
    sample.remove(&others);
    Ok(())
}

/// Lists the lines of `sample` that have a duration. Without any, lists those with a status, or else all lines.
fn list_requests(sample: &Sample<'_>, choice: &Choice) -> BTreeSet<u64> {
    let named = find_named_columns(sample);
    let is_duration: fn(Part) -> bool = Part::is_main_duration;
    let is_status = |part| part == Part::Status;
    let kinds = [
        (choice.fields.main_duration(), is_duration),
        (choice.fields[Part::Status].as_ref(), is_status),
    ];
    for (chosen, is_wanted) in kinds {
        // The duration of a step may be in only the lines of that step.
        let candidates = named.iter().filter(|(_, meaning)| is_wanted(meaning.part));
        let columns = candidates.map(|(index, _)| &sample.columns[*index]);
        let fullest = columns.rev().max_by_key(|column| column.values().count());
        if let Some(column) = chosen.map(|field| sample.column(field)).or(fullest) {
            let cells = column
                .cells
                .iter()
                .filter(|(_, text)| !is_placeholder(text));
            return cells.map(|(line, _)| *line).collect();
        }
    }
    sample.lines().collect()
}

#[cfg(test)]
mod tests {
    use sim_core::config::TraceConfig;

    use super::*;
    use crate::tests::{open, write_temporary_file};
    use crate::{Summary, Traces};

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

    const REQUEST: &str = r#""status":200,"took_ms":5,"path":"/a""#;
    const CALL: &str = r#""status":500,"took_ms":5,"upstream":"db""#;

    #[test]
    fn a_few_lines_without_the_path_are_bad_and_supply_no_field() {
        let summary = summarize(&[(20, CALL), (1_980, REQUEST)]).expect("1% may be bad");
        let counts = [summary.requests, summary.skipped.bad_count()];
        assert_eq!((counts, summary.count_error_events()), ([1_980, 20], 20));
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
    fn other_events_need_no_path_and_supply_none() {
        for (request, event) in [
            (r#""took_ms":5"#, r#""url":"/a""#),
            (r#""status":200,"path":"/a""#, r#""msg":"hello""#),
            (REQUEST, r#""status":null,"took_ms":null"#),
        ] {
            let summary = summarize(&[(5, request), (9, event)]).expect(event);
            assert_eq!(summary.requests, 5, "{event}");
        }
    }
}
