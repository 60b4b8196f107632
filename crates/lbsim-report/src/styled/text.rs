//! [`Text`], which holds words together with their meaning until a terminal or a page shows them.

use std::fmt::Display;
use std::ops::{Add, AddAssign};

use serde::{Serialize, Serializer};
use sim_core::util::format::MAX_LISTED;

use super::markup;
use super::style::{self, Style};

/// Builds a [`Text`] from a template with named arguments, as `format!` builds a string:
/// ``text!("`{key}` has no effect with {policy}.", key, policy = style::name(label))``.
///
/// Backticks in the template enclose code. An argument is anything that converts into a `Text`, and is never
/// taken for markup.
macro_rules! text {
    (@value $name:ident) => { &$name };
    (@value $name:ident $value:expr) => { $value };
    ($template:literal $(, $name:ident $(= $value:expr)?)* $(,)?) => {{
        // The compiler thus rejects a missing or an unused argument. `concat!` keeps it from capturing variables.
        let _ = format_args!(concat!($template) $(, $name = "")*);
        $crate::styled::text::Text::fill($template, &[$((
            concat!("{", stringify!($name), "}"),
            $crate::styled::text::Text::from($crate::styled::text::text!(@value $name $($value)?)),
        )),*])
    }};
}
pub(crate) use text;

/// Text whose parts can have a [meaning](Style), such as a failure, code or a name that the user has chosen.
///
/// Everything that implements `Display` converts into a `Text` literally. `Text` itself does not implement
/// `Display`, so that `format!` cannot lose its meanings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Text(Vec<Span>);

/// A part of a [`Text`], which is never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Span {
    Literal(String),
    Styled(Style, Text),
}

impl Text {
    /// Reads words of lbsim itself, in which backticks enclose code. `words` must contain no input.
    pub(crate) fn from_prose(words: &str) -> Self {
        Self::fill(words, &[])
    }

    /// Implements [`text!`]. Each of the `arguments` is a placeholder, such as `{key}`, and its value.
    pub(crate) fn fill(template: &str, arguments: &[(&str, Self)]) -> Self {
        let mut text = Self::default();
        for (index, mut rest) in template.split('`').enumerate() {
            let mut part = Self::default();
            while let Some(start) = rest.find('{') {
                let (before, after) = rest.split_at(start);
                let argument = arguments.iter().find(|(name, _)| after.starts_with(name));
                let (name, value) = argument.cloned().unwrap_or_else(|| ("{", "{".into()));
                part = part + before + value;
                rest = &after[name.len()..];
            }
            part += rest;

            let is_code = index % 2 == 1;
            text += if is_code { style::code(part) } else { part };
        }
        text
    }

    /// Gives the whole text a meaning.
    pub(super) fn with_style(self, style: Style) -> Self {
        if self.is_empty() {
            return self;
        }
        Self(vec![Span::Styled(style, self)])
    }

    /// Joins `items`, with `separator` between them.
    pub fn join(items: impl IntoIterator<Item: Into<Self>>, separator: &str) -> Self {
        let mut text = Self::default();
        for (index, item) in items.into_iter().enumerate() {
            if index > 0 {
                text += separator;
            }
            text += item;
        }
        text
    }

    /// Joins the first [`MAX_LISTED`] of `items` with commas, and counts the rest: `a, b, c, d, e and 2 more`.
    pub fn join_truncated(items: &[Self]) -> Self {
        let listed = Self::join(items.iter().take(MAX_LISTED), ", ");
        match items.len().saturating_sub(MAX_LISTED) {
            0 => listed,
            more => text!("{listed} and {more} more", listed, more),
        }
    }

    /// Joins `items` as in a sentence: `a, b and c`. A long list is [truncated](Self::join_truncated).
    pub fn join_with_and(items: &[Self]) -> Self {
        match items {
            [first @ .., last] if !first.is_empty() && items.len() <= MAX_LISTED => {
                Self::join(first, ", ") + " and " + last
            }
            _ => Self::join_truncated(items),
        }
    }

    /// Returns whether the text has no characters.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the text with the escape codes of its styles, and with its code in backticks.
    pub fn to_terminal(&self) -> String {
        self.render(markup::replace_forbidden, Style::paint)
    }

    /// Returns the text without styles, but with its code in backticks.
    pub fn to_plain(&self) -> String {
        self.render(str::to_owned, |style, text| match style {
            Style::Code => style.paint(text),
            _ => text,
        })
    }

    /// Converts each literal part with `escape`, and marks each converted part that has a style with `mark`.
    pub(super) fn render(
        &self,
        escape: fn(&str) -> String,
        mark: fn(Style, String) -> String,
    ) -> String {
        let mut output = String::new();
        for span in &self.0 {
            output += &match span {
                Span::Literal(text) => escape(text),
                Span::Styled(style, text) => mark(*style, text.render(escape, mark)),
            };
        }
        output
    }
}

impl<T: Display> From<T> for Text {
    fn from(value: T) -> Self {
        let text = value.to_string();
        if text.is_empty() {
            return Self::default();
        }
        Self(vec![Span::Literal(text)])
    }
}

impl From<&Self> for Text {
    fn from(text: &Self) -> Self {
        text.clone()
    }
}

impl<T: Into<Self>> AddAssign<T> for Text {
    fn add_assign(&mut self, other: T) {
        for span in other.into().0 {
            // Texts that look equal must be equal, however they were assembled.
            match (self.0.last_mut(), span) {
                (Some(Span::Literal(last)), Span::Literal(text)) => last.push_str(&text),
                (_, span) => self.0.push(span),
            }
        }
    }
}

impl<T: Into<Self>> Add<T> for Text {
    type Output = Self;

    fn add(mut self, other: T) -> Self {
        self += other;
        self
    }
}

/// The template of the HTML report receives [HTML](markup::to_html), and JSON receives [plain text](Text::to_plain).
impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if minijinja::value::serializing_for_value() {
            minijinja::Value::from_safe_string(markup::to_html(self)).serialize(serializer)
        } else {
            serializer.serialize_str(&self.to_plain())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_template_has_markup() {
        let key = "`{name}`";
        let text = text!("Set `{key}=1` for {name}.", key, name = "a`b {key}");
        let expected = Text::from("Set ") + style::code("`{name}`=1") + " for a`b {key}.";
        assert_eq!(text, expected);
        assert_eq!(Text::from_prose("`a = {}`"), style::code("a = {}"));
    }

    #[test]
    fn a_terminal_obeys_the_styles_but_no_escape_code_of_a_name() {
        let text = style::fail("FAIL") + style::code("x") + style::name("\x1b[31m");
        let expected = "\x1b[1m\x1b[91mFAIL\x1b[0m`x`\u{fffd}[31m";
        assert_eq!(text.to_terminal(), expected);
        assert_eq!(serde_json::json!(text), "FAIL`x`\x1b[31m");
    }

    #[test]
    fn a_long_list_is_truncated() {
        for (count, expected) in [
            (1, "1"),
            (MAX_LISTED, "1, 2, 3, 4 and 5"),
            (MAX_LISTED + 1, "1, 2, 3, 4, 5 and 1 more"),
        ] {
            let items: Vec<Text> = (1..=count).map(Text::from).collect();
            assert_eq!(Text::join_with_and(&items).to_plain(), expected);
        }
    }
}
