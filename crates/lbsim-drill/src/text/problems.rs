//! Describes the problems of a drill: what happens, for how long, why, and what removes it.

use std::fmt::{self, Display};

use lbsim_render::format::number::pluralize;
use lbsim_render::format::table::Table;
use lbsim_render::format::{style, wrap_after};
use lbsim_render::text::tiers;
use lbsim_study::Verdict;

use super::Detail;
use super::format::{error_rate, id_or_description, p99, whole_seconds};
use super::table::{Cell, Tone};
use crate::analysis::{DrillReport, Effect, Measurement, Outcome, Problem, TestResult};

/// The headers of a table of problems, after that of the description.
pub const HEADERS: [&str; 3] = ["IMPACT", "SLO VIOLATION", "REMEDY"];

/// A problem in words.
pub struct ProblemText {
    /// What happens in its tests.
    pub title: String,
    /// The ID of its first test, and the number of the others.
    pub tests: String,
    /// The error rate, or the p99 latency if that is the only symptom.
    pub impact: String,
    /// `FAIL`, or how long the impact lasts.
    pub result: String,
    /// The color of `result`.
    pub tone: Tone,
    /// The ID of the rule that helps most and the impact that remains with it, or `-`.
    pub remedy: String,
    /// Why it happens. `None` if lbsim does not know.
    pub cause: Option<String>,
    /// The impact and the result with the patch, if they differ.
    pub with_patch: Option<String>,
}

impl ProblemText {
    /// Describes one of the problems of `report`.
    pub fn new(report: &DrillReport, problem: &Problem, detail: Detail) -> Self {
        let result = &report.tests[problem.tests[0]];
        let (test, current, changed) = (&result.test, &result.current, result.recommended());
        let is_changed = current.is_worse_than(changed)
            || changed.is_worse_than(current)
            || !changed.is_problem_in(test);
        let tier = report.tested_tier(test).map(|tier| format!("{tier}: "));
        Self {
            title: tier.unwrap_or_default() + id_or_description(test),
            tests: match problem.tests.len() - 1 {
                0 => test.id.clone(),
                others => format!(
                    "{} and {}",
                    test.id,
                    pluralize(others as u64, "similar test")
                ),
            },
            impact: describe_impact(report, current),
            result: match test.verdict {
                Verdict::PassFail => "FAIL (must always pass)".to_owned(),
                verdict => describe_result(verdict, current),
            },
            tone: Cell::new(test.verdict, current, &report.slo).tone,
            remedy: match report.remedy(problem) {
                Some((finding, Effect { before, after, .. })) => {
                    let is_latency = report.slo.is_only_too_slow(before);
                    let remaining = if is_latency {
                        p99(after)
                    } else {
                        error_rate(after, &report.slo)
                    };
                    format!("{} -> {remaining}", finding.rule)
                }
                None => "-".to_owned(),
            },
            cause: cause(result, detail),
            with_patch: is_changed.then(|| {
                let impact = describe_impact(report, changed);
                format!("{impact}, {}", describe_result(test.verdict, changed))
            }),
        }
    }

    /// Describes all problems of `report`, worst first.
    pub fn list(report: &DrillReport, detail: Detail) -> Vec<Self> {
        let problems = report.problems();
        problems
            .iter()
            .map(|it| Self::new(report, it, detail))
            .collect()
    }

    /// Returns the sentences that belong below the row of the problem.
    pub fn details(&self) -> Vec<String> {
        let first = match &self.cause {
            Some(cause) => format!("{}: {cause}", self.tests),
            None => self.tests.clone(),
        };
        let with_patch = self
            .with_patch
            .iter()
            .map(|it| format!("With the patch: {it}"));
        std::iter::once(first).chain(with_patch).collect()
    }
}

/// Counts the problems: `3 problems in 28 simulated tests`.
pub fn headline(report: &DrillReport) -> String {
    let tests = pluralize(report.tests.count() as u64, "simulated test");
    match report.problems().len() {
        0 => format!("No problems in {tests}"),
        count => format!("{} in {tests}", pluralize(count as u64, "problem")),
    }
}

fn describe_impact(report: &DrillReport, measurement: &Measurement) -> String {
    if report.slo.is_only_too_slow(measurement) {
        format!("p99 {}", p99(measurement))
    } else {
        format!("{} errors", error_rate(measurement, &report.slo))
    }
}

fn describe_result(verdict: Verdict, measurement: &Measurement) -> String {
    match (verdict, measurement.outcome) {
        (Verdict::PassFail, _) if measurement.violates_slo => "FAIL".to_owned(),
        (Verdict::PassFail, _) => "PASS".to_owned(),
        (_, Outcome::Masked) => "masked".to_owned(),
        (_, Outcome::Unavoidable) => "unavoidable".to_owned(),
        (_, Outcome::EndsAfter(ns)) => format!("ends after {}", whole_seconds(ns)),
        (_, Outcome::NotOverAfter(ns)) => format!("not over after {}", whole_seconds(ns)),
        (_, Outcome::UntilRepair) => "lasts until someone acts".to_owned(),
        (_, Outcome::Unknown) => "violates the SLO".to_owned(),
    }
}

/// Explains the result of a test with the current configuration. General advice would compete with
/// the findings, so it is left out. The verbose text cites the counters that show the cause.
pub(super) fn cause(result: &TestResult, detail: Detail) -> Option<String> {
    match &result.test.dependency {
        Some(tier) if result.current.has_stuck_calls => Some(format!(
            "Calls to `{tier}` have no timeout. Each call that hangs occupies a worker of its \
             caller, until none is left."
        )),
        _ if detail == Detail::Brief => tiers::brief_cause(&result.current.point),
        _ => Some(tiers::explanation(&result.current.point)?.cause),
    }
}

/// The table of problems for a terminal.
pub(super) struct ProblemTable<'a> {
    /// The header of the first column.
    pub headline: String,
    /// The problems with a row each.
    pub shown: &'a [ProblemText],
    /// The problems that are only named.
    pub omitted: &'a [ProblemText],
}

impl Display for ProblemTable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let headline = style::heading(&self.headline);
        if self.shown.is_empty() {
            return writeln!(f, "{headline}");
        }
        let mut table = Table::new([&*headline].into_iter().chain(HEADERS)).numbers(1..2);
        for problem in self.shown {
            let result = problem.tone.paint(&problem.result);
            // Without a bullet, `1 server hangs` reads as the first item of a numbered list.
            let title = format!("* {}", problem.title);
            table.push([&title, &problem.impact, &result, &problem.remedy]);
            for line in wrap_after("  ", &problem.details().join("\n")).lines() {
                table.push_line(style::dim(line));
            }
        }
        write!(f, "{table}")?;
        match self.omitted.len() {
            0 => Ok(()),
            count => writeln!(
                f,
                "--verbose shows {}.",
                pluralize(count as u64, "smaller problem")
            ),
        }
    }
}
