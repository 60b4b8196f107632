//! The output of `lbsim drill --against`.

use std::fmt::Write;
use std::iter::once;

use lbsim_analysis::drill::{Assumption, ChangedLine, RegressionReport, TestComparison, Trend};

use super::summary::assumptions_warning;
use super::table::{aligned_cell, empty_table, legend};
use crate::format::number::pluralize;

/// The most changed lines that are listed.
const MAX_LISTED_LINES: usize = 10;

/// A comparison of two fleets, with everything that is printed about it.
pub struct RegressionText<'a> {
    /// The comparison.
    pub report: &'a RegressionReport,
    /// The name of the old fleet.
    pub old_name: &'a str,
    /// The name of the new fleet.
    pub new_name: &'a str,
    /// The changed configuration lines that the simulation ignores.
    pub unsimulated_lines: &'a [ChangedLine],
    /// The assumptions about the new fleet.
    pub assumptions: &'a [Assumption],
}

impl RegressionText<'_> {
    /// Formats the verdict, the table of differences and the warnings.
    pub fn full(&self) -> String {
        self.verdict() + &self.table() + &assumptions_warning(self.assumptions)
    }

    /// Formats the verdict and the warnings, without the table.
    pub fn summary(&self) -> String {
        self.verdict() + &assumptions_warning(self.assumptions)
    }

    /// Counts the failing tests of each fleet, and names those that block the new one.
    fn verdict(&self) -> String {
        let (old, new, tests) = (self.old_name, self.new_name, &self.report.tests);
        let mut text = self.unsimulated_lines_warning();
        let _ = writeln!(
            text,
            "{new} breaks the objective in {} of {}, {old} in {}.",
            tests.iter().filter(|test| test.new_fails()).count(),
            pluralize(tests.len() as u64, "accident"),
            tests.iter().filter(|test| test.old_fails()).count(),
        );
        let blocking = tests.iter().filter(|test| test.blocks());
        let (required, newly_failing): (Vec<&TestComparison>, Vec<_>) =
            blocking.partition(|test| test.is_required);
        for (reason, tests) in [
            ("must do no harm".to_owned(), required),
            (
                format!("breaks the objective, and not in {old}"),
                newly_failing,
            ),
        ] {
            let names: Vec<&str> = tests.iter().map(|test| test.id.as_str()).collect();
            if !names.is_empty() {
                let _ = writeln!(text, "FAIL  {reason}: {}", names.join("; "));
            }
        }
        if !tests.iter().any(TestComparison::is_noteworthy) {
            text += "No accident is better or worse.\n";
        }
        text
    }

    /// Formats the noteworthy tests, grouped by trend. Returns an empty string if there are none.
    fn table(&self) -> String {
        let headings = [self.old_name, self.new_name].map(str::to_owned);
        let mut table = empty_table(headings.into_iter());
        for (title, trend) in [
            ("worse", Trend::Worse),
            ("neither better nor worse on the whole", Trend::Neutral),
            ("better", Trend::Better),
            ("only in one of them", Trend::NotComparable),
        ] {
            let tests = self.report.tests.iter();
            let mut group = tests
                .filter(|test| test.trend() == trend && test.is_noteworthy())
                .peekable();
            if group.peek().is_some() {
                table.add_row([title]);
            }
            for test in group {
                let cells = [&test.old, &test.new]
                    .map(|side| side.as_ref().map(aligned_cell).unwrap_or_default());
                table.add_row(once(format!("  {}", test.id)).chain(cells));
            }
        }
        if table.is_empty() {
            return String::new();
        }
        let old_baseline = self.report.tests.iter().find_map(|test| test.old.as_ref());
        let legend = old_baseline.map(|baseline| legend(&self.report.slo, baseline));
        format!("\n{}\n{}\n", table.trim_fmt(), legend.unwrap_or_default())
    }

    /// Lists the changed lines that have no effect on the simulation, by number and directive name.
    fn unsimulated_lines_warning(&self) -> String {
        if self.unsimulated_lines.is_empty() {
            return String::new();
        }
        let mut text = "lbsim does not simulate these changed lines. Review them yourself; values \
                        are not shown:\n"
            .to_owned();
        for line in self.unsimulated_lines.iter().take(MAX_LISTED_LINES) {
            let directive = line.directive.as_ref().map(|name| format!(": {name}"));
            let directive = directive.unwrap_or_default();
            let _ = writeln!(text, "  line {} of {}{directive}", line.number, line.file);
        }
        if self.unsimulated_lines.len() > MAX_LISTED_LINES {
            text += "  and more\n";
        }
        text
    }
}

/// Appends the `--set` options, if there are any, to the name of a fleet.
pub fn name_with_overrides(name: &str, overrides: &[(String, String)]) -> String {
    if overrides.is_empty() {
        return name.to_owned();
    }
    let assignments = overrides
        .iter()
        .map(|(key, value)| format!("{key}={value}"));
    format!("{name} with {}", assignments.collect::<Vec<_>>().join(", "))
}
