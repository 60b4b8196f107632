//! Builds the bar chart of one metric.

use sim_core::metrics::MetricId;

use super::values::MetricValues;
use crate::analysis::report::Row;
use crate::describe::labels;
use crate::figure::bars::{Bar, BarChart, BarGroup};
use crate::figure::lines::{Mark, Sample};
use crate::figure::overlay::Overlay;
use crate::figure::scale::{Extent, Scale};
use crate::format::table::MAX_GROWING_BAR;
use crate::format::{append_remarks, metrics, number};

/// Returns a chart with one bar per point. Bars that the report compares with each other, such
/// as the policies at one fleet size, form a group.
pub(super) fn build(values: &MetricValues<'_>) -> BarChart {
    let report = values.report;
    let remarks = values.list_remarks();
    let (overlay, within) = Overlay::for_bars(report, values.dropped.clone());

    let mut groups = Vec::new();
    for mut points in overlay.groups() {
        points.sort_by_key(|point| within.positions[*point]);
        let mut bars = Vec::new();
        for &point in &points {
            let row = &report.rows[point];
            let sample = values.sample(point, 0.0);
            bars.push(Bar {
                label: labels::value(report, within, within.value_of(point)),
                color: overlay.stroke(point).color,
                value: sample.y,
                margins: sample.margins,
                is_final: row.cell(values.metric).is_none_or(|cell| cell.is_final()),
                text: describe_bar(values, row, &sample),
            });
        }
        let title = overlay.name_plot(points[0]);
        groups.push(BarGroup { title, bars });
    }

    let title = format!(
        "{} by {}",
        metrics::label(values.metric),
        labels::axis(report, within)
    );
    BarChart {
        title: append_remarks(&title, &remarks),
        scale: bar_scale(values),
        groups,
        limit: values.limit,
    }
}

/// Returns the axis along which the bars grow.
fn bar_scale(values: &MetricValues<'_>) -> Scale {
    let Extent { low, mut top, .. } = values.extent(&[]);
    // A value that is still growing when the run ends can dwarf the other values, so the axis
    // may cut off its bar.
    let measured = values
        .samples()
        .filter(|sample| !sample.marks.contains(&Mark::Growing));
    let ends = measured
        .filter_map(|sample| Some(sample.y? + sample.margins[1]))
        .chain(values.limit);
    if let Some(end) = ends.reduce(f64::max).filter(|end| *end > 0.0) {
        top = top.min(MAX_GROWING_BAR * end);
    }
    Scale::linear(&values.axis_title, low.min(0.0), top)
}

/// Returns the text beside the bar of `row`: its value, and any caveats in parentheses.
fn describe_bar(values: &MetricValues<'_>, row: &Row, sample: &Sample) -> String {
    let mut text = match sample.y {
        Some(_) if values.metric.id == MetricId::DowntimeS => {
            number::align([metrics::format_with_spread(row, values.metric)]).concat()
        }
        Some(_) => metrics::format_with_spread(row, values.metric).mean,
        None => "no value".to_owned(),
    };

    if sample.marks.contains(&Mark::Errors)
        && let Some(errors) = values.describe_errors(row)
    {
        text = format!("{text} ({errors})");
    }
    if let Some(mark) = sample.marks.iter().find(|mark| **mark == Mark::Unsettled) {
        text = format!("{text} ({})", mark.meaning());
    }
    text
}
