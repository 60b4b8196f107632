//! Settings that a parser computes itself, because they follow from several fields together or from
//! a default that the file does not show.

use std::fmt::Display;

use toml::Value;

use super::{Directive, Upstream};
use crate::{Diagnostic, DiagnosticKind, Location, Mechanism};

/// An assignment to a scenario key that no row of a directive table makes.
#[derive(Clone, Debug)]
pub struct DerivedSetting {
    /// The dotted scenario key, as in a directive table.
    pub key: &'static str,
    /// The value in TOML syntax.
    pub value: String,
    /// The field that the value follows from. `None` for a default, which any directive overrides.
    pub field: Option<Directive>,
}

impl Upstream {
    /// Sets `key` because of the field at `location`. This overrides the directives.
    pub(super) fn derive(
        &mut self,
        key: &'static str,
        value: impl Into<Value>,
        (field, location): (&str, &Location),
    ) {
        let field = Directive::new(location.clone(), field);
        self.derived.push(DerivedSetting {
            key,
            value: value.into().to_string(),
            field: Some(field),
        });
    }

    /// Sets `key` unless a directive does.
    pub(super) fn set_default(&mut self, key: &'static str, value: impl Into<Value>) {
        self.derived.push(DerivedSetting {
            key,
            value: value.into().to_string(),
            field: None,
        });
    }

    /// Warns that the line at `location` makes `mechanisms` work differently from the simulation.
    pub(super) fn add_unsimulated(
        &mut self,
        mechanisms: &[Mechanism],
        location: &Location,
        message: impl Display,
    ) {
        let warning = Diagnostic::at(DiagnosticKind::NotSimulated, location, message);
        (self.warnings).push(warning.affecting(mechanisms.iter().copied()));
    }

    /// Adds a warning about the line at `location`, with advice unless `help` is empty.
    pub(super) fn add_warning(
        &mut self,
        kind: DiagnosticKind,
        location: &Location,
        message: impl Display,
        help: &str,
    ) {
        let warning = Diagnostic::at(kind, location, message);
        self.warnings.push(if help.is_empty() {
            warning
        } else {
            warning.with_help(help)
        });
    }
}
