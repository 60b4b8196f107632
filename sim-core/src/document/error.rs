//! An error of a scenario: what is wrong, where, and what to write instead.

use std::fmt;
use std::ops::Range;

/// The text that the place of an error is in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// The scenario file. Errors of a scenario that was built in code have no span.
    #[default]
    File,
    /// The sweep file.
    Overlay,
    /// `key=value`.
    Override(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("{key}{}{problem}", if key.is_empty() { "" } else { ": " })]
pub struct ConfigError {
    /// Dotted path, list elements by number: `servers.0.capacity`.
    pub key: String,
    pub origin: Origin,
    /// Bytes of that text; `None` for a key that is missing at the top level.
    pub span: Option<Range<usize>>,
    pub found: Option<String>,
    pub problem: String,
    pub allowed: Option<String>,
    pub fix: Option<String>,
}

impl ConfigError {
    pub fn new(key: impl Into<String>, problem: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            problem: problem.into(),
            ..Self::default()
        }
    }

    /// From `PROBLEM; allowed: VALUES; help: WHAT TO DO`, the last two optional.
    pub fn from_message(key: &str, message: &str) -> Self {
        fn cut<'t>(text: &'t str, mark: &str) -> (&'t str, Option<String>) {
            text.split_once(mark)
                .map_or((text, None), |(before, after)| (before, Some(after.into())))
        }
        let (message, fix) = cut(message, "; help: ");
        let (problem, allowed) = cut(message, "; allowed: ");
        Self {
            allowed,
            fix,
            ..Self::new(key, problem)
        }
    }

    #[must_use]
    pub fn found(mut self, found: impl fmt::Display) -> Self {
        self.found = Some(found.to_string());
        self
    }

    #[must_use]
    pub fn allowed(mut self, allowed: impl Into<String>) -> Self {
        self.allowed = Some(allowed.into());
        self
    }

    #[must_use]
    pub fn fix(mut self, fix: impl Into<String>) -> Self {
        self.fix = Some(fix.into());
        self
    }
}

/// The scenario file first, then the sweep file, then overrides.
pub fn sort_by_place(errors: &mut [ConfigError]) {
    errors.sort_by_key(|error| {
        let layer = match error.origin {
            Origin::File => 0,
            Origin::Overlay => 1,
            Origin::Override(_) => 2,
        };
        (layer, error.span.as_ref().map_or(0, |span| span.start))
    });
}
