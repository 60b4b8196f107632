//! Places new text so that it matches the layout of its neighbors.

use crate::syntax::statement::Statement;
use crate::{SourceFile, Splice};

/// Splices for several files.
#[derive(Default)]
pub struct Changes(Vec<(SourceFile, Splice)>);

/// Returns whether `statement` is written within `block`, as opposed to being included by it.
pub fn is_written_in(statement: &Statement, block: &Statement) -> bool {
    statement.file.name() == block.file.name() && block.span.contains(&statement.span.start)
}

/// Returns whether both are the same text. A file that is included twice gives two statements.
pub fn is_same_text(first: &Statement, second: &Statement) -> bool {
    first.span == second.span && first.file.name() == second.file.name()
}

fn starts_line(statement: &Statement) -> bool {
    let (file, start) = (&statement.file, statement.span.start);
    file.text()[file.line_range(start).start..start]
        .trim()
        .is_empty()
}

fn ends_line(statement: &Statement) -> bool {
    let (file, end) = (&statement.file, statement.span.end);
    let rest = file.text()[end..file.line_range(end).end].trim();
    rest.is_empty() || rest.starts_with('#')
}

impl Changes {
    /// Adds a splice for the file of `statement`, unless another one has the same range.
    pub fn push(&mut self, statement: &Statement, splice: Splice) {
        let is_same = |(file, other): &(SourceFile, Splice)| {
            other.range == splice.range && file.name() == statement.file.name()
        };
        if !self.0.iter().any(is_same) {
            self.0.push((statement.file.clone(), splice));
        }
    }

    /// Replaces a statement. Arguments that are aligned in a column stay there.
    pub fn replace(&mut self, old: &Statement, text: &str) {
        let splice = match (text.split_once(' '), old.words.get(1)) {
            (Some((name, arguments)), Some(first)) if name == old.name() => {
                Splice::replace(first.span.start..old.span.end, arguments)
            }
            _ => old.replace(text),
        };
        self.push(old, splice);
    }

    pub fn remove(&mut self, statement: &Statement) {
        let mut splice = statement.remove();
        if !starts_line(statement) {
            let before = &statement.file.text()[..splice.range.start];
            splice.range.start -= usize::from(before.ends_with(' '));
        }
        self.push(statement, splice);
    }

    /// Adds a statement after `anchor`: on a new line, unless `anchor` shares its line.
    pub fn insert_after(&mut self, anchor: &Statement, text: &str) {
        let splice = if starts_line(anchor) && ends_line(anchor) {
            anchor.insert_after(text)
        } else {
            Splice::insert(anchor.span.end, format!(" {text}"))
        };
        self.push(anchor, splice);
    }

    /// Adds a statement at the start of `block`, above the comments of its first statement.
    pub fn prepend(&mut self, block: &Statement, text: &str) {
        let file = &block.file;
        let splice = match block.children().first() {
            Some(first) if starts_line(first) => {
                let mut start = file.line_range(first.span.start).start;
                while file.text()[file.line_range(start - 1)]
                    .trim_start()
                    .starts_with('#')
                {
                    start = file.line_range(start - 1).start;
                }
                Splice::insert(
                    start,
                    format!("{}{text}\n", file.indentation(first.span.start)),
                )
            }
            Some(first) => Splice::insert(first.span.start, format!("{text} ")),
            None => {
                let brace = block.span.end - 1;
                let line_start = file.line_range(brace).start;
                let before = &file.text()[line_start..brace];
                if before.trim().is_empty() {
                    Splice::insert(line_start, format!("{before}    {text}\n"))
                } else {
                    let space = if before.ends_with(' ') { "" } else { " " };
                    Splice::insert(brace, format!("{space}{text} "))
                }
            }
        };
        self.push(block, splice);
    }

    /// Returns `files` with the splices applied.
    pub fn apply(&self, files: &[SourceFile]) -> Vec<SourceFile> {
        let edited = |file: &SourceFile| {
            let splices = self
                .0
                .iter()
                .filter(|(other, _)| other.name() == file.name());
            file.with_splices(splices.map(|(_, splice)| splice.clone()).collect())
        };
        files.iter().map(edited).collect()
    }
}
