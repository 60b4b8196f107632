//! What only the pages show: the HTML report and the web page. They compare the current
//! configuration with one change.

use lbsim_render::format::facts::Facts;
use lbsim_render::format::number::pluralize;

use super::findings::{self, FindingText};
use super::format::{slo_bounds, slo_warning};
use super::{Detail, problems, summary};
use crate::analysis::{Change, DrillReport, Finding, Measurement, RuleId, TestId, TestResult};

/// The status message while the drill simulates its findings.
pub const SIMULATING_FINDINGS: &str = "Simulating fixes and decisions";
/// The status message while the drill searches for the headroom and the minimum server count.
pub const SEARCHING_FOR_HEADROOM: &str = "Estimating the capacity";

/// Explains how an animation relates to the results.
pub const ANIMATION_NOTE: &str = "An animation shows one run, and shortens a long fault to 20 s. \
    Errors include stuck requests, which get no response before the test ends.";

/// The change that a page compares with the current configuration.
#[derive(Clone, Copy)]
pub enum Featured<'a> {
    /// All fixes and the selected decisions.
    Patch(&'a Change),
    /// A decision that is not in the patch.
    Decision(&'a Finding),
}

impl<'a> Featured<'a> {
    /// Returns the remedy of the worst problem, or else the patch, or else the leading decision.
    pub fn find(report: &'a DrillReport) -> Option<Self> {
        let problems = report.problems();
        let remedy = problems.first().and_then(|worst| report.remedy(worst));
        match (remedy, &report.recommendation) {
            (Some((finding, _)), _) if !finding.is_selected => Some(Self::Decision(finding)),
            (_, Some(patch)) => Some(Self::Patch(&patch.change)),
            (_, None) => report.leading_decision().map(Self::Decision),
        }
    }

    /// Returns the change.
    pub const fn change(self) -> &'a Change {
        match self {
            Self::Patch(change) => change,
            Self::Decision(finding) => &finding.change,
        }
    }

    /// Returns the label of its results: `With the patch`, `With two-choices`.
    pub fn label(self) -> String {
        match self {
            Self::Patch(_) => "With the patch".to_owned(),
            Self::Decision(finding) => format!("With {}", finding.rule),
        }
    }

    /// Returns its result in a test, if that was simulated.
    pub fn result(self, report: &'a DrillReport, test: TestId) -> Option<&'a Measurement> {
        match self {
            Self::Patch(_) => report.tests[test].with_change.as_ref(),
            Self::Decision(finding) => {
                let mut effects = finding.gain.iter().chain(&finding.price);
                effects.find(|it| it.test == test).map(|it| &it.after)
            }
        }
    }

    /// Returns whether `finding` is part of it.
    pub fn includes(self, finding: &Finding) -> bool {
        match self {
            Self::Patch(_) => finding.is_selected,
            Self::Decision(decision) => std::ptr::eq(decision, finding),
        }
    }

    /// Returns a title, and rows that say what it gains and costs.
    pub fn describe(self, report: &DrillReport) -> (String, Facts) {
        let included = report.findings.iter().filter(|it| self.includes(it));
        let mut texts: Vec<_> = (included.clone())
            .map(|it| FindingText::new(report, it, Detail::Brief, false))
            .collect();
        if texts.len() == 1 {
            let FindingText { title, facts, .. } = texts.remove(0);
            return (title, facts);
        }
        let rows = included.zip(texts);
        let facts = rows.fold(Facts::new(), |facts, (finding, text)| {
            facts.rows(finding.rule.as_str(), as_lines(&text.facts))
        });
        ("Fixes".to_owned(), facts)
    }

    /// Returns the warnings that must be shown wherever the change is, also in a shared image.
    pub fn caveats(self, report: &DrillReport) -> Vec<String> {
        match (self, &report.recommendation) {
            (Self::Decision(finding), _) => finding
                .question
                .iter()
                .chain(&finding.cautions)
                .cloned()
                .collect(),
            (Self::Patch(_), Some(patch)) if !patch.regressed.is_empty() => {
                let tests = pluralize(patch.regressed.len() as u64, "test");
                let worse = format!("This change makes {tests} worse.");
                [vec![worse], findings::cautions(report)].concat()
            }
            (Self::Patch(_), _) => findings::cautions(report),
        }
    }
}

fn as_lines(facts: &Facts) -> impl Iterator<Item = String> {
    facts.iter().map(|(label, text)| format!("{label}: {text}"))
}

/// Lists the findings that are not `featured`, each with its directives, and the limits.
pub fn other_findings(report: &DrillReport, featured: Option<Featured<'_>>) -> Facts {
    let mut facts = Facts::new();
    for finding in &report.findings {
        if !featured.is_some_and(|it| it.includes(finding)) {
            let text = FindingText::new(report, finding, Detail::Brief, false);
            let edit = format!("`{}`", findings::summary(&finding.change));
            let lines = [text.title.clone(), edit].into_iter();
            facts = facts.rows(finding.rule.as_str(), lines.chain(as_lines(&text.facts)));
        }
    }
    facts.rows("Limit", findings::limits(report))
}

/// Returns the status message while the tests are first simulated.
pub fn tests_done(done: usize, total: usize) -> String {
    format!("Simulated {done} of {}", pluralize(total as u64, "test"))
}

/// Says why a test is a problem, and against which SLO. The number of problems is included only if
/// the report `has_all_tests`.
pub fn test_facts(report: &DrillReport, result: &TestResult, has_all_tests: bool) -> Facts {
    let assumed = "These results rest on assumed values, so no capacity was estimated. Import an \
                   access log to measure them.";
    let cause = result
        .is_problem()
        .then(|| problems::cause(result, Detail::Brief));
    Facts::new()
        .rows("Cause", cause.flatten())
        .row("SLO", slo_bounds(&report.slo))
        .rows("Overall", has_all_tests.then(|| problems::headline(report)))
        .rows("Baseline", summary::baseline_problem(report))
        .rows("Warning", slo_warning(&report.slo))
        .rows("Warning", report.is_load_assumed().then_some(assumed))
}

/// Asks for the path of an HTTP health check. Returns `None` if the drill needs no path.
pub fn health_path_question(report: &DrillReport) -> Option<String> {
    let is_waiting = |it: &&Finding| it.rule == RuleId::HealthCheck && it.obstacle.is_some();
    report.findings.iter().find(is_waiting)?.question.clone()
}
