//! Refuses files whose lines are no requests, and creates the errors that several steps of the detection share.

use std::path::Path;

use sim_core::UserError;
use sim_core::model::trace::TRACE_KEY;
use sim_core::util::format::shell_quote_path;

use super::choice::Choice;
use super::names::values_fit;
use super::sample::{Column, Sample};
use super::units;
use crate::log::fields::Part;
use crate::log::records::Syntax;

/// Fails if `head`, the start of `file`, begins an array of JSON objects. The error gives the command that
/// writes one object per line.
pub fn refuse_json_array(head: &str, file: &str) -> Result<(), UserError> {
    let elements = head.trim_start().strip_prefix('[').unwrap_or_default();
    if !elements.trim_start().starts_with('{') {
        return Ok(());
    }

    let is_compressed = Path::new(file).extension() == Some("gz".as_ref());
    let file = shell_quote_path(file);
    let command = if is_compressed {
        format!("gzip -dc {file} | jq -c '.[]'")
    } else {
        format!("jq -c '.[]' {file}")
    };
    let help = format!("write one object per line:\n    {command} > requests.jsonl");
    Err(UserError::new("the file is a JSON array, but lbsim reads JSON lines").with_help(help))
}

/// Fails if a field of a table or of JSON holds whole lines of another log, and `choice` has neither a duration nor a status.
/// Every line would then count as a request, including those of other events.
pub fn refuse_lines_in_a_field(choice: &Choice, sample: &Sample<'_>) -> Result<(), UserError> {
    /// In fewer of the lines, a request is only quoted by a message.
    const MIN_SHARE: f64 = 0.01;

    let is_access_line = |value: &&str| {
        value.contains(" HTTP/") && value.split(' ').count() > "GET / HTTP/1.1".split(' ').count()
    };
    // Beside a path, JSON is the body of a request.
    let has_json_lines = |column: &Column| {
        !choice.fields.has(Part::Path) && column.holds_for_most(|value| value.starts_with("{\""))
    };
    let has_lines = |column: &&Column| {
        let count = column.values().filter(is_access_line).count();
        count as f64 > MIN_SHARE * sample.records().len() as f64 || has_json_lines(column)
    };
    let has_own_fields = choice.fields.main_duration().is_some() || choice.fields.has(Part::Status);
    let Some(column) = sample
        .columns
        .iter()
        .find(has_lines)
        .filter(|_| !has_own_fields)
    else {
        return Ok(());
    };

    let name = column.name.escape_debug();
    let problem =
        format!("the field `{name}` holds whole lines of a log, and no other field has a duration");
    let help = "save only that field, without quotes, and replay the new file";
    Err(sample.error_at(column, problem).with_help(help))
}

/// Creates the error for a `sample` in which the field of the time is not found.
pub fn no_time_field(sample: &Sample<'_>) -> UserError {
    let error = UserError::new("no field with the time of a request was found");
    let has_times = |column: &Column| {
        column.cells.len() * 2 > sample.records().len()
            && units::are_calendar_times(column)
            && values_fit(Part::Time, column)
    };
    if matches!(sample.syntax, Syntax::Json { has_prefix: true })
        && !sample.columns.iter().any(has_times)
    {
        return error
            .with_note("lbsim reads no time from the text before the JSON")
            .with_help("log the time as a field of the JSON; in Caddy, use `format json` instead of `format console`");
    }
    error.with_help(format!("name it: --set {TRACE_KEY}.time=FIELD"))
}

/// Creates the error for a field that the scenario's `key` names. The first line of another kind of
/// file could hold anything, so the error lists no fields.
pub fn no_such_field(name: &str, key: &str) -> UserError {
    UserError::new(format!(
        "the first lines have no field `{name}` with values"
    ))
    .with_help(format!("correct {TRACE_KEY}.{key}"))
}

/// Adds the advice to state the format of a text log to `error`.
pub fn ask_for_format(error: UserError) -> UserError {
    error.with_help(format!(
        "paste the log format of NGINX, Apache, HAProxy or Envoy:\n    --set '{TRACE_KEY}.format=FORMAT'"
    ))
}
