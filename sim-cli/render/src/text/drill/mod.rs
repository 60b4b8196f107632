//! Describes the results of a drill in English.
//!
//! [`report`] is the terminal output of `lbsim drill`. The HTML report, the JSON output and the web
//! page are assembled from the same parts.

pub mod assumptions;
pub mod changes;
pub mod cli;
pub mod format;
pub mod page;
pub mod regression;
pub mod sections;
pub mod steps;
pub mod summary;
pub mod table;

use std::fmt::Write;

use lbsim_analysis::drill::DrillReport;
use lbsim_import::proxy::patch::ConfigFile;

use self::sections::ScenarioKeys;

/// Formats a whole report for the terminal. If the user's configuration `file` is known, the
/// recommendations are given as edits to it.
pub fn report(report: &DrillReport, file: Option<&ConfigFile>) -> String {
    let mut text = format!(
        "{}{}\n{}\n{}\n",
        summary::summary(report, file),
        summary::assumptions_warning(report.assumed()),
        table::results_table(report).trim_fmt(),
        table::legend(&report.slo, report.baseline()),
    );
    let sections = [
        sections::recommendations(report, file),
        sections::rejected_changes(report),
        sections::hazards(report),
        sections::causes(report),
        sections::affinity_losses(report),
        sections::headroom(report),
        sections::min_servers(report),
        sections::assumptions(report, ScenarioKeys::Shown),
    ];
    for section in sections.into_iter().flatten() {
        let _ = write!(text, "\n{}\n{}", section.title, section.body);
    }
    text
}
