//! Opens and writes a results directory: a manifest, journals for resuming, and the final tables.
//!
//! Apart from `cost.csv` and the journals, the files are byte-identical regardless of which
//! processes executed the runs, and in which order. Every file is written atomically.
//!
//! The directory may come from someone else, so lbsim never follows a symbolic link in the
//! directory when it writes or deletes a file.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::Value;
use sim_core::UserError;

use super::journal::{self, Journal, Retention};
use super::manifest::{
    InitialManifest, MANIFEST, Manifest, TOOL, has_inputs, manifest_files, manifest_inputs,
    read_manifest, write_manifest,
};
use super::saved_runs::{ExecuteOrSaveError, SavedRuns};
use super::tables;
use crate::execute::{Executor, Runs};
use crate::plan::identity::{COMMIT, ENGINE};
use crate::plan::{Plan, RunId, Shard};
use crate::results::Results;
use crate::sweep::{Inputs, Sweep};
use crate::util::disk::{self, is_temporary, remove_abandoned, write_atomically};
use crate::util::error::{StoreError, io_error};
use crate::util::files;

/// How a command uses a results directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct Access {
    /// The runs that the command executes. With `--shard`, it only adds a journal file, so several
    /// shards can use the directory at the same time.
    pub shard: Shard,
    /// Whether lbsim chose the directory because `--out` was not given. lbsim then refuses to
    /// overwrite results that come from a different scenario or sweep file.
    pub is_default: bool,
}

impl Access {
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
    /// The journal files that [`Self::resume`] had no use for, and that [`Self::write`] removes.
    stale_journals: Vec<PathBuf>,
    reused_runs: u64,
    _lock: Lock,
}

/// A lock on a results directory. Other commands must wait until the lock is dropped or the process
/// ends.
#[must_use]
pub struct Lock {
    _directory: Option<File>,
}

impl Lock {
    /// Locks `directory`. If another command holds the lock, calls `on_wait` and then waits.
    /// Several commands can hold the lock at once if they all pass `is_shared`.
    ///
    /// If the directory cannot be locked, as on Windows, the command continues without a lock.
    pub fn acquire(directory: &Path, is_shared: bool, on_wait: impl FnOnce()) -> Self {
        let file = File::open(directory).ok();
        if let Some(file) = &file {
            let attempt = if is_shared {
                file.try_lock_shared()
            } else {
                file.try_lock()
            };
            if matches!(attempt, Err(TryLockError::WouldBlock)) {
                on_wait();
                let _ = if is_shared {
                    file.lock_shared()
                } else {
                    file.lock()
                };
            }
        }
        Self { _directory: file }
    }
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
        access: Access,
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
        if previous["engine"] != ENGINE || !has_inputs(&previous, &sweep.inputs) {
            let initial = InitialManifest {
                tool: TOOL,
                engine: ENGINE,
                inputs: &sweep.inputs,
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
        let mut missing = saved.runs.missing(plan);
        missing.retain(|id| self.shard.contains(plan, *id));
        Ok((saved, missing))
    }

    /// Writes all tables and the manifest, and removes files that are left over from earlier commands.
    ///
    /// `reports` holds the name and the content of each additional file to write. The fields of `extra`
    /// are added to the manifest.
    ///
    /// # Errors
    /// Fails if a file cannot be written, or if the directory cannot be synced to disk.
    pub fn write(
        &self,
        results: &Results,
        runs: &Runs,
        reports: &[(&str, Vec<u8>)],
        extra: impl Serialize,
    ) -> Result<(), StoreError> {
        let directory = self.path();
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
            runs: runs.finished.len(),
            failed: results.failed_runs(),
            inputs: &results.inputs,
            files: &files,
            extra,
        };
        write_manifest(directory, &manifest)?;

        remove_other_files(directory, &previous, &files);
        remove_abandoned(self.stale_journals.iter());
        let entries = disk::list(directory).unwrap_or_default();
        remove_abandoned(entries.iter().filter(|path| is_temporary(path)));

        disk::sync(directory).map_err(io_error("flush", directory))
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
fn find_conflict(saved: &Inputs, new: &Inputs, access: Access) -> Option<&'static str> {
    if access.is_default && saved.source != new.source {
        return Some("contains the results of another file");
    }
    if access.is_shard() && !is_same_sweep(saved, new) {
        return Some("contains the results of another sweep");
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

/// Writes the tables of `results` unless `directory` already has them, and removes the files of earlier
/// inputs. The tables are missing if only shards have run, or if a command was killed after its last run.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn write_missing_tables(directory: &Path, results: &Results) -> Result<(), StoreError> {
    let manifest = read_manifest(directory);
    let is_final = manifest.get("runs").is_some();
    if is_final {
        return Ok(());
    }

    let tables = write_tables(directory, results)?;
    remove_other_files(directory, &manifest, &tables);
    Ok(())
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

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::thread;

    use super::*;
    use crate::fixtures;

    const SHARD: Access = Access {
        shard: Shard { index: 0, count: 2 },
        is_default: false,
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
