//! Wraps text to the width of a terminal.

use super::max_width;
use crate::styled::style;

/// Wraps `text` at [`max_width`] columns and ends it with a newline.
///
/// Existing line breaks are kept, and a continuation line is indented like the line that it
/// continues. A line is broken inside backticks, or between a number and the next word, only if
/// it would not fit otherwise.
pub fn wrap(text: &str) -> String {
    wrap_after("", text)
}

/// Wraps like [`wrap`], but starts the first line with `prefix`, and indents the other lines by the
/// width of `prefix`.
pub fn wrap_after(prefix: &str, text: &str) -> String {
    let margin = " ".repeat(style::width(prefix));
    let width = max_width().saturating_sub(margin.len());
    let lines = text.trim_end().split('\n');
    let mut wrapped = String::new();
    for line in lines.flat_map(|line| break_line(line, width)) {
        let start = if wrapped.is_empty() { prefix } else { &margin };
        wrapped.extend([format!("{start}{line}").trim_end(), "\n"]);
    }
    wrapped
}

/// Breaks each line of `text` at `width` columns, and indents the continuation lines, so that the
/// start of each item of a list stands out. A command stays whole, because it can be broken only once.
pub fn hang(text: &str, width: usize) -> String {
    const INDENT: &str = "  ";

    let mut lines = Vec::new();
    for line in text.split('\n') {
        if is_command(line) {
            lines.push(line.to_owned());
            continue;
        }

        let mut parts = break_line(line, width).into_iter();
        lines.extend(parts.next());

        let rest: Vec<String> = parts.map(|part| part.trim_start().to_owned()).collect();
        if !rest.is_empty() {
            let margin = &line[..line.len() - line.trim_start_matches(' ').len()];
            lines.extend(break_line(
                &format!("{margin}{INDENT}{}", rest.join(" ")),
                width,
            ));
        }
    }
    lines.join("\n")
}

/// Wraps the lines of `text` that are too wide, and changes nothing else.
pub fn fit_lines(text: &str) -> String {
    text.split('\n')
        .flat_map(|line| break_line(line, max_width()))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Breaks one line into lines of at most `width` columns, unless a single word is wider. An indented
/// `lbsim`, `grep` or `gzip` command gets backslashes, so that it can still be pasted into a shell.
pub fn break_line(line: &str, width: usize) -> Vec<String> {
    let text = line.trim_start_matches(' ');
    let indent = &line[..line.len() - text.len()];
    // A part of a broken command can be one long argument in quotes.
    if style::width(line) <= width || line.ends_with(" \\") {
        return vec![line.to_owned()];
    }

    let is_command = is_command(line);
    let continuation = if is_command { " \\" } else { "" };
    let width = width.saturating_sub(continuation.len());

    let mut words: Vec<&str> = Vec::new();
    if is_command {
        words.extend(split_command(text));
    } else {
        for word in unbreakable_words(text) {
            let is_too_wide = indent.len() + style::width(word) > width;
            if is_too_wide {
                words.extend(word.split(' '));
            } else {
                words.push(word);
            }
        }
    }

    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(last) if style::width(last) + 1 + style::width(word) <= width => {
                last.extend([" ", word]);
            }
            _ => lines.push(format!("{indent}{word}")),
        }
    }

    for line in lines.iter_mut().rev().skip(1) {
        line.push_str(continuation);
    }
    lines
}

/// Returns whether `line` is an indented command that a reader may paste into a shell.
fn is_command(line: &str) -> bool {
    line.starts_with(' ')
        && match line.trim_start_matches(' ').split_once(' ') {
            Some(("lbsim", _)) => line.contains(" --"),
            Some(("grep" | "zgrep" | "gzip", _)) => true,
            _ => false,
        }
}

/// Splits a shell command at the spaces that are outside single quotes.
fn split_command(command: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    command.split(move |character: char| {
        is_quoted ^= character == '\'';
        character == ' ' && !is_quoted
    })
}

/// Splits `text` at the spaces at which a line may be broken.
fn unbreakable_words(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    let mut previous = ' ';
    text.split(move |character: char| {
        is_code ^= character == '`';
        let is_attached = previous.is_ascii_digit() || previous == '±';
        previous = character;
        character == ' ' && !is_code && !is_attached
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrapped_command_can_be_pasted() {
        assert_eq!(
            break_line(" lbsim run --set 'a = 1'", 22),
            [" lbsim run --set \\", " 'a = 1'"]
        );
        assert_eq!(
            break_line(" grep 'a b' log > out", 18),
            [" grep 'a b' log \\", " > out"]
        );
    }

    #[test]
    fn a_command_is_broken_only_once() {
        let command = " gzip -d | awk '{a b} c d e f' > out";
        assert_eq!(hang(command, 12), command);
        for line in break_line(command, 12) {
            assert_eq!(break_line(&line, 12), [&*line]);
        }
    }

    #[test]
    fn code_and_quantities_stay_on_one_line() {
        let lines = break_line("  wait 54 ms, then run `lbsim run x` again", 15);
        let expected = ["  wait 54 ms,", "  then run", "  `lbsim run x`", "  again"];
        assert_eq!(lines, expected);
    }

    #[test]
    fn the_items_of_a_list_have_a_hanging_indent() {
        let expected = "aa bb cc\n  dd ee\n  ff\ngg\n hh ii\n   jj";
        assert_eq!(hang("aa bb cc dd ee ff\ngg\n hh ii jj", 8), expected);
    }

    #[test]
    fn continuation_lines_align_with_the_prefix() {
        let word = "x".repeat(60);
        let text = wrap_after(
            &style::heading("Note  ").to_terminal(),
            &format!("{word} {word}\n\nend\n"),
        );
        let expected = format!("Note  {word}\n      {word}\n\n      end\n");
        assert_eq!(style::plain(&text), expected);
    }
}
