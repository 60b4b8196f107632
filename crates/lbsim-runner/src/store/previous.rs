//! Moves the results in a directory to a subdirectory, so that new results do not replace them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::journal::JOURNAL_DIR;
use super::manifest::{MANIFEST, Manifest};
use super::originals;
use crate::plan::identity::Build;
use crate::util::disk::{self, write_atomically};
use crate::util::error::{StoreError, io_error};

/// Results that a command has moved out of its way.
#[derive(Clone, Debug)]
pub struct MovedResults {
    /// The subdirectory that now holds them.
    pub path: PathBuf,
    /// The build that has simulated them.
    pub build: Build,
}

/// Moves the files that lbsim has written to `directory`, and leaves all others. The caller must hold the exclusive
/// lock, and must then replace the `manifest`, which is only copied.
///
/// If the process is killed halfway, the next command finds the same manifest and continues the move.
pub(super) fn move_results(
    directory: &Path,
    manifest: &Manifest,
) -> Result<MovedResults, StoreError> {
    let moved = move_files(directory, manifest, &[JOURNAL_DIR])?;

    let file = directory.join(MANIFEST);
    let text = fs::read(&file).map_err(io_error("read", &file))?;
    write_atomically(&moved.path.join(MANIFEST), |out| out.write_all(&text))?;
    disk::sync(&moved.path).map_err(io_error("flush", &moved.path))?;
    Ok(moved)
}

/// Moves the tables and reports that `manifest` lists, and the entries `others`, to a subdirectory.
pub(super) fn move_files(
    directory: &Path,
    manifest: &Manifest,
    others: &[&str],
) -> Result<MovedResults, StoreError> {
    let mut names: BTreeSet<String> = others.iter().copied().map(str::to_owned).collect();
    for name in manifest.files.iter().filter(|name| *name != MANIFEST) {
        names.extend([name.clone(), originals::name_original(name)]);
    }
    names.retain(|name| exists(&directory.join(name)));

    let path = choose_subdirectory(directory, &names, manifest);
    fs::create_dir_all(&path).map_err(io_error("create", &path))?;
    for name in &names {
        let file = directory.join(name);
        fs::rename(&file, path.join(name)).map_err(io_error("move", &file))?;
    }
    Ok(MovedResults {
        path,
        build: manifest.build.clone(),
    })
}

/// Returns the first of `previous-1`, `previous-2` and so on in which `names` and `manifest` would replace nothing. If the same
/// manifest is there already, an interrupted move has chosen that subdirectory.
fn choose_subdirectory(directory: &Path, names: &BTreeSet<String>, manifest: &Manifest) -> PathBuf {
    let mut number = 1;
    loop {
        let path = directory.join(format!("previous-{number}"));
        let is_directory = fs::symlink_metadata(&path).is_ok_and(|metadata| metadata.is_dir());
        let is_free = || {
            let has_other_manifest = exists(&path.join(MANIFEST))
                && !Manifest::read(&path).is_ok_and(|found| found == *manifest);
            !has_other_manifest && !names.iter().any(|name| exists(&path.join(name)))
        };
        if !exists(&path) || is_directory && is_free() {
            return path;
        }
        number += 1;
    }
}

/// Unlike [`Path::exists`], this is true for a broken symbolic link.
fn exists(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok()
}
