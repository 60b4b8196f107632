//! Reads the results of an earlier command: plans its inputs again, and finds the runs in the journals.

use std::path::Path;

use sim_core::UserError;
use sim_core::config::CustomPolicy;
use sim_core::metrics::metric;
use sim_core::util::format::{group_digits, pluralize};

use super::manifest::{
    TOOL, has_inputs, is_finished, manifest_inputs, manifest_metrics, read_manifest,
};
use super::saved_runs::{SavedRuns, describe_other_engines};
use crate::plan::Shard;
use crate::plan::identity::ENGINE;
use crate::results::Results;
use crate::study::load::Loader;
use crate::sweep::{Sweep, SweepErrors};
use crate::util::error::StoreError;

/// Reads the results of one scenario or sweep, whose runs may be spread over several directories.
///
/// # Errors
/// Fails if a directory has no readable results, if the directories come from different inputs, if
/// an incompatible build of lbsim wrote them, or if runs are missing.
pub fn read(directories: &[&Path], custom: &[CustomPolicy]) -> Result<Results, StoreError> {
    let results = read_results(directories, custom);
    // The results of another version can fail in any of these ways, so report the version as the cause.
    if results.is_err() {
        for directory in directories {
            check_version(directory).map_err(StoreError::Refused)?;
        }
    }
    results
}

/// Fails if the manifest of `directory` comes from another version of lbsim or of its engine.
fn check_version(directory: &Path) -> Result<(), UserError> {
    let manifest = read_manifest(directory);
    let engine = match manifest["engine"].as_str() {
        Some(engine) if manifest["tool"] == TOOL && engine != ENGINE => engine.escape_debug(),
        _ => return Ok(()),
    };

    let directory = directory.display();
    let problem =
        format!("`{directory}` was written by lbsim {engine}, but this is lbsim {ENGINE}");
    Err(UserError::new(problem)
        .with_file(directory)
        .with_help("use that version, or repeat the original command to simulate the runs again"))
}

/// Like [`read`], but does not check whether another version of lbsim has caused an error.
fn read_results(directories: &[&Path], custom: &[CustomPolicy]) -> Result<Results, StoreError> {
    let directory = directories[0].display();
    let describe =
        |problem: &str| UserError::new(format!("`{directory}` {problem}")).with_file(&directory);
    let refused = |problem: &str| StoreError::Refused(describe(problem));

    let manifest = read_manifest(directories[0]);
    let Some(inputs) = manifest_inputs(&manifest) else {
        return Err(refused(
            "contains no results of `lbsim run` or `lbsim sweep`",
        ));
    };
    for other in &directories[1..] {
        if !has_inputs(&read_manifest(other), &inputs) {
            return Err(refused(&format!(
                "and `{}` contain results of different sweeps or settings",
                other.display()
            )));
        }
    }

    let loader = Loader::new(Path::new(""), custom);
    let sweep = Sweep::restore(inputs, loader).map_err(|SweepErrors { errors, .. }| {
        let error = errors.first().map(ToString::to_string).unwrap_or_default();
        refused(&format!(
            "was written by an incompatible build of lbsim: {error}"
        ))
    })?;

    let plan = &sweep.plan;
    let runs = SavedRuns::read(plan, directories, Shard::ALL)?.runs;
    let missing = runs.missing(plan).len() as u64;
    if missing > 0 {
        let total = pluralize(plan.run_count(), "run");
        let is_shard = |directory: &&Path| read_manifest(directory)["is_shard"] == true;
        let (cause, help) = if directories.iter().any(is_shard) {
            (
                "not all shards have finished",
                "run the other shards, or repeat the command of a shard without --shard",
            )
        } else if is_finished(directories[0]) {
            (
                "the runs are in other directories, or their journal was deleted",
                "name all directories of the sweep, or run it again",
            )
        } else {
            (
                "the command was interrupted",
                "run it again, which reuses the finished runs",
            )
        };
        let error = describe(&format!("is missing {} of {total}", group_digits(missing)))
            .with_note(describe_other_engines(directories)?.unwrap_or_else(|| cause.to_owned()))
            .with_help(help);
        return Err(StoreError::Refused(error));
    }

    let metric_names = manifest_metrics(&manifest);
    Ok(Results {
        extra_metrics: metric_names.into_iter().filter_map(metric).collect(),
        ..Results::new(&sweep, &runs)
    })
}
