//! Formats numbers, tables, charts and scenario errors for people to read.

pub mod chart;
pub mod errors;
pub mod facts;
pub mod metrics;
pub mod number;
pub mod style;
pub mod table;
mod wrap;

use std::ops::Range;

use comfy_table::{CellAlignment, Row, Table, presets};
pub use sim_core::util::format::join_truncated;
pub(crate) use wrap::break_line;
pub use wrap::{wrap, wrap_after};

/// The width that terminal output must fit in, in columns.
pub const MAX_WIDTH: usize = 100;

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
