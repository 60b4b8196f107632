//! Collects what the import reports about the directives of a file, so that no directive is dropped
//! silently.

use std::collections::BTreeMap;

use lbsim_redact::HIDDEN;
use sim_core::util::format::pluralize;

use crate::{Diagnostic, DiagnosticKind, ImportedScenario, Location};

/// Maximum number of directives that one warning lists.
const MAX_NAMES: usize = 30;
/// Maximum number of irrelevant directives that are shown as examples.
const MAX_EXAMPLES: usize = 3;

/// A set of texts about directives. A repeated text keeps the line with which it was first added.
#[derive(Default)]
pub struct Remarks(BTreeMap<Identity, Remark>);

/// The text of a remark, and its line if the text alone does not identify the directive.
type Identity = (String, Option<Location>);

struct Remark {
    location: Location,
    /// The complete message, including its position.
    diagnostic: Diagnostic,
}

/// The report on all directives of one upstream.
#[derive(Default)]
pub struct DirectiveReport {
    /// How directives were translated.
    pub notes: Remarks,
    /// Directives that are not modeled, or only approximately.
    pub warnings: Remarks,
    /// Names of directives that lbsim does not know, or does not read at their position.
    pub unread: Remarks,
    /// Directives that have no effect because a setting that they depend on is missing.
    pub ineffective: Remarks,
    /// Names of directives that are unrelated to load balancing.
    pub ignored: Remarks,
}

impl Remarks {
    /// Records `text` about the directive at `location`. Texts with a hidden word can be about
    /// different directives, so each of their lines is kept.
    pub fn add(&mut self, location: Location, text: String) {
        let diagnostic = Diagnostic::at(DiagnosticKind::NotSimulated, &location, &text);
        let line = text.contains(HIDDEN).then(|| location.clone());
        self.insert((text, line), location, diagnostic);
    }

    /// Records `diagnostic` about the directive at `location`. `text` identifies repetitions.
    pub fn add_diagnostic(&mut self, location: Location, text: String, diagnostic: Diagnostic) {
        self.insert((text, None), location, diagnostic);
    }

    fn insert(&mut self, identity: Identity, location: Location, diagnostic: Diagnostic) {
        self.0.entry(identity).or_insert(Remark {
            location,
            diagnostic,
        });
    }

    /// Returns the entries ordered by line, then by text.
    fn into_sorted(self) -> Vec<(String, Remark)> {
        let entries = self.0.into_iter().map(|((text, _), remark)| (text, remark));
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by_key(|(_, remark)| remark.location.clone());
        entries
    }

    /// Returns one diagnostic per entry.
    fn into_diagnostics(self) -> Vec<Diagnostic> {
        self.into_sorted()
            .into_iter()
            .map(|(_, remark)| remark.diagnostic)
            .collect()
    }

    /// Returns one diagnostic that lists the entries after `heading`, or `None` if there are none.
    fn into_list(self, kind: DiagnosticKind, heading: &str) -> Option<Diagnostic> {
        if self.0.is_empty() {
            return None;
        }
        let omitted = self.0.len().saturating_sub(MAX_NAMES);
        let items = self
            .into_sorted()
            .into_iter()
            .take(MAX_NAMES)
            .map(|(name, remark)| Diagnostic::item(format!("`{name}`"), &remark.location))
            .chain((omitted > 0).then(|| format!("{omitted} more").into()));
        Some(Diagnostic::new(kind, heading).then(Diagnostic::list(items)))
    }
}

impl From<DirectiveReport> for ImportedScenario {
    fn from(report: DirectiveReport) -> Self {
        let mut notes = report.notes.into_diagnostics();
        let ignored = report.ignored.into_sorted();
        if !ignored.is_empty() {
            let count = pluralize(ignored.len() as u64, "directive");
            let examples: Vec<String> = ignored
                .iter()
                .take(MAX_EXAMPLES)
                .map(|(name, _)| format!("`{name}`"))
                .collect();
            let examples = examples.join(", ");
            let more = if ignored.len() > MAX_EXAMPLES {
                ", ..."
            } else {
                ""
            };
            notes.push(Diagnostic::note(format!(
                "Ignored {count} unrelated to load balancing: {examples}{more}"
            )));
        }
        let mut warnings = report.warnings.into_diagnostics();
        warnings.extend(report.ineffective.into_list(
            DiagnosticKind::NoEffect,
            "these directives have no effect with the other settings: ",
        ));
        warnings.extend(report.unread.into_list(
            DiagnosticKind::Unsupported,
            "these directives are not supported and are not simulated: ",
        ));
        Self {
            notes,
            warnings,
            ..Self::default()
        }
    }
}
