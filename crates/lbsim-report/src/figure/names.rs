//! Fits the names that a user has chosen, which can have any length and any script, into a chart.

use std::borrow::Cow;

use super::svg::{CHARACTER_WIDTH, text_width};
use crate::format::break_line;

/// A label continues on another line after this many pixels, which are about 42 characters.
pub(super) const MAX_LABEL_WIDTH: f64 = 42.0 * CHARACTER_WIDTH;

/// Breaks `text` into lines of at most `max_width` pixels. A word that is too long breaks after its last separator that
/// fits, such as `_`, or else anywhere.
pub(super) fn wrap(text: &str, max_width: f64) -> Vec<String> {
    let mut lines = Vec::new();
    for line in break_line(text, (max_width / CHARACTER_WIDTH) as usize) {
        let mut rest = &*line;
        while text_width(rest) > max_width {
            let starts = rest.char_indices().map(|(index, _)| index).skip(1);
            let fitting = starts.take_while(|end| text_width(&rest[..*end]) <= max_width);
            let Some(end) = fitting.last() else {
                break;
            };
            let separator = rest[..end].rfind([' ', '_', '-', '.', ',', '/', '(']);
            let end = separator.map_or(end, |index| index + 1);
            lines.push(rest[..end].trim_end().to_owned());
            rest = &rest[end..];
        }
        lines.push(rest.to_owned());
    }
    lines
}

/// Isolates a `name` in a script that runs from right to left, so that the numbers around it keep their places.
pub(super) fn isolate(name: &str) -> Cow<'_, str> {
    const FIRST_STRONG_ISOLATE: char = '\u{2068}';
    const POP_DIRECTIONAL_ISOLATE: char = '\u{2069}';

    // These are the blocks that Unicode reserves for such scripts.
    let is_right_to_left = |character| {
        matches!(character, '\u{590}'..='\u{8ff}' | '\u{fb1d}'..='\u{fdff}' | '\u{fe70}'..='\u{feff}'
            | '\u{10800}'..='\u{10fff}' | '\u{1e800}'..='\u{1efff}')
    };
    if name.contains(is_right_to_left) {
        format!("{FIRST_STRONG_ISOLATE}{name}{POP_DIRECTIONAL_ISOLATE}").into()
    } else {
        name.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines have room for ten average characters.
    #[test]
    fn a_name_breaks_between_words_or_after_a_separator_or_anywhere() {
        for (name, expected) in [
            ("a short one", &["a short", "one"][..]),
            ("eu_east_fast", &["eu_east_", "fast"]),
            ("abcdefijklno", &["abcdefijkl", "no"]),
            ("WWWWWWW", &["WWWWW", "WW"]),
            ("東京リージョン", &["東京リージ", "ョン"]),
        ] {
            assert_eq!(wrap(name, 10.0 * CHARACTER_WIDTH), expected);
        }
    }
}
