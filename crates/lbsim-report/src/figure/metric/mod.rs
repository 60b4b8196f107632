//! Builds one chart per metric: curves if the sweep varies a number, and bars otherwise.

mod bars;
mod curves;
mod values;

use sim_core::metrics::Metric;

use self::curves::CurveAxis;
use self::values::MetricValues;
use super::chart::{Chart, Figure};
use crate::analysis::report::Report;

/// Returns whether the charts of the metrics in `report` are curves rather than bars.
pub(super) fn has_curves(report: &Report) -> bool {
    CurveAxis::find(report).is_some()
}

/// Returns one chart for each of `metrics`, starting with those that show an SLO limit.
pub(super) fn chart_metrics(report: &Report, metrics: &[&Metric]) -> Vec<Figure> {
    let mut all_values: Vec<_> = metrics
        .iter()
        .map(|metric| MetricValues::new(report, metric))
        .collect();
    all_values.sort_by_key(|values| values.limit.is_none());

    let axis = CurveAxis::find(report);
    let mut figures = Vec::new();
    for values in all_values {
        figures.push(Figure {
            chart: match axis {
                Some(axis) => Chart::Curves(curves::build(&values, axis)),
                None => Chart::Bars(bars::build(&values)),
            },
            notes: values.notes(axis.is_some()),
            is_trivial: report.is_zero_everywhere(values.metric),
        });
    }
    figures
}
