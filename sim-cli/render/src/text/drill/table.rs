//! The table with one row per test and one column per configuration, and its legend.

use std::iter::once;

use comfy_table::{LineStyle, Table, TableStyle};
use lbsim_analysis::drill::{DrillReport, Measurement, Slo, SloSource};
use sim_core::config::FRONT;

use super::format::{
    is_first_token_latency, letter, p99, percent, slo_bounds, status_symbol, whole_seconds,
};
use crate::format::number::pluralize;

/// The formatted metrics of one result.
pub struct Cell {
    /// The symbol for the SLO status.
    pub symbol: &'static str,
    /// The error rate.
    pub error_rate: String,
    /// The p99 latency.
    pub p99: String,
    /// The time in violation of the SLO. Empty if there was no violation.
    pub violation: String,
}

impl Cell {
    /// Formats the metrics of `measurement`.
    pub fn new(measurement: &Measurement) -> Self {
        Self {
            symbol: status_symbol(measurement.status),
            error_rate: percent(measurement.error_rate),
            p99: p99(measurement),
            violation: match measurement.violation_ns {
                0 => String::new(),
                violation_ns => whole_seconds(violation_ns),
            },
        }
    }
}

/// Returns the heading of the column for each configuration: the current one, then each
/// recommendation.
pub fn column_headings(report: &DrillReport) -> impl Iterator<Item = String> {
    let changes = (0..report.recommendations.len()).map(|index| format!("with {}", letter(index)));
    once("today".to_owned()).chain(changes)
}

/// Returns the results of all tests, worst first.
pub(super) fn results_table(report: &DrillReport) -> Table {
    let mut table = empty_table(column_headings(report));
    for (_, result) in report.worst_first() {
        let cells = result.measurements().map(aligned_cell);
        table.add_row(once(result.test.id.clone()).chain(cells));
    }
    table
}

/// Creates a table with a column for the test's name and one column for each heading.
pub(super) fn empty_table(headings: impl Iterator<Item = String>) -> Table {
    let mut table = Table::new();
    table.load_style(TableStyle::new().header_separator(LineStyle::none().fill('─').junction('─')));
    let headings =
        headings.map(|heading| format!("{heading}\n{:>8} {:>7} {:>5}", "fail", "p99", "for"));
    table.set_header(once(String::new()).chain(headings));
    table
}

/// Formats a result so that its metrics line up with the headings of [`empty_table`].
pub(super) fn aligned_cell(measurement: &Measurement) -> String {
    let Cell {
        symbol,
        error_rate,
        p99,
        violation,
    } = Cell::new(measurement);
    format!("{symbol} {error_rate:>6} {p99:>7} {violation:>5}")
}

/// Explains the columns and the SLO. `baseline` supplies the description of the fleet.
pub fn legend(slo: &Slo, baseline: &Measurement) -> String {
    let slo_source = match slo.source {
        SloSource::Configured => "",
        SloSource::FirstTokenGoal => " (the goal of the file; `[slo]` sets another)",
        SloSource::Baseline => " (twice that of the calm fleet; `[slo]` sets another)",
    };
    let latency = if is_first_token_latency(baseline) {
        "to the first token"
    } else {
        "of those answered"
    };
    let scenario = &baseline.point.scenario;
    let front_tier = if scenario.dependencies.is_empty() {
        String::new()
    } else {
        let servers = pluralize(scenario.configured_count().into(), "server");
        let policy = baseline.point.config().name();
        format!(
            "accidents that name no fleet happen in `{FRONT}`, which is {policy} with {servers}\n"
        )
    };
    format!(
        "{front_tier}fail, p99 ({latency}): from the beginning of the accident, or after all \
         servers have failed, to 5 s after its end; for: until all is well again\n\
         objective: {}{slo_source}; ✗ breaks it, ~ only for some seconds; what all servers answer \
         with errors does not count",
        slo_bounds(slo)
    )
}
