//! `manifest.json`, which records the inputs and the build that produced the results of a directory.

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use sim_core::UserError;

use crate::sweep::Inputs;
use crate::util::disk::write_atomically;
use crate::util::error::StoreError;
use crate::util::json;

/// The file that records which inputs and which build produced the results.
pub(super) const MANIFEST: &str = "manifest.json";
/// The value of `tool` in a manifest.
pub(super) const TOOL: &str = "lbsim";

/// The content of `manifest.json` until all runs have finished.
#[derive(Serialize)]
pub(super) struct InitialManifest<'a> {
    pub tool: &'static str,
    pub engine: &'static str,
    pub inputs: &'a Inputs,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub metrics: Vec<&'a str>,
    /// Whether the command that wrote the manifest ran only a shard.
    pub is_shard: bool,
    /// The files of earlier results, which are replaced or removed once all runs have finished.
    pub files: Vec<&'a str>,
}

/// The content of `manifest.json` once all runs have finished. `docs/reference/metrics.md`
/// describes the fields.
#[derive(Serialize)]
pub(super) struct Manifest<'a, E> {
    pub tool: &'static str,
    pub version: &'static str,
    pub engine: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<&'static str>,
    pub name: &'a str,
    pub policies: Vec<&'a str>,
    pub axes: &'a [String],
    pub metrics: Vec<&'a str>,
    pub seed: Option<u64>,
    pub points: usize,
    pub replications: Option<usize>,
    pub runs: usize,
    pub failed: usize,
    pub inputs: &'a Inputs,
    pub files: &'a [String],
    #[serde(flatten)]
    pub extra: E,
}

/// The field of the manifest that holds an [`OriginalReport`], or `null` once that report is replaced.
pub const ORIGINAL_REPORT: &str = "original_report";

/// Describes the HTML report that was written together with the tables.
///
/// If the simulating command wrote that report, it can show more than the directory saves: the experiments
/// of `--why`, and the animation of a trace. It therefore cannot always be written again.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct OriginalReport {
    /// Whether the report shows the experiments of `--why`.
    pub has_experiments: bool,
}

/// Returns what the manifest of `directory` says about the original report. Returns `None` if there
/// was no such report, or after [`forget_original_report`].
pub fn find_original_report(directory: &Path) -> Option<OriginalReport> {
    OriginalReport::deserialize(&read_manifest(directory)[ORIGINAL_REPORT]).ok()
}

/// Records in the manifest of `directory` that the original report has been replaced.
///
/// # Errors
/// Fails if the manifest cannot be written.
pub fn forget_original_report(directory: &Path) -> Result<(), StoreError> {
    let mut manifest = read_manifest(directory);
    match manifest.get_mut(ORIGINAL_REPORT).map(Value::take) {
        None | Some(Value::Null) => Ok(()),
        Some(_) => write_manifest(directory, &manifest),
    }
}

/// Returns whether `manifest` records `inputs`. Ignores the path of the input file, which can differ
/// between the machines that run the shards.
pub(super) fn has_inputs(manifest: &Value, inputs: &Inputs) -> bool {
    let Some(mut saved) = manifest_inputs(manifest) else {
        return false;
    };
    saved.source.clone_from(&inputs.source);
    saved == *inputs
}

/// Reads the manifest of a directory. Returns JSON `null` if the manifest is missing or damaged.
pub(super) fn read_manifest(directory: &Path) -> Value {
    let text = fs::read_to_string(directory.join(MANIFEST)).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}

pub(super) fn manifest_inputs(manifest: &Value) -> Option<Inputs> {
    Inputs::deserialize(&manifest["inputs"]).ok()
}

/// Returns whether `manifest` was written after all runs had finished.
pub(super) fn is_final(manifest: &Value) -> bool {
    manifest.get("runs").is_some()
}

/// Returns the names of the metrics that `--metric` has requested.
pub(super) fn manifest_metrics(manifest: &Value) -> Vec<&str> {
    Vec::deserialize(&manifest["metrics"]).unwrap_or_default()
}

/// Returns the file names that a manifest lists. Skips any name with a path, because a path could
/// lead out of the results directory.
pub(super) fn manifest_files(manifest: &Value) -> Vec<&str> {
    let mut names = Vec::<&str>::deserialize(&manifest["files"]).unwrap_or_default();
    names.retain(|name| Path::new(name).file_name() == Some(name.as_ref()));
    names
}

pub(super) fn write_manifest(
    directory: &Path,
    manifest: &impl Serialize,
) -> Result<(), StoreError> {
    let text = format!("{:#}\n", json::to_value(manifest));
    write_atomically(&directory.join(MANIFEST), |file| {
        file.write_all(text.as_bytes())
    })
}

/// Returns whether `directory` contains a valid `manifest.json`, even if the command that wrote it
/// has not finished.
pub fn has_manifest(directory: &Path) -> bool {
    manifest_inputs(&read_manifest(directory)).is_some()
}

/// Returns whether `directory` has its tables and its final manifest. Both are missing if only shards
/// have run, or if the command was stopped.
pub fn is_finished(directory: &Path) -> bool {
    is_final(&read_manifest(directory))
}

/// Checks that the manifest of `directory` still records `inputs`.
///
/// # Errors
/// Fails if another command has recorded other inputs.
pub fn check_inputs_unchanged(directory: &Path, inputs: &Inputs) -> Result<(), StoreError> {
    if has_inputs(&read_manifest(directory), inputs) {
        return Ok(());
    }
    let directory = directory.display();
    let problem = format!("another sweep has started in `{directory}`, so no file was written");
    Err(StoreError::Refused(
        UserError::new(problem).with_file(directory),
    ))
}

/// Returns whether `path` is one of the files that a command wrote to a results directory.
pub fn is_result_file(path: &Path) -> bool {
    let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
        return false;
    };
    let manifest = read_manifest(directory);
    manifest["tool"] == TOOL && manifest_files(&manifest).iter().any(|file| name == *file)
}
