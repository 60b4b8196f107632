//! Builds the *matrices*, which are tables of results that each show a single metric, with one column
//! for each value of a swept parameter.

use sim_core::metrics::columns::Feature;
use sim_core::metrics::{Metric, MetricId};

use super::cells::{CellFormatter, CellStyle, find_queue_metric};
use super::footnotes;
use super::label_columns::label_matrix_rows;
use super::legend::explain_bound;
use super::row_summary::{has_search_summary, has_summary, list_summarized_texts, summarize_rows};
use crate::analysis::comparison::Dimension;
use crate::analysis::report::{Cell, Report};
use crate::describe::dropped_dimensions::DroppedDimensions;
use crate::describe::page_column::explain_metric;
use crate::describe::{Captioned, Medium, common, labels, overview};
use crate::format::metrics::{self, TrafficUnit};
use crate::format::number;
use crate::format::table::{Column, Table};
use crate::styled::style;
use crate::styled::text::{Text, text};

/// One table per metric.
pub(super) struct Matrices {
    pub tables: Vec<Captioned>,
    /// Whether all tables fit the width in one piece.
    pub has_room: bool,
}

/// Builds a table for each of the `tabulated` metrics, with one column per value of `axis`, for a `width`
/// in characters. A metric with a [constant value](Builder::find_constant) gets a line of text instead.
pub(super) fn build(
    report: &Report,
    axis: &Dimension,
    tabulated: &[&Metric],
    medium: Medium,
    width: usize,
) -> Matrices {
    let formatter = CellFormatter::new(report, medium);
    let builder = Builder {
        report,
        medium,
        width,
        formatter,
    };
    builder.build_all(axis, tabulated)
}

/// The parts of the table of one metric that do not depend on the available width.
struct Matrix<'a> {
    /// The dimension whose values label the columns.
    axis: &'a Dimension,
    dropped: DroppedDimensions<'a>,
    /// The rows of the grid that the table shows.
    rows: Vec<&'a [Option<usize>]>,
    /// The columns on the right, which summarize each row.
    summary: Vec<Column>,
}

/// Where a matrix names the parameter whose values label its columns.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AxisName {
    /// In the header of the first column: `servers=10`.
    Inline,
    /// On a line of its own, where the name cannot widen a column.
    Above,
}

struct Builder<'a> {
    report: &'a Report,
    medium: Medium,
    /// The width in characters that a table should not exceed.
    width: usize,
    formatter: CellFormatter<'a>,
}

impl<'a> Builder<'a> {
    fn build_all(mut self, axis: &'a Dimension, tabulated: &[&Metric]) -> Matrices {
        let report = self.report;
        let has_errors = tabulated
            .iter()
            .any(|metric| matches!(metric.id, MetricId::Errors | MetricId::ErrorRate));

        let (mut constant_metrics, mut table_metrics): (Vec<&Metric>, Vec<_>) = tabulated
            .iter()
            .partition(|metric| self.find_constant(metric).is_some());
        // Keep one table even if all metrics are constant, because the SLO verdicts need a table to appear
        // in.
        if table_metrics.is_empty() {
            table_metrics.push(constant_metrics.remove(0));
        }

        let mut tables = Vec::new();
        let mut has_room = true;
        let marks_unclear = report.capacity.is_some() && self.medium == Medium::Terminal;
        let short_run_index = find_queue_metric(&table_metrics);
        for (index, metric) in table_metrics.into_iter().enumerate() {
            let is_first = index == 0;
            let style = CellStyle {
                shows_queues: index == short_run_index
                    || metric.id.error_rate_of_latency().is_some(),
                marks_unclear: is_first && marks_unclear,
                traffic_unit: TrafficUnit::choose(&report.rows, metric),
                ..CellStyle::new(metric, !report.metrics.is_supporting(metric))
            };

            let dropped = self.find_dropped_dimensions(metric, is_first);
            let rows = dropped.list_rows(&report.grid);
            let summary = if is_first {
                summarize_rows(report, self.medium, axis, &rows, !has_errors)
            } else {
                Vec::new()
            };
            let matrix = Matrix {
                axis,
                dropped,
                rows,
                summary,
            };

            let table = self.fit_matrix(&matrix, style);
            has_room &= table.width() <= self.width;
            let omitted: &[&Metric] = if is_first { &constant_metrics } else { &[] };
            tables.push(Captioned {
                preface: self.write_preface(metric, omitted),
                title: Some(self.write_title(&matrix, style)),
                table,
                footnotes: Vec::new(),
            });
        }

        if let Some(last) = tables.last_mut() {
            last.footnotes =
                footnotes::write(report, self.formatter.legend(), self.medium, self.width);
            for follower in &axis.followers {
                last.footnotes.push(self.describe_follower(follower));
            }
        }
        Matrices { tables, has_room }
    }

    /// Returns the value of `metric` if it needs no table: it is 0 at every point, or it is a baseline that a terminal
    /// would print in every cell.
    fn find_constant(&self, metric: &Metric) -> Option<String> {
        if self.report.is_zero_everywhere(metric) {
            return Some("0".to_owned());
        }
        if self.medium == Medium::Page || metric.feature != Some(Feature::Baseline) {
            return None;
        }

        let cells = self
            .report
            .rows
            .iter()
            .map(|row| row.cell(metric).map(Cell::without_half_width));
        let value = common(cells.map(|cell| metrics::format_cell(metric, cell)))?;
        Some(number::align([value]).concat())
    }

