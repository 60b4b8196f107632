//! Formats a change to the user's configuration files as a unified diff.

use std::fmt::{self, Display};
use std::hash::Hash;
use std::ops::Range;

use lbsim_redact::AllowList;
use lbsim_report::format::style;
use similar::{Algorithm, DiffTag, TextDiff, capture_diff_slices, group_diff_ops};

use crate::analysis::{Change, EditedFiles};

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

/// The unchanged lines around each edit in a patch file. With them, `patch` notices if the file has
/// changed in the meantime.
const PATCH_CONTEXT_LINES: usize = 3;

/// A line longer than this is shortened to its changed parts. Such a line is usually a whole file
/// of JSON.
const MAX_LINE_CHARS: usize = 400;
/// The unchanged entries that a shortened line keeps on each side of a change.
const CONTEXT_ENTRIES: usize = 1;
/// What replaces the other entries.
const ELLIPSIS: &str = " ... ";

/// The diff for a screen, a report or JSON. It has no context lines, and no word that could be
/// secret.
#[derive(Clone, Debug, Default)]
pub struct RedactedDiff {
    /// The lines of the unified diff.
    pub lines: Vec<DiffLine>,
    /// The same changes for a reader, with one header for each run of lines.
    pub compact_lines: Vec<DiffLine>,
    /// Whether nothing is hidden or left out, so that `patch -p0` accepts the diff. Otherwise the
    /// headers have another form, because `patch` would write the placeholders into the file.
    pub is_complete: bool,
}

/// A run of changed lines in one file. The ranges are indices of lines.
struct Hunk {
    old: Range<usize>,
    new: Range<usize>,
    removed: Vec<String>,
    added: Vec<String>,
}

impl RedactedDiff {
    /// Explains a diff that is not complete.
    pub const LEGEND: &str = "`***` stands for text that could be secret. Keep that text as it is.";

    /// Returns the diff of the user's files, or `None` if `change` edits none of them. The headers
    /// name the `backend`.
    pub fn new(change: &Change, backend: Option<&str>) -> Option<Self> {
        let files = change.files.as_ref()?;
        Some(Self::with_allow_list(files, &change.allow_list(), backend))
    }

    fn with_allow_list(files: &EditedFiles, allowed: &AllowList, backend: Option<&str>) -> Self {
        let mut is_complete = true;
        let mut changed_files = Vec::new();
        for (original, edited) in files.changed() {
            let [old_lines, new_lines] = [original, edited].map(|it| it.user_text().lines());
            let mut hunks = Vec::new();
            for (old, new) in changed_ranges(Algorithm::Myers, &old_lines, &new_lines) {
                let sides = [&old_lines[old.clone()], &new_lines[new.clone()]];
                let [removed, added] = sides.map(|lines| {
                    let redacted = lines.iter().map(|line| allowed.redact(line));
                    let redacted = redacted.inspect(|line| is_complete &= line.is_complete());
                    redacted.map(|line| line.to_string()).collect()
                });
                let mut hunk = Hunk {
                    old,
                    new,
                    removed,
                    added,
                };
                is_complete &= !hunk.shorten();
                hunks.push(hunk);
            }
            changed_files.push((original.name(), hunks));
        }
        let backend = backend.map_or_else(String::new, |name| format!(" backend {name}"));
        let (mut lines, mut compact_lines) = (Vec::new(), Vec::new());
        for (name, hunks) in changed_files {
            lines.extend(file_header(name).map(DiffLine::Header));
            for (index, hunk) in hunks.iter().enumerate() {
                let position = hunk.position(is_complete);
                lines.push(DiffLine::Header(format!("@@ {position} @@{backend}")));
                lines.extend(hunk.to_lines(is_complete));
                let position = hunk.position(false);
                compact_lines.push(DiffLine::Header(match (index, backend.is_empty()) {
                    (0, true) => format!("@@ {name}, {position}"),
                    (0, false) => format!("@@ {name},{backend}, {position}"),
                    _ => format!("@@ {position}"),
                }));
                compact_lines.extend(hunk.to_lines(false));
            }
        }
        Self {
            lines,
            compact_lines,
            is_complete,
        }
    }
}

