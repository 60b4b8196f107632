//! An external merge sort, for logs with more requests than fit in memory.
//!
//! Sorted runs of rows are written to temporary files and merged with a heap.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;
use sim_core::UserError;

/// Maximum number of rows in memory, which take some tens of megabytes. Tests use a low limit so
/// that small inputs fill several files.
const MAX_ROWS: usize = if cfg!(test) { 1 << 12 } else { 1 << 19 };
/// Size of the read buffer of each run.
const BUFFER_BYTES: usize = 1 << 16;

/// A collection of rows that spills to disk and is iterated in ascending order.
#[derive(Default)]
pub struct ExternalSorter<T> {
    rows: Vec<T>,
    /// Temporary files with [`MAX_ROWS`] sorted rows each.
    runs: Vec<File>,
}

impl<T: Copy + Ord + Serialize + DeserializeOwned> ExternalSorter<T> {
    /// Adds a row. Fails if a temporary file cannot be written.
    pub fn push(&mut self, row: T) -> Result<(), UserError> {
        self.rows.push(row);
        if self.rows.len() < MAX_ROWS {
            Ok(())
        } else {
            self.write_run().map_err(temp_file_error)
        }
    }

    fn write_run(&mut self) -> io::Result<()> {
        self.rows.sort_unstable();
        let mut run = BufWriter::new(tempfile::tempfile()?);
        for row in self.rows.drain(..) {
            run.write_all(&postcard::to_allocvec(&row).expect("rows consist of numbers"))?;
        }
        self.runs.push(run.into_inner()?);
        Ok(())
    }

    /// Calls `each` with every row in ascending order. The rows stay in the sorter.
    pub fn try_for_each(
        &mut self,
        mut each: impl FnMut(T) -> Result<(), UserError>,
    ) -> Result<(), UserError> {
        self.rows.sort_unstable();
        let mut runs: Vec<Box<dyn Iterator<Item = io::Result<T>> + '_>> =
            vec![Box::new(self.rows.iter().copied().map(Ok))];
        for run in &mut self.runs {
            run.rewind().map_err(temp_file_error)?;
            let mut run = BufReader::with_capacity(BUFFER_BYTES, run);
            runs.push(Box::new((0..MAX_ROWS).map(move |_| {
                let row = postcard::from_io((&mut run, &mut []));
                row.map(|(row, _)| row).map_err(io::Error::other)
            })));
        }
        // The heap holds the next row of every run that is not listed in `to_refill`.
        let (mut next, mut to_refill) = (BinaryHeap::new(), (0..runs.len()).collect::<Vec<_>>());
        loop {
            for index in to_refill.drain(..) {
                let row = runs[index].next().transpose().map_err(temp_file_error)?;
                next.extend(row.map(|row| Reverse((row, index))));
            }
            let Some(Reverse((row, index))) = next.pop() else {
                return Ok(());
            };
            each(row)?;
            to_refill.push(index);
        }
    }
}

fn temp_file_error(error: io::Error) -> UserError {
    let folder = std::env::temp_dir();
    UserError::new(format!(
        "cannot use a temporary file in {}: {error}",
        folder.display()
    ))
    .with_help("set TMPDIR to another directory")
}
