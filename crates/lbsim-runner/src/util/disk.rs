//! Writes files atomically, and removes what an interrupted command has left behind.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use sim_core::UserError;
use tempfile::NamedTempFile;

use super::error::{StoreError, io_error};

/// The prefix of the temporary name that a file has while it is being written.
const TEMPORARY_PREFIX: &str = ".lbsim-";
/// How often [`write_atomically`] tries to write a file. An attempt fails if another lbsim process
/// mistakes the temporary file for a leftover and removes it.
const MAX_WRITE_ATTEMPTS: u32 = 5;

/// Flushes a file, or the entries of a directory, to disk. Does nothing outside Unix, because other
/// systems require write access for this.
///
/// # Errors
/// `path` cannot be opened or flushed.
pub fn sync(path: &Path) -> io::Result<()> {
    if cfg!(unix) {
        File::open(path)?.sync_all()
    } else {
        Ok(())
    }
}

/// Checks that writing to `path` would not destroy one of the user's files.
///
/// `start` is the text with which this kind of lbsim output begins. A file that begins with `start`
/// is an earlier output and may be replaced, and so may an empty file.
///
/// # Errors
/// `path` is a file with any other content, a directory, or a special file.
pub fn check_replaceable(path: &Path, start: &str) -> Result<(), UserError> {
    let is_ours = || {
        let mut actual_start = Vec::new();
        let opened = File::open(path);
        let read =
            opened.and_then(|file| file.take(start.len() as u64).read_to_end(&mut actual_start));
        read.is_ok() && actual_start == start.as_bytes()
    };
    let reason = match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => "it is a directory",
        Ok(metadata) if !metadata.is_file() => "it is not a regular file",
        Ok(metadata) if metadata.len() > 0 && !is_ours() => {
            "it would overwrite a file that lbsim did not write"
        }
        _ => return Ok(()),
    };
    let error = UserError::new(format!("cannot write `{}`: {reason}", path.display()));
    Err(error.with_file(path.display()))
}

/// Returns a builder for files with unique names, whose permissions follow the user's umask. By
/// default, `tempfile` would let only the owner read the files.
#[cfg_attr(not(unix), expect(unused_mut, reason = "there are no modes"))]
pub fn temp_file_builder<'n>() -> tempfile::Builder<'n, 'n> {
    let mut builder = tempfile::Builder::new();
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o666));
    builder
}

/// Creates a temporary file in the directory of `path`. The caller writes the file and then renames
/// it to `path`.
///
/// # Errors
/// The directory is missing or not writable.
pub fn create_temporary(path: &Path) -> Result<NamedTempFile, StoreError> {
    // Unlike `tempfile_in`, `make_in` does not add the temporary file's absolute path to an error.
    let file = tempfile::Builder::new()
        .prefix(TEMPORARY_PREFIX)
        .make_in(path.with_file_name(""), |path| File::create_new(path));
    let file = file.map_err(io_error("write", path))?;
    // The lock tells other processes that the file is not abandoned.
    let _ = file.as_file().try_lock();
    Ok(file)
}

/// Returns the target of `path` if it is a symbolic link, and otherwise `path` itself. The target need
/// not exist.
///
/// Call this before [`write_atomically`] for a path that the user has named, so that the link stays.
pub fn follow_link(path: &Path) -> PathBuf {
    let Ok(target) = path.read_link() else {
        return path.to_owned();
    };
    path.canonicalize()
        .unwrap_or_else(|_| path.with_file_name(target))
}

/// Writes a file atomically: readers see either the old content or all of the new content.
///
/// If `path` is a symbolic link, the link is replaced and its target is not changed. `content` is
/// called again if the write has to be retried.
///
/// # Errors
/// `content` fails, or the file cannot be written.
pub fn write_atomically(
    path: &Path,
    mut content: impl FnMut(&mut dyn Write) -> io::Result<()>,
) -> Result<(), StoreError> {
    let mut write = || {
        let file = create_temporary(path)?;
        let mut out = BufWriter::new(file.as_file());
        let flushed = content(&mut out).and_then(|()| out.flush());
        drop(out);

        let written = flushed.and_then(|()| {
            file.as_file().sync_all()?;
            file.persist(path)?;
            Ok(())
        });
        written.map_err(io_error("write", path))
    };
    for _ in 1..MAX_WRITE_ATTEMPTS {
        match write() {
            // Another lbsim process may have mistaken the temporary file for a leftover, and
            // removed it just before this process locked it. Try again.
            Err(StoreError::Io { source, .. })
                if source.kind() == io::ErrorKind::NotFound
                    && path.parent().is_some_and(Path::is_dir) => {}
            result => return result,
        }
    }
    write()
}

/// Returns the sorted paths of the entries of a directory, or an empty list if the directory is
/// missing.
///
/// # Errors
/// The directory exists but cannot be read.
pub fn list(directory: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
    };
    let entries = entries.map_err(io_error("read", directory))?;
    let mut paths: Vec<PathBuf> = entries.iter().map(fs::DirEntry::path).collect();
    paths.sort();
    Ok(paths)
}

/// Returns whether a path is the temporary name of a file that is not completely written.
pub fn is_temporary(path: &Path) -> bool {
    path.file_name()
        .is_some_and(|name| name.to_string_lossy().starts_with(TEMPORARY_PREFIX))
}

/// Removes each file in `paths` that no process has locked. A writer holds its lock until it closes
/// the file or exits, so an unlocked file is abandoned.
///
/// Symbolic links are never removed. On systems without file locks, nothing is removed.
pub fn remove_abandoned<'p>(paths: impl Iterator<Item = &'p PathBuf>) {
    let mut options = OpenOptions::new();
    options.write(true);
    // On Windows, also keep a file that another process has opened but not locked. A share mode of
    // 0 makes `open` fail for such a file.
    #[cfg(windows)]
    std::os::windows::fs::OpenOptionsExt::share_mode(&mut options, 0);
    for path in paths {
        if fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_file())
            && options.open(path).is_ok_and(|file| file.try_lock().is_ok())
        {
            let _ = fs::remove_file(path);
        }
    }
}
