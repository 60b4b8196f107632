//! Opens a results directory for a sweep, and resumes the runs that its journals lack.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::guard::{self, Access, Target};
use super::journal::{self, Journal, Retention};
use super::lock::Lock;
use super::manifest::Manifest;
use super::previous::{MovedResults, move_results};
use super::saved_runs::{ExecuteOrSaveError, SavedRuns};
use super::stored_plan::StoredPlan;
use super::write::{Reports, write};
use super::{reuse, tables};
use crate::execute::{Executor, Runs};
use crate::plan::identity::Build;
use crate::plan::{Plan, RunId};
use crate::results::Results;
use crate::sweep::Sweep;
use crate::util::disk::{self, remove_abandoned};
use crate::util::error::{StoreError, io_error};

/// A shard that must move earlier results says that it waits after this many attempts, which take about a second.
const SILENT_ATTEMPTS: u32 = 20;

/// A results directory that has been checked and locked for one sweep. The lock lasts until this
/// value is dropped.
pub struct ResultsDir {
    path: PathBuf,
    target: Target,
    retention: Retention,
    stored_plan: StoredPlan,
    moved: Option<MovedResults>,
    /// The runs of the current stage.
    wanted: BTreeSet<RunId>,
    /// Those of `wanted` that have succeeded in the journals, if they have been read and no journal was created since.
    saved: Option<SavedRuns>,
    /// The journal files that [`Self::resume`] had no use for in any stage, or `None` before the first.
    stale_journals: Option<Vec<PathBuf>>,
    reused_runs: u64,
    _lock: Lock,
}

