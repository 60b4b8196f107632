//! Opens a results directory for a sweep, and resumes the runs that its journals lack.

use std::fs;
use std::path::{Path, PathBuf};

use sim_core::UserError;
use sim_core::metrics::Metric;

use super::journal::{self, Journal, Retention};
use super::lock::Lock;
use super::manifest::{
    InitialManifest, TOOL, has_inputs, is_final, manifest_files, manifest_inputs, manifest_metrics,
    read_manifest, write_manifest,
};
use super::saved_runs::{ExecuteOrSaveError, SavedRuns};
use super::tables;
use crate::execute::{Executor, Runs};
use crate::plan::identity::ENGINE;
use crate::plan::{Plan, RunId, Shard};
use crate::results::Results;
use crate::sweep::{Inputs, Sweep};
use crate::util::disk::{self, is_temporary, remove_abandoned};
use crate::util::error::{StoreError, io_error};
use crate::util::files;

/// How a command uses a results directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct Access<'a> {
    /// The runs that the command executes. With `--shard`, it only adds a journal file, so several
    /// shards can use the directory at the same time.
    pub shard: Shard,
    /// Whether lbsim chose the directory because `--out` was not given. lbsim then refuses to
    /// overwrite results that come from a different scenario or sweep file.
    pub is_default: bool,
    /// The metrics of `--metric`. If the command ends before it has written its tables, `lbsim sweep DIR`
    /// writes the tables with these metrics.
    pub metrics: &'a [&'static Metric],
}

impl Access<'_> {
    fn is_shard(self) -> bool {
        self.shard != Shard::ALL
    }
}

/// A results directory that has been checked and locked for one sweep. The lock lasts until this
/// value is dropped.
pub struct ResultsDir {
    path: PathBuf,
    shard: Shard,
    retention: Retention,
    /// The journal files that [`Self::resume`] had no use for.
    stale_journals: Vec<PathBuf>,
    reused_runs: u64,
    _lock: Lock,
}

impl ResultsDir {
    /// Creates and locks the results directory for a sweep, or checks that an existing directory can be
    /// reused. If another command is using the directory, calls `on_wait` and waits.
    ///
    /// # Errors
    /// Fails if the directory cannot be read or written, contains files that lbsim did not write, or
    /// has a symbolic link in place of its subdirectory `journal`. Fails if two columns of the sweep's
    /// tables would have the same name.
    ///
    /// Also fails if the directory holds unrelated results. Results are unrelated in these cases:
    ///
    /// - The old and the new sweep file differ in their key `name`, or only one of the two commands has
    ///   a sweep file with a `name`.
    /// - `--out` was not given, and the results come from a different scenario or sweep file.
    /// - This command runs a shard, and the results come from a different file or different options.
    pub fn open(
        directory: &Path,
        sweep: &Sweep,
        access: Access<'_>,
        on_wait: impl FnOnce(),
    ) -> Result<Self, StoreError> {
        let refuse = |problem: &str| {
            let directory = directory.display();
            Err(StoreError::Refused(
                UserError::new(format!("`{directory}` {problem}"))
                    .with_file(directory)
                    .with_help("choose another directory with --out, or remove it"),
            ))
        };

        tables::names::check_distinct(&Results::planned(sweep)).map_err(StoreError::Refused)?;
        if directory.exists() && !directory.is_dir() {
            return refuse("is not a directory");
        }
        fs::create_dir_all(directory).map_err(io_error("create", directory))?;
        let lock = Lock::acquire(directory, access.is_shard(), on_wait);

        let entries = disk::list(directory)?;
        let journals = journal::list(directory)?;
        // Read the manifest only after listing the files. Another shard may be filling the directory
        // right now, and it writes the manifest first. In this order, we never see that shard's files
        // without its manifest, which would make them look like files that lbsim did not write.
        let previous = read_manifest(directory);
        let problem = match manifest_inputs(&previous) {
            Some(saved) => find_conflict(&saved, &sweep.inputs, access),
            None if has_foreign_files(&entries, &journals) => {
                Some("contains files that lbsim did not write")
            }
            None => None,
        };
        if let Some(problem) = problem {
            return refuse(problem);
        }

        // A sweep may reuse the runs of `lbsim run`, which must then last as long as its own runs.
        let retention = Retention::for_verb(sweep.inputs.verb);
        if retention == Retention::Permanent {
            for path in &journals {
                journal::make_permanent(path)?;
            }
        }

        // A shard or an interrupted command writes no final manifest. Record new inputs now, so that
        // `read` cannot return the results of earlier inputs.
        let metrics: Vec<_> = access.metrics.iter().map(|metric| metric.name).collect();
        let is_recorded = previous["engine"] == ENGINE
            && has_inputs(&previous, &sweep.inputs)
            && (is_final(&previous) || manifest_metrics(&previous) == metrics);
        if !is_recorded {
            let initial = InitialManifest {
                tool: TOOL,
                engine: ENGINE,
                inputs: &sweep.inputs,
                metrics,
                is_shard: access.is_shard(),
                files: manifest_files(&previous),
            };
            write_manifest(directory, &initial)?;
        }
        Ok(Self {
            path: directory.to_owned(),
            shard: access.shard,
            retention,
            stale_journals: Vec::new(),
            reused_runs: 0,
            _lock: lock,
        })
    }

    /// Returns the path of the directory, as the user gave it.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns how many runs [`Self::resume`] did not simulate, because a journal had their result.
    pub const fn reused_runs(&self) -> u64 {
        self.reused_runs
    }

    /// Creates a journal file for this process.
    ///
    /// # Errors
    /// Fails like [`Journal::create`].
    pub fn create_journal(&self) -> Result<Journal, StoreError> {
        Journal::create(&self.path, self.retention)
    }

