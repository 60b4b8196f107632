//! Builds the columns at the right of a table that has one column per swept value. They summarize all
//! points of a row, as in `overloaded at 90%`.

use lbsim_runner::results::slo::SloVerdict;
use sim_core::metrics::MetricId;

use super::status::{format_status, is_healthy, status_column};
use crate::analysis::comparison::Dimension;
use crate::analysis::report::{Report, Row};
use crate::describe::verdict::format_verdict;
use crate::describe::{Medium, labels, overview};
use crate::format::metrics;
use crate::format::table::Column;
use crate::styled::text::Text;

/// Builds the columns at the right of a per-metric table, which summarize each row.
///
/// The first gives the highest error rate, if `shows_errors`. The next gives the SLO verdicts,
/// or the capacity limits if the row `Result` cannot hold them. The last lists problems such as
/// overload.
pub(super) fn summarize_rows(
    report: &Report,
    medium: Medium,
    axis: &Dimension,
    rows: &[&[Option<usize>]],
    shows_errors: bool,
) -> Vec<Column> {
    let points_by_row: Vec<Vec<usize>> = rows
        .iter()
        .map(|row| row.iter().flatten().copied().collect())
        .collect();

    let mut columns = Vec::new();
    if shows_errors {
        columns.extend(max_error_rate_column(report, &points_by_row));
    }

    if let Some(capacity) = &report.capacity {
        if !overview::result_holds_all_limits(report) {
            let header = overview::name_capacity_column(capacity.axis);
            let limits = capacity.limits.iter().enumerate();
            let limits = limits
                .map(|(row, limit)| overview::describe_capacity_limit(report, axis, row, *limit));
            columns.push(Column::text(header, limits));
        }
    } else if report.is_judged() {
        let meets_slo = |row: &Row| row.slo.verdict() == Some(SloVerdict::Met);
        let verdicts = points_by_row
            .iter()
            .map(|points| summarize_points(report, axis, points, format_verdict, meets_slo));
        columns.push(Column::text("SLO", verdicts));
    }

    // A search is meant to overload the fleet somewhere, so its screen needs `STATUS` only for failed
    // runs. The page needs the column because growing queues have no value that could show a verdict.
    let has_failed_runs = report.rows.iter().any(|row| row.failed_runs > 0);
    if report.capacity.is_none() || has_failed_runs || medium == Medium::Page {
        let statuses = points_by_row
            .iter()
            .map(|points| summarize_points(report, axis, points, format_status, is_healthy));
        columns.extend(status_column(statuses));
    }
    columns
}

/// Returns the texts that `row` contributes to the summary. Two table rows can be merged only if their
/// points agree in these texts.
pub(super) fn list_summarized_texts(row: &Row) -> [Text; 3] {
    let error_rate = metrics::format_with_spread(row, MetricId::ErrorRate.metric());
    [
        error_rate.mean.into(),
        format_verdict(row),
        format_status(row),
    ]
}

/// Returns whether the summary has something to say about `row`: errors, a verdict or a problem.
pub(super) fn has_summary(row: &Row) -> bool {
    let has_errors = row.mean(MetricId::ErrorRate.metric()) > Some(0.0);
    has_errors || row.slo.verdict().is_some() || !is_healthy(row)
}

/// Returns whether the first table of a search marks `row`, even without a column for the results.
pub(super) fn has_search_summary(row: &Row) -> bool {
    row.slo.verdict() == Some(SloVerdict::Unclear) || !is_healthy(row)
}

/// Builds the column with the highest error rate of each table row, or `None` if no point has errors.
fn max_error_rate_column(report: &Report, points_by_row: &[Vec<usize>]) -> Option<Column> {
    let metric = MetricId::ErrorRate.metric();
    let error_rate = |point: usize| report.rows[point].mean(metric).unwrap_or(0.0);
    if !report.grid.points().any(|point| error_rate(point) > 0.0) {
        return None;
    }

    let mut cells = Vec::new();
    for points in points_by_row {
        let highest = points.iter().copied().map(error_rate).fold(0.0, f64::max);
        let has_lower_bound = points
            .iter()
            .filter_map(|point| report.rows[*point].cell(metric))
            .any(|cell| cell.estimate.is_lower_bound);
        let is_growing = highest < 1.0 && has_lower_bound;
        cells.push(metrics::format_error_rate(highest, is_growing));
    }
    Some(Column::numbers("MAX ERROR RATE", cells))
}

/// Summarizes the points of one table row. If `format` gives the same text for all of them,
/// that text is the summary. Otherwise, the summary names the columns of the points that
/// fail `is_usual`, as in `overloaded at 90%`.
fn summarize_points(
    report: &Report,
    axis: &Dimension,
    points: &[usize],
    format: fn(&Row) -> Text,
    is_usual: fn(&Row) -> bool,
) -> Text {
    let texts: Vec<Text> = points
        .iter()
        .map(|point| format(&report.rows[*point]))
        .collect();
    if texts.iter().all(|text| *text == texts[0]) {
        return texts[0].clone();
    }

    let mut columns_by_text: Vec<(Text, Vec<Text>)> = Vec::new();
    for (&point, text) in points.iter().zip(texts) {
        if is_usual(&report.rows[point]) {
            continue;
        }
        let column = labels::name_value(report, axis, point);
        match columns_by_text.iter_mut().find(|(other, _)| *other == text) {
            Some((_, columns)) => columns.push(column),
            None => columns_by_text.push((text, vec![column])),
        }
    }

    let mut phrases = Vec::new();
    for (text, columns) in columns_by_text {
        phrases.push(text + " at " + Text::join_truncated(&columns));
    }
    Text::join(phrases, "; ")
}
