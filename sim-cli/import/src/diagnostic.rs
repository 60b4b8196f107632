//! Messages about the imported files: notes, warnings and parse errors.
//!
//! A [`Diagnostic`] keeps the lines and scenario keys that it refers to as data. Later steps of an
//! import use them to add file names and to drop warnings that no longer apply. The text is
//! assembled only when the diagnostic is displayed.

use std::fmt;

use serde::{Serialize, Serializer};

/// A message for the user, which may refer to lines of an input file and to scenario keys.
///
/// It displays and serializes as one string, such as `line 7: ...` or `app.yaml:7: ...`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostic {
    segments: Vec<Segment>,
    /// The scenario keys that the message is about.
    keys: Vec<&'static str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Segment {
    Text(String),
    /// A line, counted from 1, of the text that was parsed.
    Line(usize),
    /// A line of a named file.
    Location(Location),
}

/// A position in one of several input files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Location {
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
            keys: Vec::new(),
        }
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
            keys: Vec::new(),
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

    /// Returns whether the message refers to a line without naming its file.
    pub(crate) fn has_line_without_file(&self) -> bool {
        self.segments
            .iter()
            .any(|segment| matches!(segment, Segment::Line(_)))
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
        for segment in &mut self.segments {
            if let Segment::Text(text) | Segment::Location(Location { file: text, .. }) = segment {
                *text = text.replace(char::is_control, " ");
            }
        }
    }
}

impl From<String> for Diagnostic {
    fn from(text: String) -> Self {
        Self {
            segments: vec![Segment::Text(text)],
            keys: Vec::new(),
        }
    }
}

impl From<&str> for Diagnostic {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Diagnostic> for String {
    fn from(diagnostic: Diagnostic) -> Self {
        diagnostic.to_string()
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.segments.iter().try_for_each(|segment| match segment {
            Segment::Text(text) => f.write_str(text),
            Segment::Line(line) => write!(f, "line {line}"),
            Segment::Location(Location { file, line }) => write!(f, "{file}:{line}"),
        })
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
