//! Parses HAProxy configurations, which consist of sections with one statement per line.
//!
//! Environment variables and `.if` blocks are resolved while parsing, as HAProxy does it. Source:
//! HAProxy configuration.txt, chapter 2.

mod condition;
mod words;

use std::collections::BTreeMap;

use sim_core::UserError;

use self::condition::Verdict;
pub use self::words::quote;
use crate::syntax::statement::Statement;
use crate::{Location, SourceFile};

/// The keywords that start a section, separated by spaces. Source: HAProxy src/cfgparse.c.
const SECTIONS: &str = "global defaults frontend backend listen userlist peers resolvers cache \
                        mailers program ring http-errors fcgi-app log-forward log-profile \
                        crt-store traces acme";

/// The environment variables that the files set with `setenv` or `presetenv`.
type Environment = BTreeMap<String, String>;

/// The files of one HAProxy process.
#[derive(Debug, Default)]
pub struct Tree {
    /// The sections in file order. Their blocks contain only the branches of `.if` that apply.
    pub sections: Vec<Statement>,
    /// All `.if` blocks, including nested ones.
    pub conditionals: Vec<Conditional>,
    /// The lines that use the default value of an environment variable, as in `"${PORT-80}"`.
    pub defaulted_lines: Vec<Location>,
}

/// A block from `.if` to `.endif`.
#[derive(Debug)]
pub struct Conditional {
    /// The `.if` line. Its span ends with `.endif`, and its block has the lines of all branches.
    pub statement: Statement,
    /// Whether the files alone determine the branch. Otherwise the parser has assumed a current
    /// HAProxy with all features and no further environment variables.
    pub is_known: bool,
}

/// A conditional block whose `.endif` has not been reached.
struct OpenConditional {
    conditional: Conditional,
    /// Whether the current branch applies.
    is_active: bool,
    /// Whether no later branch can apply.
    is_decided: bool,
}

#[derive(Default)]
struct Parser {
    tree: Tree,
    environment: Environment,
    open: Vec<OpenConditional>,
}

/// The deepest nesting of `.if`. Source: HAProxy include/haproxy/defaults.h, `MAXNESTEDCONDS`.
const MAX_NESTING: usize = 100;

/// Parses the files of one process, in the order of its `-f` options.
///
/// # Errors
///
/// Fails if a quote or an `.if` is not closed, or if a condition is malformed.
pub fn parse(files: &[SourceFile]) -> Result<Tree, UserError> {
    let mut parser = Parser::default();
    for file in files {
        parser.read_file(file)?;
    }
    Ok(parser.tree)
}

/// Parses a single statement, such as `timeout server 5s`. Returns `None` if it is malformed.
pub fn parse_statement(text: &str) -> Option<Statement> {
    let file = SourceFile::new("", text);
    let line = words::split(&file, 0..text.len(), &Environment::new());
    Some(line.ok()??.statement)
}

/// Returns whether the first statement of `file` starts a section.
pub fn starts_with_section(file: &SourceFile) -> bool {
    let lines = file.content().lines();
    let mut names = lines.filter_map(|line| line.split('#').next()?.split_whitespace().next());
    names
        .find(|name| !name.starts_with('.'))
        .is_some_and(is_section)
}

fn is_section(name: &str) -> bool {
    SECTIONS.split(' ').any(|section| section == name)
}

impl Conditional {
    /// Returns whether `statement` starts within this block.
    pub fn contains(&self, statement: &Statement) -> bool {
        self.statement.file.name() == statement.file.name()
            && self.statement.span.contains(&statement.span.start)
    }

    /// Returns whether this block and `section` have a line in common.
    pub fn overlaps(&self, section: &Statement) -> bool {
        let starts_within = self.statement.file.name() == section.file.name()
            && section.span.contains(&self.statement.span.start);
        starts_within || self.contains(section)
    }
}

impl Parser {
    fn read_file(&mut self, file: &SourceFile) -> Result<(), UserError> {
        let first_section = self.tree.sections.len();
        let mut start = file.content_start();
        for text in file.content().split_inclusive('\n') {
            let range = start..start + text.len();
            start = range.end;
            let Some(line) = words::split(file, range, &self.environment)? else {
                continue;
            };
            if line.statement.name().starts_with('.') {
                self.read_preprocessor_line(line.statement, line.uses_default)?;
                continue;
            }
            if line.uses_default {
                self.tree.defaulted_lines.push(line.statement.location());
            }
            self.read_statement(line.statement, first_section);
        }
        match self.open.last() {
            Some(open) => {
                let location = open.conditional.statement.location();
                Err(location
                    .error("`.if` is never closed")
                    .with_help("add `.endif`"))
            }
            None => Ok(()),
        }
    }

