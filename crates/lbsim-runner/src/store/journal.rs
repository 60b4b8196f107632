//! An append-only log of finished runs, from which an interrupted command resumes.
//!
//! Each process appends to its own file. Any number of processes can therefore share a results
//! directory, and a process that is killed loses only the runs in progress. Each line is a JSON
//! array of a key, a checksum of the value, and the value. Readers skip damaged lines.

#![expect(
    clippy::disallowed_types,
    reason = "the journal is flushed at wall-clock intervals"
)]

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde::Serialize;
use sim_core::UserError;

use crate::sweep::Verb;
use crate::util::digest::digest;
use crate::util::disk::{self, temp_file_builder};
use crate::util::error::{StoreError, io_error};

/// The subdirectory of a results directory that holds the journal files, one per process.
pub const JOURNAL_DIR: &str = "journal";
/// Appending a run also syncs the journal file to disk if the previous sync is older than this.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// Says how long a journal file is kept. The start of the file's name records the choice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Retention {
    /// The file is never removed, because the runs of a sweep may have taken days.
    #[default]
    Permanent,
    /// The file is removed by the first `lbsim run` that reuses none of its runs. These runs include
    /// their time series, so they are large.
    WhileReused,
}

impl Retention {
    /// Returns how long the journal of a command is kept.
    pub(crate) const fn for_verb(verb: Verb) -> Self {
        match verb {
            Verb::Run => Self::WhileReused,
            Verb::Sweep => Self::Permanent,
        }
    }

    /// Returns the retention of the journal file at `path`.
    pub(crate) fn of(path: &Path) -> Self {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with(Self::WhileReused.prefix()) {
            Self::WhileReused
        } else {
            Self::Permanent
        }
    }

    const fn prefix(self) -> &'static str {
        match self {
            Self::Permanent => "sweep-",
            Self::WhileReused => "run-",
        }
    }
}

/// Renames the journal file at `path` so that it is never removed, unless it is already permanent.
pub(crate) fn make_permanent(path: &Path) -> Result<(), StoreError> {
    if Retention::of(path) == Retention::Permanent {
        return Ok(());
    }

    let mut name = OsString::from(Retention::Permanent.prefix());
    name.push(path.file_name().unwrap_or_default());
    match fs::rename(path, path.with_file_name(name)) {
        // Another shard has just renamed the file.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.map_err(io_error("rename", path)),
    }
}

/// The journal file of this process. It can be shared between threads.
pub struct Journal {
    path: PathBuf,
    /// The file, and the time of its last sync to disk.
    file: Mutex<(File, Instant)>,
}

impl Journal {
    /// Creates a new journal file in a results directory.
    ///
    /// # Errors
    /// Fails if the file cannot be created, or if the subdirectory `journal` is a symbolic link.
    pub fn create(directory: &Path, retention: Retention) -> Result<Self, StoreError> {
        let journal = locate(directory)?;
        let created = fs::create_dir_all(&journal).and_then(|()| {
            temp_file_builder()
                .prefix(retention.prefix())
                .suffix(".jsonl")
                .tempfile_in(&journal)
        });
        let (file, path) = created
            .and_then(|file| file.keep().map_err(|error| error.error))
            .map_err(io_error("write", &journal))?;
        // `tempfile` returns an absolute path, but messages should use the path that the user gave.
        let path = journal.join(path.file_name().unwrap_or_default());
        // The lock tells other processes that this file is still in use. Skip it on Windows, where
        // it would keep them from reading the file. On Windows, `remove_abandoned` checks instead
        // whether the file is open.
        if !cfg!(windows) {
            let _ = file.try_lock();
        }
        Ok(Self {
            path,
            file: Mutex::new((file, Instant::now())),
        })
    }

    /// Appends one line with `key` and `value`. The key is not escaped, so it must not contain
    /// quotes.
    ///
    /// # Errors
    /// Fails if the file cannot be written or synced.
    pub fn append(&self, key: &str, value: &impl Serialize) -> Result<(), StoreError> {
        let value = serde_json::to_string(value).expect("journal entries are serializable");
        self.append_json(key, &value)
    }

