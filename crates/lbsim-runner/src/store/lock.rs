//! Keeps commands from writing to the same results directory at the same time.

use std::fs::{File, TryLockError};
use std::path::Path;

/// A lock on a results directory. Other commands must wait until the lock is dropped or the process
/// ends.
#[must_use]
pub struct Lock {
    directory: Option<File>,
}

impl Lock {
    /// Locks `directory`. If another command holds the lock, calls `on_wait` and then waits.
    /// Several commands can hold the lock at once if they all pass `is_shared`.
    ///
    /// If the directory cannot be locked, as on Windows, the command continues without a lock.
    pub fn acquire(directory: &Path, is_shared: bool, on_wait: impl FnOnce()) -> Self {
        let directory = File::open(directory).ok();
        if let Some(file) = &directory {
            lock_file(file, is_shared, on_wait);
        }
        Self { directory }
    }

    /// Releases a shared lock, and acquires it again for this command alone. In between, other commands
    /// can change the directory.
    pub fn make_exclusive(&mut self, on_wait: impl FnOnce()) {
        if let Some(file) = &self.directory {
            let _ = file.unlock();
            lock_file(file, false, on_wait);
        }
    }
}

fn lock_file(file: &File, is_shared: bool, on_wait: impl FnOnce()) {
    let attempt = if is_shared {
        file.try_lock_shared()
    } else {
        file.try_lock()
    };
    if matches!(attempt, Err(TryLockError::WouldBlock)) {
        on_wait();
        let _ = if is_shared {
            file.lock_shared()
        } else {
            file.lock()
        };
    }
}
