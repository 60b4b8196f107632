//! Builds the column `STATUS`, which names the problems of the points in each row of a table.

use sim_core::metrics::stability::Verdict;

use crate::analysis::report::Row;
use crate::format::number::pluralize;
use crate::format::table::Column;
use crate::styled::style;
use crate::styled::text::Text;

/// Returns the column with these `cells`, or `None` if all of them are empty.
pub(super) fn status_column(cells: impl Iterator<Item = Text>) -> Option<Column> {
    let cells: Vec<Text> = cells.collect();
    let has_text = cells.iter().any(|cell| !cell.is_empty());
    has_text.then(|| Column::text("STATUS", cells))
}

/// Returns the text of the column for one point, which is empty if the point [is healthy](is_healthy).
pub(super) fn format_status(row: &Row) -> Text {
    Text::join(list_problems(row), ", ")
}

/// Returns whether the column has nothing to say about the point of `row`.
pub(super) fn is_healthy(row: &Row) -> bool {
    list_problems(row).is_empty()
}

/// Lists the problems of a point: overload or growing queues, and the number of failed runs.
fn list_problems(row: &Row) -> Vec<Text> {
    let state = match row.state {
        Some(Verdict::Backlogged) => Some(style::warn("queues keep growing")),
        Some(Verdict::Overloaded) => Some(style::warn("overloaded")),
        _ => None,
    };
    let failed = (row.failed_runs > 0).then(|| {
        style::fail(format!(
            "{} failed",
            pluralize(row.failed_runs as u64, "run")
        ))
    });
    state.into_iter().chain(failed).collect()
}