impl ResultsDir {
    /// Creates and locks the results directory for a sweep, or checks that an existing directory can be
    /// reused. If another command is using the directory, calls `on_wait` and waits.
    ///
    /// First moves the results in the directory to a subdirectory if they come from another engine, or if the
    /// command would lose any of them.
    ///
    /// # Errors
    /// Fails if the directory cannot be read or written, has files but no readable manifest, or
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
        on_wait: impl Fn(),
    ) -> Result<Self, StoreError> {
        tables::names::check_distinct(&Results::planned(sweep)).map_err(StoreError::Refused)?;
        if directory.exists() && !directory.is_dir() {
            return Err(guard::refuse(directory, "is not a directory"));
        }
        fs::create_dir_all(directory).map_err(io_error("create", directory))?;
        // The directory of another program must not even get a lock file.
        guard::check_owner(directory)?;

        let stored_plan = StoredPlan::new(sweep);
        let mut lock = Lock::for_writing(directory, access.is_shard(), &on_wait);
        let inspect = || guard::inspect(directory, &sweep.inputs, &stored_plan, access);
        let mut earlier = inspect()?;
        let mut attempts = 0;
        while lock.is_shared() && earlier.as_ref().is_some_and(|earlier| earlier.must_move) {
            attempts += 1;
            if attempts == SILENT_ATTEMPTS {
                on_wait();
            }
            lock.try_upgrade();
            earlier = inspect()?;
        }

        let mut moved = None;
        if let Some(earlier) = earlier.take_if(|earlier| earlier.must_move) {
            moved = Some(move_results(directory, &earlier.manifest)?);
        }
        let earlier = earlier.map(|earlier| earlier.manifest);
        record_sweep(directory, sweep, &stored_plan, access, earlier)?;
        if access.is_shard() && !lock.is_shared() {
            lock.share();
        }

        // A sweep may reuse the runs of `lbsim run`, which must then last as long as its own runs.
        let retention = Retention::for_verb(sweep.inputs.verb);
        if retention == Retention::Permanent {
            for path in journal::list(directory)? {
                journal::make_permanent(&path)?;
            }
        }

        Ok(Self {
            path: directory.to_owned(),
            target: access.target,
            retention,
            stored_plan,
            moved,
            wanted: BTreeSet::new(),
            saved: None,
            stale_journals: None,
            reused_runs: 0,
            _lock: lock,
        })
    }

    /// Returns the path of the directory, as the user gave it.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the earlier results that [`Self::open`] has moved, if any.
    pub const fn moved(&self) -> Option<&MovedResults> {
        self.moved.as_ref()
    }

    /// Returns how many runs [`Self::resume`] did not simulate, because a journal had their result.
    pub const fn reused_runs(&self) -> u64 {
        self.reused_runs
    }

    /// Creates a journal file for this process.
    ///
    /// # Errors
    /// Fails like [`Journal::create`].
    pub fn create_journal(&mut self) -> Result<Journal, StoreError> {
        self.saved = None;
        Journal::create(&self.path, self.retention)
    }

    /// Selects the runs `ids` as the current stage, to which the following methods apply.
    pub fn start_stage(&mut self, ids: Vec<RunId>) {
        self.wanted = ids.into_iter().collect();
        self.saved = None;
    }

    /// Returns the runs of the stage that have no successful result yet.
    ///
    /// # Errors
    /// Fails like [`SavedRuns::read`].
    pub fn find_missing(&mut self, plan: &Plan) -> Result<Vec<RunId>, StoreError> {
        let saved = self.take_saved(plan)?;
        let wanted = self.wanted.iter().copied();
        let missing = wanted
            .filter(|id| !saved.runs.finished.contains_key(id))
            .collect();
        self.saved = Some(saved);
        Ok(missing)
    }

    /// Copies the missing runs that other directories have. It looks in `others`, in the
    /// subdirectories, and also in the sibling directories if lbsim has chosen this directory.
    ///
    /// # Errors
    /// Fails if a journal of this directory cannot be read or written.
    pub fn copy_missing(&mut self, plan: &Plan, others: &[PathBuf]) -> Result<(), StoreError> {
        let mut sources = [others, &disk::list(&self.path)?].concat();
        if let (Target::Default, Some(parent)) = (self.target, self.path.parent()) {
            sources.extend(disk::list(parent).unwrap_or_default());
        }
        sources.retain(|source| *source != self.path);

        let found = reuse::find_runs(plan, &self.find_missing(plan)?, &sources);
        if !found.finished.is_empty() {
            let mut saved = self.take_saved(plan)?;
            self.create_journal()?.copy_runs(plan, &found)?;
            saved.runs.finished.extend(found.finished);
            self.saved = Some(saved);
        }
        Ok(())
    }

    /// Executes the runs of the stage that have no successful result yet, and saves each immediately.
    /// Returns all runs of the stage, or `None` if the executor was stopped.
    ///
    /// # Errors
    /// Fails if a journal cannot be read or written, and like [`Executor::run_all`].
    pub fn resume(
        &mut self,
        plan: &Plan,
        executor: &Executor,
    ) -> Result<Option<Runs>, ExecuteOrSaveError> {
        executor.check_details_fit(plan)?;

        let missing = self.find_missing(plan)?;
        let mut saved = self.take_saved(plan)?;
        let stale = self
            .stale_journals
            .get_or_insert_with(|| saved.stale_journals.clone());
        stale.retain(|path| saved.stale_journals.contains(path));

        let reused = saved.runs.finished.len() as u64;
        self.reused_runs += reused;
        executor.progress.add_reused(reused);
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

    /// Returns the saved runs of the stage that have succeeded. Reads the journals only if necessary.
    fn take_saved(&mut self, plan: &Plan) -> Result<SavedRuns, StoreError> {
        if let Some(saved) = self.saved.take() {
            return Ok(saved);
        }
        let mut saved = SavedRuns::read(plan, &[&self.path], |id| self.wanted.contains(&id))?;
        saved.runs.finished.retain(|_, run| run.outcome.is_ok());
        Ok(saved)
    }

    /// Records the stages that `plan` has gained, so that [`Self::finish`] stores them.
    pub fn record_later_stages(&mut self, plan: &Plan) {
        self.stored_plan.add_later_stages(plan);
    }

    /// Writes the tables of `results`, the `reports` and the final manifest. Removes the files of earlier results,
    /// and the journal files that [`Self::resume`] had no use for.
    ///
    /// # Errors
    /// Fails if a file cannot be written, or if the directory cannot be synced to disk.
    pub fn finish(&self, results: &Results, reports: &Reports) -> Result<(), StoreError> {
        write(&self.path, &self.stored_plan, results, reports)?;
        remove_abandoned(self.stale_journals.iter().flatten());
        Ok(())
    }
}

