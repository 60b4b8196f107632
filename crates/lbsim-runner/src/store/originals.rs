//! Keeps the reports that were written with the results, while the directory shows another metric or SLO.
//!
//! Such a report cannot always be written again. It can hold the experiments of `--why`, the animation of a log
//! that has since been rotated, or the analysis of another release.
//!
//! To change a file, the caller must hold the exclusive lock of the directory.

use std::fs;
use std::path::Path;

use crate::util::error::{StoreError, io_error};

/// Returns the name under which the original of the file `name` is kept.
pub fn name_original(name: &str) -> String {
    format!("original-{name}")
}

/// Returns whether the file `name` exists in `directory`, and is the original.
pub fn is_in_place(directory: &Path, name: &str) -> bool {
    is_regular_file(&directory.join(name)) && !is_regular_file(&directory.join(name_original(name)))
}

/// Renames the original file `name`, so that another version can be written.
///
/// # Errors
/// Fails if the file cannot be renamed.
pub fn set_aside(directory: &Path, name: &str) -> Result<(), StoreError> {
    let path = directory.join(name);
    fs::rename(&path, directory.join(name_original(name))).map_err(io_error("rename", &path))
}

/// Undoes [`set_aside`], if necessary.
///
/// # Errors
/// Fails if the file cannot be renamed.
pub fn put_back(directory: &Path, name: &str) -> Result<(), StoreError> {
    let original = directory.join(name_original(name));
    if !is_regular_file(&original) {
        return Ok(());
    }
    fs::rename(&original, directory.join(name)).map_err(io_error("rename", &original))
}

fn is_regular_file(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_file())
}
