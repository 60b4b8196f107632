//! Escapes text for HTML and SVG.

use anstyle::Style;

use super::style;

/// The terminal styles that HTML keeps, each with its CSS class. `FAIL` must precede `HEADING`, because
/// its escape codes start with the code of `HEADING`, which is bold.
const CLASSES: [(Style, &str); 4] = [
    (style::PASS, "pass"),
    (style::WARN, "warn"),
    (style::FAIL, "fail"),
    (style::HEADING, "strong"),
];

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

/// Converts styled terminal text to HTML. Text in backticks becomes a `code` element. The styles
/// for a pass, a warning, a failure and a heading become CSS classes, and other styles are removed.
pub fn to_html(text: &str) -> String {
    let mut html = escape_delimiters(text);
    for (terminal_style, class) in CLASSES {
        html = replace_style(&html, terminal_style, class);
    }
    replace_backticks(&style::plain(&html))
}

/// Replaces the escape codes of `style` with `b` elements of the CSS `class`.
fn replace_style(text: &str, style: Style, class: &str) -> String {
    let start_code = style.render().to_string();
    let reset_code = style.render_reset().to_string();
    let start_tag = format!("<b class=\"{class}\">");

    let mut html = String::new();
    let mut open_elements = 0;
    for part in text.split_inclusive(&reset_code) {
        open_elements += part.matches(&start_code).count();
        let mut converted = part.replace(&start_code, &start_tag);
        // All styles end with the same code, so leave the codes that end another style.
        if open_elements > 0 {
            converted = converted.replace(&reset_code, "</b>");
            open_elements -= 1;
        }
        html += &converted;
    }
    html
}

/// Replaces each pair of backticks with a `code` element. Without a closing backtick, the element
/// extends to the end of `text`.
fn replace_backticks(text: &str) -> String {
    let mut html = String::new();
    let mut rest = text;
    while let Some((prose, from_code)) = rest.split_once('`') {
        let (code, after_code) = from_code.split_once('`').unwrap_or((from_code, ""));
        html.extend([prose, "<code>", code, "</code>"]);
        rest = after_code;
    }
    html + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn styles_and_backticks_become_elements_and_all_else_is_escaped() {
        let text = format!("{} `<a>` {}", style::fail("missed"), style::dim("\"&"));
        let expected = "<b class=\"fail\">missed</b> <code>&lt;a&gt;</code> &quot;&amp;";
        assert_eq!(to_html(&text), expected);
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

    #[test]
    fn nested_styles_and_a_single_backtick_leave_no_element_open() {
        let nested = style::heading(style::pass(style::pass("a")));
        let expected = r#"<b class="strong"><b class="pass"><b class="pass">a</b></b></b>"#;
        assert_eq!(to_html(&nested), expected);
        assert_eq!(to_html("`a` b `c"), "<code>a</code> b <code>c</code>");
    }
}
