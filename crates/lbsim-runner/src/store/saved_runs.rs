//! Saves finished runs as the entries of a journal, and finds the runs of a plan in journals.

use std::path::{Path, PathBuf};

use sim_core::UserError;

use super::journal::{Journal, Retention, list, read_selected};
use super::stored_run::StoredRun;
use crate::execute::{ExecuteError, Executor, Run, Runs};
use crate::plan::{Plan, RunId};
use crate::util::error::StoreError;

/// The runs of a plan that earlier commands have saved.
#[derive(Debug, Default)]
pub struct SavedRuns {
    /// The runs, including those that ended with an error.
    pub runs: Runs,
    /// The journal files that can be removed: they are not permanent, and hold none of `runs`.
    pub stale_journals: Vec<PathBuf>,
}

/// An error from executing runs that are saved as they finish.
#[derive(Debug, thiserror::Error)]
pub enum ExecuteOrSaveError {
    /// The runs cannot be executed.
    #[error(transparent)]
    Execute(#[from] ExecuteError),
    /// A file cannot be read, written or used.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl SavedRuns {
    /// Loads the runs of `plan` that `is_wanted` selects from the journals in `directories`. Skips
    /// malformed runs, so that they are executed again.
    ///
    /// # Errors
    /// Fails if a journal cannot be read, or if two journals have different results for the same
    /// run.
    pub fn read(
        plan: &Plan,
        directories: &[&Path],
        is_wanted: impl Fn(RunId) -> bool,
    ) -> Result<Self, StoreError> {
        let find_run = plan.run_finder();
        let select = |key: &str| find_run(key).filter(|id| is_wanted(*id));

        let mut saved = Self::default();
        // The callback of `read_selected` cannot fail, so it saves a conflict for later.
        let mut conflict = None;
        for directory in directories {
            for path in list(directory)? {
                let count_before = saved.runs.finished.len();
                read_selected(&path, select, |id, value| {
                    if let Some(run) = StoredRun::decode(value, plan, id) {
                        let is_consistent = saved.add(id, run);
                        if !is_consistent {
                            conflict = Some((plan.run_key(id), path.clone()));
                        }
                    }
                })?;

                let is_unused = saved.runs.finished.len() == count_before;
                if is_unused && Retention::of(&path) == Retention::WhileReused {
                    saved.stale_journals.push(path);
                }
            }
        }

        if let Some((key, path)) = conflict {
            return Err(StoreError::Refused(conflict_error(&key, &path)));
        }
        Ok(saved)
    }

    /// Adds a saved run, unless a successful result of the same run is already known. Returns false
    /// if both results are successful but differ.
    fn add(&mut self, id: RunId, run: Run) -> bool {
        if let Some(known) = self.runs.finished.get(&id)
            && known.outcome.is_ok()
        {
            return run.outcome.is_err() || known.outcome == run.outcome;
        }

        self.runs.finished.insert(id, run);
        true
    }
}

impl Journal {
    /// Appends `runs` of `plan` that come from another directory.
    pub(super) fn copy_runs(&self, plan: &Plan, runs: &Runs) -> Result<(), StoreError> {
        for (id, run) in &runs.finished {
            self.append(&plan.run_key(*id), &StoredRun::new(run))?;
        }
        self.flush()
    }

    /// Executes the runs `ids` of `plan`, and appends each run as soon as it has finished. Returns
    /// `None` if the executor was stopped.
    ///
    /// # Errors
    /// Fails if the journal cannot be written, and like [`Executor::run`].
    pub(crate) fn record_runs(
        &self,
        plan: &Plan,
        ids: Vec<RunId>,
        executor: &Executor,
    ) -> Result<Option<Runs>, ExecuteOrSaveError> {
        let save = |id, run: &Run| {
            let saved = self.append(&plan.run_key(id), &StoredRun::new(run));
            saved.map_err(ExecuteOrSaveError::Store)
        };
        let runs = executor.run(plan, ids, save)?;
        self.flush()?;
        Ok(runs)
    }
}

/// Returns the error for the run `key`, whose result in the journal `path` differs from an earlier one.
fn conflict_error(key: &str, path: &Path) -> UserError {
    UserError::new(format!(
        "the run {key} has two different results, one of them in `{}`",
        path.display()
    ))
    .with_file(path.display())
    .with_note(
        "runs are deterministic, so one result is damaged or comes from another \
         build of lbsim",
    )
    .with_help("delete the file with the wrong result")
}
