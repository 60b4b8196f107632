//! Builds the tables that supplement the main results: all metrics, the request classes, and the
//! descriptions of the policies.

use sim_core::util::format::unique;

use super::label_columns::label_points;
use crate::analysis::report::{Report, ZONE_METRICS};
use crate::format::metrics;
use crate::format::table::{Column, Table};

/// The table of all metrics shows per-zone rows for at most this many zones.
const MAX_ZONES: usize = 6;

/// Builds a table with one row per metric that has a value, and one column per policy. Returns `None` if
/// the points differ in more than the policy.
pub fn all_metrics(report: &Report) -> Option<Table> {
    if !report.is_one_scenario() {
        return None;
    }

    let mut measured = report.metrics.used.clone();
    measured.retain(|metric| report.rows.iter().any(|row| row.cell(metric).is_some()));

    let mut names: Vec<String> = measured
        .iter()
        .map(|metric| metric.name.to_owned())
        .collect();
    let first_row = &report.rows[0];
    let zone_count = first_row.zones.len().min(MAX_ZONES);
    for zone in first_row.scenario.zone_names().iter().take(zone_count) {
        for id in ZONE_METRICS {
            names.push(format!("{} in {zone}", id.name()));
        }
    }

    let mut columns = vec![Column::text("METRIC", names)];
    for row in &report.rows {
        let mut cells: Vec<_> = measured
            .iter()
            .map(|metric| metrics::format_with_spread(row, metric))
            .collect();
        for zone_cells in row.zones.iter().take(MAX_ZONES) {
            for (cell, id) in zone_cells.iter().zip(ZONE_METRICS) {
                cells.push(metrics::format_cell(id.metric(), *cell));
            }
        }
        columns.push(Column::estimates(&row.policy, cells));
    }
    Some(Table::from_columns(columns))
}

/// Builds a table with the p99 and the errors of each request class. Returns `None` if there are no classes.
pub fn request_classes(report: &Report) -> Option<Table> {
    let classes = &report.metrics.by_class;
    let points = report.order();
    if classes.is_empty() {
        return None;
    }

    let mut columns = label_points(report, report.grid.dimensions(), &points, false);
    let label_count = columns.len();
    let mut groups = Vec::new();
    for class in classes {
        groups.push((columns.len(), class[0].scope.unwrap_or_default()));
        for metric in class {
            let header = metrics::header(metric.id.metric());
            let cells = points
                .iter()
                .map(|point| metrics::format_cell(metric, report.rows[*point].cell(metric)));
            columns.push(Column::estimates(&header, cells));
        }
    }

    let mut table = Table::fitting(columns, usize::MAX).labels(label_count);
    for (first_column, class_name) in groups {
        table = table.group(first_column, class_name);
    }
    Some(table)
}

/// Builds a table that describes each policy in one line.
pub fn policies(report: &Report) -> Table {
    let rows = report
        .rows
        .iter()
        .map(|row| [&*row.policy, row.scenario.policy.description()]);
    Table::new(["POLICY", "DESCRIPTION"]).rows(unique(rows))
}