    /// Returns the runs of the shard that have no successful result yet, with the longest first.
    ///
    /// # Errors
    /// Fails like [`SavedRuns::read`].
    pub fn find_missing(&self, plan: &Plan) -> Result<Vec<RunId>, StoreError> {
        Ok(self.read_successful(plan)?.1)
    }

    /// Executes the runs of the shard that have no successful result yet, and saves each immediately.
    /// Returns all runs of the shard, or `None` if the executor was stopped.
    ///
    /// # Errors
    /// Fails if a journal cannot be read or written, and like [`Executor::run_all`].
    pub fn resume(
        &mut self,
        plan: &Plan,
        executor: &Executor,
    ) -> Result<Option<Runs>, ExecuteOrSaveError> {
        executor.check_details_fit(plan)?;

        let (mut saved, missing) = self.read_successful(plan)?;
        self.stale_journals = saved.stale_journals;
        self.reused_runs = saved.runs.finished.len() as u64;
        executor.progress.add_reused(self.reused_runs);
        if missing.is_empty() {
            return Ok(Some(saved.runs));
        }

        // Create the journal first, so that an unwritable directory fails before any simulation.
        let journal = self.create_journal()?;
        let Some(executed) = journal.record_runs(plan, missing, executor)? else {
            return Ok(None);
        };
        saved.runs.finished.extend(executed.finished);
        Ok(Some(saved.runs))
    }

    /// Returns the saved runs of the shard that have succeeded, and the IDs of its other runs.
    fn read_successful(&self, plan: &Plan) -> Result<(SavedRuns, Vec<RunId>), StoreError> {
        let mut saved = SavedRuns::read(plan, &[&self.path], self.shard)?;
        saved.runs.finished.retain(|_, run| run.outcome.is_ok());
        let own_runs = self.shard.run_ids(plan);
        let missing = own_runs
            .filter(|id| !saved.runs.finished.contains_key(id))
            .collect();
        Ok((saved, missing))
    }

    /// Removes the journal files that [`Self::resume`] had no use for.
    pub fn remove_stale_journals(&self) {
        remove_abandoned(self.stale_journals.iter());
    }
}

/// Returns whether the `entries` of a directory without a valid manifest come from another program.
fn has_foreign_files(entries: &[PathBuf], journals: &[PathBuf]) -> bool {
    // A journal shows that lbsim wrote the directory, even if the manifest is missing or damaged.
    let has_journal = journals.iter().any(|path| journal::has_entries(path));
    !has_journal && entries.iter().any(|path| !is_temporary(path))
}

/// Returns why a command with the inputs `new` must not use a directory with results for the inputs
/// `saved`, or `None` if the command may use it.
fn find_conflict(saved: &Inputs, new: &Inputs, access: Access<'_>) -> Option<&'static str> {
    if access.is_default && saved.source != new.source {
        return Some("contains the results of another file");
    }
    if access.is_shard() && !is_same_sweep(saved, new) {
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
    a.changes == b.changes && (a.source == b.source || is_same_text)
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::thread;

    use super::*;
    use crate::fixtures;
    use crate::store::check_inputs_unchanged;

    const SHARD: Access<'_> = Access {
        shard: Shard { index: 0, count: 2 },
        is_default: false,
        metrics: &[],
    };

    #[test]
    #[cfg_attr(not(unix), ignore = "needs Unix")]
    fn only_shards_share_a_directory() {
        let directory = tempfile::tempdir().expect("a folder");
        let sweep = fixtures::sweep();
        let whole = Access::default();
        for (first, second, waits) in [
            (SHARD, SHARD, false),
            (SHARD, whole, true),
            (whole, SHARD, true),
            (whole, whole, true),
        ] {
            let mut held =
                Some(ResultsDir::open(directory.path(), &sweep, first, || {}).expect("ours"));
            drop(ResultsDir::open(directory.path(), &sweep, second, || held = None).expect("ours"));
            assert_eq!(held.is_none(), waits, "{first:?}, {second:?}");
        }
    }

    #[test]
    #[cfg_attr(not(unix), ignore = "needs Unix")]
    fn an_exclusive_lock_waits_for_a_shard_that_has_brought_new_inputs() {
        let directory = tempfile::tempdir().expect("a folder");
        let mut sweep = fixtures::sweep();
        let inputs = sweep.inputs.clone();
        drop(ResultsDir::open(directory.path(), &sweep, SHARD, || {}).expect("ours"));
        let mut lock = Lock::acquire(directory.path(), true, || {});
        assert!(check_inputs_unchanged(directory.path(), &inputs).is_ok());

        sweep.inputs.details = true;
        let mut shard = ResultsDir::open(directory.path(), &sweep, SHARD, || {}).ok();
        assert!(shard.is_some());
        lock.make_exclusive(|| shard = None);
        assert!(shard.is_none());
        assert!(check_inputs_unchanged(directory.path(), &inputs).is_err());
    }

    /// A batch system can start several shards at the same moment, and all of them open the
    /// directory.
    #[test]
    fn many_threads_can_open_a_new_directory_concurrently() {
        const OPENERS: usize = 8;
        let parent = tempfile::tempdir().expect("a folder");
        let sweep = fixtures::sweep();
        let start = Barrier::new(OPENERS);
        thread::scope(|scope| {
            for _ in 0..OPENERS {
                scope.spawn(|| {
                    for round in 0..100 {
                        start.wait();
                        let directory = parent.path().join(round.to_string());
                        drop(ResultsDir::open(&directory, &sweep, SHARD, || {}).expect("ours"));
                    }
                });
            }
        });
    }
}
