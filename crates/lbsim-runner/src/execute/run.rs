//! What executing the runs of a plan produces.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sim_core::metrics::incident::Timeline;
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::metrics::run_result::RunResult;

use crate::plan::{Plan, PlannedPoint, RunId};

/// One replication of a point.
#[derive(Clone, Debug)]
pub struct Run {
    /// Number of the replication, starting at 0.
    pub replication: u32,
    /// The metrics, or the error message if the run failed.
    pub outcome: Result<RunMetrics, String>,
    /// The full result, with per-server values and time series. `None` if the run failed, or if its
    /// plan keeps only the metrics.
    pub details: Option<Arc<RunResult>>,
    /// The course of a run that replays a trace or has a fault, but has no incident. An incident
    /// has its own timeline in `outcome`.
    pub timeline: Option<Timeline>,
    /// The time and threads that the simulation took. A run that is reused from a journal keeps its
    /// original cost.
    pub cost: Cost,
}

/// The time and threads that simulating a run took. The cost depends on the machine, and affects no
/// result.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Cost {
    /// The number of threads that the run could use.
    pub threads: usize,
    /// The number of simulated requests. This includes requests that are not measured, as in the
    /// warm-up, and the requests of any baseline that this run has simulated.
    pub requests: u64,
    /// The wall-clock time in seconds.
    pub wall_s: f64,
}

impl Cost {
    /// Returns the wall-clock time per simulated request, or `None` if there were no requests.
    pub fn ns_per_request(self) -> Option<f64> {
        (self.requests > 0).then(|| self.wall_s * 1e9 / self.requests as f64)
    }
}

/// The runs of a plan that have finished so far.
#[derive(Clone, Debug, Default)]
pub struct Runs {
    /// The finished runs, including those that ended with an error.
    pub finished: BTreeMap<RunId, Run>,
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

impl Runs {
    /// Returns the runs that ended with an error.
    pub fn failures<'r>(&'r self, plan: &'r Plan) -> impl Iterator<Item = FailedRun<'r>> {
        self.finished.iter().filter_map(|(id, run)| {
            Some(FailedRun {
                point: plan.first_point(plan.spec(*id)),
                replication: id.replication,
                error: run.outcome.as_ref().err()?,
            })
        })
    }

    /// Returns the runs of `plan` that have not finished, with the longest first.
    pub fn missing(&self, plan: &Plan) -> Vec<RunId> {
        let ids = plan.run_ids();
        ids.filter(|id| !self.finished.contains_key(id)).collect()
    }
}
