//! Formats numbers, tables, charts and scenario errors for people to read.

pub mod chart;
pub mod errors;
pub mod metrics;
pub mod number;

use std::ops::Range;

use comfy_table::{CellAlignment, Row, Table, presets};
pub use sim_core::util::format::join_truncated;

/// Builds a table without borders. The columns in the range `numbers` are right-aligned.
pub fn table(rows: impl Iterator<Item: Into<Row>>, numbers: Range<usize>) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).add_rows(rows);
    for column in table
        .column_iter_mut()
        .take(numbers.end)
        .skip(numbers.start)
    {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}
