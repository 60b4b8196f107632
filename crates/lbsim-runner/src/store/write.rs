//! Writes the files of finished results: the tables, the reports and the final manifest.

use std::fs;
use std::path::Path;

use serde::Serialize;
use serde_json::Value;

use super::manifest::{MANIFEST, Manifest, TOOL, manifest_files, read_manifest, write_manifest};
use super::tables;
use crate::plan::identity::{COMMIT, ENGINE};
use crate::results::Results;
use crate::util::disk::{self, is_temporary, remove_abandoned, write_atomically};
use crate::util::error::{StoreError, io_error};

/// Writes all tables and the final manifest, and removes files that are left over from earlier commands.
/// The caller must hold the [`Lock`](super::Lock) of `directory`.
///
/// `reports` holds the name and the content of each additional file to write. The fields of `extra`
/// are added to the manifest.
///
/// # Errors
/// Fails if a file cannot be written, or if the directory cannot be synced to disk.
pub fn write(
    directory: &Path,
    results: &Results,
    reports: &[(&str, Vec<u8>)],
    extra: impl Serialize,
) -> Result<(), StoreError> {
    let previous = read_manifest(directory);

    let mut files = write_tables(directory, results)?;
    write_reports(directory, reports)?;
    files.extend(reports.iter().map(|(name, _)| (*name).to_owned()));
    files.push(MANIFEST.to_owned());

    let manifest = Manifest {
        tool: TOOL,
        version: env!("CARGO_PKG_VERSION"),
        engine: ENGINE,
        commit: COMMIT,
        name: &results.name,
        policies: results.policies(),
        axes: &results.axes,
        metrics: results
            .extra_metrics
            .iter()
            .map(|metric| metric.name)
            .collect(),
        seed: results.points.first().map(|point| point.scenario.seed),
        points: results.points.len(),
        replications: results.points.iter().map(|point| point.runs.len()).max(),
        runs: results.distinct_runs,
        failed: results.failed_runs(),
        inputs: &results.inputs,
        files: &files,
        extra,
    };
    write_manifest(directory, &manifest)?;

    remove_other_files(directory, &previous, &files);
    let entries = disk::list(directory).unwrap_or_default();
    remove_abandoned(entries.iter().filter(|path| is_temporary(path)));

    disk::sync(directory).map_err(io_error("flush", directory))
}

/// Removes the files that `manifest` lists, except for the manifest itself and the files in `kept`.
fn remove_other_files(directory: &Path, manifest: &Value, kept: &[String]) {
    for name in manifest_files(manifest) {
        if name != MANIFEST && kept.iter().all(|file| file != name) {
            let _ = fs::remove_file(directory.join(name));
        }
    }
}

/// Writes the tables and returns their file names.
fn write_tables(directory: &Path, results: &Results) -> Result<Vec<String>, StoreError> {
    let mut names = Vec::new();
    for (name, write) in tables::files(results) {
        write_atomically(&directory.join(name), |out| write(results, out))?;
        names.push(name.to_owned());
    }
    Ok(names)
}

/// Writes or replaces files in a results directory. `reports` holds the name and the content of
/// each file.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn write_reports(directory: &Path, reports: &[(&str, Vec<u8>)]) -> Result<(), StoreError> {
    for (name, content) in reports {
        write_atomically(&directory.join(name), |file| file.write_all(content))?;
    }
    Ok(())
}
