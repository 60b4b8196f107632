//! Collects the finished runs of a plan, from this process and from journals.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Serialize};
use sim_core::UserError;
use sim_core::config::Scenario;
use sim_core::metrics::METRICS;
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::model::incident::{IncidentResult, Timeline};
use sim_core::util::format::pluralize;

use crate::execute::{Cost, Run};
use crate::plan::identity::ENGINE;
use crate::results::{Point, Results};
use crate::store::journal::{Retention, list, read, read_first_value};
use crate::study::POLICY;
use crate::sweep::grid::PlannedPoint;
use crate::sweep::plan::{DETAILS_SEPARATOR, Plan};
use crate::util::error::StoreError;

/// Identifies a run within its plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RunId {
    /// The index in `Plan::specs` of the scenario that the run simulates.
    pub spec: u32,
    /// The number of the replication, from 0.
    pub replication: u32,
}

/// The runs of a plan that have finished so far.
#[derive(Clone, Debug, Default)]
pub struct Runs {
    /// The finished runs, including those that ended with an error.
    pub finished: BTreeMap<RunId, Run>,
    /// The number of runs that were not simulated again, because a journal had their result.
    pub reused: u64,
    /// Whether a stop request ended the work before all runs had finished.
    pub is_stopped: bool,
    /// The journal files that can be removed: they are not permanent, and none of their runs was
    /// reused.
    pub stale_journals: Vec<PathBuf>,
}

/// A run that ended with an error.
#[derive(Clone, Copy, Debug)]
pub struct FailedRun<'a> {
    /// The point to which the run belongs. If several points share the run, this is the first of
    /// them.
    pub point: &'a PlannedPoint,
    /// The number of the replication, from 0.
    pub replication: u32,
    /// The error message.
    pub error: &'a str,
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

impl RunId {
    /// Returns the run that the key of a journal entry names, or `None` if `plan` does not include
    /// that run. `spec_indices` maps the ID of each spec to its index in `Plan::specs`.
    fn from_key(key: &str, plan: &Plan, spec_indices: &BTreeMap<&str, u32>) -> Option<Self> {
        let (saved_id, replication) = key.rsplit_once('-')?;

        // A plan can reuse a run that was saved with more details than the plan needs.
        let spec_id = match saved_id.find(DETAILS_SEPARATOR) {
            Some(separator) if !plan.keeps_details() => &saved_id[..separator],
            Some(separator) if !plan.inputs.details => &saved_id[..=separator],
            _ => saved_id,
        };

        Some(Self {
            spec: *spec_indices.get(spec_id)?,
            replication: replication
                .parse()
                .ok()
                .filter(|number| *number < plan.replications)?,
        })
    }

    /// Returns the IDs of all replications of the scenario `plan.specs[spec]`.
    pub(crate) fn of_spec(plan: &Plan, spec: u32) -> impl Iterator<Item = Self> {
        (0..plan.replications).map(move |replication| Self { spec, replication })
    }
}

impl Runs {
    /// Loads the saved runs of `plan` from the journals in `directories`. Skips the runs for which
    /// `is_wanted` returns false. Also skips malformed runs, so that they are executed again.
    ///
    /// # Errors
    /// Fails if a journal cannot be read, or if two journals have different results for the same
    /// run.
    pub fn read(
        plan: &Plan,
        directories: &[&Path],
        is_wanted: impl Fn(RunId) -> bool,
    ) -> Result<Self, StoreError> {
        let spec_indices: BTreeMap<&str, u32> = plan
            .specs
            .iter()
            .map(|spec| spec.id.as_str())
            .zip(0..)
            .collect();

        let mut runs = Self::default();
        // The callback of `read` cannot fail, so it saves a conflict for later.
        let mut conflict = None;
        for directory in directories {
            for path in list(directory)? {
                let count_before = runs.finished.len();
                read(&path, |key, value| {
                    if let Some(id) = RunId::from_key(key, plan, &spec_indices)
                        && is_wanted(id)
                        && let Some(run) = StoredRun::decode(value, plan, id)
                    {
                        let is_consistent = runs.add(id, run);
                        if !is_consistent {
                            conflict = Some((key.to_owned(), path.clone()));
                        }
                    }
                })?;

                let is_unused = runs.finished.len() == count_before;
                if is_unused && Retention::of(&path) == Retention::WhileReused {
                    runs.stale_journals.push(path);
                }
            }
        }

        if let Some((key, path)) = conflict {
            return Err(StoreError::Refused(conflict_error(&key, &path)));
        }

        runs.reused = runs.finished.len() as u64;
        Ok(runs)
    }

