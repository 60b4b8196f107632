//! Saves finished runs as the entries of a journal, and finds the runs of a plan in journals.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Serialize};
use sim_core::UserError;
use sim_core::config::Scenario;
use sim_core::metrics::METRICS;
use sim_core::metrics::incident::{IncidentResult, Timeline};
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::util::format::pluralize;

use super::journal::{Journal, Retention, list, read, read_first_value};
use crate::execute::{Cost, ExecuteError, Executor, Run, Runs};
use crate::plan::identity::ENGINE;
use crate::plan::{Job, Keep, Plan, RunId, Shard};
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

/// A finished run, in the form in which it is saved to a journal file.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredRun {
    /// The [`ENGINE`] that simulated the run. The key depends on the engine, but does not reveal it.
    engine: String,
    outcome: Result<RunMetrics, String>,
    cost: Cost,
    /// The full result with time series, serialized with `postcard` and encoded in Base64. `None`
    /// if the run kept only its metrics.
    details: Option<String>,
    timeline: Option<Timeline>,
}

impl SavedRuns {
    /// Loads the saved runs of a shard of `plan` from the journals in `directories`. Skips malformed
    /// runs, so that they are executed again.
    ///
    /// # Errors
    /// Fails if a journal cannot be read, or if two journals have different results for the same
    /// run.
    pub fn read(plan: &Plan, directories: &[&Path], shard: Shard) -> Result<Self, StoreError> {
        let find_run = plan.run_finder();

        let mut saved = Self::default();
        // The callback of `read` cannot fail, so it saves a conflict for later.
        let mut conflict = None;
        for directory in directories {
            for path in list(directory)? {
                let count_before = saved.runs.finished.len();
                read(&path, |key, value| {
                    if let Some(id) = find_run(key)
                        && shard.contains(plan, id)
                        && let Some(run) = StoredRun::decode(value, plan, id)
                    {
                        let is_consistent = saved.add(id, run);
                        if !is_consistent {
                            conflict = Some((key.to_owned(), path.clone()));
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

/// Returns a message that counts the runs of other engines in `directories`, or `None` if there are
/// no such runs.
///
/// # Errors
/// Fails if a journal cannot be read.
pub fn describe_other_engines(directories: &[&Path]) -> Result<Option<String>, StoreError> {
    /// The only field of a [`StoredRun`] that every version must be able to read.
    #[derive(Deserialize)]
    struct Origin {
        engine: String,
    }

    let mut runs_by_engine = BTreeMap::<String, u64>::new();
    for directory in directories {
        for path in list(directory)? {
            // One process writes the whole file, so all its runs come from the same engine.
            if let Some(value) = read_first_value(&path)
                && let Ok(Origin { engine }) = serde_json::from_str(&value)
                && engine != ENGINE
            {
                let count = runs_by_engine.entry(engine).or_default();
                read(&path, |_, _| *count += 1)?;
            }
        }
    }
    if runs_by_engine.is_empty() {
        return Ok(None);
    }

    let mut counts = Vec::new();
    for (engine, count) in runs_by_engine {
        let runs = pluralize(count, "saved run");
        counts.push(format!("{runs} of lbsim {}", engine.escape_debug()));
    }
    let ignored = counts.join(" and ");
    Ok(Some(format!(
        "ignoring {ignored}, because this is lbsim {ENGINE}, which has another engine"
    )))
}

/// Returns whether each list in `metrics` has the length that a run of `scenario` gives it.
fn has_all_values(metrics: &RunMetrics, scenario: &Scenario) -> bool {
    let mut scopes = metrics.kinds.iter().chain([metrics]);
    metrics.kinds.len() == scenario.kind_names().count()
        && scopes.all(|scope| scope.metrics.len() == METRICS.len())
        && metrics.incident.as_deref().is_none_or(is_complete_incident)
}

/// Returns whether `metrics` comes with a baseline if and only if `job` simulates one. The key of a
/// run does not tell, and a league measures the same scenario without its baseline.
fn has_baseline_of(metrics: &RunMetrics, job: &Job) -> bool {
    let incident = metrics.incident.as_deref();
    incident.is_none_or(|incident| incident.baseline.is_some() == job.has_baseline)
}

/// Returns whether `incident` has its whole timeline, and a count of bad requests for each limit.
fn is_complete_incident(incident: &IncidentResult) -> bool {
    let spans = [
        &incident.before,
        &incident.during,
        &incident.afterward,
        incident.unaffected(),
    ];
    spans
        .iter()
        .all(|requests| requests.bad.len() >= incident.limits.len())
        && is_complete_timeline(&incident.timeline)
}

/// Returns whether `timeline` has each of its values for each interval.
const fn is_complete_timeline(timeline: &Timeline) -> bool {
    let intervals = timeline.requests.len();
    timeline.errors.len() == intervals && timeline.p99_ns.len() == intervals
}

impl StoredRun {
    /// Parses the JSON of a journal entry as the run `id` of `plan`. Returns `None` if the entry is
    /// malformed, or lacks something that the plan needs.
    pub(crate) fn decode(json: &str, plan: &Plan, id: RunId) -> Option<Run> {
        let stored: Self = serde_json::from_str(json).ok()?;
        if !stored.timeline.iter().all(is_complete_timeline) {
            return None;
        }

        let mut details = None;
        if let Ok(metrics) = &stored.outcome {
            let spec = plan.spec(id);
            if !has_all_values(metrics, &spec.scenario) || !has_baseline_of(metrics, &spec.job) {
                return None;
            }
            if plan.needs.keep != Keep::Metrics {
                let bytes = STANDARD_NO_PAD.decode(stored.details?).ok()?;
                details = Some(Arc::new(postcard::from_bytes(&bytes).ok()?));
            }
        }

        Some(Run {
            replication: id.replication,
            outcome: stored.outcome,
            details,
            timeline: stored.timeline,
            cost: stored.cost,
        })
    }

    /// Prepares a finished run for storage.
    fn new(run: &Run) -> Self {
        let details = run.details.as_deref().map(|details| {
            STANDARD_NO_PAD
                .encode(postcard::to_allocvec(details).expect("results are serializable"))
        });
        Self {
            engine: ENGINE.to_owned(),
            outcome: run.outcome.clone(),
            cost: run.cost,
            details,
            timeline: run.timeline.clone(),
        }
    }
}
