//! Decides whether a command may write to a directory, and whether the results there must be moved first.

use std::path::Path;

use sim_core::UserError;
use sim_core::metrics::Metric;

use super::FORMAT;
use super::journal::{self, JOURNAL_DIR};
use super::lock::LOCK_FILE;
use super::manifest::Manifest;
use super::stored_plan::StoredPlan;
use crate::plan::Shard;
use crate::sweep::Inputs;
use crate::util::disk::{self, is_temporary};
use crate::util::error::StoreError;
use crate::util::files;

/// How a command uses a results directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct Access<'a> {
    /// The runs that the command executes. With `--shard`, it only adds a journal file, so several
    /// shards can use the directory at the same time.
    pub shard: Shard,
    /// Why the command writes to this directory.
    pub target: Target,
    /// The metrics of `--metric`. If the command ends before it has written its tables, `lbsim sweep DIR`
    /// writes the tables with these metrics.
    pub metrics: &'a [&'static Metric],
    /// Whether the command has `--why`.
    pub has_experiments: bool,
}

/// Why a command writes to a directory. This decides which results in the directory it may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Target {
    /// `--out` names the directory.
    #[default]
    Out,
    /// lbsim has chosen the directory. It must not hold the results of another scenario or sweep file.
    Default,
    /// The command is the one that the directory has saved, with further options.
    Saved,
}

impl Access<'_> {
    pub(super) fn is_shard(self) -> bool {
        self.shard != Shard::ALL
    }
}

/// The results that a command finds in its directory.
pub(super) struct Earlier {
    pub manifest: Manifest,
    /// Whether the command must move these results to a subdirectory before it writes its own.
    pub must_move: bool,
}

/// Returns the results in `directory`, if there are any. Fails if the command with these `inputs` and this `plan` must
/// not write there.
pub(super) fn inspect(
    directory: &Path,
    inputs: &Inputs,
    plan: &StoredPlan,
    access: Access<'_>,
) -> Result<Option<Earlier>, StoreError> {
    let Some(manifest) = check_owner(directory)? else {
        return Ok(None);
    };

    let saved = manifest.inputs(directory).ok();
    if let Some(saved) = &saved
        && let Some(problem) = find_conflict(saved, inputs, access)
    {
        return Err(refuse(directory, problem));
    }

    // Results that this build cannot simulate again, or cannot compare with its own, are never replaced.
    let is_foreign = !manifest.build.is_current() || manifest.format != FORMAT || saved.is_none();
    let loses_results = || {
        let is_kept = |earlier: StoredPlan| earlier.is_part_of(plan);
        let loses_experiments = manifest.has_experiments && !access.has_experiments;
        loses_experiments || !manifest.read_plan(directory).is_ok_and(is_kept)
    };
    let must_move = is_foreign || !manifest.files.is_empty() && loses_results();
    Ok(Some(Earlier {
        manifest,
        must_move,
    }))
}

/// Returns the manifest of `directory`, if there is one. Fails if the manifest is unreadable, or if it is missing
/// although there are files that a command could overwrite.
pub(super) fn check_owner(directory: &Path) -> Result<Option<Manifest>, StoreError> {
    let entries = disk::list(directory)?;
    let journals = journal::list(directory)?;
    // Read the manifest only after listing the files. Another shard may be filling the directory
    // right now, and it writes the manifest first. In this order, we never see that shard's files
    // without its manifest, which would make them look like files that lbsim did not write.
    let found = match Manifest::find(directory) {
        Ok(Some(manifest)) => return Ok(Some(manifest)),
        Err(error @ StoreError::Io { .. }) => return Err(error),
        found => found,
    };

    let has_runs = journals.iter().any(|path| journal::has_entries(path));
    let is_harmless = |path: &Path| {
        is_temporary(path) || path.ends_with(LOCK_FILE) || has_runs && path.ends_with(JOURNAL_DIR)
    };
    if entries.iter().all(|path| is_harmless(path)) {
        return found;
    }
    if !has_runs {
        return Err(refuse(directory, "contains files that lbsim did not write"));
    }

    let directory = directory.display();
    let error = UserError::new(format!(
        "`{directory}` has results, but no readable manifest.json"
    ))
    .with_file(directory)
    .with_help("choose another directory with --out")
    .with_help(format!(
        "to reuse the runs, first copy only `{JOURNAL_DIR}` there"
    ));
    Err(StoreError::Refused(error))
}

pub(super) fn refuse(directory: &Path, problem: &str) -> StoreError {
    let directory = directory.display();
    StoreError::Refused(
        UserError::new(format!("`{directory}` {problem}"))
            .with_file(directory)
            .with_help("choose another directory with --out, or remove it"),
    )
}

/// Returns why a command with the inputs `new` must not use a directory with results for the inputs
/// `saved`, or `None` if the command may use it.
fn find_conflict(saved: &Inputs, new: &Inputs, access: Access<'_>) -> Option<&'static str> {
    if access.target == Target::Default && saved.source != new.source {
        return Some("contains the results of another file");
    }
    if access.is_shard() && access.target != Target::Saved && !is_same_sweep(saved, new) {
        return Some("contains the results of another sweep (the order of the options counts too)");
    }

    let sweep_name = |inputs: &Inputs| files::parse_table(inputs.sweep.as_ref()?).remove("name");
    match sweep_name(saved) {
        name if name == sweep_name(new) => None,
        Some(_) => Some("contains the results of another sweep"),
        None => Some("contains the results of a scenario"),
    }
}

/// Returns whether two commands have the same options and the same file. The file counts as the
/// same if either its path or its text is unchanged.
fn is_same_sweep(a: &Inputs, b: &Inputs) -> bool {
    let is_same_text = a.sweep == b.sweep && a.scenario == b.scenario;
    let [a_paths, b_paths] = [a, b].map(|inputs| inputs.versions.iter().map(|it| &it.path));
    a.changes == b.changes && a_paths.eq(b_paths) && (a.source == b.source || is_same_text)
}
