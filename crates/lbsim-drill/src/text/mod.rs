//! Describes the results of a drill in English.
//!
//! [`DrillText`] is the terminal output of `lbsim drill`. The HTML report, the JSON output and the
//! web page are assembled from the same parts. Functions that return a sentence return plain text.

pub mod assumptions;
pub mod cli;
pub mod diff;
pub mod error;
pub(crate) mod evidence;
pub mod findings;
pub mod forecast;
pub mod format;
pub mod import;
pub mod markdown;
pub mod matrix;
pub mod page;
pub mod problems;
pub mod regression;
pub mod rules;
pub mod sections;
pub mod steps;
pub mod summary;
pub mod table;
pub mod verify;

use std::fmt::{self, Display};

use lbsim_import::ImportedScenario;
use lbsim_render::format::facts::Facts;
use lbsim_render::format::{style, wrap};
use sim_core::util::format::unique;

use self::findings::FindingText;
use self::format::{count_tests, list_ids, slo_warning};
use self::matrix::MatrixText;
use self::problems::{ProblemTable, ProblemText};
use self::sections::Section;
use self::table::ResultsTable;
use crate::analysis::{DrillReport, FaultMatrix, MAX_LEADING_PROBLEMS, RuleId, TestResult};

/// The title of the section with the headroom and the minimum server count.
pub const CAPACITY_TITLE: &str = "Capacity";

/// How much a report shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// One screen: the worst problems, and the findings that remove them.
    Brief,
    /// Also all tests, every edit, the capacity, all assumptions and the notes of the import.
    Verbose,
}

/// The results of a drill, with everything else that is printed about it.
#[derive(Clone, Copy)]
pub struct DrillText<'a> {
    /// The results.
    pub report: &'a DrillReport,
    /// The import that produced the scenario, if the user gave logs or configuration files.
    pub import: Option<&'a ImportedScenario>,
    /// The tests that have to pass and do not.
    pub failing_required: &'a [&'a TestResult],
    /// Whether the user selected only some of the tests.
    pub is_partial: bool,
    /// How much to show.
    pub detail: Detail,
}

impl DrillText<'_> {
    /// Lists in what the real system differs from the simulated one.
    pub fn differences(&self) -> Facts {
        sections::import_differences(self.import)
    }

    /// Lists what qualifies the results: the effect of the whole patch, the limits, the assumptions
    /// and the warnings. `omitted` has the decisions that were not described.
    pub fn closing_facts(&self, omitted: &[RuleId]) -> Facts {
        let report = self.report;
        let required = self.failing_required.iter().map(|result| &*result.test.id);
        let partial = (self.is_partial && report.recommendation.is_some()).then_some(
            "The patch was simulated only in the selected tests. Run the drill without --test \
             before you apply it.",
        );
        let omitted = list_ids(unique(omitted.iter().map(|rule| rule.as_str())));
        Facts::new()
            .row("Required", describe_failing_required(required))
            .row("Also consider", omitted)
            .append(findings::patch_facts(report, self.detail))
            .rows("Caution", partial)
            .rows("Limit", findings::limits(report))
            .rows("Assumed", assumptions::most_important(report.assumed()))
            .rows("Warning", summary::baseline_problem(report))
            .rows("Warning", slo_warning(&report.slo))
            .append(sections::import_warnings(self.import, self.detail))
    }

    /// Returns the sections that follow the results. The brief output has the capacity if a log
    /// supports it.
    pub fn sections(&self) -> Vec<Section> {
        let report = self.report;
        let mut sections = Vec::new();
        if self.detail == Detail::Verbose || report.forecast.evidence.is_some() {
            sections.push(Section::new(CAPACITY_TITLE, summary::capacity(report)));
        }
        if self.detail == Detail::Verbose {
            sections.extend([
                Section::new("Assumptions", assumptions::list(report)),
                sections::affinity_losses(report),
                sections::capacity_runs(report),
                sections::import_notes(self.import),
            ]);
        }
        sections.into_iter().flatten().collect()
    }

    fn write_problems(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problems = ProblemText::list(self.report, self.detail);
        let (shown, omitted) = problems.split_at(match self.detail {
            Detail::Brief => problems.len().min(MAX_LEADING_PROBLEMS),
            Detail::Verbose => problems.len(),
        });
        let table = ProblemTable {
            headline: problems::headline(self.report),
            shown,
            omitted,
        };
        write!(f, "\n{table}")
    }
}

impl Display for DrillText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let report = self.report;
        write!(f, "{}", self.differences().append(summary::setup(report)))?;
        if let Some(matrix) = FaultMatrix::new(report).filter(|_| !self.is_partial) {
            write!(f, "\n{}", MatrixText { report, matrix })?;
        }
        self.write_problems(f)?;

        let (findings, omitted) = FindingText::list(report, self.detail);
        if findings.is_empty() {
            writeln!(f, "\n{}", findings::NOTHING_TO_CHANGE)?;
        }
        for FindingText {
            title,
            steps,
            facts,
        } in findings
        {
            write!(f, "\n{}", wrap(&style::heading(title)))?;
            steps.iter().try_for_each(|step| write!(f, "{step}"))?;
            write!(f, "{}", facts.indent(2))?;
        }
        if self.detail == Detail::Verbose || self.is_partial {
            write!(f, "\n{}", ResultsTable::for_report(report))?;
        }
        let closing = self.closing_facts(&omitted);
        if !closing.is_empty() {
            write!(f, "\n{closing}")?;
        }
        let mut sections = self.sections().into_iter();
        sections.try_for_each(|section| write!(f, "\n{section}"))
    }
}

/// Names the required tests that fail. Returns an empty string if there are none.
fn describe_failing_required<'a>(ids: impl Iterator<Item = &'a str>) -> String {
    let ids: Vec<&str> = ids.collect();
    if ids.is_empty() {
        return String::new();
    }
    let failing = count_tests(
        ids.len(),
        "from `drill.required` fails",
        "from `drill.required` fail",
    );
    format!("{}: {failing}: {}", style::fail("FAIL"), list_ids(ids))
}