/// Writes the manifest of `sweep`, unless the `earlier` one already describes it. A shard or an interrupted command
/// writes no final manifest, and a reader must not mistake the earlier results for its results.
fn record_sweep(
    directory: &Path,
    sweep: &Sweep,
    plan: &StoredPlan,
    access: Access<'_>,
    earlier: Option<Manifest>,
) -> Result<(), StoreError> {
    let metrics = access.metrics.iter().map(|metric| metric.name.to_owned());
    let mut manifest = Manifest::new(Build::default(), &sweep.inputs, metrics.collect(), plan);
    manifest.is_shard = access.is_shard();

    if let Some(earlier) = earlier {
        let has_same_metrics = earlier.is_finished() || earlier.metrics == manifest.metrics;
        // While a study grows, its finished results still open, and the same options resume it.
        let stays_readable =
            access.target == Target::Saved && earlier.is_finished() && !access.is_shard();
        if stays_readable || has_same_metrics && earlier.has_same_runs(&manifest) {
            return Ok(());
        }
        manifest.files = earlier.files;
        manifest.has_experiments = earlier.has_experiments;
    }
    manifest.write(directory, plan)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::sync::Barrier;
    use std::thread;

    use super::*;
    use crate::fixtures;
    use crate::plan::Shard;
    use crate::store::read;

    const SHARD: Access<'_> = Access {
        shard: Shard { index: 0, count: 2 },
        target: Target::Out,
        metrics: &[],
        has_experiments: false,
    };

    #[test]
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
            let held = RefCell::new(ResultsDir::open(directory.path(), &sweep, first, || {}).ok());
            let release = || drop(held.take());
            drop(ResultsDir::open(directory.path(), &sweep, second, release).expect("ours"));
            assert_eq!(held.borrow().is_none(), waits, "{first:?}, {second:?}");
        }
    }

    #[test]
    fn a_reader_writes_nothing_after_a_shard_has_brought_new_inputs() {
        let directory = tempfile::tempdir().expect("a folder");
        let mut sweep = fixtures::sweep();
        let mut whole =
            ResultsDir::open(directory.path(), &sweep, Access::default(), || {}).expect("ours");
        whole.start_stage(sweep.plan.run_ids().collect());
        whole
            .resume(&sweep.plan, &Executor::new(Some(1)))
            .expect("simulated");
        drop(whole);
        let saved = read(&[directory.path()], &[], || {}).expect("all runs");

        sweep.inputs.details = true;
        let mut shard = ResultsDir::open(directory.path(), &sweep, SHARD, || {}).ok();
        assert!(shard.is_some());
        let written = saved.complete(|| unreachable!(), || unreachable!(), || shard = None);
        assert!(shard.is_none());
        assert!(written.is_err_and(|error| error.to_string().contains("another sweep")));
    }

    /// All shards of a batch find the results of another engine, but only one may move them. The others must not
    /// wait until that shard has ended.
    #[test]
    fn shards_that_start_together_move_earlier_results_once() {
        const SHARDS: usize = 4;
        let directory = tempfile::tempdir().expect("a folder");
        let manifest = r#"{ "tool": "lbsim", "engine": "0.0.1 0", "files": ["runs.csv"] }"#;
        fs::write(directory.path().join("manifest.json"), manifest).expect("written");
        fs::write(directory.path().join("runs.csv"), "old").expect("written");

        let sweep = fixtures::sweep();
        let all_are_open = Barrier::new(SHARDS);
        thread::scope(|scope| {
            for _ in 0..SHARDS {
                scope.spawn(|| {
                    let _shard = ResultsDir::open(directory.path(), &sweep, SHARD, || {});
                    all_are_open.wait();
                });
            }
        });

        let moved = fs::read_to_string(directory.path().join("previous-1/runs.csv"));
        assert_eq!(moved.expect("moved"), "old");
        assert!(!directory.path().join("previous-2").exists());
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
