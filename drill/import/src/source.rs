//! The text of a configuration file, positions in it, and replacements of its parts.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use lbsim_redact::UserText;
use sim_core::util::error::Location;

/// A configuration file. Cloning it does not copy the text.
///
/// The text can contain secrets, so `Debug` shows only the name.
#[derive(Clone, PartialEq, Eq)]
pub struct SourceFile {
    name: Arc<str>,
    text: UserText,
    /// The byte offset at which each line starts.
    line_starts: Arc<[usize]>,
}

/// A replacement of a part of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Splice {
    /// The bytes to replace. An empty range inserts the text.
    pub range: Range<usize>,
    /// The new text, with `\n` as its line ending.
    pub text: String,
}

impl SourceFile {
    /// Creates a file. `name` appears in messages and in diffs.
    pub fn new(name: &str, text: &str) -> Self {
        let after_newlines = text.match_indices('\n').map(|(offset, _)| offset + 1);
        Self {
            name: name.into(),
            text: text.into(),
            line_starts: std::iter::once(0).chain(after_newlines).collect(),
        }
    }

    /// Returns the name of the file.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the whole text, including a byte order mark if the file has one.
    pub const fn user_text(&self) -> &UserText {
        &self.text
    }

    /// Returns the same text for a parser or an editor. It must not become a part of a message.
    pub(crate) fn text(&self) -> &str {
        self.text.for_parsing()
    }

    /// Returns the offset at which parsing starts, which is after the byte order mark.
    pub fn content_start(&self) -> usize {
        self.text().len() - self.content().len()
    }

    /// Returns the text without a byte order mark.
    pub(crate) fn content(&self) -> &str {
        self.text().trim_start_matches('\u{feff}')
    }

    /// Returns the location of a line, counted from 1.
    pub fn line(&self, line: usize) -> Location {
        Location {
            file: Arc::clone(&self.name),
            line,
        }
    }

    /// Returns the location of the byte at `offset`.
    pub fn locate(&self, offset: usize) -> Location {
        self.line(self.line_starts.partition_point(|start| *start <= offset))
    }

    /// Returns the bytes of the line that contains `offset`, including its line ending.
    pub fn line_range(&self, offset: usize) -> Range<usize> {
        let line = self.locate(offset).line;
        let end = self.line_starts.get(line).copied();
        self.line_starts[line - 1]..end.unwrap_or(self.text().len())
    }

    /// Returns the spaces and tabs that start the line that contains `offset`.
    pub fn indentation(&self, offset: usize) -> &str {
        let line = &self.text()[self.line_range(offset)];
        &line[..line.len() - line.trim_start_matches([' ', '\t']).len()]
    }

    /// Returns a copy of the file with `splices` applied. All other bytes stay as they are, and new
    /// lines get the file's line ending.
    ///
    /// The ranges must not overlap. Insertions at the same offset keep their order.
    #[must_use]
    pub fn with_splices(&self, mut splices: Vec<Splice>) -> Self {
        let line_ending = if self.text()[self.line_range(0)].ends_with("\r\n") {
            "\r\n"
        } else {
            "\n"
        };
        splices.sort_by_key(|splice| (splice.range.start, splice.range.end));
        let (mut text, mut copied) = (String::new(), 0);
        for splice in splices {
            text += &self.text()[copied..splice.range.start];
            text += &splice.text.replace('\n', line_ending);
            copied = splice.range.end;
        }
        Self::new(&self.name, &(text + &self.text()[copied..]))
    }
}

impl fmt::Debug for SourceFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SourceFile").field(&self.name).finish()
    }
}

impl Splice {
    /// Inserts `text` before the byte at `offset`.
    pub fn insert(offset: usize, text: impl Into<String>) -> Self {
        Self::replace(offset..offset, text)
    }

    /// Replaces the bytes in `range` with `text`.
    pub fn replace(range: Range<usize>, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { range, text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newline_belongs_to_the_line_that_it_ends() {
        let file = SourceFile::new("a.cfg", "one\n\ttwo\nthree");
        let lines = [0, 3, 4, 8, 9, 14].map(|offset| file.locate(offset).line);
        assert_eq!(lines, [1, 1, 2, 2, 3, 3]);
        assert_eq!(file.line_range(6), 4..9);
        assert_eq!(file.line_range(10), 9..14);
        assert_eq!(file.indentation(6), "\t");
        assert_eq!(file.locate(6).to_string(), "a.cfg:2");
    }

    #[test]
    fn new_lines_get_the_line_ending_of_the_file() {
        let file = SourceFile::new("a.cfg", "one\r\ntwo\r\n");
        let splices = vec![
            Splice::replace(5..8, "2"),
            Splice::insert(5, "a\n"),
            Splice::insert(5, "b\n"),
        ];
        assert_eq!(file.with_splices(splices).text(), "one\r\na\r\nb\r\n2\r\n");
    }
}
