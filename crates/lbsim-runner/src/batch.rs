//! Splits the missing runs of a plan into batches, which other machines can execute.
//!
//! A batch contains all inputs except traces, so a worker needs neither the scenario file nor the
//! results directory. Its result is a [journal](crate::journal). Another program, such as SSH or
//! Dask, carries both, chooses the worker and retries.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use sim_core::UserError;
use sim_core::config::{Arrivals, CustomPolicy};

use crate::digest::file_digest;
use crate::error::{StoreError, io_error};
use crate::execute::Executor;
use crate::load::Loader;
use crate::results::Inputs;
use crate::runs::{RunId, Runs};
use crate::simulate::Task;
use crate::sweep::identity::ENGINE;
use crate::sweep::plan::{Part, Plan};

/// The least estimated work of a batch. It is much more than it takes to start a batch.
const MIN_COST_NS: u64 = 2_000_000_000;
/// A long sweep gets larger batches rather than more, because each batch repeats the inputs.
const MAX_BATCHES: u64 = 2_000;

/// Some runs of a plan, with everything that is needed to plan them again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Batch {
    engine: String,
    inputs: Inputs,
    part: Part,
    /// The path of each trace that the runs replay, by its name in the scenario.
    traces: BTreeMap<String, PathBuf>,
    /// The estimated time of each run in nanoseconds, by the run's key in the journal.
    pub runs: BTreeMap<String, u64>,
}

/// Returns batches for the runs of `plan` that have no successful result in `directory`, with the
/// longest runs first.
///
/// # Errors
/// Fails if a journal cannot be read.
pub fn split(plan: &Plan, directory: &Path) -> Result<Vec<Batch>, StoreError> {
    let mut saved = Runs::read(plan, &[directory], |_| true)?;
    saved.finished.retain(|_, run| run.outcome.is_ok());
    let missing = saved.missing(plan);

    let cost_ns = |id: &RunId| plan.specs[id.spec as usize].job.cost_ns;
    let total_ns = missing.iter().map(cost_ns).fold(0, u64::saturating_add);
    let target_ns = MIN_COST_NS.max(total_ns / MAX_BATCHES);

    let mut batches = Vec::new();
    let mut start = 0;
    let mut batch_ns = 0;
    for (index, id) in missing.iter().enumerate() {
        batch_ns = cost_ns(id).saturating_add(batch_ns);
        if batch_ns >= target_ns || index + 1 == missing.len() {
            batches.push(Batch::new(plan, &missing[start..=index]));
            start = index + 1;
            batch_ns = 0;
        }
    }
    Ok(batches)
}

impl Batch {
    fn new(plan: &Plan, ids: &[RunId]) -> Self {
        let mut batch = Self {
            engine: ENGINE.to_owned(),
            inputs: plan.inputs.clone(),
            part: Part {
                points: plan.points.len(),
                replications: plan.replications,
                ..Part::default()
            },
            traces: BTreeMap::new(),
            runs: BTreeMap::new(),
        };

        for id in ids {
            let spec = &plan.specs[id.spec as usize];
            let key = spec.run_key(id.replication);
            batch.runs.insert(key, spec.job.cost_ns);
            let combination = plan.points[spec.point].combination;
            batch.part.combinations.insert(combination);
            if let Arrivals::Trace(trace) = &spec.scenario.workload.arrivals
                && let Ok(path) = plan.loader.locate(&trace.file)
            {
                batch.traces.insert(trace.file.clone(), path);
            }
        }
        batch
    }

    /// Parses a batch from JSON.
    ///
    /// # Errors
    /// Fails if the text is not a batch, or comes from another version of lbsim.
    pub fn parse(text: &str) -> Result<Self, UserError> {
        // Check the version first, because another version may have other fields.
        let value: Value = serde_json::from_str(text).unwrap_or_default();
        if let Some(engine) = value["engine"].as_str()
            && engine != ENGINE
        {
            return Err(version_error(engine));
        }
        Self::deserialize(value).map_err(|_| {
            UserError::new("the input is not a batch of runs")
                .with_help("start this command with `lbsim sweep --via`")
        })
    }

    /// Executes the runs, and saves them to a journal in `directory`.
    ///
    /// # Errors
    /// Fails if a trace or the build of lbsim differs from the one with which the batch was made,
    /// and in the same cases as [`Task::run`].
    pub fn execute(
        self,
        custom: &[CustomPolicy],
        executor: &Executor,
        directory: &Path,
    ) -> Result<(), StoreError> {
        self.check_traces()?;

        let traces = self.traces;
        // Planning may also ask for the trace of another point, but does not read it.
        let locate = move |name: &str| Ok(traces.get(name).cloned().unwrap_or_default());
        let loader = Loader::new(Path::new(""), custom).restricted(locate);
        let other_build = || StoreError::Refused(version_error(&self.engine));
        let plan = Plan::for_part(self.inputs, loader, self.part).map_err(|_| other_build())?;

        let mut ids = Runs::default().missing(&plan);
        ids.retain(|id| {
            let key = plan.specs[id.spec as usize].run_key(id.replication);
            self.runs.contains_key(&key)
        });
        if ids.len() != self.runs.len() {
            return Err(other_build());
        }

        let task = Task {
            results_dir: Some(directory),
            ..Task::new(&plan, executor)
        };
        task.run_missing(Runs::default(), ids).map(drop)
    }

    /// Fails unless each trace has the content from which the keys of the runs were computed.
    fn check_traces(&self) -> Result<(), StoreError> {
        for (name, path) in &self.traces {
            let digest = file_digest(path).map_err(io_error("read", path))?;
            if self.inputs.traces.get(name) != Some(&digest) {
                let error = UserError::new("the worker's copy differs from the sweep's file");
                return Err(StoreError::Refused(error.in_file(name)));
            }
        }
        Ok(())
    }
}

/// Returns the error for a batch that was made by another build, whose engine is `engine`.
fn version_error(engine: &str) -> UserError {
    let engine = engine.escape_debug();
    UserError::new("this worker has another build of lbsim")
        .with_note(format!("the sweep has {engine}, and the worker {ENGINE}"))
        .with_help("install the same build on every machine")
}
