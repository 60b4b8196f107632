//! Writes the files of finished results: the tables, the reports and the final manifest.

use std::fs;
use std::path::Path;

use serde_json::{Map, Value, json};

use super::manifest::{MANIFEST, Manifest};
use super::originals::name_original;
use super::stored_plan::StoredPlan;
use super::tables;
use crate::results::Results;
use crate::util::disk::{self, is_temporary, remove_abandoned, write_atomically};
use crate::util::error::{StoreError, io_error};

/// The files that follow from the analysis of some results.
pub struct Reports {
    /// The name and the content of each file.
    pub files: Vec<(&'static str, Vec<u8>)>,
    /// The names of the metrics on the screen.
    pub shown_metrics: Vec<&'static str>,
    /// Whether a file has the experiments of `--why`.
    pub has_experiments: bool,
}

/// Writes all tables, the `reports` and the final manifest, and removes files that are left over from earlier commands.
/// `results` are the runs of `plan`.
///
/// The caller must hold the exclusive lock of `directory`.
pub(super) fn write(
    directory: &Path,
    plan: &StoredPlan,
    results: &Results,
    reports: &Reports,
) -> Result<(), StoreError> {
    let earlier_files = Manifest::read(directory)?.files;
    // These belong to the earlier results, and must not be put back in place of the new reports.
    for name in &earlier_files {
        let _ = fs::remove_file(directory.join(name_original(name)));
    }

    let mut files = write_tables(directory, results)?;
    write_reports(directory, &reports.files)?;
    files.extend(reports.files.iter().map(|(name, _)| (*name).to_owned()));
    files.push(MANIFEST.to_owned());

    let metrics = results.extra_metrics.iter();
    let metrics = metrics.map(|metric| metric.name.to_owned()).collect();
    let mut manifest = Manifest::new(results.build.clone(), &results.inputs, metrics, plan);
    manifest.files = files;
    manifest.has_experiments = reports.has_experiments;
    manifest.summary = summarize(results, reports);
    manifest.write(directory, plan)?;

    for name in &earlier_files {
        if !manifest.files.contains(name) {
            let _ = fs::remove_file(directory.join(name));
        }
    }
    let entries = disk::list(directory).unwrap_or_default();
    remove_abandoned(entries.iter().filter(|path| is_temporary(path)));

    disk::sync(directory).map_err(io_error("flush", directory))
}

/// Returns the fields that only the manifest of finished results has.
fn summarize(results: &Results, reports: &Reports) -> Map<String, Value> {
    let summary = json!({
        "name": results.name,
        "policies": results.policies(),
        "axes": results.axes,
        "shown_metrics": reports.shown_metrics,
        "seed": results.points.first().map(|point| point.scenario.seed),
        "points": results.points.len(),
        "replications": results.replications(),
        "runs": results.distinct_runs,
        "failed": results.failed_runs(),
    });
    serde_json::from_value(summary).expect("an object")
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

/// Writes or replaces files in a results directory. `files` holds the name and the content of
/// each file.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn write_reports(directory: &Path, files: &[(&str, Vec<u8>)]) -> Result<(), StoreError> {
    for (name, content) in files {
        write_atomically(&directory.join(name), |file| file.write_all(content))?;
    }
    Ok(())
}
