//! Formats the values of a metric as the cells of a column, and collects the legend of their marks.

use lbsim_runner::results::slo::SloVerdict;
use sim_core::metrics::{Metric, MetricId};
use sim_core::util::statistics::Interval;

use super::legend::{
    GROWING_LEGEND, INTERVAL_ENDS_LEGEND, INTERVAL_LEGEND, Legend, NONE_SO_FAR_LEGEND,
    OMITTED_OVERLOAD_LEGEND, UNSETTLED_LEGEND,
};
use crate::analysis::comparison::Dimension;
use crate::analysis::report::{Cell, Report, Row};
use crate::describe::Medium;
use crate::describe::page_column::with_bar;
use crate::describe::slo::NOT_RECOVERED;
use crate::format::metrics::{self, TrafficUnit};
use crate::format::number;
use crate::format::table::{Column, Estimate};
use crate::styled::text::Text;

/// What the cells of a column show besides the value of `metric`.
#[derive(Clone, Copy)]
pub(super) struct CellStyle<'a> {
    pub metric: &'a Metric,
    /// Whether each cell shows the confidence interval of its value. A range is always shown.
    pub has_spread: bool,
    /// Whether a cell gets the mark `~` if its runs are too short to trust.
    pub shows_queues: bool,
    /// The points that get no mark for their run length. See
    /// [`DroppedDimensions::settled_points`](crate::describe::dropped_dimensions::DroppedDimensions::settled_points).
    pub settled_points: &'a [usize],
    /// The dimensions for all of whose values a cell stands.
    pub merged: &'a [&'a Dimension],
    /// Whether a cell gets the mark `?` if the verdict on the whole SLO is unclear.
    pub marks_unclear: bool,
    /// The unit of network traffic that the title names. If `None`, each cell of traffic names its own.
    pub traffic_unit: Option<TrafficUnit>,
}

impl<'a> CellStyle<'a> {
    pub(super) const fn new(metric: &'a Metric, has_spread: bool) -> Self {
        Self {
            metric,
            has_spread,
            shows_queues: false,
            settled_points: &[],
            merged: &[],
            marks_unclear: false,
            traffic_unit: None,
        }
    }
}

/// Builds the columns of values for tables that share one legend.
pub(super) struct CellFormatter<'a> {
    report: &'a Report,
    medium: Medium,
    legend: Legend,
}

impl<'a> CellFormatter<'a> {
    pub(super) fn new(report: &'a Report, medium: Medium) -> Self {
        Self {
            report,
            medium,
            legend: Legend::default(),
        }
    }

    /// Returns the legend of the marks in the columns that were built so far.
    pub(super) const fn legend(&self) -> &Legend {
        &self.legend
    }

    /// Builds a column with the value of one metric at each of `points`. If `bound_ms`, the latency
    /// of an ideal load balancer, is given, an extra cell at the bottom shows it.
    pub(super) fn column(
        &mut self,
        header: Text,
        style: CellStyle<'_>,
        points: &[Option<usize>],
        bound_ms: Option<f64>,
    ) -> Column {
        let cell = |point: &Option<usize>| match point {
            Some(point) if self.medium == Medium::Page => self.page_cell(*point, style),
            Some(point) => self.cell(*point, style),
            None => Estimate::default(),
        };
        let mut cells: Vec<Estimate> = points.iter().map(cell).collect();
        if let Some(mean) = bound_ms {
            let bound = Interval {
                mean,
                half_width: None,
                shared_error: None,
                is_lower_bound: false,
            };
            cells.push(Estimate {
                unit: "ms",
                ..number::estimate(bound).into()
            });
        }
        Column::estimates(header, cells)
    }

    /// Formats the value of one metric at one point, with marks such as `~` if it has not settled.
    /// Adds the meaning of each mark to the legend.
    fn cell(&mut self, point: usize, style: CellStyle<'_>) -> Estimate {
        let row = &self.report.rows[point];
        let cell = row.cell(style.metric);
        let is_downtime = style.metric.id == MetricId::DowntimeS;
        let estimate = if row.have_all_failed(style.metric) {
            "all fail".to_owned().into()
        } else if let (Some(unit), Some(cell)) = (style.traffic_unit, cell) {
            let shown = if style.has_spread {
                cell
            } else {
                cell.without_half_width()
            };
            unit.format(shown.estimate)
        } else if style.has_spread || is_downtime {
            metrics::format_with_spread(row, style.metric)
        } else {
            metrics::format_cell(style.metric, cell.map(Cell::without_half_width))
        };

        let marks = self.mark_cell(point, style);

        if let Some(cell) = cell {
            self.explain_notation(cell, row);
        }
        if estimate.half_width.is_some() {
            self.legend.add(INTERVAL_LEGEND);
        }
        if estimate.remark.is_some()
            && cell.is_some_and(|cell| {
                cell.estimate.shared_error.is_some() && cell.no_response.is_none()
            })
        {
            self.legend.add(INTERVAL_ENDS_LEGEND);
        }
        if is_downtime
            && let Some(downtime) = &row.downtime
            && metrics::shows_downtime_range(downtime, row.missed_downtime_limit_s())
        {
            self.legend.add("downtime: median (range)");
        }

        Estimate {
            marks,
            ..estimate.into()
        }
    }

