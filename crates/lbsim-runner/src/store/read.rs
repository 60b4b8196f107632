//! Reads the results of an earlier command, which may come from any release.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sim_core::UserError;
use sim_core::config::CustomPolicy;
use sim_core::util::format::{group_digits, pluralize};

use super::journal::{self, Journal, Retention};
use super::lock::Lock;
use super::manifest::Manifest;
use super::migration;
use super::previous::{MovedResults, move_files};
use super::saved_runs::SavedRuns;
use super::stored_plan::{StoredPlan, find_metrics};
use super::write::{Reports, write};
use crate::execute::Runs;
use crate::plan::identity::{Build, scenario_id};
use crate::plan::{ForeignRuns, Job, Keep, LaterStages, Plan, Shard, Stage};
use crate::results::Results;
use crate::settle::{NextRuns, run_stages};
use crate::study::Study;
use crate::study::load::{FileRecords, Loader};
use crate::sweep::Inputs;
use crate::util::error::StoreError;

/// The results in one or more directories. The first directory receives any files that are written.
pub struct SavedResults {
    /// The results, as they were saved.
    pub results: Results,
    directory: PathBuf,
    manifest: Manifest,
    stored_plan: StoredPlan,
    plan: Plan,
    /// The runs that only the other directories have.
    merged_runs: Runs,
}

/// The command whose results a directory holds.
#[derive(Clone, Debug)]
pub struct SavedCommand {
    /// The build that has executed the command.
    pub build: Build,
    /// Its files and options.
    pub inputs: Inputs,
    /// The names of the metrics of `--metric`.
    pub metrics: Vec<String>,
}

/// Returns the command whose results `directories` hold, even if that command has not finished.
///
/// # Errors
/// Fails if a directory has no readable manifest, or if the directories come from different inputs or engines.
pub fn read_command(directories: &[&Path]) -> Result<SavedCommand, StoreError> {
    let manifest = read_manifests(directories)?.swap_remove(0);
    Ok(SavedCommand {
        inputs: manifest.inputs(directories[0])?,
        build: manifest.build,
        metrics: manifest.metrics,
    })
}

/// Reads the results of one scenario or sweep, whose runs may be spread over several directories. Changes no
/// file. If another command is writing to the first directory, calls `on_wait` and waits.
///
/// # Errors
/// Fails if a directory has no readable results, if the directories come from different inputs or engines,
/// or if runs are missing.
pub fn read(
    directories: &[&Path],
    custom: &[CustomPolicy],
    on_wait: impl FnOnce(),
) -> Result<SavedResults, StoreError> {
    let directory = directories[0];
    let _lock = Lock::for_reading(directory, on_wait);
    let manifests = read_manifests(directories)?;
    let manifest = &manifests[0];
    let refuse = |cause: String| manifest.refuse(directory, &cause);

    let inputs = manifest.inputs(directory)?;
    let mut stored_plan = migration::read_plan(directories, &manifests, &inputs, custom)?;
    let mut plan = stored_plan
        .restore(&inputs.records, custom)
        .map_err(refuse)?;

    // Read all directories together, so that runs which contradict each other are noticed.
    let lists_all_stages =
        manifest.is_finished() || !manifest.later_ids.is_empty() || manifest.format == 0;
    let runs = if lists_all_stages {
        SavedRuns::read(&plan, directories, |_| true)?.runs
    } else {
        // Only the final manifest lists the later stages, so the saved runs must decide them again.
        if !manifest.build.is_current() {
            plan.later.foreign_runs = Some(list_foreign_runs(&plan, &manifest.build, directories)?);
        }
        let runs = run_stages(&mut plan, Shard::ALL, |plan, next| {
            let wanted = BTreeSet::from_iter(next.ids);
            SavedRuns::read(plan, directories, |id| wanted.contains(&id)).map(|saved| saved.runs)
        })?;
        stored_plan.add_later_stages(&plan);
        runs
    };
    let missing = plan.run_count() - runs.finished.len() as u64;
    let mut first_ids = plan.first_stages().into_iter().flat_map(Stage::run_ids);
    if missing > 0 && manifest.is_shard && first_ids.all(|id| runs.finished.contains_key(&id)) {
        return Err(StoreError::NeedsLaterStages);
    } else if missing > 0 {
        return Err(refuse_missing_runs(directory, &manifests, missing, &plan));
    }

    let results = Results {
        build: manifest.build.clone(),
        inputs,
        extra_metrics: find_metrics(&manifest.metrics).map_err(refuse)?,
        ..stored_plan.collect(&plan, &runs).map_err(refuse)?
    };
    let mut merged_runs = Runs::default();
    if directories.len() > 1 {
        let own_runs = SavedRuns::read(&plan, &[directory], |_| true)?.runs;
        merged_runs = runs;
        merged_runs
            .finished
            .retain(|id, run| match own_runs.finished.get(id) {
                Some(own) => own.outcome.is_err() && run.outcome.is_ok(),
                None => true,
            });
    }
    Ok(SavedResults {
        results,
        directory: directory.to_owned(),
        manifest: manifest.clone(),
        stored_plan,
        plan,
        merged_runs,
    })
}

