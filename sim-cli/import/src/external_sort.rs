//! Sorts more rows than memory holds: sorted parts lie in temporary files, and are read side by side.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Rows in memory: some 10 MB. Tests need no million of rows to fill several files, and browsers have none.
const ROWS_MAX: usize = if cfg!(target_family = "wasm") {
    usize::MAX
} else if cfg!(test) {
    1 << 12
} else {
    1 << 19
};
/// What is read of a part at once [bytes].
const BUFFER: usize = 1 << 16;

#[derive(Default)]
pub struct ExternalSorter<T> {
    rows: Vec<T>,
    /// Each with [`ROWS_MAX`] rows.
    parts: Vec<File>,
}

impl<T: Copy + Ord + Serialize + DeserializeOwned> ExternalSorter<T> {
    pub fn push(&mut self, row: T) -> Result<(), String> {
        self.rows.push(row);
        if self.rows.len() < ROWS_MAX {
            Ok(())
        } else {
            self.write_part().map_err(failed)
        }
    }

    fn write_part(&mut self) -> io::Result<()> {
        self.rows.sort_unstable();
        let mut part = BufWriter::new(tempfile::tempfile()?);
        for row in self.rows.drain(..) {
            part.write_all(&postcard::to_allocvec(&row).expect("numbers"))?;
        }
        self.parts.push(part.into_inner()?);
        Ok(())
    }

    /// Shows all rows in order.
    pub fn each(&mut self, mut each: impl FnMut(T) -> Result<(), String>) -> Result<(), String> {
        self.rows.sort_unstable();
        let mut parts: Vec<Box<dyn Iterator<Item = io::Result<T>> + '_>> =
            vec![Box::new(self.rows.iter().copied().map(Ok))];
        for part in &mut self.parts {
            part.rewind().map_err(failed)?;
            let mut part = BufReader::with_capacity(BUFFER, part);
            parts.push(Box::new((0..ROWS_MAX).map(move |_| {
                let row = postcard::from_io((&mut part, &mut []));
                row.map(|(row, _)| row).map_err(io::Error::other)
            })));
        }
        // The next row of each part, and the parts whose next row is not there yet.
        let (mut next, mut behind) = (BinaryHeap::new(), (0..parts.len()).collect::<Vec<_>>());
        loop {
            for number in behind.drain(..) {
                let row = parts[number].next().transpose().map_err(failed)?;
                next.extend(row.map(|row| Reverse((row, number))));
            }
            let Some(Reverse((row, number))) = next.pop() else {
                return Ok(());
            };
            each(row)?;
            behind.push(number);
        }
    }
}

fn failed(error: io::Error) -> String {
    let folder = std::env::temp_dir();
    format!(
        "a temporary file in {} failed: {error}; TMPDIR names another folder",
        folder.display()
    )
}
