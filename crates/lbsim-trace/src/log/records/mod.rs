//! Splits the records of a file into named cells. A record is a line, or a row of a table, which can have several.
//! Nothing here knows what a cell means.

pub mod json;
mod pattern;
mod table;
pub mod words;

use std::borrow::Cow;
use std::ops::Range;

use memchr::memchr;
use sim_core::util::table::Splitter;

use super::bad_line::ParseError;
pub use pattern::{Pattern, Shape, Variable};
pub use table::Table;
pub use words::TimestampStyle;

/// The name of the cell at [`Place::RequestLine`]. In any log, it also selects the path as the key.
pub const PATH: &str = "path";
/// Like [`PATH`], for [`Place::Client`].
pub const CLIENT: &str = "client";

/// How the records of a file are written.
#[derive(Clone, Debug)]
pub enum Syntax {
    /// Rows below a header.
    Table(Table),
    /// One object per line, which may follow a prefix if the log `has_prefix`.
    Json { has_prefix: bool },
    /// Words, which are numbered from the timestamp. With a `pattern`, each line must also match that.
    Text {
        timestamp: TimestampStyle,
        pattern: Option<Pattern>,
    },
}

/// Where a record has a cell.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The column of a table with this index.
    Column(usize),
    /// A key of JSON. The name of a nested key has dots.
    Key(String),
    /// The variable of a [`Pattern`] with this index.
    Variable(usize),
    /// A word. The timestamp is 0.
    Word(usize),
    /// The value after `name=`.
    Pair(String),
    /// The first quoted word after the timestamp.
    RequestLine,
    /// The first address before the timestamp.
    Client,
}

/// The cells to select from each record: the index that each gets, and its place.
pub type Selection = [(usize, Place)];

/// The selected cells of a record. A cell is `None` if the record lacks it, and empty for JSON's `null`.
pub type Cells<'a> = [Option<Cow<'a, str>>];

/// The memory that one thread reuses for each record.
pub struct Scratch {
    splitter: Splitter,
    /// Where the line has each variable of a pattern.
    spans: Vec<Range<usize>>,
}

impl Syntax {
    /// Creates the memory that the other methods need.
    pub fn create_scratch(&self) -> Scratch {
        let separator = self.table().map_or(b',', |table| table.header.separator);
        Scratch {
            splitter: Splitter::new(separator),
            spans: Vec::new(),
        }
    }

    /// Returns the table, if the file is one.
    pub const fn table(&self) -> Option<&Table> {
        match self {
            Self::Table(table) => Some(table),
            _ => None,
        }
    }

    /// Returns the pattern that each line must match, if there is one.
    pub const fn pattern(&self) -> Option<&Pattern> {
        match self {
            Self::Text { pattern, .. } => pattern.as_ref(),
            _ => None,
        }
    }

    /// Returns whether the file is a text log.
    pub const fn is_text(&self) -> bool {
        matches!(self, Self::Text { .. })
    }

    /// Returns whether applications write this syntax. They log other events beside their requests.
    pub const fn has_events(&self) -> bool {
        matches!(
            self,
            Self::Json { .. }
                | Self::Text {
                    timestamp: TimestampStyle::Bare,
                    pattern: None
                }
        )
    }