    /// Finds the dimensions whose rows would be copies in the matrix of `metric`. With `is_summarized`, the
    /// rows must also agree in what [`summarize_rows`] shows.
    fn find_dropped_dimensions(
        &self,
        metric: &Metric,
        is_summarized: bool,
    ) -> DroppedDimensions<'a> {
        let report = self.report;
        if !is_summarized {
            DroppedDimensions::find(report, metric)
        } else if report.capacity.is_some() {
            // A search has a result for each row of the grid, which is either in a column or below the tables.
            let has_column = !overview::result_holds_all_limits(report);
            DroppedDimensions::new(report, metric, Vec::new(), |row| {
                has_column || has_search_summary(row)
            })
        } else {
            DroppedDimensions::find_beside(report, metric, list_summarized_texts, has_summary)
        }
    }

    /// Builds the table of `matrix`. If the table is too wide, the name of the axis moves above the
    /// headers. A table that is still too wide is printed in pieces, and keeps its confidence intervals.
    fn fit_matrix(&mut self, matrix: &Matrix<'_>, style: CellStyle<'_>) -> Table {
        if self.medium == Medium::Terminal {
            let table = self.build_matrix(matrix, style, AxisName::Inline);
            if table.width() <= self.width {
                return table;
            }
        }
        self.build_matrix(matrix, style, AxisName::Above)
    }

    /// Returns the title of `matrix`: its metric, the unit of its cells, and any remarks.
    fn write_title(&self, matrix: &Matrix<'_>, style: CellStyle<'_>) -> Text {
        let name = match style.traffic_unit {
            Some(unit) => format!("{} in {}", metrics::label(style.metric), unit.name),
            None => metrics::label_with_unit(style.metric),
        };

        let mut remarks = Vec::new();
        if self.medium == Medium::Page || metrics::includes_warmup(style.metric) {
            remarks.extend(explain_metric(style.metric).map(str::to_owned));
        }
        remarks.extend(matrix.dropped.describe(self.report));

        match self.medium {
            _ if remarks.is_empty() => name.into(),
            Medium::Terminal => format!("{name} ({})", remarks.join("; ")).into(),
            Medium::Page => Text::from(name) + "\n" + style::remark(remarks.join("; ")),
        }
    }

    /// Returns the preface of the table of `metric`, which names the `constant_metrics`. Those metrics get
    /// no tables of their own.
    fn write_preface(&self, metric: &Metric, constant_metrics: &[&Metric]) -> Vec<String> {
        let mut preface = Vec::new();
        for constant_metric in constant_metrics {
            let label = metrics::label_with_unit(constant_metric);
            let value = self.find_constant(constant_metric).unwrap_or_default();
            preface.push(format!("{label}: {value} at every point"));
        }

        let has_bound = self.report.lower_bounds_ms(metric).is_some();
        preface.extend(explain_bound(self.medium, has_bound));
        preface
    }

    /// Returns the footnote for a key that varies together with the columns of a per-metric table.
    fn describe_follower(&self, follower: &Dimension) -> Text {
        let values: Vec<_> = self
            .report
            .grid
            .points_by_column()
            .map(|points| labels::name_value(self.report, follower, points[0]))
            .collect();
        text!(
            "`{key}` varies with the columns: {values}.",
            key = &follower.key,
            values = Text::join(values, ", ")
        )
    }

    /// Builds the table of one metric, with one column per value of the axis of `matrix`.
    fn build_matrix(
        &mut self,
        matrix: &Matrix<'_>,
        style: CellStyle<'_>,
        placement: AxisName,
    ) -> Table {
        let report = self.report;
        let axis = matrix.axis;
        let style = CellStyle {
            settled_points: matrix.dropped.settled_points(),
            merged: matrix.dropped.dimensions(),
            ..style
        };
        let bounds_ms = report.lower_bounds_ms(style.metric);
        let mut columns = label_matrix_rows(report, &matrix.dropped, bounds_ms.is_some());
        let label_count = columns.len();

        let axis_name = labels::axis(report, axis);
        let axis_prefix = format!("{axis_name}=");
        for (index, value) in axis.values.iter().enumerate() {
            let points: Vec<_> = matrix.rows.iter().map(|row| row[index]).collect();
            let is_blank = |point: &usize| matrix.dropped.omits_as_blank(*point);
            if points.iter().flatten().all(is_blank) {
                continue;
            }

            let mut header = style::name(labels::value(report, axis, value));
            // In plain text, a line of bare values looks like a row of results.
            if columns.len() == label_count && placement == AxisName::Inline {
                header = Text::from(&axis_prefix) + header;
            }
            let bound_ms = bounds_ms.as_ref().map(|bounds_ms| bounds_ms[index]);
            columns.push(self.formatter.column(header, style, &points, bound_ms));
        }
        let later_values = label_count + 1..columns.len();
        columns.extend_from_slice(&matrix.summary);

        let table = Table::fitting(columns, self.width)
            .labels(label_count)
            .prefix_after_split(later_values, axis_prefix);
        match placement {
            AxisName::Inline => table,
            AxisName::Above => table.group(label_count, axis_name),
        }
    }
}
