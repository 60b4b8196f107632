//! Builds the columns at the left of a table, which name the policy and the swept values of each row.

use std::iter::once;

use super::legend::LOWER_BOUND;
use crate::analysis::comparison::Dimension;
use crate::analysis::report::Report;
use crate::describe::dropped_dimensions::DroppedDimensions;
use crate::describe::labels;
use crate::format::table::Column;
use crate::styled::style;
use crate::styled::text::Text;

/// Builds the columns that label `points`: one per swept parameter, and one per key that varies
/// together with such a parameter.
///
/// A cell is blank if it and all cells to its left would repeat the row above. With
/// `has_bound`, a last row is labeled `lower bound`.
pub(super) fn label_points<'d>(
    report: &Report,
    dimensions: impl Iterator<Item = &'d Dimension>,
    points: &[usize],
    has_bound: bool,
) -> Vec<Column> {
    let mut repeats_row_above: Vec<bool> = (0..points.len()).map(|row| row > 0).collect();
    let mut columns = Vec::new();
    for dimension in dimensions {
        for (repeats, [above, point]) in repeats_row_above[1..]
            .iter_mut()
            .zip(points.array_windows())
        {
            *repeats &= dimension.positions[*above] == dimension.positions[*point];
        }

        for shown in once(dimension).chain(&dimension.followers) {
            let names = points
                .iter()
                .zip(&repeats_row_above)
                .map(|(point, repeats)| {
                    if *repeats {
                        Text::default()
                    } else {
                        labels::name_value(report, shown, *point)
                    }
                });
            columns.push(Column::text(
                name_column(report, shown),
                names.chain(has_bound.then(|| style::dim(LOWER_BOUND))),
            ));
        }
    }
    columns
}

/// Builds the columns that label the rows of a matrix without the `dropped` dimensions. If no
/// dimension remains, the only row is labeled `any`.
pub(super) fn label_matrix_rows(
    report: &Report,
    dropped: &DroppedDimensions<'_>,
    has_bound: bool,
) -> Vec<Column> {
    let grid = &report.grid;
    let rows = dropped.list_rows(grid).into_iter();
    let points: Vec<_> = rows
        .filter_map(|row| row.iter().flatten().next().copied())
        .collect();
    let kept = grid
        .rows
        .iter()
        .filter(|dimension| !dropped.contains(dimension));
    let mut columns = label_points(report, kept, &points, has_bound);

    if columns.is_empty() {
        let names = once(Text::from("any")).chain(has_bound.then(|| style::dim(LOWER_BOUND)));
        let innermost = grid.rows.last().expect("a matrix has rows");
        columns.push(Column::text(name_column(report, innermost), names));
    }
    columns
}

fn name_column(report: &Report, dimension: &Dimension) -> Text {
    if dimension.is_policy() {
        "POLICY".into()
    } else {
        // A key can contain the name of a policy or a zone.
        style::name(labels::axis(report, dimension))
    }
}
