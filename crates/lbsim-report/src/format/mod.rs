//! Formats numbers, tables and scenario errors for people to read.

pub mod checks;
pub mod concepts;
pub(crate) mod error_hints;
pub mod errors;
pub mod facts;
pub mod metrics;
pub mod number;
pub mod table;
mod wrap;

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::styled::style;
use crate::styled::text::Text;
pub use sim_core::util::format::join_truncated;
pub use wrap::{break_line, fit_lines, hang, wrap, wrap_after};

/// The widest output, in columns. Longer lines are hard to read.
pub const MAX_WIDTH: usize = 100;
/// The narrowest output, in columns. With less, a label would leave no room for its text.
const MIN_WIDTH: usize = 40;

static TERMINAL_WIDTH: AtomicUsize = AtomicUsize::new(MAX_WIDTH);

/// Limits all later output of the process to a terminal that is `columns` wide. `None` changes
/// nothing.
///
/// The width can only shrink, and never falls below 40 columns.
pub fn set_terminal_width(columns: Option<usize>) {
    TERMINAL_WIDTH.fetch_min(columns.unwrap_or(MAX_WIDTH).max(MIN_WIDTH), Relaxed);
}

/// Returns the width that text must fit in, in columns.
pub fn max_width() -> usize {
    TERMINAL_WIDTH.load(Relaxed)
}

/// Joins texts as in a sentence: `a, b and c`. A long list is truncated like [`join_truncated`].
pub fn join_with_and(texts: &[String]) -> String {
    let items: Vec<Text> = texts.iter().map(Text::from).collect();
    Text::join_with_and(&items).to_plain()
}

/// Returns `title`, followed by any `remarks` in parentheses.
pub(crate) fn append_remarks(title: &str, remarks: &[String]) -> String {
    match remarks {
        [] => title.to_owned(),
        _ => format!("{title} ({})", remarks.join("; ")),
    }
}

/// Returns `text` with its first letter in upper case.
pub fn capitalize(text: &str) -> String {
    let mut characters = text.chars();
    let first = characters.next().into_iter().flat_map(char::to_uppercase);
    first.chain(characters).collect()
}

/// Joins the `parts` of a shell command, such as `--rate 80%`, into lines that fit the terminal
/// when indented by `indent` columns. Every line but the last ends with a backslash.
pub fn command_lines(parts: &[String], indent: usize) -> String {
    let mut lines: Vec<String> = Vec::new();
    // If an option and its value do not fit on one line, allow a line break between them.
    let parts = parts.iter().flat_map(|part| {
        let pieces = if indent + style::width(part) + 4 > max_width() {
            2
        } else {
            1
        };
        part.splitn(pieces, ' ')
    });
    for part in parts {
        match lines.last_mut() {
            Some(line) if indent + style::width(line) + style::width(part) + 3 <= max_width() => {
                line.extend([" ", part]);
            }
            Some(_) => lines.push(format!("  {part}")),
            None => lines.push(part.to_owned()),
        }
    }
    lines.join(" \\\n")
}
