//! Writes text for HTML and SVG.

use super::style::Style;
use super::text::Text;

/// Escapes text for use in an element or a double-quoted attribute of HTML or SVG. A character that
/// XML forbids, such as a control character, becomes U+FFFD.
pub fn escape(text: &str) -> String {
    replace_forbidden(&escape_delimiters(text))
}

/// Replaces each control character other than a tab or a line break with U+FFFD, and likewise U+FFFE and
/// U+FFFF. XML cannot hold most of them even as references such as `&#27;`.
pub fn replace_forbidden(text: &str) -> String {
    let is_forbidden = |c: char| match c {
        '\t' | '\n' | '\r' => false,
        '\u{fffe}' | '\u{ffff}' => true,
        _ => c.is_control(),
    };
    text.replace(is_forbidden, "\u{fffd}")
}

fn escape_delimiters(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}

/// Converts `text` to HTML, with an element for each meaning.
pub fn to_html(text: &Text) -> String {
    text.render(escape, |style, html| match style {
        Style::Pass => format!("<b class=\"pass\">{html}</b>"),
        Style::Warn => format!("<b class=\"warn\">{html}</b>"),
        Style::Fail => format!("<b class=\"fail\">{html}</b>"),
        Style::Heading => format!("<b>{html}</b>"),
        Style::Remark => format!("<small>{html}</small>"),
        Style::Code => format!("<code>{html}</code>"),
        Style::Name => format!("<bdi>{html}</bdi>"),
        Style::Dim => html,
    })
}

/// Returns the characters of `text` for a place without elements, such as the title of a page. The result is not
/// escaped. Invisible characters isolate each name that may be written from right to left.
pub fn to_unmarked(text: &Text) -> String {
    text.render(str::to_owned, |style, text| match style {
        Style::Name if !text.is_ascii() => format!("\u{2068}{text}\u{2069}"),
        _ => text,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::styled::style;

    #[test]
    fn meanings_become_elements_and_all_else_is_escaped() {
        let text = style::fail(style::name("`a`")) + style::code("<a>") + style::dim("\"&");
        let expected = "<b class=\"fail\"><bdi>`a`</bdi></b><code>&lt;a&gt;</code>&quot;&amp;";
        assert_eq!(to_html(&text), expected);
    }

    #[test]
    fn unmarked_text_keeps_the_backticks_of_a_name_and_isolates_its_direction() {
        let text = style::code("a") + style::name("`b`") + style::name("אב 2");
        assert_eq!(to_unmarked(&text), "a`b`\u{2068}אב 2\u{2069}");
    }

    #[test]
    fn no_character_that_xml_forbids_is_left() {
        for c in [
            '\0', '\u{b}', '\u{c}', '\u{1b}', '\u{7f}', '\u{9b}', '\u{ffff}',
        ] {
            let text = format!("a{c}");
            assert_eq!(escape(&text), "a\u{fffd}");
        }
        assert_eq!(escape("a\tb\n"), "a\tb\n");
    }
}
