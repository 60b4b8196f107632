//! The errors that a command reports with `--json`.

use serde::Serialize;
use serde_json::Value;
use sim_core::UserError;
use sim_core::config::ConfigError;
use sim_core::settings::error::QuickFix;

use crate::format::error_hints::clarify;
use crate::format::errors::{Source, source_of, visible_span};
use crate::styled::style;

#[derive(Serialize)]
struct ErrorsJson<'a> {
    errors: Vec<ErrorJson<'a>>,
}

/// One error in the JSON output. Lines and columns start at 1, columns count characters, and the
/// end position is exclusive.
///
/// The columns and the end position are set only for errors in scenario and sweep files.
#[derive(Default, Serialize)]
struct ErrorJson<'a> {
    file: Option<String>,
    line: Option<usize>,
    column: Option<usize>,
    end_line: Option<usize>,
    end_column: Option<usize>,
    /// The complete text of the error. For a [`UserError`], the text includes the notes and the
    /// fix.
    text: String,
    /// What is wrong, without the notes and the fix.
    message: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<&'a str>,
    allowed: Option<&'a str>,
    fix: Option<String>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    quick_fixes: &'a [QuickFix],
}

impl<'a> From<&'a UserError> for ErrorJson<'a> {
    fn from(error: &'a UserError) -> Self {
        let plain = |text: &str| style::plain(text).trim_end().to_owned();
        Self {
            file: error.file().map(str::to_owned),
            line: error.line(),
            text: plain(&error.to_string()),
            message: plain(error.message()),
            notes: error.notes().collect(),
            fix: error.fix(),
            ..Self::default()
        }
    }
}

#[derive(Clone, Copy)]
struct Position {
    line: usize,
    column: usize,
}

impl Position {
    fn from_offset(text: &str, byte_offset: usize) -> Self {
        let before = text.get(..byte_offset).unwrap_or(text);
        let last_line = before.rsplit('\n').next().unwrap_or_default();
        Self {
            line: before.matches('\n').count() + 1,
            column: last_line.chars().count() + 1,
        }
    }
}

/// Returns `{"errors": [...]}` for one error.
pub fn single(error: &UserError) -> Value {
    super::versioned(&ErrorsJson {
        errors: vec![error.into()],
    })
}

/// Returns `{"errors": [...]}` for the errors in a `sweep` file and its `base` scenario. If there
/// is no sweep file, pass the scenario file as both `base` and `sweep`.
pub fn document(base: Source, sweep: Source, errors: &[ConfigError]) -> Value {
    let clarified = clarify(errors);
    let errors = clarified
        .iter()
        .map(|error| convert_error(base, sweep, error))
        .collect();
    super::versioned(&ErrorsJson { errors })
}

/// Converts `error` to its JSON form, with its position in `base` or `sweep`.
fn convert_error<'e>(base: Source, sweep: Source, error: &'e ConfigError) -> ErrorJson<'e> {
    let (file, text) = source_of(base, sweep, error);
    let is_in_file = !error.origin.is_option();
    let span = error
        .span
        .as_ref()
        .filter(|_| is_in_file)
        .map(|span| visible_span(text, span));
    let start = span
        .as_ref()
        .map(|span| Position::from_offset(text, span.start));
    let end = span.map(|span| Position::from_offset(text, span.end));

    let mut json = ErrorJson {
        file: Some(file.to_string_lossy().into_owned()),
        line: start.map(|start| start.line),
        column: start.map(|start| start.column),
        end_line: end.map(|end| end.line),
        end_column: end.map(|end| end.column),
        text: error.to_string(),
        message: error.message(),
        notes: Vec::new(),
        allowed: error.allowed.as_deref(),
        fix: error.fix.clone(),
        quick_fixes: &error.quick_fixes,
    };

    if let Some(cause) = &error.cause {
        json.notes = cause.notes().collect();
        json.fix = cause.fix();
        // The real error is in a file that the scenario refers to, such as a trace. Point to
        // that file only if the error has a line number. Otherwise, the path in the scenario
        // may be what is wrong.
        if cause.line().is_some() {
            json.file = cause.file().map(str::to_owned);
            json.line = cause.line();
        }
    }
    json
}
