//! Builds the *list*, which is the table of results with one row per point and one column per metric.

use std::collections::BTreeSet;
use std::iter::once;

use sim_core::metrics::Metric;

use super::cells::{CellFormatter, CellStyle, find_queue_metric};
use super::footnotes;
use super::label_columns::label_points;
use super::legend::explain_bound;
use super::row_summary::has_summary;
use super::status::{format_status, status_column};
use crate::analysis::comparison::find_blank_points;
use crate::analysis::report::Report;
use crate::describe::page_column::name_column;
use crate::describe::verdict::format_verdict;
use crate::describe::{Captioned, Medium, labels};
use crate::format::metrics::{self, WITH_WARMUP};
use crate::format::number;
use crate::format::table::{Column, Table};
use crate::styled::style;
use crate::styled::text::{Text, text};

/// Builds the list. If it would be wider than `width` characters, it drops its less important columns.
pub(super) fn build(report: &Report, medium: Medium, width: usize) -> Captioned {
    let selection = &report.metrics;
    let blank_controls = find_blank_controls(report);
    let mut points = report.order();
    points.retain(|point| !blank_controls.contains(point));

    // Only a table that leads with a latency gets a row for the lower bound.
    let has_bound = selection.shown[0].id.is_latency()
        && selection
            .shown
            .iter()
            .chain(&selection.minor)
            .any(|metric| common_bound_ms(report, metric).is_some());

    let mut formatter = CellFormatter::new(report, medium);
    let mut columns = label_points(report, report.grid.dimensions(), &points, has_bound);
    let label_count = columns.len();
    columns.extend(metric_columns(
        report,
        medium,
        &mut formatter,
        &points,
        has_bound,
    ));

    let rows = || points.iter().map(|point| &report.rows[*point]);
    if report.is_judged() {
        columns.push(Column::text("SLO", rows().map(format_verdict)));
    }
    columns.extend(status_column(rows().map(format_status)));

    // A header in the terminal has no room for the remark.
    let mut footnotes = Vec::new();
    for metric in selection.charted() {
        if medium == Medium::Terminal && metrics::includes_warmup(metric) {
            footnotes.push(format!("{}: {WITH_WARMUP}", metrics::label(metric)).into());
        }
    }
    if !blank_controls.is_empty() {
        footnotes.push("Cases without a fault are left out if they have only zeros.".into());
    }
    footnotes.extend(footnotes::write(report, formatter.legend(), medium, width));

    let table = Table::fitting(columns, width).labels(label_count);
    Captioned {
        preface: Vec::from_iter(explain_bound(medium, has_bound)),
        title: None,
        table,
        footnotes,
    }
}

/// Returns the points without a fault whose rows would hold nothing in any column.
fn find_blank_controls(report: &Report) -> BTreeSet<usize> {
    let mut controls = report.find_controls();
    for metric in report.metrics.detailed() {
        let rows = controls.iter().map(|point| vec![*point]).collect();
        controls = &controls & &find_blank_points(report, metric, rows, has_summary);
    }
    controls
}

/// Builds the columns of a list that show metrics: the main metrics, then those that are dropped
/// if there is no room, and last the errors. `has_bound` adds a row for the lower bound.
fn metric_columns(
    report: &Report,
    medium: Medium,
    formatter: &mut CellFormatter<'_>,
    points: &[usize],
    has_bound: bool,
) -> Vec<Column> {
    let selection = &report.metrics;
    let header = |metric| match medium {
        Medium::Terminal => metrics::header(metric).into(),
        Medium::Page => name_column(metric),
    };
    let cells: Vec<_> = points.iter().copied().map(Some).collect();
    let mut metric_column = |style: CellStyle<'static>| {
        let bound_ms = common_bound_ms(report, style.metric).filter(|_| has_bound);
        formatter.column(header(style.metric), style, &cells, bound_ms)
    };

    let mut columns = Vec::new();
    let short_run_index = find_queue_metric(&selection.shown);
    for (index, metric) in selection.shown.iter().enumerate() {
        let has_spread = !selection.is_supporting(metric);
        columns.push(metric_column(CellStyle {
            shows_queues: index == short_run_index,
            ..CellStyle::new(metric, has_spread)
        }));
        if index == 0 && report.is_ranking() && !selection.is_incident {
            columns.extend(difference_column(report, points, metric, medium));
        }
    }

    let mut all = selection.shown.iter().chain(&selection.minor);
    let first_with_bound = all
        .find(|metric| common_bound_ms(report, metric).is_some())
        .map(|it| it.name);
    for metric in selection.secondary.iter().chain(&selection.minor) {
        let is_error_column = selection
            .errors
            .is_some_and(|errors| errors.name == metric.name);
        if !is_error_column {
            let column = metric_column(CellStyle::new(metric, false));
            // The row of the lower bound must keep a value.
            let is_needed = has_bound && first_with_bound == Some(metric.name);
            columns.push(if is_needed { column } else { column.optional() });
        }
    }
    if let Some(errors) = selection.errors {
        columns.push(metric_column(CellStyle::new(errors, true)));
    }
    columns
}

/// Builds the column `VS ROW 1`, which shows by what percentage each value differs from the first
/// row. Returns `None` if the first row's value is unknown, is 0 or is only a bound, if neither direction
/// is better, or if the differences may all be noise.
fn difference_column(
    report: &Report,
    points: &[usize],
    metric: &Metric,
    medium: Medium,
) -> Option<Column> {
    let best = report.rows[points[0]].cell(metric)?;
    let mut others = points[1..]
        .iter()
        .filter_map(|point| report.rows[*point].cell(metric));
    let has_clear_difference = others.any(|other| other.lies_outside(&best));
    if !has_clear_difference || metric.better.is_none() || best.estimate.mean <= 0.0 {
        return None;
    }

    let difference = |point: &usize| match report.rows[*point].cell(metric) {
        Some(cell) if cell.is_final() => {
            number::signed_percent(100.0 * (cell.estimate.mean / best.estimate.mean - 1.0))
        }
        _ => String::new(),
    };
    let cells = once(String::new()).chain(points[1..].iter().map(difference));
    let header = match medium {
        Medium::Terminal => "VS ROW 1".into(),
        Medium::Page => {
            let first = labels::point(report, &[report.grid.innermost()], points[0]);
            let metric = style::remark(format!("in {}", metrics::label(metric)));
            let first = style::remark(Text::from("from ") + first);
            text!("difference\n{metric}\n{first}", metric, first)
        }
    };
    Some(Column::numbers(header, cells).optional())
}

/// Returns the lower bound on `metric`, if there is one and the points differ only in the policy.
fn common_bound_ms(report: &Report, metric: &Metric) -> Option<f64> {
    let bounds_ms = report.lower_bounds_ms(metric)?;
    report.is_one_scenario().then_some(bounds_ms[0])
}
