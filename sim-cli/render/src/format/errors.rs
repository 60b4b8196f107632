//! The errors in a scenario or sweep file: for people the line, the wrong text underlined, and a fix; for programs JSON.

use std::ops::Range;
use std::path::Path;

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use serde_json::{Value, json};
use sim_core::config::{ConfigError, Origin};

use super::number;
use crate::error::{CliError, EXIT_BAD_INPUT};

/// Width of the output [characters].
const WIDTH: usize = 100;

/// The path of a file as the user would write it, and its content.
pub type Source<'a> = (&'a Path, &'a str);

/// All errors of a `sweep` file and its `base`; for a scenario, both are the same file.
pub fn failure(base: Source, sweep: Source, errors: &[ConfigError]) -> CliError {
    let texts: String = errors
        .iter()
        .map(|error| render(base, sweep, error) + "\n\n")
        .collect();
    let count = number::counted(errors.len() as u64, "error");
    CliError {
        code: EXIT_BAD_INPUT,
        text: format!("{texts}{}: {count}\n", sweep.0.display()),
    }
}

/// The same errors as `{"errors": [...]}`. Lines and columns (characters) count from 1, and ends are excluded; `null` if
/// an error has no place in a file.
pub fn json(base: Source, sweep: Source, errors: &[ConfigError]) -> Value {
    let error = |error: &ConfigError| {
        let (file, text) = source(base, sweep, error);
        let in_file = !matches!(error.origin, Origin::Override(_));
        let span = error
            .span
            .as_ref()
            .filter(|_| in_file)
            .map(|span| visible(text, span));
        let start = span.as_ref().map(|span| place(text, span.start));
        let end = span.map(|span| place(text, span.end));
        json!({
            "file": file.to_string_lossy(),
            "line": start.map(|(line, _)| line),
            "column": start.map(|(_, column)| column),
            "end_line": end.map(|(line, _)| line),
            "end_column": end.map(|(_, column)| column),
            "text": error.to_string(),
            "allowed": error.allowed,
            "fix": error.fix,
        })
    };
    json!({ "errors": errors.iter().map(error).collect::<Vec<_>>() })
}

/// Line and column of a byte.
fn place(text: &str, at: usize) -> (usize, usize) {
    let before = text.get(..at).unwrap_or(text);
    let line = before.rsplit('\n').next().unwrap_or_default();
    (before.matches('\n').count() + 1, line.chars().count() + 1)
}

/// The text that an error is in.
fn source<'a>(base: Source<'a>, sweep: Source<'a>, error: &'a ConfigError) -> Source<'a> {
    match &error.origin {
        Origin::File => base,
        Origin::Overlay => sweep,
        Origin::Override(written) => ("--set".as_ref(), written),
    }
}

fn render(base: Source, sweep: Source, error: &ConfigError) -> String {
    let ConfigError {
        span,
        found,
        allowed,
        fix,
        ..
    } = error;
    let (path, text) = source(base, sweep, error);
    let path = path.to_string_lossy();
    let mut group = Group::with_title(Level::ERROR.primary_title(error.to_string()));
    if let Some(span) = span {
        let annotation = AnnotationKind::Primary.span(visible(text, span));
        group = group.element(Snippet::source(text).path(&*path).annotation(annotation));
    } else {
        group = group.element(annotate_snippets::Origin::path(&*path));
        if let Some(found) = found {
            group = group.element(Level::NOTE.message(format!("it is {found}")));
        }
    }
    if let Some(allowed) = allowed {
        group = group.element(Level::NOTE.message(format!("allowed: {allowed}")));
    }
    if let Some(fix) = fix {
        group = group.element(Level::HELP.message(fix.as_str()));
    }
    Renderer::styled().term_width(WIDTH).render(&[group])
}

/// The span, or the next character if the span is empty: something to underline.
fn visible(text: &str, span: &Range<usize>) -> Range<usize> {
    let next = text.get(span.start..).and_then(|rest| rest.chars().next());
    span.start..span.end.max(span.start + next.map_or(0, char::len_utf8))
}

#[cfg(test)]
mod tests {
    use sim_core::config::Scenario;

    use super::*;

    fn errors(text: &str) -> Vec<ConfigError> {
        Scenario::parse(text, &[], &|_| Err("none".into())).expect_err("faulty")
    }

    /// Goal: every error can be shown. Method: cut a file at every character, which gives every
    /// kind of syntax error and missing key.
    #[test]
    fn a_file_cut_anywhere_can_be_rendered() {
        let text = include_str!("../../../tests/faulty.toml").replace("mean", "m\u{f6}an\u{1f980}");
        for (end, _) in text.char_indices() {
            let file = ("x.toml".as_ref(), &text[..end]);
            let errors = errors(file.1);
            assert!(
                errors
                    .iter()
                    .all(|error| render(file, file, error).contains("x.toml"))
            );
            let listed = json(file, file, &errors);
            assert_eq!(
                listed["errors"].as_array().map(Vec::len),
                Some(errors.len())
            );
        }
    }

    #[test]
    fn places_count_characters() {
        let text = "name = \"x\"\nduration = \"1s\"\n\"sp\u{e9}ed\" = 1\nseed = \"\"\"\n1\"\"\"\n";
        let found = json(
            ("x.toml".as_ref(), text),
            ("x.toml".as_ref(), text),
            &errors(text),
        );
        for (title, expected) in [
            ("servers: is missing", [None; 4]),
            ("sp\u{e9}ed: unknown key", [3, 1, 3, 8].map(Some)),
            (
                "seed: must be a whole number, not a text",
                [4, 8, 5, 5].map(Some),
            ),
        ] {
            let mut errors = found["errors"].as_array().into_iter().flatten();
            let error = errors.find(|error| error["text"] == title).expect(title);
            let place = ["line", "column", "end_line", "end_column"].map(|key| &error[key]);
            assert_eq!(place.map(serde_json::Value::as_u64), expected, "{title}");
        }
    }
}
