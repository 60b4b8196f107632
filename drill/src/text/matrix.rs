//! The fault matrix: the error rate at the clients for each tier and fault, as a call tree.

use std::fmt::{self, Display};

use lbsim_report::format::number::percentage;
use lbsim_report::format::table::{Column, Table};
use lbsim_report::format::{style, wrap};

use super::format::p99;
use crate::analysis::{DrillReport, FaultMatrix, MatrixFault, MatrixRow, Measurement, TestResult};

/// The title of the matrix.
pub const TITLE: &str = "Error rate at the clients, by tier and fault";
/// The mark of a test that needs attention.
pub const PROBLEM_MARK: &str = "!";
/// A higher error rate is an outage.
const OUTAGE_ERROR_RATE: f64 = 0.5;

/// The formatted result of one test in the matrix, without styles.
pub struct MatrixCell {
    /// The error rate, including unavoidable errors. It is the p99 latency if that is the only
    /// symptom.
    pub value: String,
    /// Whether the test needs attention.
    pub is_problem: bool,
    /// Whether `value` is a latency.
    is_latency: bool,
    /// The error rate that the cell stands for.
    pub error_rate: f64,
}

impl MatrixCell {
    /// Formats `measurement`, which is one of the results of `result`.
    pub fn new(report: &DrillReport, result: &TestResult, measurement: &Measurement) -> Self {
        let is_latency = measurement.error_rate <= report.slo.max_error_rate()
            && report.slo.is_only_too_slow(measurement);
        Self {
            value: if is_latency {
                p99(measurement)
            } else {
                percentage(measurement.error_rate)
            },
            is_problem: measurement.is_problem_in(&result.test),
            is_latency,
            error_rate: measurement.error_rate,
        }
    }
}

/// Names the dependencies in which a fault can make most requests fail, if there are any.
pub fn outages(report: &DrillReport, matrix: &FaultMatrix<'_>) -> Option<String> {
    let causes_outage = |row: &&MatrixRow<'_>| {
        let mut results = row
            .tests
            .iter()
            .flatten()
            .map(|id| &report.tests[*id].current);
        row.depth > 0 && results.any(|it| it.error_rate > OUTAGE_ERROR_RATE)
    };
    let names: Vec<&str> = matrix
        .rows
        .iter()
        .filter(causes_outage)
        .map(|row| row.tier)
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "Dependencies that can make most requests fail: `{}`.",
            names.join("`, `")
        )
    })
}

/// Says how the caller above a row calls it: ` (optional)`. It is empty for a plain call.
pub const fn edge_mark(row: &MatrixRow<'_>) -> &'static str {
    match (row.is_optional, row.is_on_miss) {
        (false, false) => "",
        (true, false) => " (optional)",
        (false, true) => " (on miss)",
        (true, true) => " (optional, on miss)",
    }
}

/// Says in a few words what happens to a tier.
pub const fn describe_fault(fault: MatrixFault) -> &'static str {
    match fault {
        MatrixFault::Slow => "all servers are 10x slower",
        MatrixFault::Hang => "1 server hangs",
        MatrixFault::Errors => "1 server returns errors",
        MatrixFault::Stall => "recovery after a 10 s stall",
        MatrixFault::CacheFlush => "the cache is emptied",
    }
}

/// Explains the cells of a matrix, one sentence per item. `results` selects the results of a test
/// that are shown.
pub fn legend<'r, I: Iterator<Item = &'r Measurement>>(
    report: &'r DrillReport,
    matrix: &FaultMatrix<'_>,
    results: impl Fn(&'r TestResult) -> I,
) -> Vec<String> {
    let tests = matrix.rows.iter().flat_map(|row| &row.tests).flatten();
    let mut cells = Vec::new();
    for result in tests.clone().map(|id| &report.tests[*id]) {
        cells.extend(results(result).map(|it| MatrixCell::new(report, result, it)));
    }
    let example = tests.last().map(|id| {
        let id = &report.tests[*id].test.id;
        format!(
            "Each cell is a test, such as `{id}`. {PROBLEM_MARK} marks a problem that is avoidable."
        )
    });
    let latency = cells.iter().any(|cell| cell.is_latency).then_some(
        "A time is the p99 latency of a test in which requests succeed, but are too slow.",
    );
    example
        .into_iter()
        .chain(latency.map(str::to_owned))
        .collect()
}

/// The matrix of the current configuration, with its title and its legend.
pub(super) struct MatrixText<'a> {
    pub report: &'a DrillReport,
    pub matrix: FaultMatrix<'a>,
}

impl MatrixText<'_> {
    /// Returns the column with this index in [`FaultMatrix::faults`].
    fn column(&self, index: usize) -> Column {
        let cell = |row: &MatrixRow<'_>| {
            let result = &self.report.tests[row.tests[index]?];
            Some(MatrixCell::new(self.report, result, &result.current))
        };
        let texts = self.matrix.rows.iter().map(|row| match cell(row) {
            Some(cell) if cell.is_problem => style::fail(format!("{PROBLEM_MARK} {}", cell.value)),
            Some(cell) => cell.value,
            None => "-".to_owned(),
        });
        Column::numbers(self.matrix.faults[index].name().to_uppercase(), texts)
    }
}

impl Display for MatrixText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { report, matrix } = self;
        let rows = matrix.rows.iter();
        let names =
            rows.map(|row| format!("{}{}{}", "  ".repeat(row.depth), row.tier, edge_mark(row)));
        let mut columns = vec![Column::text("TIER", names)];
        columns.extend((0..matrix.faults.len()).map(|index| self.column(index)));
        write!(
            f,
            "{}\n{}",
            style::heading(TITLE),
            Table::from_columns(columns)
        )?;

        f.write_str(
            &outages(report, matrix)
                .as_deref()
                .map(wrap)
                .unwrap_or_default(),
        )?;
        for row in matrix
            .rows
            .iter()
            .filter(|row| !row.other_callers.is_empty())
        {
            let others = row.other_callers.join("`, `");
            f.write_str(&wrap(&format!(
                "`{}` is also called by `{others}`.",
                row.tier
            )))?;
        }
        let faults = matrix.faults.iter();
        let faults =
            faults.map(|it| format!("{}: {}.", it.name().to_uppercase(), describe_fault(*it)));
        let mut sentences = vec![faults.collect::<Vec<_>>().join(" ")];
        sentences.extend(legend(report, matrix, |it| std::iter::once(&it.current)));
        sentences
            .iter()
            .try_for_each(|it| f.write_str(&style::dim(wrap(it))))
    }
}
