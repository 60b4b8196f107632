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

/// Escapes text for use in an HTML element or a double-quoted attribute.
pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}

/// Converts styled terminal text to HTML. Text in backticks becomes a `code` element. The styles
/// for a pass, a warning, a failure and a heading become CSS classes, and other styles are removed.
pub fn to_html(text: &str) -> String {
    let mut html = escape(text);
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
    fn nested_styles_and_a_single_backtick_leave_no_element_open() {
        let nested = style::heading(style::pass(style::pass("a")));
        let expected = r#"<b class="strong"><b class="pass"><b class="pass">a</b></b></b>"#;
        assert_eq!(to_html(&nested), expected);
        assert_eq!(to_html("`a` b `c"), "<code>a</code> b <code>c</code>");
    }
}
