//! Builds the tables that compare several scenario files: the keys that differ, and the paired differences.

use sim_core::metrics::Metric;
use sim_core::util::statistics::Interval;

use super::cells::find_queue_metric;
use super::label_columns::label_points;
use super::legend::{INTERVAL_LEGEND, Legend, UNSETTLED_LEGEND};
use crate::analysis::report::Report;
use crate::analysis::versions::{MetricChange, PointChange, StatedValue};
use crate::describe::{Captioned, Medium};
use crate::format::metrics;
use crate::format::number::EstimateParts;
use crate::format::table::{Column, Table};
use crate::styled::style;
use crate::styled::text::{Text, text};

/// If a value is longer than this many characters, as a formula can be, the values of a key stand below each other.
const MAX_CHARS_IN_COLUMN: usize = 32;
const SO_FAR_LEGEND: &str = "so far: the difference can change in a longer run";
const UNKNOWN_LEGEND: &str =
    "unknown: a value is missing or a timeout, or the runs need the same `--duration`";

/// Builds the table of the keys that differ between the compared files. Returns `None` unless there are several files.
pub fn differing_keys(report: &Report) -> Option<Captioned> {
    let keys = &report.versions.as_ref()?.keys;
    let labels = || {
        report
            .inputs
            .versions
            .iter()
            .map(|it| style::name(&it.label))
    };
    let values = || keys.iter().flat_map(|(_, values)| values);
    let is_long = |value: &StatedValue| matches!(value, StatedValue::Set(text) if text.chars().count() > MAX_CHARS_IN_COLUMN);

    let mut columns = Vec::new();
    if values().any(is_long) {
        let mut names = Vec::new();
        for (key, values) in keys {
            names.push(format_on_one_line(key));
            names.extend(values[1..].iter().map(|_| Text::default()));
        }
        columns.push(Column::text("DIFFERS", names));
        columns.push(Column::text("FILE", keys.iter().flat_map(|_| labels())));
        columns.push(Column::text("VALUE", values().map(format_stated)));
    } else {
        let names = keys.iter().map(|(key, _)| format_on_one_line(key));
        columns.push(Column::text("DIFFERS", names));
        for (index, label) in labels().enumerate() {
            let cells = keys.iter().map(|(_, values)| format_stated(&values[index]));
            columns.push(Column::text(label, cells));
        }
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
pub fn paired_differences(report: &Report, medium: Medium, width: usize) -> Option<Captioned> {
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

    let policy_of = |point: usize| &report.rows[point].policy;
    if changes
        .iter()
        .any(|it| policy_of(it.point) != policy_of(it.baseline))
    {
        let baselines = changes.iter().map(|it| style::name(policy_of(it.baseline)));
        columns.push(Column::text("COMPARED WITH", baselines));
    }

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
        let header = match medium {
            Medium::Terminal => metrics::header(metric).into(),
            Medium::Page => Text::from(metrics::label_with_unit(metric)),
        };
        columns.push(Column::estimates(header, cells));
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

fn format_stated(value: &StatedValue) -> Text {
    match value {
        StatedValue::Set(value) => format_on_one_line(value),
        StatedValue::WithoutEffect => style::dim("no effect"),
        StatedValue::Omitted => style::dim("not set"),
    }
}

fn format_on_one_line(text: &str) -> Text {
    style::name(text.replace(char::is_control, " "))
}