impl Display for RedactedDiff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines.iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}

impl Hunk {
    /// If the hunk replaces one long line, keeps only the comma-separated entries around the
    /// changes. Returns whether it did.
    fn shorten(&mut self) -> bool {
        let ([removed], [added]) = (&mut self.removed[..], &mut self.added[..]) else {
            return false;
        };
        if removed.chars().count() <= MAX_LINE_CHARS {
            return false;
        }
        let [old, new]: [Vec<&str>; 2] =
            [&*removed, &*added].map(|it| it.split_inclusive(',').collect());
        let operations = capture_diff_slices(Algorithm::Myers, &old, &new);
        let (mut short_old, mut short_new) = (ELLIPSIS.to_owned(), ELLIPSIS.to_owned());
        for group in group_diff_ops(operations, CONTEXT_ENTRIES) {
            for operation in group {
                short_old += &old[operation.old_range()].concat();
                short_new += &new[operation.new_range()].concat();
            }
            for line in [&mut short_old, &mut short_new] {
                *line = line.trim_end().to_owned() + ELLIPSIS;
            }
        }
        (*removed, *added) = (short_old, short_new);
        true
    }

    /// Says where the hunk is. `is_for_patch` selects the form that `patch` reads.
    fn position(&self, is_for_patch: bool) -> String {
        let position = |range: &Range<usize>| match range.len() {
            0 => format!("{},0", range.start),
            1 => range.end.to_string(),
            count => format!("{},{count}", range.start + 1),
        };
        match self.old.len() {
            _ if is_for_patch => format!("-{} +{}", position(&self.old), position(&self.new)),
            0 => format!("after line {}", self.old.start),
            1 => format!("line {}", self.old.end),
            _ => format!("lines {} to {}", self.old.start + 1, self.old.end),
        }
    }

    /// Formats the removed and the added lines.
    fn to_lines(&self, is_for_patch: bool) -> Vec<DiffLine> {
        let mut lines = Vec::new();
        let mut push = |texts: &[String], to_line: fn(String) -> DiffLine| {
            for text in texts {
                lines.push(to_line(text.trim_end_matches('\n').to_owned()));
                if is_for_patch && !text.ends_with('\n') {
                    lines.push(DiffLine::Header(r"\ No newline at end of file".to_owned()));
                }
            }
        };
        push(&self.removed, DiffLine::Removed);
        push(&self.added, DiffLine::Added);
        lines
    }
}

/// Returns the content of the file that `--patch` writes. It quotes lines of the user's files,
/// including any secrets. `paths` has the path that `patch` should use for each changed file, in
/// their order.
pub fn patch_file(files: &EditedFiles, paths: &[String]) -> String {
    let mut patch = String::new();
    for ((original, edited), path) in files.changed().zip(paths) {
        patch.extend(file_header(path).map(|line| line + "\n"));
        let [old, new] = [original, edited].map(|file| file.user_text().expose_secrets());
        patch += &TextDiff::from_lines(old, new)
            .unified_diff()
            .context_radius(PATCH_CONTEXT_LINES)
            .to_string();
    }
    patch
}

fn file_header(name: &str) -> [String; 2] {
    // `patch` reads a name up to the first space, unless a tab ends it.
    let name_end = if name.contains(' ') { "\t" } else { "" };
    ["---", "+++"].map(|marker| format!("{marker} {name}{name_end}"))
}

/// Compares two lists of lines. For each run of changed lines, returns the indices of the removed
/// and of the added ones.
pub fn diff_lines(old: &[&str], new: &[&str]) -> Vec<(Range<usize>, Range<usize>)> {
    changed_ranges(Algorithm::Patience, old, new)
}

