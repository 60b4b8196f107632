//! The table with one row per test and a group of columns per configuration, and its legend.

use std::fmt::{self, Display};

use lbsim_render::format::table::Table;
use lbsim_render::format::{style, wrap};
use lbsim_study::Verdict;

use super::format::{error_rate, p99, whole_seconds};
use crate::analysis::{DrillReport, Measurement, Outcome, Slo};

/// The number of columns before the results: the ID and the description.
const NAME_COLUMNS: usize = 2;
/// The headers of the columns of one configuration.
const RESULT_HEADERS: [&str; 3] = ["RESULT", "ERRORS", "P99"];

/// How bad a result is, which determines its color.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// The test passes, or its fault is masked.
    Good,
    /// The impact ends by itself, or cannot be avoided.
    Warning,
    /// The test fails, or the impact goes on.
    Bad,
    /// The test has no verdict.
    Neutral,
}

impl Tone {
    /// Returns the CSS class.
    pub const fn class(self) -> &'static str {
        match self {
            Self::Good => "pass",
            Self::Warning => "warn",
            Self::Bad => "fail",
            Self::Neutral => "",
        }
    }

    /// Formats `text` in this color.
    pub fn paint(self, text: &str) -> String {
        match self {
            Self::Good => style::pass(text),
            Self::Warning => style::warn(text),
            Self::Bad => style::fail(text),
            Self::Neutral => text.to_owned(),
        }
    }
}

/// The formatted metrics of one result, without styles.
pub struct Cell {
    /// `PASS`, `FAIL`, the outcome in a few words, or `-` for a test without a verdict.
    pub result: String,
    /// The color of `result`.
    pub tone: Tone,
    /// The error rate.
    pub error_rate: String,
    /// The p99 latency.
    pub p99: String,
}

impl Cell {
    /// Formats the result of a test with this `verdict`.
    pub fn new(verdict: Verdict, measurement: &Measurement, slo: &Slo) -> Self {
        let (result, tone) = match (verdict, measurement.outcome) {
            (Verdict::None, _) => ("-".to_owned(), Tone::Neutral),
            (Verdict::PassFail, _) if measurement.violates_slo => ("FAIL".to_owned(), Tone::Bad),
            (Verdict::PassFail, _) => ("PASS".to_owned(), Tone::Good),
            (_, Outcome::Masked) => ("masked".to_owned(), Tone::Good),
            (_, Outcome::Unavoidable) => ("unavoidable".to_owned(), Tone::Warning),
            (_, Outcome::EndsAfter(ns)) => {
                (format!("ends after {}", whole_seconds(ns)), Tone::Warning)
            }
            (_, Outcome::NotOverAfter(ns)) => (format!("over {}", whole_seconds(ns)), Tone::Bad),
            (_, Outcome::UntilRepair) => ("lasts".to_owned(), Tone::Bad),
            (_, Outcome::Unknown) => ("violates SLO".to_owned(), Tone::Bad),
        };
        Self {
            result,
            tone,
            error_rate: error_rate(measurement, slo),
            p99: p99(measurement),
        }
    }
}

/// One test in a [`ResultsTable`].
pub(super) struct TestRow<'a> {
    /// The ID of the test.
    pub id: &'a str,
    /// The description of the test.
    pub description: &'a str,
    /// What is concluded from the test.
    pub verdict: Verdict,
    /// The result of each configuration, or `None` if the test does not apply to it.
    pub results: Vec<Option<&'a Measurement>>,
}

/// The results of some tests with one or two configurations, followed by a legend.
pub(super) struct ResultsTable<'a> {
    /// The name of each configuration.
    headings: &'static [&'static str],
    slo: &'a Slo,
    /// Groups of tests, each with a title that may be empty.
    groups: Vec<(&'static str, Vec<TestRow<'a>>)>,
}

