//! Builds the tables of results, in the layout that suits the sweep and the available width.
//!
//! There are two layouts. A *list* has one row per point and one column per metric. A *matrix*
//! shows a single metric, with one column for each value of a swept parameter.

mod cells;
mod details;
mod footnotes;
mod label_columns;
mod legend;
mod list;
mod matrix;
mod row_summary;
mod status;
mod versions;

pub use self::cells::find_queue_metric;
pub use self::details::{all_metrics, policies, request_classes};
pub use self::legend::{GROWING_LEGEND, LOWER_BOUND, LOWER_BOUND_LEGEND, UNSETTLED_LEGEND};
use self::matrix::Matrices;
pub use self::versions::{differing_keys, paired_differences};
use super::{Captioned, Medium};
use crate::analysis::report::Report;

/// Builds the tables of results: either a single table with one row per point, or one table per
/// metric with a column for each value of a swept parameter.
///
/// The footnotes of the last table apply to all tables. If a table would be wider than `width`
/// characters, it drops its less important columns, or as a last resort is printed in pieces.
/// With `is_verbose`, the less important metrics get their own tables too.
pub fn results(report: &Report, is_verbose: bool, width: usize) -> Vec<Captioned> {
    let build_list = || vec![list::build(report, Medium::Terminal, width)];
    let grid = &report.grid;
    let Some(axis) = grid.columns.as_ref().filter(|_| !grid.rows.is_empty()) else {
        return build_list();
    };
    let tabulated = if is_verbose {
        report.metrics.detailed()
    } else {
        report.metrics.tabulated()
    };
    let Matrices {
        tables: matrices,
        has_room,
    } = matrix::build(report, axis, &tabulated, Medium::Terminal, width);
    // Swept values that are names rather than numbers make wide column headers. For such values,
    // fall back to one row per point if the tables do not fit in one piece, or if that layout is
    // shorter than several per-metric tables.
    let is_longer = matrices.len() > 1 && is_list_shorter(report, &matrices);
    if axis.is_categorical() && (!has_room || is_longer) {
        return build_list();
    }
    matrices
}

/// Builds the tables of the HTML report: those that answer its question, and those of the less
/// important metrics. The footnotes of the last table apply to all tables.
///
/// Tables that follow the curves (`follows_curves`) are matrices with the same axis as the curves, and
/// so are the tables of a search for a capacity limit. Without either, a sweep of designs gets one column per design, and
/// any other sweep the shorter layout.
pub fn for_page(report: &Report, follows_curves: bool) -> [Vec<Captioned>; 2] {
    let keeps_columns = follows_curves || report.capacity.is_some();
    match report.pivot_to_designs() {
        Some(grid) if !keeps_columns => lay_out_page(
            &Report {
                grid,
                ..report.clone()
            },
            true,
        ),
        _ => lay_out_page(report, keeps_columns),
    }
}

/// Builds the result of [`for_page`], which is a list only if that is shorter, and `keeps_columns` is false.
fn lay_out_page(report: &Report, keeps_columns: bool) -> [Vec<Captioned>; 2] {
    let build_list = || vec![list::build(report, Medium::Page, usize::MAX)];
    let grid = &report.grid;
    let Some(axis) = grid.columns.as_ref().filter(|_| !grid.rows.is_empty()) else {
        return [build_list(), Vec::new()];
    };

    let mut main_metrics = report.metrics.charted();
    main_metrics.retain(|metric| !report.is_zero_everywhere(metric));
    let detailed = report.metrics.detailed();
    let mut main = matrix::build(report, axis, &detailed, Medium::Page, usize::MAX).tables;
    let minor = main.split_off(main_metrics.len().max(1));

    if !keeps_columns && is_list_shorter(report, &main) {
        return [build_list(), Vec::new()];
    }
    [main, minor]
}

/// Returns whether a table with one row per point takes fewer lines than `matrices`.
fn is_list_shorter(report: &Report, matrices: &[Captioned]) -> bool {
    // A matrix also needs a blank line and its title.
    let count_lines = |matrix: &Captioned| matrix.table.cell_rows().count() + 2;
    report.rows.len() < matrices.iter().map(count_lines).sum()
}

#[cfg(test)]
mod tests;
