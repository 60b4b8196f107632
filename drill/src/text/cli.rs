//! The parts of a drill's output that only the command line has: errors in options, and closing
//! hints.

use std::path::Path;

use lbsim_report::format::{shell_quote, wrap_after};
use sim_core::UserError;
use sim_core::settings::nearest;
use sim_core::util::error::Remark;
use sim_core::util::format::unique;

use super::format::list_ids;
use super::steps::reload_instructions;
use crate::analysis::{Change, DrillReport, Finding};

/// Formats the error for a `--test` that is none of the `known` test IDs.
pub fn unknown_test(id: &str, known: &[&str]) -> UserError {
    let suggestion = nearest(id, known).map(|near| format!("did you mean `{near}`?"));
    let all = format!("these tests apply: {}", known.join(", "));
    let hints = suggestion.into_iter().chain([all]);
    let error = UserError::new(format!("no failure test `{id}` applies to this scenario"));
    // The list is long, so align its lines with the end of the label.
    let margin = " ".repeat(Remark::Help(String::new()).to_string().len());
    hints.fold(error, |error, hint| {
        error.with_help(wrap_after(&margin, &hint).trim())
    })
}

/// What `--patch` has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrittenPatch<'a> {
    /// The value of `--patch`.
    pub file: &'a Path,
    /// Whether its paths start at the root directory instead of the current one.
    pub is_from_root: bool,
}

/// Says how to put a decision in the patch, or why that is not possible.
pub(super) fn how_to_select(finding: &Finding) -> String {
    let option = || format!("Add --with {} to put it in the patch.", finding.rule);
    finding.obstacle.clone().unwrap_or_else(option)
}

/// Says how to save the recommendation, or how to apply the patch that was `written`.
pub fn next_steps(report: &DrillReport, written: Option<WrittenPatch<'_>>) -> Vec<String> {
    let (selected, open): (Vec<_>, Vec<_>) =
        report.recommended_findings().partition(|it| it.is_selected);
    let mut lines = unique(open.iter().map(|it| how_to_select(it)));
    let of_others = report.other_reports().map(|(_, other)| &other.patch);
    let other_count = of_others.flatten().filter(|it| it.files.is_some()).count();
    let content = if other_count > 0 {
        let rules = list_ids(unique(selected.iter().map(|it| it.rule.as_str())));
        let main = if rules.is_empty() { "" } else { " and " };
        format!("{rules}{main}the edits for {other_count} of the others")
    } else if open.is_empty() {
        "the edits".to_owned()
    } else {
        format!(
            "only {}",
            list_ids(unique(selected.iter().map(|it| it.rule.as_str())))
        )
    };
    let has_diff = |change: &Change| change.files.is_some();
    let patch = report.whole_patch().filter(|it| has_diff(it));
    match (written, patch) {
        (Some(WrittenPatch { file, is_from_root }), Some(patch)) => {
            let directory = if is_from_root { " -d /" } else { "" };
            let file = shell_quote(&file.display().to_string());
            lines.push(format!(
                "Saved {content}. Run `patch{directory} -p0 < {file}`."
            ));
            if patch.parts.iter().any(|part| !part.is_in_files) {
                lines.push("The patch lacks the edits above that are not diffs.".to_owned());
            }
            lines.extend(reload_instructions(report).map(|it| format!("Then: {it}")));
            lines.push(
                "The patch quotes your file, including any secrets near the edits.".to_owned(),
            );
        }
        (Some(WrittenPatch { file, .. }), None) => {
            let reason = match report.patch {
                Some(_) => "the edits have to be made by hand",
                None => "there is no fix",
            };
            lines.push(format!("{} is empty, because {reason}.", file.display()));
        }
        (None, Some(_)) => lines.push(format!("--patch FILE saves {content}.")),
        (None, None) if open.iter().any(|it| has_diff(&it.change)) => {
            lines.push("--patch FILE then saves it.".to_owned());
        }
        (None, None) => {}
    }
    lines
}

/// The last hint of the brief output.
pub const MORE_OUTPUT: &str = "--verbose shows all tests and findings; --html FILE draws them.";
