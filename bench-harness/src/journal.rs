//! Finished runs in a folder of results, from which the same command goes on after any interruption.
//!
//! Each process appends lines to a file of its own: so any number of them may share a folder, and one that is killed loses
//! only the run that it was simulating. A line is a JSON list of a key, a checksum of the value, and the value. One that is broken
//! is left out.

#![expect(
    clippy::disallowed_types,
    reason = "what is written is flushed from time to time"
)]

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::error::{StoreError, failed};
use crate::files::new_file;
use crate::sweep::identity::digest;

/// Folder with a file for each process.
pub const JOURNAL: &str = "journal";
/// A loss of power costs the runs of this time.
const FLUSHED_AFTER: Duration = Duration::from_secs(1);

/// The file of this process.
pub struct Journal {
    path: PathBuf,
    /// With the time when it was flushed.
    file: Mutex<(File, Instant)>,
}

impl Journal {
    pub fn begin(folder: &Path) -> Result<Self, StoreError> {
        let journal = folder.join(JOURNAL);
        let begun = fs::create_dir_all(&journal)
            .and_then(|()| new_file().prefix("").suffix(".jsonl").tempfile_in(&journal));
        let (file, path) = begun
            .and_then(|file| file.keep().map_err(|error| error.error))
            .map_err(failed("write", &journal))?;
        // `tempfile` makes it absolute, and users know the folder by the name that they gave.
        let path = journal.join(path.file_name().unwrap_or_default());
        // The lock shows others that this process goes on.
        let _ = file.try_lock();
        Ok(Self {
            path,
            file: Mutex::new((file, Instant::now())),
        })
    }

    /// Keys have no quotes.
    pub fn append(&self, key: &str, value: &impl Serialize) -> Result<(), StoreError> {
        let value = serde_json::to_string(value).expect("texts and numbers");
        let line = format!("[\"{key}\",\"{}\",{value}]\n", digest(value.as_bytes()));
        let (file, flushed) = &mut *self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let mut append = || {
            file.write_all(line.as_bytes())?;
            if flushed.elapsed() > FLUSHED_AFTER {
                file.sync_data()?;
                *flushed = Instant::now();
            }
            Ok(())
        };
        append().map_err(failed("write", &self.path))
    }

    /// Makes sure that all lines survive a loss of power.
    pub fn flush(&self) -> Result<(), StoreError> {
        let (file, _) = &*self.file.lock().unwrap_or_else(PoisonError::into_inner);
        file.sync_all().map_err(failed("write", &self.path))
    }
}

/// Calls `each` with the key and the JSON of each line of a journal.
pub fn read(path: &Path, mut each: impl FnMut(&str, &str)) -> Result<(), StoreError> {
    let mut lines = BufReader::new(File::open(path).map_err(failed("read", path))?);
    let mut line = Vec::new();
    while lines
        .read_until(b'\n', &mut line)
        .map_err(failed("read", path))?
        > 0
    {
        let text = str::from_utf8(&line).ok();
        let parts = text.and_then(|text| text.strip_prefix("[\"")?.strip_suffix("]\n"));
        let parts = parts.and_then(|text| text.split_once("\",\""));
        let parts = parts.and_then(|(key, rest)| Some((key, rest.split_once("\",")?)));
        if let Some((key, (checksum, value))) = parts
            && digest(value.as_bytes()) == checksum
        {
            each(key, value);
        }
        line.clear();
    }
    Ok(())
}
