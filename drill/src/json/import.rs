//! The output of `lbsim-drill import --json`.

use lbsim_import::{AssumedValue, Diagnostic, DiagnosticKind, ImportedScenario};
use serde::Serialize;

/// An imported scenario, and what the user should know about it.
#[derive(Serialize)]
pub struct ImportJson<'a> {
    /// The text of the scenario file.
    scenario: String,
    /// What was read from the files, one sentence each.
    notes: Vec<String>,
    /// The directives whose values became scenario settings.
    directives: Vec<DirectiveJson<'a>>,
    /// What is not simulated or looks wrong.
    warnings: Vec<WarningJson<'a>>,
    /// The values that no file provided.
    assumptions: Vec<AssumedValue>,
}

/// A directive and the setting that it became.
#[derive(Serialize)]
struct DirectiveJson<'a> {
    /// The configuration file.
    file: &'a str,
    /// The line in that file, counted from 1.
    line: usize,
    /// The directive with its arguments.
    directive: &'a str,
    /// The scenario key, followed by its value unless that is a list or a table.
    setting: &'a str,
}

/// Something that the user should check.
#[derive(Serialize)]
struct WarningJson<'a> {
    /// What kind of problem it is.
    kind: DiagnosticKind,
    /// The first file that the message refers to, if there is one.
    file: Option<&'a str>,
    /// The line in that file, counted from 1.
    line: Option<usize>,
    /// The problem, with its position if it has one.
    message: String,
    /// How to resolve it, if there is a way.
    help: Option<&'a str>,
}

impl<'a> ImportJson<'a> {
    /// Collects the results of an import.
    pub fn new(imported: &'a ImportedScenario) -> Self {
        let notes = imported
            .notes
            .iter()
            .filter(|it| it.translation().is_none());
        let directives = imported.notes.iter().filter_map(|note| {
            let (location, translation) = note.location().zip(note.translation())?;
            Some(DirectiveJson {
                file: &location.file,
                line: location.line,
                directive: &translation.directive,
                setting: &translation.setting,
            })
        });
        let warning = |warning: &'a Diagnostic| WarningJson {
            kind: warning.kind(),
            file: warning.location().map(|location| &*location.file),
            line: warning.location().map(|location| location.line),
            message: warning.message(),
            help: warning.help(),
        };
        Self {
            scenario: imported.to_toml(),
            notes: notes.map(ToString::to_string).collect(),
            directives: directives.collect(),
            warnings: imported.warnings.iter().map(warning).collect(),
            assumptions: imported.assumed_values(),
        }
    }
}
