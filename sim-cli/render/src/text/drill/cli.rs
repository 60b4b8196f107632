//! The parts of a drill's output that only the command line has: progress messages, closing hints,
//! and the overview of a Kubernetes namespace.

use std::fmt::Write;
use std::path::Path;

use lbsim_analysis::drill::{DrillReport, Progress, TestResult};
use lbsim_import::ImportedScenario;

use super::format::errors_and_p99;
use super::summary::{assumptions_warning, worst_test_and_fix};
use crate::format::number::pluralize;

/// The drill of one Deployment in a namespace.
pub struct DeploymentReport<'a> {
    /// The name of the Deployment.
    pub name: &'a str,
    /// The results.
    pub report: DrillReport,
}

/// A Deployment that could not be drilled.
pub struct SkippedDeployment<'a> {
    /// The name of the Deployment.
    pub name: &'a str,
    /// The error that prevented its import.
    pub reason: String,
}

/// Formats an intermediate result, so that a user who stops the drill has learned something.
pub fn progress(event: &Progress<'_>) -> String {
    let Progress::SearchStarted {
        failing,
        candidate_count,
    } = event;
    let mut text = "these break the objective:\n".to_owned();
    for result in failing {
        let metrics = errors_and_p99(&result.current);
        let _ = writeln!(text, "  {}: {metrics}", result.test.id);
    }
    format!(
        "{text}trying {}",
        pluralize(*candidate_count as u64, "change")
    )
}

/// Names the required tests that fail, and says where the HTML report is or how to get one.
pub fn footer(failing_required: &[&TestResult], html_file: Option<&Path>) -> String {
    let mut text = String::new();
    if !failing_required.is_empty() {
        let names = failing_required.iter().map(|result| &*result.test.id);
        let names: Vec<&str> = names.collect();
        let _ = writeln!(text, "\nFAIL  must do no harm: {}", names.join("; "));
    }
    match html_file {
        Some(file) => format!("{text}\nthe report is in {}\n", file.display()),
        None => format!(
            "{text}\nadd --html FILE for a report to send, with a film of each accident that hurts\n"
        ),
    }
}

/// Suggests repeating the drill on the real proxy. `scenario` is `None` if the drill imported its
/// scenario, which the user then has to save first.
pub fn prove_hint(scenario: Option<&str>, config_file: &str, proxy_title: &str) -> String {
    let (preparation, scenario) = match scenario {
        Some(scenario) => ("", scenario),
        None => ("after `lbsim import ... > fleet.toml`, ", "fleet.toml"),
    };
    format!(
        "{preparation}`lbsim verify {scenario} {config_file}` tries it on your own {proxy_title}\n"
    )
}

/// Lists what an import has read, and what the user should check.
pub fn import_notes(imported: &ImportedScenario) -> String {
    let mut text = "\nread from your files\n".to_owned();
    for finding in &imported.notes {
        let _ = writeln!(text, "  {finding}");
    }
    for question in &imported.warnings {
        let _ = writeln!(text, "  to check: {question}");
    }
    text
}

/// Formats the worst test and its fix for each Deployment of a namespace.
pub fn namespace(drilled: &[DeploymentReport<'_>], skipped: &[SkippedDeployment<'_>]) -> String {
    let mut text = String::new();
    let mut add_entry = |name: &str, entry: &str| {
        let indented = entry.trim_end().replace('\n', "\n  ");
        let _ = writeln!(text, "{name}\n  {indented}\n");
    };
    for DeploymentReport { name, report } in drilled {
        let entry = worst_test_and_fix(report, None) + &assumptions_warning(report.assumed());
        add_entry(name, &entry);
    }
    for SkippedDeployment { name, reason } in skipped {
        add_entry(name, &format!("Left out: {reason}."));
    }
    text + "`--cluster NAME` shows all accidents of one, and its reserve\n"
}