/// Lists the runs for `plan` that another `build` has saved in `directories`.
fn list_foreign_runs(
    plan: &Plan,
    build: &Build,
    directories: &[&Path],
) -> Result<ForeignRuns, StoreError> {
    let mut replications_by_id = BTreeMap::<String, BTreeSet<u32>>::new();
    for directory in directories {
        for path in journal::list(directory)? {
            journal::read(&path, |key, _| {
                if let Some((id, replication)) = plan.parse_run_key(key) {
                    let saved = replications_by_id.entry(id.to_owned()).or_default();
                    saved.insert(replication);
                }
            })?;
        }
    }
    Ok(ForeignRuns {
        engine: build.engine.clone(),
        replications_by_id,
    })
}

/// Returns the manifest of each directory. Fails unless they all describe the same runs.
fn read_manifests(directories: &[&Path]) -> Result<Vec<Manifest>, StoreError> {
    let mut manifests = Vec::new();
    for directory in directories {
        manifests.push(Manifest::read(directory)?);
    }

    let first = &manifests[0];
    for (directory, other) in directories.iter().zip(&manifests).skip(1) {
        let both = format!(
            "`{}` and `{}`",
            directories[0].display(),
            directory.display()
        );
        let error = if first.build.engine != other.build.engine {
            UserError::new(format!("{both} contain results of different engines"))
                .with_note(format!(
                    "they come from {} and {}",
                    first.build, other.build
                ))
                .with_help("run all shards with the same build")
        } else if !first.has_same_runs(other) {
            UserError::new(format!(
                "{both} contain results of different sweeps or settings"
            ))
            .with_help("pass several directories only to merge the shards of one command")
        } else {
            continue;
        };
        return Err(StoreError::Refused(
            error.with_file(directories[0].display()),
        ));
    }
    Ok(manifests)
}

