//! Keeps commands from writing to the same results directory at the same time.

use std::fs::{self, File, TryLockError};
use std::path::Path;
use std::thread;
use std::time::Duration;

/// The empty file that commands lock. Windows cannot lock the directory itself.
pub const LOCK_FILE: &str = ".lbsim.lock";
/// How long [`Lock::try_upgrade`] leaves the lock to others after it has failed.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// A lock on a results directory. Other commands must wait until the lock is dropped or the process
/// ends.
///
/// If the directory cannot be locked, as on a read-only disk, the command continues without a lock.
#[must_use]
pub(super) struct Lock {
    file: Option<File>,
    is_shared: bool,
}

impl Lock {
    /// Locks `directory`. If another command holds the lock, calls `on_wait` and then waits.
    /// Several commands can hold the lock at once if they all pass `is_shared`.
    pub fn for_writing(directory: &Path, is_shared: bool, on_wait: impl FnOnce()) -> Self {
        // Unlike `create`, this does not follow a symbolic link.
        let _ = File::create_new(directory.join(LOCK_FILE));
        Self::acquire(directory, is_shared, on_wait)
    }

    /// Takes a shared lock, but creates no file. Without a lock file, no command is writing.
    pub fn for_reading(directory: &Path, on_wait: impl FnOnce()) -> Self {
        Self::acquire(directory, true, on_wait)
    }

    fn acquire(directory: &Path, is_shared: bool, on_wait: impl FnOnce()) -> Self {
        let lock = Self {
            file: open(&directory.join(LOCK_FILE)),
            is_shared,
        };
        if !lock.try_lock() {
            on_wait();
            lock.wait();
        }
        lock
    }

    /// Returns whether other commands may hold the lock too.
    pub const fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// Makes a shared lock exclusive if no other command holds it, and otherwise shares it again after a delay.
    /// In both cases, other commands may have changed the directory.
    ///
    /// Waiting for the exclusive lock would make a shard wait until the shard that came first has ended.
    pub fn try_upgrade(&mut self) {
        self.unlock();
        self.is_shared = false;
        if !self.try_lock() {
            thread::sleep(RETRY_DELAY);
            self.share();
        }
    }

    /// Lets other commands share the lock from now on.
    pub fn share(&mut self) {
        self.unlock();
        self.is_shared = true;
        self.wait();
    }

    /// Returns false if another command is in the way.
    fn try_lock(&self) -> bool {
        let attempt = match &self.file {
            Some(file) if self.is_shared => file.try_lock_shared(),
            Some(file) => file.try_lock(),
            None => Ok(()),
        };
        !matches!(attempt, Err(TryLockError::WouldBlock))
    }

    fn wait(&self) {
        let _ = match &self.file {
            Some(file) if self.is_shared => file.lock_shared(),
            Some(file) => file.lock(),
            None => Ok(()),
        };
    }

    fn unlock(&self) {
        if let Some(file) = &self.file {
            let _ = file.unlock();
        }
    }
}

/// Opens the lock file if it is a regular file.
fn open(path: &Path) -> Option<File> {
    if !fs::symlink_metadata(path).ok()?.is_file() {
        return None;
    }
    // NFS grants an exclusive lock only on a file that is open for writing.
    let writable = File::options().read(true).write(true).open(path);
    writable.or_else(|_| File::open(path)).ok()
}
