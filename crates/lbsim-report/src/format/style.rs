//! Styles text by its meaning, with ANSI escape codes.
//!
//! The command line removes the codes when its output goes to a pipe or a file. Every other
//! consumer of styled text, such as a web page or a JSON document, calls [`plain`].

use std::fmt::Display;

use anstream::adapter::strip_str;
use anstyle::{AnsiColor, Style};
use unicode_width::UnicodeWidthStr;

pub(super) const PASS: Style = AnsiColor::Green.on_default();
pub(super) const WARN: Style = AnsiColor::Yellow.on_default();
pub(super) const FAIL: Style = AnsiColor::BrightRed.on_default().bold();
pub(super) const HEADING: Style = Style::new().bold();

/// Styles a success, such as `PASS`.
pub fn pass(text: impl Display) -> String {
    apply(PASS, text)
}

/// Styles a warning, such as `WARN`.
pub fn warn(text: impl Display) -> String {
    apply(WARN, text)
}

/// Styles a failure, such as `FAIL` or `error`.
pub fn fail(text: impl Display) -> String {
    apply(FAIL, text)
}

/// Styles a line that a diff adds.
pub fn added(text: impl Display) -> String {
    apply(AnsiColor::Green.on_default(), text)
}

/// Styles a line that a diff removes.
pub fn removed(text: impl Display) -> String {
    apply(AnsiColor::Red.on_default(), text)
}

/// Styles a heading, a label or the header of a table.
pub fn heading(text: impl Display) -> String {
    apply(HEADING, text)
}

/// Styles secondary text, such as the legend of a table.
pub fn dim(text: impl Display) -> String {
    apply(Style::new().dimmed(), text)
}

/// Removes all styles.
pub fn plain(text: &str) -> String {
    strip_str(text).to_string()
}

/// Returns the number of columns that `text` takes in a terminal.
pub fn width(text: &str) -> usize {
    strip_str(text).map(UnicodeWidthStr::width).sum()
}

/// Styles each line separately, so that the lines can be indented or trimmed afterwards.
fn apply(style: Style, text: impl Display) -> String {
    let style_line = |line: &str| match line.split_at(line.trim_end().len()) {
        ("", padding) => padding.to_owned(),
        (text, padding) => format!("{style}{text}{style:#}{padding}"),
    };
    let text = text.to_string();
    let lines: Vec<String> = text.split('\n').map(style_line).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn styles_take_no_space_and_can_be_removed() {
        let styled = fail("5 µs");
        assert_eq!(styled, "\x1b[1m\x1b[91m5 µs\x1b[0m");
        assert_eq!((width(&styled), &*plain(&styled)), (4, "5 µs"));
        assert_eq!(["東京", "e\u{301}"].map(width), [4, 1]);
        assert_eq!(dim("a\nb\n"), format!("{}\n{}\n", dim("a"), dim("b")));
    }
}
