//! The table with one row per test and a group of columns per configuration, and its legend.

use std::fmt::{self, Display};

use lbsim_analysis::drill::{DrillReport, Measurement, Slo, SloStatus, TestResult};

use super::format::{is_first_token_latency, p99};
use crate::format::number::percentage;
use crate::format::table::Table;
use crate::format::{MAX_WIDTH, break_line, style, wrap};

/// The number of columns before the results: the ID and the description.
const NAME_COLUMNS: usize = 2;
/// The headers of the columns of one configuration. The status needs none.
const RESULT_HEADERS: [&str; 3] = ["", "ERRORS", "P99"];
/// Descriptions are not wrapped to less than this width, even if the table becomes too wide.
const MIN_DESCRIPTION_WIDTH: usize = 16;

/// The formatted metrics of one result, without styles.
pub struct Cell {
    /// `PASS`, `WARN` or `FAIL`. A test that passes although its error rate is above the limit has
    /// `OK*` or `WARN*`, which [`legend`] explains.
    pub status: &'static str,
    /// The error rate.
    pub error_rate: String,
    /// The p99 latency.
    pub p99: String,
}

impl Cell {
    /// Formats the metrics of `measurement`, which was evaluated against `slo`.
    pub fn new(slo: &Slo, measurement: &Measurement) -> Self {
        Self {
            status: match (measurement.status, slo.excuses_errors(measurement)) {
                (SloStatus::Met, false) => "PASS",
                (SloStatus::Met, true) => "OK*",
                (SloStatus::TransientViolation, false) => "WARN",
                (SloStatus::TransientViolation, true) => "WARN*",
                (SloStatus::Violated, _) => "FAIL",
            },
            error_rate: percentage(measurement.error_rate),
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
    /// The result of each configuration, or `None` if the test does not apply to it.
    pub results: Vec<Option<&'a Measurement>>,
}

/// The results of some tests with one or two configurations, followed by a legend.
pub(super) struct ResultsTable<'a> {
    slo: &'a Slo,
    /// The name of each configuration.
    headings: &'static [&'static str],
    /// Groups of tests, each with a title that may be empty.
    groups: Vec<(&'static str, Vec<TestRow<'a>>)>,
    /// Lines between the table and its legend.
    notes: Vec<String>,
}

impl<'a> ResultsTable<'a> {
    /// Creates a table without rows.
    pub const fn new(slo: &'a Slo, headings: &'static [&'static str]) -> Self {
        Self {
            slo,
            headings,
            groups: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Creates the table of `tests` with the current configuration and, if there is one, the
    /// recommendation with this index.
    pub fn for_change(
        report: &'a DrillReport,
        index: usize,
        tests: impl Iterator<Item = &'a TestResult>,
    ) -> Self {
        let headings: &[&str] = match index {
            _ if index >= report.recommendations.len() => &["CURRENT"],
            0 => &["CURRENT", "WITH THE CHANGE"],
            _ => &["CURRENT", "WITH ALTERNATIVE"],
        };
        let rows = tests.map(|result| {
            let results = std::iter::once(&result.current).chain(result.with_changes.get(index));
            TestRow {
                id: &result.test.id,
                description: &result.test.description,
                results: results.map(Some).collect(),
            }
        });
        let mut table = Self::new(&report.slo, headings);
        table.push_group("", rows.collect());
        table
    }

    /// Adds `rows` below `title`, unless there are none.
    pub fn push_group(&mut self, title: &'static str, rows: Vec<TestRow<'a>>) {
        if !rows.is_empty() {
            self.groups.push((title, rows));
        }
    }

    /// Adds a line below the rows.
    pub fn push_note(&mut self, note: String) {
        self.notes.push(note);
    }

    /// Returns whether the table has no rows.
    pub const fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Lays out the rows, with the descriptions wrapped at `description_width`.
    fn layout(&self, description_width: usize) -> Table {
        let result_headers = self.headings.iter().flat_map(|_| RESULT_HEADERS);
        let mut table = Table::new(["TEST", "DESCRIPTION"].into_iter().chain(result_headers));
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
                let description = break_line(row.description, description_width).join("\n");
                let names = [format!("{indent}{}", row.id), description];
                let results = row.results.iter().flat_map(|result| self.cells(*result));
                table.push(names.into_iter().chain(results));
            }
        }
        table
    }

    fn cells(&self, result: Option<&Measurement>) -> [String; RESULT_HEADERS.len()] {
        let Some(measurement) = result else {
            return ["-".to_owned(), String::new(), String::new()];
        };
        let cell = Cell::new(self.slo, measurement);
        let status = match measurement.status {
            SloStatus::Met if self.slo.excuses_errors(measurement) => cell.status.to_owned(),
            SloStatus::Met => style::pass(cell.status),
            SloStatus::TransientViolation => style::warn(cell.status),
            SloStatus::Violated => style::fail(cell.status),
        };
        [status, cell.error_rate, cell.p99]
    }
}

impl Display for ResultsTable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = || self.groups.iter().flat_map(|(_, rows)| rows);
        let widths = rows().map(|row| style::width(row.description));
        let widest = widths.max().unwrap_or(0);
        let excess = self.layout(widest).width().saturating_sub(MAX_WIDTH);
        let description_width = widest.saturating_sub(excess).max(MIN_DESCRIPTION_WIDTH);
        write!(f, "{}", self.layout(description_width))?;
        for note in &self.notes {
            f.write_str(&wrap(note))?;
        }
        let results: Vec<&Measurement> = rows()
            .flat_map(|row| &row.results)
            .flatten()
            .copied()
            .collect();
        let mut legend = legend(self.slo, &results).into_iter();
        legend.try_for_each(|sentence| f.write_str(&style::dim(wrap(sentence))))
    }
}

/// Explains a table of `results`, one sentence per item. It covers only what the table shows.
pub fn legend(slo: &Slo, results: &[&Measurement]) -> Vec<&'static str> {
    let any = |is_true: &dyn Fn(&Measurement) -> bool| results.iter().any(|result| is_true(result));
    let sentences = [
        (
            any(&is_first_token_latency),
            "The p99 is that of the time to first token (TTFT).",
        ),
        (
            any(&|result| result.status == SloStatus::TransientViolation),
            "WARN: the test meets the SLO overall and passes, but violates it for a few seconds.",
        ),
        (
            any(&|result| slo.excuses_errors(result)),
            "* In this test all servers fail, so only errors beyond the injected ones count against the SLO.",
        ),
        (
            any(&|result| slo.excuses_errors(result)),
            "Error rates are averaged over the fault and the recovery, so they can be below the \
             injected rate.",
        ),
    ];
    let shown = sentences.into_iter().filter(|(is_shown, _)| *is_shown);
    shown.map(|(_, sentence)| sentence).collect()
}