impl<'a> ResultsTable<'a> {
    /// Creates a table without rows.
    pub const fn new(headings: &'static [&'static str], slo: &'a Slo) -> Self {
        Self {
            headings,
            slo,
            groups: Vec::new(),
        }
    }

    /// Creates the table of all tests with the current configuration and, if there is one, the
    /// patch.
    pub fn for_report(report: &'a DrillReport) -> Self {
        let headings: &[&str] = match report.recommendation {
            None => &["NOW"],
            Some(_) => &["NOW", "WITH THE PATCH"],
        };
        let rows = report.worst_first().map(|(_, result)| TestRow {
            id: &result.test.id,
            description: &result.test.description,
            verdict: result.test.verdict,
            results: result.measurements().map(Some).collect(),
        });
        let mut table = Self::new(headings, &report.slo);
        table.push_group("", rows.collect());
        table
    }

    /// Adds `rows` below `title`, unless there are none.
    pub fn push_group(&mut self, title: &'static str, rows: Vec<TestRow<'a>>) {
        if !rows.is_empty() {
            self.groups.push((title, rows));
        }
    }

    /// Returns whether the table has no rows.
    pub const fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    fn layout(&self, has_descriptions: bool) -> Table {
        let described = |text| if has_descriptions { text } else { "" };
        let result_headers = self.headings.iter().flat_map(|_| RESULT_HEADERS);
        let names = ["TEST", described("DESCRIPTION")];
        let mut table = Table::new(names.into_iter().chain(result_headers));
        for (index, heading) in self.headings.iter().enumerate() {
            let first = NAME_COLUMNS + index * RESULT_HEADERS.len();
            table = table
                .group(first, heading)
                .numbers(first + 1..first + RESULT_HEADERS.len());
        }
        for (title, rows) in &self.groups {
            if !title.is_empty() {
                table.push_line(style::heading(title));
            }
            let indent = if title.is_empty() { "" } else { "  " };
            for row in rows {
                let names = [
                    format!("{indent}{}", row.id),
                    described(row.description).to_owned(),
                ];
                let results = row.results.iter().flat_map(|result| match result {
                    Some(measurement) => {
                        let cell = Cell::new(row.verdict, measurement, self.slo);
                        [cell.tone.paint(&cell.result), cell.error_rate, cell.p99]
                    }
                    None => ["not run", "", ""].map(str::to_owned),
                });
                table.push(names.into_iter().chain(results));
            }
        }
        table
    }
}

impl Display for ResultsTable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.layout(self.layout(true).fits_unwrapped()))?;
        let rows = self.groups.iter().flat_map(|(_, rows)| rows);
        let results =
            rows.flat_map(|row| row.results.iter().flatten().map(|it| (row.verdict, *it)));
        let mut legend = legend(&results.collect::<Vec<_>>()).into_iter();
        legend.try_for_each(|sentence| f.write_str(&style::dim(wrap(sentence))))
    }
}

/// Explains the table of all tests of `report`, one sentence per item.
pub fn report_legend(report: &DrillReport) -> Vec<&'static str> {
    let mut results = Vec::new();
    for result in report.tests.iter() {
        results.extend(result.measurements().map(|it| (result.test.verdict, it)));
    }
    legend(&results)
}

/// Explains a table of `results`, one sentence per item. It covers only what the table shows.
fn legend(results: &[(Verdict, &Measurement)]) -> Vec<&'static str> {
    let has = |is_outcome: fn(Outcome) -> bool| {
        let mut all = results.iter();
        all.any(|(verdict, it)| *verdict == Verdict::Outcome && is_outcome(it.outcome))
    };
    let sentences = [
        (
            has(|it| it == Outcome::UntilRepair),
            "lasts: the SLO is violated until someone repairs the fault.",
        ),
        (
            has(|it| matches!(it, Outcome::NotOverAfter(_))),
            "over N s: the SLO is still violated when the test ends.",
        ),
        (
            has(|it| it == Outcome::Unavoidable),
            "unavoidable: the fault hits all servers, and the load balancer adds no errors to it.",
        ),
        (
            results.iter().any(|(verdict, _)| *verdict == Verdict::None),
            "-: the test has no verdict. It shows the price of marking servers down quickly.",
        ),
        (
            (results.iter())
                .any(|(verdict, it)| *verdict == Verdict::PassFail && it.pause_ms > 0.0),
            "In a test with a pause, the latency limit is raised by the length of the pause.",
        ),
    ];
    let shown = sentences.into_iter().filter(|(is_shown, _)| *is_shown);
    shown.map(|(_, sentence)| sentence).collect()
}