    /// Returns the mark of the cell of `point`, such as `~`, and records it for the legend. A cell gets at most one
    /// mark, because the advice on an unclear verdict covers the length of its runs.
    fn mark_cell(&mut self, point: usize, style: CellStyle<'_>) -> String {
        let row = &self.report.rows[point];
        let is_settled = style.settled_points.contains(&point);
        let cell = row.cell(style.metric);
        let is_unsettled = row.is_unsettled_in(style.metric, style.shows_queues) && !is_settled
            || cell.is_some_and(|cell| cell.is_unsettled());

        let (mark, meaning) =
            if style.marks_unclear && row.slo.verdict() == Some(SloVerdict::Unclear) {
                ("?", "? unclear verdict")
            } else if is_unsettled {
                ("~", UNSETTLED_LEGEND)
            } else {
                return String::new();
            };
        self.legend.add(meaning);
        mark.to_owned()
    }

    /// Adds to the legend how to read `cell`, if its value is not a plain number.
    fn explain_notation(&mut self, cell: Cell, row: &Row) {
        if row.omits_overload && !cell.is_final() {
            self.legend.add(OMITTED_OVERLOAD_LEGEND);
            return;
        }
        if cell.estimate.is_lower_bound && cell.no_response.is_none() {
            let is_zero = cell.estimate.mean == 0.0;
            self.legend.add(if is_zero {
                NONE_SO_FAR_LEGEND
            } else {
                GROWING_LEGEND
            });
        }
        if cell.is_upper_bound {
            self.legend.add("< still falling when the run ends");
        }
        if cell.range.is_some() {
            self.legend.add("count: mean (range)");
        }
    }

    /// Like [`Self::cell`], but adds what only the HTML report shows: the bar, the SLO limit and the
    /// verdict.
    fn page_cell(&mut self, point: usize, style: CellStyle<'_>) -> Estimate {
        let report = self.report;
        let row = &report.rows[point];
        let metric = style.metric;
        let limit = report
            .find_shown_check(row, metric)
            .and_then(|check| check.limit.value());

        let mut text = self.cell(point, style);
        if metric.id == MetricId::DowntimeS && row.is_unrecovered() {
            text.parts
                .remark
                .get_or_insert_with(|| NOT_RECOVERED.to_owned());
        }
        let mut estimate = with_bar(point, metric, row.cell(metric), limit);
        if let Some(bar) = &mut estimate.bar {
            if metric.id == MetricId::DowntimeS {
                bar.worst = row
                    .find_deciding_downtime()
                    .map(|worst| worst.estimate.mean);
            }
            // A cell that stands for several points must not show what holds only for the first.
            if style.merged.iter().any(|dimension| dimension.is_policy()) {
                bar.point = None;
            }
        }
        let capacity = report.capacity.as_ref().filter(|_| style.merged.is_empty());
        let is_capacity_limit = capacity.is_some_and(|capacity| capacity.is_limit(point));
        if is_capacity_limit {
            self.legend.add("outline: the point that the search found");
        }
        Estimate {
            parts: text.parts,
            marks: text.marks,
            verdict: report.find_decided_verdict(point, metric),
            is_capacity_limit,
            ..estimate
        }
    }
}

/// Returns the index in `metrics` of the metric that gets the mark `~`, because runs that are too short
/// distort it: the p99 after an incident, or else the first latency, or else the first metric.
pub fn find_queue_metric(metrics: &[&Metric]) -> usize {
    let rank = |index: &usize| match metrics[*index].id {
        MetricId::AfterwardLatencyMsP99 => 0,
        id if id.error_rate_of_latency().is_some() => 1,
        _ => 2,
    };
    (0..metrics.len()).min_by_key(rank).unwrap_or(0)
}
