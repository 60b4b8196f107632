//! Numbers, metrics and errors as people read them.

pub mod chart; // latency distributions in block characters
pub mod errors; // errors in a file, with their lines
pub mod metrics; // which metrics are shown
pub mod number; // numbers as people read them

use std::fmt::Display;
use std::io;
use std::ops::Range;

use bench_harness::error::StoreError;
use comfy_table::{CellAlignment, Row, Table, presets};
pub use sim_core::base::text::listed;

/// Exit code: the input is wrong, so the same command will fail again.
pub const EXIT_BAD_INPUT: u8 = 2;
/// Exit code: the same command may succeed later.
pub const EXIT_TEMPORARY: u8 = 75;

/// A table without lines. The columns `numbers` are aligned to the right.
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

/// Why there is no answer.
pub struct Failure {
    /// The exit code of a program that ends with it.
    pub code: u8,
    /// With its line ends.
    pub text: String,
}

impl Failure {
    pub fn new(code: u8, error: &dyn Display) -> Self {
        Self {
            code,
            text: format!("error: {error}\n"),
        }
    }
}

impl From<String> for Failure {
    fn from(problem: String) -> Self {
        Self::new(EXIT_BAD_INPUT, &problem)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::new(EXIT_TEMPORARY, &error)
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::new(
            if error.is_temporary() {
                EXIT_TEMPORARY
            } else {
                EXIT_BAD_INPUT
            },
            &error,
        )
    }
}