fn changed_ranges<T: Hash + Ord>(
    algorithm: Algorithm,
    old: &[T],
    new: &[T],
) -> Vec<(Range<usize>, Range<usize>)> {
    let operations = capture_diff_slices(algorithm, old, new).into_iter();
    let changes = operations.filter(|it| it.tag() != DiffTag::Equal);
    changes.map(|it| (it.old_range(), it.new_range())).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use lbsim_import::SourceFile;
    use lbsim_import::proxy::ConfigFiles;

    use super::*;

    const NAME: &str = "my proxy.cfg";

    fn edited_files(before: &str, after: &str) -> EditedFiles {
        let edited = ConfigFiles::parse_one(NAME, after).expect("a configuration");
        EditedFiles {
            original: vec![SourceFile::new(NAME, before)],
            edited: edited.expect("valid"),
        }
    }

    fn redacted(files: &EditedFiles) -> RedactedDiff {
        RedactedDiff::with_allow_list(files, &files.edited.allow_list(), None)
    }

    /// Returns the patched text, or `None` if `patch` rejects the diff.
    fn apply(diff: &str, text: &str) -> Option<String> {
        let directory = tempfile::tempdir().expect("a directory");
        fs::write(directory.path().join(NAME), text).expect("a file");
        fs::write(directory.path().join("diff"), diff).expect("a file");
        let patch = Command::new("patch")
            .args(["-p0", "--binary", "--batch", "--input=diff"])
            .current_dir(&directory)
            .output();
        let is_applied = patch.expect("`patch` is installed").status.success();
        is_applied.then(|| fs::read_to_string(directory.path().join(NAME)).expect("a file"))
    }

    #[test]
    #[ignore = "needs patch"]
    fn patch_applies_both_forms_of_the_diff() {
        let before = "global\nbackend app\n  stats auth admin:secret\n  retries 9\n  server a x";
        let after =
            "global\n  maxconn 9\nbackend app\n  stats auth admin:secret\n  server a x check";
        for line_ending in ["\n", "\r\n"] {
            let [before, after] = [before, after].map(|text| text.replace('\n', line_ending));
            let files = edited_files(&before, &after);
            let shown = redacted(&files).to_string();
            assert!(!shown.contains("secret"), "{shown}");
            for diff in [shown, patch_file(&files, &[NAME.to_owned()])] {
                assert_eq!(apply(&diff, &before).as_ref(), Some(&after), "{diff}");
            }
        }
    }

    #[test]
    #[ignore = "needs patch"]
    fn patch_rejects_a_diff_with_hidden_text() {
        let before = "backend app\n  server a 192.0.2.1:8080 agent-send secret\n  retries 9\n";
        let after = before.replace("secret", "secret check") + "  default-server cookie secret\n";
        let files = edited_files(before, &after);
        let shown = redacted(&files).to_string();
        assert_eq!(
            shown.lines().skip(2).collect::<Vec<_>>(),
            [
                "@@ line 2 @@",
                "-  server a 192.0.2.1:8080 agent-send ***",
                "+  server a 192.0.2.1:8080 agent-send *** check",
                "@@ after line 3 @@",
                "+  default-server cookie ***",
            ]
        );
        assert_eq!(apply(&shown, before), None);
        let patch = patch_file(&files, &[NAME.to_owned()]);
        assert_eq!(apply(&patch, before), Some(after));
    }

    #[test]
    fn a_long_line_is_shortened_to_its_changes() {
        let last_line = |length: usize| {
            let start = "{clusters: [{name: a, type: STATIC, lb_policy: RANDOM, dns: on, zone: a}]";
            let before = format!("{start:width$}}}", width = length - 1);
            let files = edited_files(&before, &before.replace("RANDOM", "MAGLEV"));
            let mut lines = redacted(&files).lines;
            lines.retain(|line| matches!(line, DiffLine::Added(_)));
            lines[0].to_string()
        };
        assert!(last_line(MAX_LINE_CHARS).starts_with("+{clusters"));
        assert_eq!(
            last_line(MAX_LINE_CHARS + 1),
            "+ ...  type: STATIC, lb_policy: MAGLEV, dns: on, ... "
        );
    }
}
