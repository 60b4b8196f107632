//! Finds the runs that a sweep lacks in other results directories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::manifest::Manifest;
use super::saved_runs::SavedRuns;
use crate::execute::Runs;
use crate::plan::{Plan, RunId};

/// Returns the successful runs among `missing` that the `directories` have saved. Ignores any directory that cannot
/// be read, because its runs can be simulated instead.
pub(super) fn find_runs(plan: &Plan, missing: &[RunId], directories: &[PathBuf]) -> Runs {
    let mut missing: BTreeSet<RunId> = missing.iter().copied().collect();
    let ids = plan.all_specs().map(|spec| spec.id.as_str());
    let spec_by_id: BTreeMap<&str, u32> = ids.zip(0..).collect();

    let mut found = Runs::default();
    for directory in directories {
        if missing.is_empty() {
            break;
        }
        // The journals are large, and most directories have none of the runs.
        if !lists_any(directory, plan, &spec_by_id, &missing) {
            continue;
        }
        let Ok(saved) = SavedRuns::read(plan, &[directory], |id| missing.contains(&id)) else {
            continue;
        };

        for (id, run) in saved.runs.finished {
            if run.outcome.is_ok() {
                missing.remove(&id);
                found.finished.insert(id, run);
            }
        }
    }
    found
}

/// Returns whether the manifest of `directory` lists one of the `missing` runs.
fn lists_any(
    directory: &Path,
    plan: &Plan,
    spec_by_id: &BTreeMap<&str, u32>,
    missing: &BTreeSet<RunId>,
) -> bool {
    let Ok(manifest) = Manifest::read(directory) else {
        return false;
    };

    for (id, &replication) in manifest.ids.iter().chain(&manifest.later_ids) {
        if let Some(&spec) = spec_by_id.get(plan.needs.keep.trim_id(id)) {
            let first = RunId {
                spec,
                replication: 0,
            };
            if missing
                .range(first..RunId { spec, replication })
                .next()
                .is_some()
            {
                return true;
            }
        }
    }
    false
}