/// Returns the error for a `directory` that lacks `missing` of the runs of `plan`.
fn refuse_missing_runs(
    directory: &Path,
    manifests: &[Manifest],
    missing: u64,
    plan: &Plan,
) -> StoreError {
    let (cause, mut help) = if manifests.iter().any(|manifest| manifest.is_shard) {
        (
            "not all shards have finished",
            "run the other shards, or repeat the command of a shard without --shard",
        )
    } else if manifests[0].is_finished() {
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

    let directory = directory.display();
    let total = pluralize(plan.run_count(), "run");
    let problem = format!(
        "`{directory}` is missing {} of {total}",
        group_digits(missing)
    );
    let mut error = UserError::new(problem)
        .with_file(directory)
        .with_note(cause);
    let build = &manifests[0].build;
    if !build.is_current() {
        error = error.with_note(build.contrast_with_current());
        help = "complete them with that build, or repeat the command with this one, which simulates all runs";
    }
    StoreError::Refused(error.with_help(help))
}

impl SavedResults {
    /// Returns whether the first directory has all runs, its tables and its final manifest. Shards and stopped
    /// commands do not write the last two.
    pub fn is_complete(&self) -> bool {
        self.manifest.is_finished() && self.merged_runs.finished.is_empty()
    }

    /// Returns whether this program would simulate exactly these runs again, with the logs that `loader` finds now.
    pub fn is_reproducible(&self, loader: &Loader) -> bool {
        let mut records = FileRecords::default();
        for spec in &self.plan.specs {
            let Ok(trace) = loader.digest_trace(&spec.scenario, &mut records) else {
                return false;
            };
            if scenario_id(&spec.scenario, trace.as_deref()) != Keep::Metrics.trim_id(&spec.id) {
                return false;
            }
        }
        true
    }

    /// Returns the results that the command would have had with the SLO that `change_slo` makes of each saved SLO. Reads
    /// the runs in `directories`, and calls `simulate` for those that are missing. Saves nothing.
    ///
    /// The results must be [reproducible](Self::is_reproducible) with `loader`, and the new SLO must not change what a run
    /// measures.
    ///
    /// # Errors
    /// Fails if a journal cannot be read, or if `simulate` fails.
    pub fn judge_again<E: From<StoreError>>(
        &self,
        directories: &[&Path],
        loader: &Loader,
        change_slo: impl Fn(&mut Study),
        mut simulate: impl FnMut(&Plan, NextRuns) -> Result<Runs, E>,
    ) -> Result<Results, E> {
        let mut plan = Plan {
            later: LaterStages::default(),
            loader: loader.clone(),
            ..self.plan.clone()
        };
        for point in &mut plan.points {
            change_slo(Arc::make_mut(&mut point.study));
        }
        for spec in &mut plan.specs {
            spec.job = Job::estimate(&spec.scenario);
        }

        let runs = run_stages::<E>(&mut plan, Shard::ALL, |plan, mut next| {
            let wanted = BTreeSet::from_iter(&next.ids);
            let mut runs = SavedRuns::read(plan, directories, |id| wanted.contains(&id))?.runs;
            next.ids.retain(|id| !runs.finished.contains_key(id));
            if !next.ids.is_empty() {
                runs.finished.extend(simulate(plan, next)?.finished);
            }
            Ok(runs)
        })?;
        Ok(self.results.clone().with_points(&plan, &runs))
    }

    /// Locks the first directory, [completes](Self::is_complete) it, and then calls `update`, which can change
    /// further files. `reports` returns the reports on [`Self::results`]. If another command is using the directory,
    /// calls `on_wait` and waits. Returns the earlier tables that it has moved, if any.
    ///
    /// # Errors
    /// Fails if another sweep has started in the directory, if a file cannot be written, or if `update` fails.
    pub fn complete(
        &self,
        reports: impl FnOnce() -> Reports,
        update: impl FnOnce() -> Result<(), StoreError>,
        on_wait: impl FnOnce(),
    ) -> Result<Option<MovedResults>, StoreError> {
        let directory = &self.directory;
        let _lock = Lock::for_writing(directory, false, on_wait);
        let manifest = Manifest::read(directory)?;
        if !manifest.has_same_runs(&self.manifest) {
            let directory = directory.display();
            let problem =
                format!("another sweep has started in `{directory}`, so no file was written");
            return Err(StoreError::Refused(
                UserError::new(problem).with_file(directory),
            ));
        }

        if !self.merged_runs.finished.is_empty() {
            let journal = Journal::create(directory, Retention::Permanent)?;
            journal.copy_runs(&self.plan, &self.merged_runs)?;
        }
        let mut moved = None;
        if !manifest.is_finished() {
            // Shards leave the tables of an earlier command, which only the same engine could write again.
            if !manifest.build.is_current() && !manifest.files.is_empty() {
                moved = Some(move_files(directory, &manifest, &[])?);
            }
            write(directory, &self.stored_plan, &self.results, &reports())?;
        }
        update()?;
        Ok(moved)
    }
}
