//! The syntax tree of formats that consist of statements and blocks: HAProxy, NGINX and the
//! Caddyfile. Each format has its own parser, because their quotes and comments differ.

use std::fmt;
use std::ops::Range;

use lbsim_redact::UserText;

use crate::{Location, SourceFile, Splice};

/// One word of a statement.
#[derive(Clone, PartialEq, Eq)]
pub struct Word {
    /// The word as the proxy reads it, without quotes and escapes.
    pub value: String,
    /// The bytes of the word in the file, including quotes.
    pub span: Range<usize>,
}

impl fmt::Debug for Word {
    /// Redacts the word, because it can be a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        UserText::from(&*self.value).fmt(f)
    }
}

/// A directive with its arguments, and the statements that it contains.
#[derive(Clone, Debug)]
pub struct Statement {
    /// The file that contains the statement.
    pub file: SourceFile,
    /// The name, followed by the arguments.
    pub words: Vec<Word>,
    /// The bytes of the statement, including its `;` or its block, but not a comment after it.
    pub span: Range<usize>,
    /// The statements between its braces, or those of an HAProxy section. `None` if it has no
    /// block.
    pub block: Option<Vec<Self>>,
}

impl Statement {
    /// Returns the first word, or an empty string for a block without a name.
    pub fn name(&self) -> &str {
        self.words.first().map_or("", |word| &word.value)
    }

    /// Iterates over the words after the name.
    pub fn arguments(&self) -> impl Iterator<Item = &str> + Clone {
        self.words.iter().skip(1).map(|word| &*word.value)
    }

    /// Returns one argument, counted from 0.
    pub fn argument(&self, index: usize) -> Option<&str> {
        self.arguments().nth(index)
    }

    /// Returns the statements of the block. It is empty if there is no block.
    pub fn children(&self) -> &[Self] {
        self.block.as_deref().unwrap_or_default()
    }

    /// Returns the line on which the statement starts.
    pub fn location(&self) -> Location {
        self.file.locate(self.span.start)
    }

    /// Returns one of the statement's words as the file spells it, with its quotes.
    pub fn source_of(&self, word: &Word) -> &str {
        &self.file.text()[word.span.clone()]
    }

    /// Returns the splice that replaces the statement with `text`. A comment after it is kept.
    pub fn replace(&self, text: &str) -> Splice {
        Splice::replace(self.span.clone(), text.replace('\n', &self.line_break()))
    }

    /// Returns the splice that adds the lines of `text` before the statement, with its indentation.
    pub fn insert_before(&self, text: &str) -> Splice {
        let text = format!("{text}\n").replace('\n', &self.line_break());
        Splice::insert(self.span.start, text)
    }

    /// Returns the splice that adds the lines of `text` after the statement and its comment, with
    /// its indentation.
    pub fn insert_after(&self, text: &str) -> Splice {
        let rest = self.rest_of_line();
        let skipped = if Self::is_only_comment(rest) {
            rest.len()
        } else {
            0
        };
        let text = format!("\n{text}").replace('\n', &self.line_break());
        Splice::insert(self.span.end + skipped, text)
    }

    /// Returns the splice that removes the statement. If nothing but a comment shares its lines,
    /// they are removed as a whole.
    pub fn remove(&self) -> Splice {
        let start = self.file.line_range(self.span.start).start;
        let starts_line = self.file.text()[start..self.span.start].trim().is_empty();
        if starts_line && Self::is_only_comment(self.rest_of_line()) {
            Splice::replace(start..self.file.line_range(self.span.end).end, "")
        } else {
            Splice::replace(self.span.clone(), "")
        }
    }

    /// Returns a newline followed by the statement's indentation.
    fn line_break(&self) -> String {
        format!("\n{}", self.file.indentation(self.span.start))
    }

    /// Returns the text between the statement and the end of its last line.
    fn rest_of_line(&self) -> &str {
        let end = self.file.line_range(self.span.end).end;
        self.file.text()[self.span.end..end].trim_end_matches(['\r', '\n'])
    }

    fn is_only_comment(text: &str) -> bool {
        text.trim().is_empty() || text.trim_start().starts_with('#')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies `edit` to the statement `b;` in `text`.
    fn edited(text: &str, edit: impl Fn(&Statement) -> Splice) -> String {
        let start = text.find("b;").expect("the statement");
        let statement = Statement {
            file: SourceFile::new("file", text),
            words: Vec::new(),
            span: start..start + 2,
            block: None,
        };
        let file = statement.file.with_splices(vec![edit(&statement)]);
        file.text().to_owned()
    }

    #[test]
    fn edits_keep_the_comment_with_its_statement() {
        let text = "a;\n  b; # why\nc;\n";
        let replaced = edited(text, |b| b.replace("x;\ny;"));
        assert_eq!(replaced, "a;\n  x;\n  y; # why\nc;\n");
        let before = edited(text, |b| b.insert_before("x;"));
        assert_eq!(before, "a;\n  x;\n  b; # why\nc;\n");
        let after = edited(text, |b| b.insert_after("x;"));
        assert_eq!(after, "a;\n  b; # why\n  x;\nc;\n");
        assert_eq!(edited(text, Statement::remove), "a;\nc;\n");
    }

    #[test]
    fn edits_keep_other_statements_on_the_same_line() {
        let text = "a { b; }\n";
        assert_eq!(edited(text, Statement::remove), "a {  }\n");
        assert_eq!(edited(text, |b| b.insert_after("x;")), "a { b;\nx; }\n");
    }
}
