//! Builds the tables that supplement the main results: all metrics, the request classes, and the
//! descriptions of the policies.

use std::collections::BTreeSet;

use sim_core::metrics::Metric;
use sim_core::util::format::unique;

use super::label_columns::label_points;
use super::legend::UNSETTLED_LEGEND;
use crate::analysis::report::{Report, ZONE_METRICS};
use crate::describe::Captioned;
use crate::format::metrics;
use crate::format::table::{Column, Estimate, Table};
use crate::styled::style;
use crate::styled::text::{Text, text};

/// The table of all metrics shows per-zone rows for at most this many zones.
const MAX_ZONES: usize = 6;

/// The legend text for the mark `~` in the table of request classes.
const FEW_REQUESTS_LEGEND: &str = "~ too few requests of this class";

/// Builds a table with one row per metric that has a value, and one column per policy. Returns `None` if
/// the points differ in more than the policy.
pub fn all_metrics(report: &Report) -> Option<Table> {
    if !report.is_one_scenario() {
        return None;
    }

    let mut measured = report.metrics.used.clone();
    measured.retain(|metric| report.rows.iter().any(|row| row.cell(metric).is_some()));

    let mut names: Vec<Text> = measured.iter().map(|metric| metric.name.into()).collect();
    let first_row = &report.rows[0];
    let zone_count = first_row.zones.len().min(MAX_ZONES);
    for zone in first_row.scenario.zone_names().iter().take(zone_count) {
        for id in ZONE_METRICS {
            names.push(text!(
                "{metric} in {zone}",
                metric = id.name(),
                zone = style::name(zone)
            ));
        }
    }

    let mut columns = vec![Column::text("METRIC", names)];
    for row in &report.rows {
        let mut cells = Vec::new();
        for metric in &measured {
            let is_marked = metric.id.is_latency() && row.is_unsettled_in(metric, true);
            cells.push(Estimate {
                marks: if is_marked { "~" } else { "" }.to_owned(),
                ..metrics::format_with_spread(row, metric).into()
            });
        }
        for zone_cells in row.zones.iter().take(MAX_ZONES) {
            for (cell, id) in zone_cells.iter().zip(ZONE_METRICS) {
                cells.push(metrics::format_cell(id.metric(), *cell).into());
            }
        }
        columns.push(Column::estimates(style::name(&row.policy), cells));
    }
    Some(Table::from_columns(columns))
}

/// Builds a table with a row for each request class of each point, with its p99 and its errors. Returns `None` if there are
/// no classes.
pub fn request_classes(report: &Report) -> Option<Captioned> {
    let classes = &report.metrics.by_class;
    let mut rows = Vec::new();
    for point in report.order() {
        let has_requests = |class: &&[&Metric; 2]| {
            class
                .iter()
                .any(|metric| report.rows[point].cell(metric).is_some())
        };
        rows.extend(
            classes
                .iter()
                .filter(has_requests)
                .map(|class| (point, class)),
        );
    }
    let (_, first) = rows.first()?;

    let points: Vec<usize> = rows.iter().map(|(point, _)| *point).collect();
    let mut columns = label_points(report, report.grid.dimensions(), &points, false);
    let names = rows
        .iter()
        .map(|(_, class)| style::name(class[0].scope.unwrap_or_default()));
    columns.push(Column::text("class", names));
    let label_count = columns.len();
    let mut legend = BTreeSet::new();
    for (index, metric) in first.iter().enumerate() {
        let cells = rows.iter().map(|(point, class)| {
            let row = &report.rows[*point];
            let cell = row.cell(class[index]);
            let meaning = if cell.is_some_and(|cell| cell.is_unsettled()) {
                Some(FEW_REQUESTS_LEGEND)
            } else {
                (metric.id.is_latency() && row.is_unsettled_in(metric, true))
                    .then_some(UNSETTLED_LEGEND)
            };
            legend.extend(meaning);
            Estimate {
                marks: if meaning.is_some() { "~" } else { "" }.to_owned(),
                ..metrics::format_cell(class[index], cell).into()
            }
        });
        columns.push(Column::estimates(
            metrics::header(metric.id.metric()),
            cells,
        ));
    }
    Some(Captioned {
        preface: Vec::new(),
        title: None,
        table: Table::fitting(columns, usize::MAX).labels(label_count),
        footnotes: legend.into_iter().map(Text::from).collect(),
    })
}

/// Builds a table that describes each policy in one line.
pub fn policies(report: &Report) -> Table {
    let rows = report.rows.iter().map(|row| {
        [
            style::name(&row.policy),
            row.scenario.policy.description().into(),
        ]
    });
    Table::new(["POLICY", "DESCRIPTION"]).rows(unique(rows))
}
