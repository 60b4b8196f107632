//! The meanings that a part of a [`Text`] can have, and how a terminal shows them.
//!
//! The command line removes the escape codes when its output goes to a pipe or a file.

use anstream::adapter::strip_str;
use anstyle::AnsiColor;
use unicode_width::UnicodeWidthStr;

use super::text::Text;

/// The meaning of a part of a [`Text`]. The function of the same name describes and applies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Pass,
    Warn,
    Fail,
    Heading,
    Dim,
    Remark,
    Code,
    Name,
}

impl Style {
    /// Marks `text` for a terminal. Each line gets its own escape codes, so that the lines can be indented or
    /// trimmed afterward.
    pub(super) fn paint(self, text: String) -> String {
        let codes = match self {
            Self::Pass => AnsiColor::Green.on_default(),
            Self::Warn => AnsiColor::Yellow.on_default(),
            Self::Fail => AnsiColor::BrightRed.on_default().bold(),
            Self::Heading => anstyle::Style::new().bold(),
            Self::Dim => anstyle::Style::new().dimmed(),
            Self::Code => return format!("`{text}`"),
            Self::Remark | Self::Name => return text,
        };
        let paint_line = |line: &str| match line.split_at(line.trim_end().len()) {
            ("", padding) => padding.to_owned(),
            (text, padding) => format!("{codes}{text}{codes:#}{padding}"),
        };
        let lines: Vec<String> = text.split('\n').map(paint_line).collect();
        lines.join("\n")
    }
}

/// Marks a success, such as `PASS`.
pub fn pass(text: impl Into<Text>) -> Text {
    text.into().with_style(Style::Pass)
}

/// Marks a warning, such as `WARN`.
pub fn warn(text: impl Into<Text>) -> Text {
    text.into().with_style(Style::Warn)
}

/// Marks a failure, such as `FAIL` or `error`.
pub fn fail(text: impl Into<Text>) -> Text {
    text.into().with_style(Style::Fail)
}

/// Marks a heading, a label or the header of a table.
pub fn heading(text: impl Into<Text>) -> Text {
    text.into().with_style(Style::Heading)
}

/// Marks secondary text, such as the legend of a table.
pub fn dim(text: impl Into<Text>) -> Text {
    text.into().with_style(Style::Dim)
}

/// Marks the words that explain a header or a title.
pub fn remark(text: impl Into<Text>) -> Text {
    text.into().with_style(Style::Remark)
}

/// Marks something to type, such as a key or an option.
pub fn code(text: impl Into<Text>) -> Text {
    text.into().with_style(Style::Code)
}

/// Marks a name that the user may have chosen. A page keeps its case and its spaces, wraps it if it is long, and
/// keeps its writing direction from affecting its neighbors.
pub fn name(text: impl Into<Text>) -> Text {
    text.into().with_style(Style::Name)
}

/// Removes the escape codes from output for a terminal.
pub fn plain(output: &str) -> String {
    strip_str(output).to_string()
}

/// Returns the number of columns that `output` takes in a terminal.
pub fn width(output: &str) -> usize {
    strip_str(output).map(UnicodeWidthStr::width).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn styles_take_no_space_and_can_be_removed() {
        let styled = fail("5 µs").to_terminal();
        assert_eq!(styled, "\x1b[1m\x1b[91m5 µs\x1b[0m");
        assert_eq!((width(&styled), &*plain(&styled)), (4, "5 µs"));
        assert_eq!(["東京", "e\u{301}"].map(width), [4, 1]);

        let lines = dim("a") + "\n" + dim("b") + "\n";
        assert_eq!(dim("a\nb\n").to_terminal(), lines.to_terminal());
    }
}
