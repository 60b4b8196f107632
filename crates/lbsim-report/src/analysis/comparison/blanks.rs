//! Finds the rows and the columns of a table that hold nothing, which a chart leaves out too.

use std::collections::BTreeSet;

use sim_core::metrics::Metric;

use crate::analysis::report::{Report, Row};

/// Returns the points that hold nothing for `metric`, in whole `rows` or in whole columns without a fault. Each of
/// `rows` lists the points that one row of the table stands for. A point for which `has_more_to_show` holds stays.
///
/// A point holds nothing if it has no value, or if it is a control without a fault whose value is 0. With a
/// fault, 0 is a result. If no point would be left, all stay.
pub fn find_blank_points(
    report: &Report,
    metric: &Metric,
    rows: Vec<Vec<usize>>,
    has_more_to_show: impl Fn(&Row) -> bool,
) -> BTreeSet<usize> {
    let controls = report.find_controls();
    let is_control = |point: &usize| controls.contains(point);
    let is_blank = |point: &usize| {
        let row = &report.rows[*point];
        let lacks_value = match row.cell(metric) {
            Some(cell) => is_control(point) && cell.is_final() && cell.estimate.mean == 0.0,
            None => !row.have_all_failed(metric),
        };
        lacks_value && row.failed_runs == 0 && !has_more_to_show(row)
    };

    let mut columns: Vec<_> = report.grid.points_by_column().collect();
    columns.retain(|points| points.iter().all(is_control));

    let mut blank = BTreeSet::new();
    for points in rows.into_iter().chain(columns) {
        if points.iter().all(is_blank) {
            blank.extend(points);
        }
    }
    if blank.len() == report.rows.len() {
        blank.clear();
    }
    blank
}
