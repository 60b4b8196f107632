//! Formats edits to the user's configuration file as a unified diff.
//!
//! The diff has no context lines, because the lines around an edit may hold secrets.

use std::fmt::{self, Display};

use lbsim_import::proxy::patch::{ConfigFile, Edit};

use crate::format::style;

/// One line of a diff. It is displayed without a style, and with its `+` or `-`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiffLine {
    /// A line that only `patch` needs, such as a file name or the position of a hunk.
    Header(String),
    /// A line to delete from the configuration.
    Removed(String),
    /// A line to write into the configuration.
    Added(String),
}

impl DiffLine {
    /// Formats the line in the color of its kind.
    pub(super) fn styled(&self) -> String {
        match self {
            Self::Header(_) => style::dim(self),
            Self::Removed(_) => style::removed(self),
            Self::Added(_) => style::added(self),
        }
    }
}

impl Display for DiffLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Header(text) => f.write_str(text),
            Self::Removed(text) => write!(f, "-{text}"),
            Self::Added(text) => write!(f, "+{text}"),
        }
    }
}

/// Returns the diff that applies `edits`, which must be in file order. `patch -p0` accepts it.
pub fn unified_diff(file: &ConfigFile, edits: &[Edit]) -> Vec<DiffLine> {
    let original: Vec<&str> = file.lines_with_endings().collect();
    let is_crlf = original.first().is_some_and(|line| line.ends_with("\r\n"));
    let carriage_return = if is_crlf { "\r" } else { "" };
    // `patch` reads a name up to the first space, unless a tab ends it.
    let name_end = if file.name.contains(' ') { "\t" } else { "" };
    let mut diff = Vec::from(
        ["---", "+++"].map(|marker| DiffLine::Header(format!("{marker} {}{name_end}", file.name))),
    );

    let (mut removed_so_far, mut added_so_far) = (0, 0);
    for hunk in edits.chunk_by(|a, b| a.lines.end == b.lines.start) {
        let (start, end) = (hunk[0].lines.start, hunk[hunk.len() - 1].lines.end);
        let removed = &original[start - 1..end - 1];
        let added: Vec<&str> = hunk.iter().flat_map(|edit| edit.text.lines()).collect();
        diff.push(DiffLine::Header(format!(
            "@@ -{} +{} @@",
            hunk_range(start, removed.len()),
            hunk_range(start + added_so_far - removed_so_far, added.len()),
        )));
        for line in removed {
            diff.push(DiffLine::Removed(line.trim_end_matches('\n').to_owned()));
            if !line.ends_with('\n') {
                diff.push(DiffLine::Header(r"\ No newline at end of file".to_owned()));
            }
        }
        removed_so_far += removed.len();
        added_so_far += added.len();
        let to_line = |line| DiffLine::Added(format!("{line}{carriage_return}"));
        diff.extend(added.into_iter().map(to_line));
    }
    diff
}

/// Formats the position of `count` lines. An empty range is named after the line before it.
fn hunk_range(start: usize, count: usize) -> String {
    match count {
        0 => format!("{},0", start - 1),
        1 => start.to_string(),
        _ => format!("{start},{count}"),
    }
}
