//! What only the pages show: the HTML report and the web page.

use lbsim_render::format::facts::Facts;
use lbsim_render::format::number::pluralize;

use super::findings::{self, FindingText, describe_difference};
use super::format::{slo_bounds, slo_warning};
use super::{sections, summary};
use crate::analysis::{DrillReport, Finding, RuleId, TestResult};

/// The status message while the drill simulates its findings.
pub const SIMULATING_FINDINGS: &str = "Simulating fixes and decisions";
/// The status message while the drill searches for the headroom and the minimum server count.
pub const SEARCHING_FOR_HEADROOM: &str = "Estimating the capacity";

/// Explains how an animation relates to the results.
pub const ANIMATION_NOTE: &str = "An animation shows one run, and shortens a long fault. \
    Errors include stuck requests, which get no response before the test ends.";

/// Returns the warnings that must be shown wherever the recommendation is, also in a shared image.
pub fn caveats(report: &DrillReport) -> Vec<String> {
    let price = report
        .recommendation
        .as_ref()
        .and_then(|it| it.prices.first());
    let price = price.map(|(id, metric)| {
        let result = &report.tests[*id];
        let results = [&result.current, result.recommended()];
        format!(
            "Price: {}",
            describe_difference(report, *id, *metric, results)
        )
    });
    let questions = report
        .recommended_findings()
        .filter_map(|it| it.question.clone());
    price
        .into_iter()
        .chain(questions)
        .chain(findings::cautions(report))
        .collect()
}

/// Lists the findings outside the recommendation, each with its directives.
pub fn other_findings(report: &DrillReport) -> Facts {
    let mut facts = Facts::new();
    for finding in report.findings.iter().filter(|it| !it.is_recommended) {
        let text = FindingText::new(report, finding);
        let edit = format!("`{}`", findings::summary(&finding.change));
        let details = text
            .facts
            .iter()
            .map(|(label, text)| format!("{label}: {text}"));
        facts = facts.rows(
            finding.rule.as_str(),
            [text.title.clone(), edit].into_iter().chain(details),
        );
    }
    facts
}

/// Returns the status message while the tests are first simulated.
pub fn tests_done(done: usize, total: usize) -> String {
    format!("Simulated {done} of {}", pluralize(total as u64, "test"))
}

/// Says why a test is a problem, and against which SLO.
pub fn test_facts(report: &DrillReport, result: &TestResult) -> Facts {
    let assumed = "These results rest on assumed values, so no capacity was estimated. Import an \
                   access log to measure them.";
    Facts::new()
        .rows("Cause", sections::cause(result))
        .row("SLO", slo_bounds(&report.slo))
        .rows("Baseline", summary::baseline_problem(report))
        .rows("Warning", slo_warning(&report.slo))
        .rows("Warning", report.is_load_assumed().then_some(assumed))
}

/// Asks for the path of an HTTP health check. Returns `None` if the drill needs no path.
pub fn health_path_question(report: &DrillReport) -> Option<String> {
    let is_waiting = |it: &&Finding| it.rule == RuleId::HealthCheck && it.obstacle.is_some();
    report.findings.iter().find(is_waiting)?.question.clone()
}