    /// Like [`Self::append`], for a value that is already JSON. Fails in the same cases.
    pub(crate) fn append_json(&self, key: &str, value: &str) -> Result<(), StoreError> {
        let line = format!("[\"{key}\",\"{}\",{value}]\n", digest(value.as_bytes()));
        let (file, last_sync) = &mut *self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let mut append = || {
            file.write_all(line.as_bytes())?;
            if last_sync.elapsed() > SYNC_INTERVAL {
                file.sync_data()?;
                *last_sync = Instant::now();
            }
            Ok(())
        };
        append().map_err(io_error("write", &self.path))
    }

    /// Syncs the file to disk, so that all entries survive a power failure.
    ///
    /// # Errors
    /// Fails if the operating system cannot sync the file.
    pub fn flush(&self) -> Result<(), StoreError> {
        let (file, _) = &*self.file.lock().unwrap_or_else(PoisonError::into_inner);
        file.sync_all().map_err(io_error("write", &self.path))
    }
}

/// Returns the subdirectory of a results directory that holds the journal files. Fails if the
/// subdirectory is a symbolic link, because lbsim would then create and delete files elsewhere.
fn locate(directory: &Path) -> Result<PathBuf, StoreError> {
    let journal = directory.join(JOURNAL_DIR);
    if !journal.is_symlink() {
        return Ok(journal);
    }
    Err(StoreError::Refused(
        UserError::new(format!("`{}` is a symbolic link", journal.display()))
            .with_file(journal.display())
            .with_help("remove the link, or replace it with a copy of its target"),
    ))
}

/// Returns the sorted paths of the journal files in a results directory.
///
/// # Errors
/// Fails if the subdirectory `journal` is a symbolic link or cannot be read.
pub fn list(directory: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let mut paths = disk::list(&locate(directory)?)?;
    paths.retain(|path| path.is_file());
    Ok(paths)
}

/// Returns whether the file at `path` is a journal with at least one undamaged line.
pub fn has_entries(path: &Path) -> bool {
    let mut has_entries = false;
    read(path, |_, _| has_entries = true).is_ok() && has_entries
}

/// Calls `visit` with the key and the JSON value of each intact line of a journal file.
///
/// # Errors
/// Fails if the file cannot be opened or read.
pub fn read(path: &Path, mut visit: impl FnMut(&str, &str)) -> Result<(), StoreError> {
    read_selected(
        path,
        |key| Some(key.to_owned()),
        |key, value| visit(&key, value),
    )
}

/// Like [`read`], but visits only the lines for whose key `select` returns something. The other lines
/// are skipped without computing their checksums.
pub(crate) fn read_selected<T>(
    path: &Path,
    select: impl Fn(&str) -> Option<T>,
    mut visit: impl FnMut(T, &str),
) -> Result<(), StoreError> {
    let mut reader = BufReader::new(File::open(path).map_err(io_error("read", path))?);
    let mut line = Vec::new();

    loop {
        line.clear();
        let length = reader
            .read_until(b'\n', &mut line)
            .map_err(io_error("read", path))?;
        if length == 0 {
            return Ok(());
        }
        if let Some(key) = line.split(|byte| *byte == b'"').nth(1)
            && let Some(selected) = select(&String::from_utf8_lossy(key))
            && let Some((_, value)) = parse_line(&line)
        {
            visit(selected, value);
        }
    }
}

/// Returns the key and the value of a line `["KEY","CHECKSUM",VALUE]`, or `None` if it is damaged.
/// The line can end with LF or CRLF.
pub(crate) fn parse_line(line: &[u8]) -> Option<(&str, &str)> {
    let text = str::from_utf8(line).ok()?;
    let fields = text
        .strip_suffix('\n')?
        .trim_end_matches('\r')
        .strip_prefix("[\"")?
        .strip_suffix(']')?;
    let (key, rest) = fields.split_once("\",\"")?;
    let (checksum, value) = rest.split_once("\",")?;
    (digest(value.as_bytes()) == checksum).then_some((key, value))
}
