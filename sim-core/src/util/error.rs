//! The error that a user reads: what is wrong, where it is, and how to fix it.

use std::fmt;
use std::sync::Arc;

/// An error for the user. Its position and its advice stay data until it is printed.
///
/// ```
/// use sim_core::{Simulation, SimulationError};
///
/// let run = Simulation::builder("seed = 1\nduraton = '2s'").run();
/// let Err(SimulationError::InvalidScenario(errors)) = run else { panic!() };
/// let typo = errors.iter().find(|error| error.line() == Some(2)).unwrap();
/// assert_eq!(typo.message(), "scenario:2: duraton: unknown key");
/// assert_eq!(typo.fix().as_deref(), Some("did you mean `duration`?"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserError {
    message: String,
    file: Option<String>,
    line: Option<usize>,
    remarks: Vec<Remark>,
}

/// A line below the message of a [`UserError`]. It displays with its label and indentation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Remark {
    /// A fact that explains the error.
    Note(String),
    /// A way to fix the error.
    Help(String),
}

impl UserError {
    /// Returns what is wrong, without the remarks.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns the file that the error is about, as the user named it.
    pub fn file(&self) -> Option<&str> {
        self.file.as_deref()
    }

    /// Returns the line in that file, counted from 1.
    pub const fn line(&self) -> Option<usize> {
        self.line
    }

    /// Returns the notes and the ways to fix the error, in the order in which they were added.
    pub(crate) fn remarks(&self) -> &[Remark] {
        &self.remarks
    }

    /// Iterates over the facts that explain the error.
    pub fn notes(&self) -> impl Iterator<Item = &str> {
        self.remarks.iter().filter_map(|remark| match remark {
            Remark::Note(note) => Some(note.as_str()),
            Remark::Help(_) => None,
        })
    }

    /// Returns the ways to fix the error, one per line, or `None` if there is none.
    pub fn fix(&self) -> Option<String> {
        let helps = self.remarks.iter().filter_map(|remark| match remark {
            Remark::Help(help) => Some(help.clone()),
            Remark::Note(_) => None,
        });
        helps.reduce(|lines, help| lines + "\n" + &help)
    }
}

// Only the crates of lbsim create errors.
#[doc(hidden)]
impl UserError {
    /// Creates an error that refers to no file.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            file: None,
            line: None,
            remarks: Vec::new(),
        }
    }

    /// Creates an error in a line of a file, which displays as `file:line: message`.
    pub fn at(file: &str, line: usize, message: impl fmt::Display) -> Self {
        let error = Self::new(format!("{file}:{line}: {message}"));
        error.with_file(file).with_line(line)
    }

    /// Puts `file: ` in front of the message, and records the file as [`Self::with_file`] does.
    #[must_use]
    pub fn in_file(self, file: impl fmt::Display) -> Self {
        self.context(&file).with_file(file)
    }

    /// Puts `context: ` in front of the message.
    #[must_use]
    pub fn context(mut self, context: impl fmt::Display) -> Self {
        self.message = format!("{context}: {}", self.message);
        self
    }

    /// Records the file that the message names. A file that is already recorded stays, because it
    /// is closer to the cause.
    #[must_use]
    pub fn with_file(mut self, file: impl fmt::Display) -> Self {
        self.file.get_or_insert_with(|| file.to_string());
        self
    }

    /// Records the line that the message names, counted from 1.
    #[must_use]
    pub(crate) const fn with_line(mut self, line: usize) -> Self {
        self.line = Some(line);
        self
    }

    /// Adds a fact that explains the error.
    #[must_use]
    pub fn with_note(mut self, note: impl Into<String>) -> Self {
        self.remarks.push(Remark::Note(note.into()));
        self
    }

    /// Adds a way to fix the error.
    #[must_use]
    pub fn with_help(mut self, help: impl Into<String>) -> Self {
        self.remarks.push(Remark::Help(help.into()));
        self
    }
}

impl From<String> for UserError {
    fn from(message: String) -> Self {
        Self::new(message)
    }
}

impl From<&str> for UserError {
    fn from(message: &str) -> Self {
        Self::new(message)
    }
}

impl fmt::Display for UserError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        let mut remarks = self.remarks.iter();
        remarks.try_for_each(|remark| write!(f, "\n{remark}"))
    }
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Note(note) => write!(f, "  note: {note}"),
            Self::Help(help) => write!(f, "  help: {help}"),
        }
    }
}

impl std::error::Error for UserError {}

/// A line of an input file. It displays as `haproxy.cfg:7`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    /// The name of the file, as the user gave it.
    pub file: Arc<str>,
    /// The line number, counted from 1.
    pub line: usize,
}

impl Location {
    /// Creates an error in this line, which displays as `haproxy.cfg:7: message`.
    pub fn error(&self, message: impl fmt::Display) -> UserError {
        UserError::at(&self.file, self.line, message)
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_keeps_the_position_and_the_remarks() {
        let error = UserError::at("part.conf", 7, "is wrong").with_help("fix it");
        let error = error.with_note("why").with_help("or remove it");
        let error = error.in_file("main.conf").context("cannot start");
        let text = "cannot start: main.conf: part.conf:7: is wrong\n  help: fix it\n  note: why\n  \
                    help: or remove it";
        assert_eq!(error.to_string(), text);
        assert_eq!((error.file(), error.line()), (Some("part.conf"), Some(7)));
        assert_eq!(error.fix().as_deref(), Some("fix it\nor remove it"));
        assert!(error.notes().eq(["why"]));
    }
}