    /// Splits a `block` of whole lines into records, each with the number of its first line. Blank records and the
    /// header are left out. `lines` counts the lines of the file so far.
    ///
    /// Also returns the rest of the block, if the next block could continue it. That cannot happen if it `is_last`.
    pub fn split_block<'t>(
        &self,
        block: &'t str,
        is_last: bool,
        lines: &mut u64,
        scratch: &mut Scratch,
    ) -> (Vec<(u64, &'t str)>, &'t str) {
        let mut records = Vec::new();
        let mut rest = block;
        while !rest.is_empty() {
            let number = *lines + 1;
            let line = &rest[..memchr(b'\n', rest.as_bytes()).map_or(rest.len(), |end| end + 1)];
            let table = self.table();
            let is_title = table.is_some_and(|table| *lines < table.header.lines_above as u64);

            let mut record = line;
            if let Some(table) = table.filter(|_| !is_title) {
                match scratch.splitter.take_row(rest, table.header.names.len()) {
                    Some(row) => record = row,
                    None if is_last || rest.len() > super::source::MAX_LINE_BYTES => {}
                    None => break,
                }
            }
            *lines += 1 + record[line.len()..].lines().count() as u64;
            rest = &rest[record.len()..];

            let record = trim_line(record);
            let is_blank = table.map_or(record.trim().is_empty(), |table| table.is_filler(record));
            if !is_title && !is_blank {
                records.push((number, record));
            }
        }
        (records, rest)
    }

    /// Returns all cells of `record`. The list is empty if the record is not in this syntax.
    pub fn list_cells(&self, record: &str, scratch: &mut Scratch) -> Vec<(Place, String)> {
        match self {
            Self::Table(table) => table.list_cells(record, &mut scratch.splitter),
            Self::Json { has_prefix } => json::list_cells(record, *has_prefix),
            Self::Text { timestamp, pattern } => {
                let mut cells = Vec::new();
                if let Some(pattern) = pattern {
                    if pattern.find(record, &mut scratch.spans).is_err() {
                        return cells;
                    }
                    for (index, span) in scratch.spans.iter().enumerate() {
                        cells.push((Place::Variable(index), record[span.clone()].to_owned()));
                    }
                }
                cells.extend(words::list_cells(record, *timestamp));
                cells
            }
        }
    }

    /// Returns what the cell at `place` is called.
    pub fn name(&self, place: &Place) -> String {
        match (place, self.table(), self.pattern()) {
            (Place::Column(index), Some(table), _) => table.header.names[*index].clone(),
            (Place::Variable(index), _, Some(pattern)) => pattern.variables[*index].name.clone(),
            (Place::Key(name) | Place::Pair(name), ..) => name.clone(),
            (Place::Word(number) | Place::Column(number) | Place::Variable(number), ..) => {
                number.to_string()
            }
            (Place::RequestLine, ..) => PATH.to_owned(),
            (Place::Client, ..) => CLIENT.to_owned(),
        }
    }

    /// Fills `cells` with the `selection` from `record`. Calls `visit` with the name and the unparsed value of each outermost
    /// field of JSON, and of each named word.
    pub fn select<'a>(
        &self,
        record: &'a str,
        selection: &Selection,
        scratch: &'a mut Scratch,
        cells: &mut Cells<'a>,
        visit: impl FnMut(&str, &str),
    ) -> Result<(), ParseError> {
        match self {
            Self::Table(table) => table.select(record, selection, &mut scratch.splitter, cells),
            Self::Json { has_prefix } => {
                Ok(json::select(record, *has_prefix, selection, cells, visit)?)
            }
            Self::Text { timestamp, pattern } => {
                let mut needs_words = pattern.is_none();
                if let Some(pattern) = pattern {
                    pattern.find(record, &mut scratch.spans)?;
                    for (slot, place) in selection {
                        match place {
                            Place::Variable(index) => {
                                cells[*slot] = Some(record[scratch.spans[*index].clone()].into());
                            }
                            _ => needs_words = true,
                        }
                    }
                }
                if needs_words {
                    words::select(record, *timestamp, selection, cells, visit)?;
                }
                Ok(())
            }
        }
    }
}

/// Removes the space around a line, and the byte order mark that each of several joined files can have. Tabs stay,
/// because they can separate empty columns.
pub fn trim_line(line: &str) -> &str {
    line.trim_matches(|c: char| c == '\u{feff}' || (c.is_whitespace() && c != '\t'))
}

/// Returns the `items` of a cell with slashes, such as HAProxy's `0/0/0/27/27`. The end is exclusive.
pub fn select_items(cell: &str, (first, end): (usize, usize)) -> &str {
    let length = |count| cell.split('/').take(count).map(|item| item.len() + 1).sum();
    let (start, end): (usize, usize) = (length(first), length(end));
    cell.get(start..end.saturating_sub(1)).unwrap_or("")
}
