//! Formats the column of a metric for the HTML report, where a header explains the metric and a cell
//! has a bar.

use sim_core::metrics::{Metric, MetricId};

use crate::analysis::report::Cell;
use crate::format::metrics::{self, WITH_WARMUP};
use crate::format::table::{Bar, Estimate};
use crate::styled::style;
use crate::styled::text::Text;

/// Returns the header of a column in the HTML report, whose cells show the unit of a time.
pub(super) fn name_column(metric: &Metric) -> Text {
    let name = if metric.is_time() {
        metrics::label(metric)
    } else {
        metrics::label_with_unit(metric)
    };
    match explain_metric(metric) {
        Some(explanation) => Text::from(name) + "\n" + style::remark(explanation),
        None => name.into(),
    }
}

/// Returns a few words about `metric`, if a reader who does not know lbsim could misunderstand its name.
pub(super) fn explain_metric(metric: &Metric) -> Option<&'static str> {
    let explanation = match metric.id {
        MetricId::DowntimeS => "time with many failed or slow requests",
        MetricId::ViewAgeMsP50 | MetricId::ViewAgeMsP99 => "age of the load balancers' server data",
        MetricId::ControlBytesPerS => "heartbeats, gossip and checks",
        MetricId::AfterwardLatencyMsP99 | MetricId::AfterwardErrorRate => {
            "last third of the time after the fault"
        }
        _ if metrics::includes_warmup(metric) => WITH_WARMUP,
        _ => return None,
    };
    Some(explanation)
}

/// Formats the `cell` of `metric` at `point`, and adds its unit and its bar for the HTML report.
pub(super) fn with_bar(
    point: usize,
    metric: &Metric,
    cell: Option<Cell>,
    limit: Option<f64>,
) -> Estimate {
    let mut estimate = Estimate::from(metrics::format_cell(metric, cell));
    if let Some(cell) = cell {
        estimate.unit = metrics::unit_of_cell(metric, cell).unwrap_or_default();
        estimate.bar = Some(Bar {
            scale: metric.name,
            point: Some(point),
            value: cell.estimate.mean,
            worst: None,
            is_censored: !cell.is_final(),
            limit,
        });
    }
    estimate
}