    /// Adds a saved run, unless a successful result of the same run is already known. Returns false
    /// if both results are successful but differ.
    fn add(&mut self, id: RunId, run: Run) -> bool {
        if let Some(known) = self.finished.get(&id)
            && known.outcome.is_ok()
        {
            return run.outcome.is_err() || known.outcome == run.outcome;
        }

        self.finished.insert(id, run);
        true
    }

    /// Assembles the results of all points. Runs that have not finished are omitted.
    pub fn results(&self, plan: &Plan) -> Results {
        let file = &plan.file;
        let axes = file
            .shown_keys()
            .filter(|axis| axis.key != POLICY)
            .map(|axis| axis.key.clone())
            .collect();
        let points = plan
            .points
            .iter()
            .map(|point| self.collect_point(plan, point))
            .collect();

        Results {
            name: file.name.clone(),
            inputs: plan.inputs.clone(),
            axes,
            zips: file.zips(),
            metrics: file.metrics.iter().map(|(metric, _)| *metric).collect(),
            extra_metrics: Vec::new(),
            league_entry: plan.league_entry.clone(),
            is_grid: plan.is_grid,
            points,
        }
    }

    /// Combines a point of the plan with its finished runs.
    fn collect_point(&self, plan: &Plan, point: &PlannedPoint) -> Point {
        let spec = &plan.specs[point.spec as usize];
        let runs = RunId::of_spec(plan, point.spec).filter_map(|id| self.finished.get(&id));
        let axis_values = plan
            .file
            .coordinates(point.combination)
            .filter(|(key, _)| *key != POLICY)
            .map(|(_, label)| label.to_owned())
            .collect();

        Point {
            study: Arc::clone(&point.study),
            scenario: Arc::clone(&spec.scenario),
            policy: point.label.clone(),
            audit: Arc::clone(&point.audit),
            axis_values,
            baseline: point.baseline.map(|number| number as usize),
            runs: runs.cloned().collect(),
        }
    }

    /// Returns the runs that ended with an error.
    pub fn failures<'r>(&'r self, plan: &'r Plan) -> impl Iterator<Item = FailedRun<'r>> {
        self.finished.iter().filter_map(|(id, run)| {
            let point = &plan.points[plan.specs[id.spec as usize].point];
            let error = run.outcome.as_ref().err()?;
            Some(FailedRun {
                point,
                replication: id.replication,
                error,
            })
        })
    }

    /// Returns the runs of the plan that have not finished.
    pub fn missing(&self, plan: &Plan) -> Vec<RunId> {
        let ids = (0..plan.specs.len() as u32).flat_map(|spec| RunId::of_spec(plan, spec));
        ids.filter(|id| !self.finished.contains_key(id)).collect()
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

/// Returns the runs of `plan` that have no successful result in `directory`, with the longest first.
///
/// # Errors
/// Fails like [`Runs::read`].
pub fn find_missing(plan: &Plan, directory: &Path) -> Result<Vec<RunId>, StoreError> {
    let mut saved = Runs::read(plan, &[directory], |_| true)?;
    saved.finished.retain(|_, run| run.outcome.is_ok());
    Ok(saved.missing(plan))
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

/// Returns whether `timeline` has each of its values for each bin.
const fn is_complete_timeline(timeline: &Timeline) -> bool {
    let bins = timeline.requests.len();
    timeline.errors.len() == bins && timeline.p99_ns.len() == bins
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
            if !has_all_values(metrics, &plan.specs[id.spec as usize].scenario) {
                return None;
            }
            if plan.keeps_details() {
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
    pub(crate) fn new(run: &Run) -> Self {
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
