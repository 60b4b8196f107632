//! Builds the tables that compare several scenario files: the keys that differ, and the paired differences.

use sim_core::metrics::Metric;
use sim_core::util::statistics::Interval;

use super::cells::find_queue_metric;
use super::label_columns::label_points;
use super::legend::{INTERVAL_LEGEND, Legend, UNSETTLED_LEGEND};
use crate::analysis::report::Report;
use crate::analysis::versions::{MetricChange, PointChange, StatedValue};
use crate::describe::Captioned;
use crate::format::metrics;
use crate::format::number::EstimateParts;
use crate::format::table::{Column, Table};
use crate::styled::style;
use crate::styled::text::text;

/// A longer value, such as a list of samples, is cut to this many characters.
const MAX_VALUE_CHARS: usize = 32;
const SO_FAR_LEGEND: &str = "so far: the difference can change in a longer run";
const UNKNOWN_LEGEND: &str =
    "unknown: a value is missing or a timeout, or the runs need the same `--duration`";

/// Builds the table of the keys that differ between the compared files. Returns `None` unless there are several files.
pub fn differing_keys(report: &Report) -> Option<Captioned> {
    let keys = &report.versions.as_ref()?.keys;
    let mut columns = vec![Column::text(
        "DIFFERS",
        keys.iter()
            .map(|(key, _)| style::name(shorten(key, usize::MAX))),
    )];
    for (index, version) in report.inputs.versions.iter().enumerate() {
        let values = keys.iter().map(|(_, values)| match &values[index] {
            StatedValue::Set(value) => style::name(shorten(value, MAX_VALUE_CHARS)),
            StatedValue::WithoutEffect => style::dim("no effect"),
            StatedValue::Omitted => style::dim("not set"),
        });
        columns.push(Column::text(style::name(&version.label), values));
    }

    let remark = if report.inputs.changes.iter().next().is_some() {
        "Once the options have replaced their keys, the files differ in no key that has an effect."
    } else {
        "The files differ in no key that has an effect."
    };
    Some(Captioned {
        preface: Vec::new(),
        title: None,
        table: Table::from_columns(columns),
        footnotes: Vec::from_iter(keys.is_empty().then(|| remark.into())),
    })
}

/// Builds the table of the differences from the first file, whose legend fits into `width` characters. Returns `None`
/// unless there are several files.
pub fn paired_differences(report: &Report, width: usize) -> Option<Captioned> {
    let comparison = report.versions.as_ref()?;
    let mut changes: Vec<&PointChange> = Vec::new();
    for point in report.grid.points() {
        let found = comparison
            .changes
            .binary_search_by_key(&point, |change| change.point);
        changes.extend(found.map(|index| &comparison.changes[index]));
    }
    let points: Vec<usize> = changes.iter().map(|change| change.point).collect();
    let grid = &report.grid;
    let mut columns = label_points(
        report,
        grid.rows.iter().chain(&grid.columns),
        &points,
        false,
    );

    let mut legend = Legend::default();
    let queue_metric = find_queue_metric(&comparison.metrics);
    for (index, metric) in comparison.metrics.iter().enumerate() {
        let mut cells = Vec::new();
        for change in &changes {
            let mut cell = format_change(metric, change.values[index], &mut legend);
            let mut rows = [change.point, change.baseline]
                .into_iter()
                .map(|point| &report.rows[point]);
            if cell.half_width.is_some()
                && rows.any(|row| row.is_unsettled_in(metric, index == queue_metric))
            {
                legend.add(UNSETTLED_LEGEND);
                cell.half_width = cell.half_width.map(|text| text + " ~");
            }
            cells.push(cell);
        }
        columns.push(Column::estimates(metrics::header(metric), cells));
    }

    let first = &report.inputs.versions[0].label;
    Some(Captioned {
        preface: Vec::new(),
        title: Some(text!(
            "difference from {first}, paired by run",
            first = style::name(first)
        )),
        table: Table::from_columns(columns),
        footnotes: legend.to_lines(width),
    })
}

/// Formats a difference with its sign, such as `+12.5 ± 3.1`, and adds the meaning of its notation to `legend`.
fn format_change(metric: &Metric, change: MetricChange, legend: &mut Legend) -> EstimateParts {
    let interval = match change {
        MetricChange::Final(interval) | MetricChange::SoFar(interval) => interval,
        MetricChange::Absent => return "-".to_owned().into(),
        MetricChange::Unknown => {
            legend.add(UNKNOWN_LEGEND);
            return "unknown".to_owned().into();
        }
    };

    let magnitude = Interval {
        mean: interval.mean.abs(),
        shared_error: None,
        ..interval
    };
    let mut parts = metrics::format_estimate(metric, magnitude);
    if interval.mean != 0.0 {
        parts
            .mean
            .insert(0, if interval.mean > 0.0 { '+' } else { '-' });
    }

    if parts.half_width.is_some() {
        legend.add(INTERVAL_LEGEND);
    }
    if matches!(change, MetricChange::SoFar(_)) {
        legend.add(SO_FAR_LEGEND);
        parts.remark = Some("so far".to_owned());
    }
    parts
}

/// Returns a text of the user on one line, with at most `max_chars` of its characters.
fn shorten(text: &str, max_chars: usize) -> String {
    let start: String = text.chars().take(max_chars).collect();
    let ellipsis = if start.len() < text.len() { "..." } else { "" };
    start.replace(char::is_control, " ") + ellipsis
}
