//! Messages about the imported files: notes, warnings and parse errors.
//!
//! A [`Diagnostic`] keeps the lines and scenario keys that it refers to as data. Later steps of an
//! import use them to add file names and to drop warnings that no longer apply. The text is
//! assembled only when the diagnostic is displayed.

use std::fmt;

use serde::{Serialize, Serializer};

/// A message for the user, which may refer to lines of an input file and to scenario keys.
///
/// It displays and serializes as one string, such as `line 7: ...` or `app.yaml:7: ...`, which
/// ends with the help if there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostic {
    segments: Vec<Segment>,
    /// The scenario keys that the message is about.
    keys: Vec<&'static str>,
    help: Option<String>,
    is_detail: bool,
    translation: Option<Box<Translation>>,
}

/// A directive of a proxy and the scenario setting that it became.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translation {
    /// The directive with its arguments, such as `retries 3`.
    pub directive: String,
    /// The scenario key, followed by its value unless that is a list or a table.
    pub setting: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Segment {
    Text(String),
    /// A line, counted from 1, of the text that was parsed.
    Line(usize),
    /// A line of a named file.
    Location(Location),
}

/// A line of an input file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The name of the file.
    pub file: String,
    /// The line number, counted from 1.
    pub line: usize,
}

impl Diagnostic {
    /// Creates a diagnostic about one line, which displays as `line 7: message`.
    pub(crate) fn at_line(line: usize, message: impl fmt::Display) -> Self {
        let segments = vec![Segment::Line(line), Segment::Text(format!(": {message}"))];
        Self {
            segments,
            ..Self::default()
        }
    }

    /// Creates a note on how the directive on `line` was translated.
    pub(crate) fn translated(line: usize, translation: Translation) -> Self {
        let Translation { directive, setting } = &translation;
        let note = Self::at_line(line, format!("`{directive}` sets {setting}"));
        Self {
            translation: Some(Box::new(translation)),
            ..note
        }
    }

    /// Adds advice on how to resolve the problem.
    pub(crate) fn with_help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    /// Marks a note as a detail that only verbose output shows.
    pub(crate) const fn into_detail(mut self) -> Self {
        self.is_detail = true;
        self
    }

    /// Returns the text without the help.
    pub fn message(&self) -> String {
        let text = |segment: &Segment| match segment {
            Segment::Text(text) => text.clone(),
            Segment::Line(line) => format!("line {line}"),
            Segment::Location(Location { file, line }) => format!("{file}:{line}"),
        };
        self.segments.iter().map(text).collect()
    }

    /// Returns how to resolve the problem, if there is a way.
    pub fn help(&self) -> Option<&str> {
        self.help.as_deref()
    }

    /// Returns whether only verbose output should show this note.
    pub const fn is_detail(&self) -> bool {
        self.is_detail
    }

    /// Returns the directive and its setting if this note is about a translation.
    pub fn translation(&self) -> Option<&Translation> {
        self.translation.as_deref()
    }

    /// Returns the first line of a named file that the message refers to.
    pub fn location(&self) -> Option<&Location> {
        self.segments.iter().find_map(|segment| match segment {
            Segment::Location(location) => Some(location),
            _ => None,
        })
    }

    /// Creates a list item that displays as `name (line 7)`.
    pub(crate) fn item(name: impl fmt::Display, line: usize) -> Self {
        let segments = vec![
            Segment::Text(format!("{name} (")),
            Segment::Line(line),
            Segment::Text(")".to_owned()),
        ];
        Self {
            segments,
            ..Self::default()
        }
    }

    /// Joins `items` with commas.
    pub(crate) fn list(items: impl IntoIterator<Item = Self>) -> Self {
        let items = items.into_iter();
        items
            .reduce(|list, item| list.then(", ").then(item))
            .unwrap_or_default()
    }

    /// Appends `next` to this message.
    pub(crate) fn then(mut self, next: impl Into<Self>) -> Self {
        let next = next.into();
        self.segments.extend(next.segments);
        self.keys.extend(next.keys);
        self.help = next.help.or(self.help);
        self
    }

    /// Records that the message is about these scenario keys.
    pub(crate) fn about(mut self, keys: impl IntoIterator<Item = &'static str>) -> Self {
        self.keys.extend(keys);
        self
    }

    /// Returns whether the message is about a scenario key that starts with `prefix`.
    pub(crate) fn is_about(&self, prefix: &str) -> bool {
        self.keys.iter().any(|key| key.starts_with(prefix))
    }

    /// Replaces each line number with the location that `locate` returns for it, if any.
    pub(crate) fn resolve_lines(&mut self, locate: impl Fn(usize) -> Option<Location>) {
        for segment in &mut self.segments {
            if let Segment::Line(line) = *segment
                && let Some(location) = locate(line)
            {
                *segment = Segment::Location(location);
            }
        }
    }

    /// Replaces newlines and other control characters with spaces.
    pub(crate) fn replace_control_characters(&mut self) {
        let texts = self
            .segments
            .iter_mut()
            .filter_map(|segment| match segment {
                Segment::Text(text) | Segment::Location(Location { file: text, .. }) => Some(text),
                Segment::Line(_) => None,
            });
        let translation = self.translation.iter_mut();
        let translation = translation.flat_map(|it| [&mut it.directive, &mut it.setting]);
        for text in texts.chain(&mut self.help).chain(translation) {
            *text = text.replace(char::is_control, " ");
        }
    }
}

impl From<String> for Diagnostic {
    fn from(text: String) -> Self {
        Self {
            segments: vec![Segment::Text(text)],
            ..Self::default()
        }
    }
}

impl From<&str> for Diagnostic {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Diagnostic> for String {
    /// Formats the diagnostic as an error message, with the help on a line of its own.
    fn from(diagnostic: Diagnostic) -> Self {
        match diagnostic.help() {
            Some(help) => format!("{}\n  help: {help}", diagnostic.message()),
            None => diagnostic.message(),
        }
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message())?;
        self.help().map_or(Ok(()), |help| write!(f, "; {help}"))
    }
}

impl std::error::Error for Diagnostic {}

impl Serialize for Diagnostic {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_line_references_get_a_file_name() {
        let mut diagnostic = Diagnostic::at_line(12, "`pipeline 3` is unknown");
        assert_eq!(diagnostic.to_string(), "line 12: `pipeline 3` is unknown");
        diagnostic.resolve_lines(|line| {
            Some(Location {
                file: "b.yaml".to_owned(),
                line: line - 2,
            })
        });
        assert_eq!(diagnostic.to_string(), "b.yaml:10: `pipeline 3` is unknown");
    }

    #[test]
    fn a_key_in_the_text_is_not_the_subject() {
        let diagnostic = Diagnostic::from("see workload.keys").about(["servers.liveness.fall"]);
        assert!(diagnostic.is_about("servers.liveness"));
        assert!(!diagnostic.is_about("workload.keys"));
    }
}