    /// Adds a statement to the tree. `first_section` is the index of the file's first section,
    /// because a section ends with its file.
    fn read_statement(&mut self, mut statement: Statement, first_section: usize) {
        for open in &mut self.open {
            let lines = open.conditional.statement.block.get_or_insert_default();
            lines.push(statement.clone());
        }
        let is_active = self.open.iter().all(|open| open.is_active);
        if is_section(statement.name()) {
            statement.block = Some(Vec::new());
            self.tree.sections.extend(is_active.then_some(statement));
            return;
        }
        let Some(section) = self.tree.sections[first_section..].last_mut() else {
            return;
        };
        section.span.end = statement.span.end;
        if !is_active {
            return;
        }
        if let ("global", "setenv" | "presetenv", Some(name), Some(value)) = (
            section.name(),
            statement.name(),
            statement.argument(0),
            statement.argument(1),
        ) && (statement.name() == "setenv" || !self.environment.contains_key(name))
        {
            self.environment.insert(name.to_owned(), value.to_owned());
        }
        section.block.get_or_insert_default().push(statement);
    }

    /// Handles `.if`, `.elif`, `.else` and `.endif`. Other lines with a dot only print messages.
    fn read_preprocessor_line(
        &mut self,
        line: Statement,
        uses_default: bool,
    ) -> Result<(), UserError> {
        let (name, location) = (line.name(), line.location());
        if !matches!(name, ".if" | ".elif" | ".else" | ".endif") {
            return Ok(());
        }
        if name == ".if" {
            if self.open.len() == MAX_NESTING {
                return Err(location.error("`.if` is nested too deeply"));
            }
            self.open.push(OpenConditional {
                conditional: Conditional {
                    statement: line.clone(),
                    is_known: true,
                },
                is_active: false,
                is_decided: self.open.iter().any(|outer| !outer.is_active),
            });
        }
        let Some(mut open) = self.open.pop() else {
            let error = location.error(format!("`{name}` has no `.if`"));
            return Err(error.with_help("remove the line, or add the `.if`"));
        };
        if name == ".endif" {
            open.conditional.statement.span.end = line.span.end;
            self.tree.conditionals.push(open.conditional);
            return Ok(());
        }
        open.is_active = !open.is_decided;
        if name != ".else" && !open.is_decided {
            let text = line.arguments().collect::<Vec<_>>().join(" ");
            let Verdict { is_true, is_known } = condition::evaluate(&text, &self.environment)
                .ok_or_else(|| location.error("the condition is malformed"))?;
            open.is_active = is_true;
            open.conditional.is_known &= is_known && !uses_default;
        }
        open.is_decided |= open.is_active;
        self.open.push(open);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the statements that apply, one section per line, or the error.
    fn outline(text: &str) -> String {
        let join = |statement: &Statement| {
            let words = statement.words.iter().map(|word| &*word.value);
            words.collect::<Vec<_>>().join(" ")
        };
        let section = |section: &Statement| {
            let lines: Vec<String> = section.children().iter().map(join).collect();
            format!("{}: {}\n", join(section), lines.join(", "))
        };
        match parse(&[SourceFile::new("f", text)]) {
            Ok(tree) => tree.sections.iter().map(section).collect(),
            Err(error) => error.message().to_owned(),
        }
    }

    #[test]
    fn only_the_first_true_branch_applies() {
        let text = "backend b\n.if 0\na\n.if 1\nb\n.else\nc\n.endif\n.elif 1\nd\n.elif 1\ne\n\
                    .else\nf\n.endif\ng";
        assert_eq!(outline(text), "backend b: d, g\n");
    }

    #[test]
    fn a_section_in_a_false_branch_does_not_end_the_previous_one() {
        let text = "\u{feff}backend a\r\n.if 0\r\nbackend b\r\n.endif\r\nretries 1\r\n";
        assert_eq!(outline(text), "backend a: retries 1\n");
    }

    #[test]
    fn presetenv_does_not_override() {
        let text = "global\nsetenv A 1\npresetenv A 2\npresetenv B 3\nbackend \"b$A$B\"";
        assert!(outline(text).ends_with("backend b13: \n"));
    }

    #[test]
    fn unbalanced_conditionals_are_errors() {
        assert_eq!(outline("global\n.if 1\n"), "f:2: `.if` is never closed");
        assert_eq!(outline("global\n.else\n"), "f:2: `.else` has no `.if`");
        let nested = |depth| ".if 1\n".repeat(depth) + &".endif\n".repeat(depth);
        assert_eq!(outline(&nested(100)), "");
        assert_eq!(outline(&nested(101)), "f:101: `.if` is nested too deeply");
    }
}
