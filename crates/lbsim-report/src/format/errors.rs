//! Formats the errors in a scenario or sweep file as rustc does, with the source line, an underline
//! and a suggested fix.

use std::ops::Range;
use std::path::Path;

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use sim_core::UserError;
use sim_core::config::{ConfigError, Origin};

use super::error_hints::{clarify, with_hint};
use super::wrap::break_line;
use super::{max_width, number};

/// What `annotate_snippets` prints before a note, with room for a four-digit line number. Only its
/// length is used, so it also stands for the equally long prefix of a help line.
const NOTE_PREFIX: &str = "     = note: ";

/// The path of a file as the user would write it, and its content.
pub type Source<'a> = (&'a Path, &'a str);

/// Formats the errors in a `sweep` file and its `base` scenario. For a single scenario, pass the
/// same file twice.
///
/// A last line gives the number of errors, unless all errors are in command-line options.
pub fn render_all(base: Source, sweep: Source, errors: &[ConfigError]) -> String {
    let errors = clarify(errors);
    let texts: String = errors
        .iter()
        .map(|error| render(base, sweep, error) + "\n\n")
        .collect();
    if errors.iter().all(|error| error.origin.is_option()) {
        return format!("{}\n", texts.trim_end());
    }

    let count = number::pluralize(errors.len() as u64, "error");
    let (path, _) = sweep;
    format!("{texts}{}: {count}\n", path.display())
}

/// Converts an error in the value of the command-line option `option` to a message for the user.
/// Unlike an error in a file, the message quotes no source line.
pub fn option_error(option: &str, error: &ConfigError) -> UserError {
    let error = with_hint(error);
    let mut message = if error.key.is_empty() {
        UserError::new(error.problem.clone())
    } else if option.strip_prefix("--") == Some(&error.key) {
        UserError::new(error.problem.clone()).context(option)
    } else {
        UserError::new(error.to_string()).context(option)
    };

    if let Some(allowed) = error.allowed {
        message = message.with_note(format!("allowed: {allowed}"));
    }
    if let Some(fix) = error.fix {
        message = message.with_help(fix);
    }
    message
}

/// Returns the name and the text of the file or the `--set` argument that contains `error`. If the
/// error is in another command-line option, returns that option's name and an empty text.
pub(crate) fn source_of<'a>(
    base: Source<'a>,
    sweep: Source<'a>,
    error: &'a ConfigError,
) -> Source<'a> {
    match &error.origin {
        Origin::File => base,
        Origin::Overlay => sweep,
        Origin::Override(written) => ("--set".as_ref(), written),
        Origin::Option(option) => (option.as_ref(), ""),
    }
}

/// Formats `error` as a compiler would. If the error has a position in `base` or `sweep`, the text
/// quotes that part of the file. Otherwise, it names the file and any rejected value.
fn render(base: Source, sweep: Source, error: &ConfigError) -> String {
    let (path, text) = source_of(base, sweep, error);
    let ConfigError {
        span,
        value_text,
        allowed,
        fix,
        ..
    } = error;
    let path = path.to_string_lossy();

    let title = wrap_beside("error: ", &error.to_string());
    let mut group = Group::with_title(Level::ERROR.primary_title(title));
    if let Some(span) = span
        && !matches!(error.origin, Origin::Option(_))
    {
        let snippet = Snippet::source(text).fold(true);
        let annotation = AnnotationKind::Primary.span(visible_span(text, span));
        group = group.element(snippet.path(&*path).annotation(annotation));
    } else {
        group = group.element(annotate_snippets::Origin::path(&*path));
        if let Some(value_text) = value_text {
            group = group.element(Level::NOTE.message(format!("it is {value_text}")));
        }
    }

    if let Some(allowed) = allowed {
        group = group
            .element(Level::NOTE.message(wrap_beside(NOTE_PREFIX, &format!("allowed: {allowed}"))));
    }
    if let Some(fix) = fix {
        group = group.element(Level::HELP.message(wrap_beside(NOTE_PREFIX, fix)));
    }
    Renderer::styled().term_width(max_width()).render(&[group])
}

/// Wraps `text` so that it fits to the right of `prefix`, which the renderer adds.
fn wrap_beside(prefix: &str, text: &str) -> String {
    break_line(text, max_width() - prefix.len()).join("\n")
}

/// Extends an empty span to the next character, so that there is something to underline.
pub(crate) fn visible_span(text: &str, span: &Range<usize>) -> Range<usize> {
    let next = text.get(span.start..).and_then(|rest| rest.chars().next());
    span.start..span.end.max(span.start + next.map_or(0, char::len_utf8))
}

#[cfg(test)]
mod tests {
    use lbsim_runner::study::Study;

    use super::*;
    use crate::json::errors::document;

    fn errors(text: &str) -> Vec<ConfigError> {
        Study::parse(text, &[], &|_| Err("none".into())).expect_err("faulty")
    }

    /// Truncating a file at every character produces many kinds of syntax errors and missing keys.
    #[test]
    fn errors_in_a_truncated_file_can_be_rendered() {
        let text = include_str!("../../../../sim-cli/tests/faulty.toml")
            .replace("mean", "m\u{f6}an\u{1f980}");
        for (end, _) in text.char_indices() {
            let file = ("x.toml".as_ref(), &text[..end]);
            let errors = errors(file.1);
            assert!(
                errors
                    .iter()
                    .all(|error| render(file, file, error).contains("x.toml"))
            );
            let listed = document(file, file, &errors);
            assert_eq!(
                listed["errors"].as_array().map(Vec::len),
                Some(clarify(&errors).len())
            );
        }
    }

    #[test]
    fn an_error_quotes_the_mistake_and_no_other_line() {
        for (line, typo) in [
            ("policy = 'leastconn2'", "leastconn2"),
            (
                "policy.mine.lowest = 'active + latency_p99x'",
                "latency_p99x",
            ),
            ("faults = [{ crash.servers = 'backend2' }]", "backend2"),
        ] {
            let text = format!(
                "duration = '9s' # above\n{line}\nseed = 1 # below\n\
                 workload.arrivals.poisson.rate = '1/s'\n\
                 servers = [{{ count = 4, concurrency = 2, service_time.constant.mean = '1ms' }}]"
            );

            let file = ("x.toml".as_ref(), &*text);
            let errors = errors(&text);
            let terminal = crate::styled::style::plain(&render_all(file, file, &errors));
            let json = document(file, file, &errors).to_string();

            assert!(terminal.contains(&format!("2 | {line}")), "{terminal}");
            assert!(terminal.contains(typo) && json.contains(typo), "{terminal}");
            assert!(!terminal.contains('#'), "{terminal}");
        }
    }

    #[test]
    fn json_columns_count_characters() {
        let text = "name = \"x\"\nduration = \"1s\"\n\"sp\u{e9}ed\" = 1\nseed = \"\"\"\n1\"\"\"\n";
        let file = ("x.toml".as_ref(), text);
        let json = document(file, file, &errors(text));
        // A position is the line and the column of the start, and then those of the end.
        for (title, expected) in [
            ("servers: is missing", [None; 4]),
            ("sp\u{e9}ed: unknown key", [3, 1, 3, 8].map(Some)),
            (
                "seed: must be a whole number, not a string",
                [4, 8, 5, 5].map(Some),
            ),
        ] {
            let mut errors = json["errors"].as_array().into_iter().flatten();
            let error = errors.find(|error| error["text"] == title).expect(title);
            let span = ["line", "column", "end_line", "end_column"].map(|key| &error[key]);
            assert_eq!(span.map(serde_json::Value::as_u64), expected, "{title}");
        }
    }
}
