//! Tells a program's messages from requests that cannot be read. A container writes both to the same stream.

use crate::log::bad_line::BadLine;
use crate::log::fields::Program;
use crate::log::values::is_status;

/// Text that shows a request: a request line, or an object of JSON.
const REQUEST_MARKS: [&str; 2] = [" HTTP/", "{\""];

/// Text that shows a proxy's message, which can quote a request or a status: a level in brackets, or the reason for
/// the result of a health check.
const MESSAGE_MARKS: [&str; 10] = [
    "[debug]",
    "[info]",
    "[notice]",
    "[warn]",
    "[warning]",
    "[error]",
    "[crit]",
    "[alert]",
    ":error]",
    ", reason: ",
];

/// Returns why a `line` that cannot be read for this `reason` is bad, or `None` if it is only a message.
pub fn classify(line: &str, reason: BadLine, program: &Program) -> Option<BadLine> {
    if program
        .other_format_marks
        .iter()
        .any(|mark| line.contains(mark))
    {
        return Some(BadLine::OtherFormat);
    }
    // Such a line has all the fields of a request.
    if matches!(reason, BadLine::InvalidValue { .. }) && !is_message(line) {
        return Some(reason);
    }

    let has_slashes = |word: &str| {
        word.split('/')
            .filter(|item| item.parse::<i64>().is_ok())
            .count()
            >= 5
    };
    let mut words = line.split([' ', '\t', '"', '=', ',', ';', '|']);
    let is_request = REQUEST_MARKS.iter().any(|mark| line.contains(mark))
        || words.any(|word| is_status(word) || has_slashes(word));
    (is_request && !is_message(line)).then_some(reason)
}

fn is_message(line: &str) -> bool {
    let before_quotes = line
        .split('"')
        .next()
        .unwrap_or_default()
        .to_ascii_lowercase();
    MESSAGE_MARKS
        .iter()
        .any(|mark| before_quotes.contains(mark))
}
