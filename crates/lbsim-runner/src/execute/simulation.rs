//! Simulates one run: first its baseline if it has one, and then the scenario itself.

use std::sync::atomic::Ordering::Relaxed;

use sim_core::config::Scenario;
use sim_core::engine::simulation::{Options, RunError, Simulation};
use sim_core::metrics::incident::{BaselineRole, SharedBaseline};
use sim_core::metrics::run_result::{Frame, RunResult};
use sim_core::util::time::Nanos;

use super::executor::Executor;
use super::memory_guard::{MemoryGuard, check_size};
use crate::plan::Job;
use crate::study::load::Loader;

/// Receives the frames of an animation while the run is being simulated. A frame is a snapshot of
/// the servers and load balancers.
pub struct FrameSink<'a> {
    /// The simulated time per frame. It must be a multiple of the scenario's `engine.quantum`.
    pub interval_ns: Nanos,
    /// The callback that receives each batch of new frames. If it returns false, the run stops.
    pub on_frames: &'a mut (dyn FnMut(Vec<Frame>) -> bool + Send),
}

/// A replication, with the baseline that it may share with the same replication of other scenarios.
#[derive(Clone, Copy)]
pub(super) struct Replication<'a> {
    pub number: u32,
    pub baseline: &'a SharedBaseline,
}

/// Why a simulation has no result.
enum Interruption {
    /// The executor or the receiver of the frames has stopped it.
    Stopped,
    Failed(RunError),
}

impl From<RunError> for Interruption {
    fn from(error: RunError) -> Self {
        Self::Failed(error)
    }
}

impl Executor {
    /// Simulates one replication of `scenario` and updates the progress. If the job needs a baseline (the same requests
    /// without the faults), simulates that first. Returns `None` if the run was stopped.
    ///
    /// # Errors
    /// Fails if the trace cannot be read, an extension returns an error, or the run needs too much memory.
    pub fn simulate(
        &self,
        job: &Job,
        scenario: &Scenario,
        replication: u32,
        threads: usize,
        loader: &Loader,
        frames: Option<FrameSink<'_>>,
    ) -> Result<Option<RunResult>, RunError> {
        let replication = Replication {
            number: replication,
            baseline: &SharedBaseline::default(),
        };
        self.simulate_replication(job, scenario, replication, threads, loader, frames)
    }

    /// Like [`Self::simulate`], but skips a baseline that another run has simulated.
    pub(super) fn simulate_replication(
        &self,
        job: &Job,
        scenario: &Scenario,
        Replication {
            number: replication,
            baseline,
        }: Replication<'_>,
        threads: usize,
        loader: &Loader,
        mut frames: Option<FrameSink<'_>>,
    ) -> Result<Option<RunResult>, RunError> {
        // A failed allocation would abort the process, with all its other runs.
        check_size(scenario)?;

        let single_run = job.without_baseline();
        if baseline.is_known() {
            self.progress.done_ns.fetch_add(single_run.cost_ns, Relaxed);
        }
        let mut simulate = |role| {
            let is_baseline = matches!(role, BaselineRole::Measure);
            let mut options = prepare_options(scenario, threads, loader, role)?;
            if is_baseline {
                return self.simulate_once(&single_run, scenario, replication, options, None);
            }

            options.frame_ns = match &frames {
                Some(sink) => Some(sink.interval_ns),
                None => job.server_series_ns,
            };
            options.cluster_frames = frames.is_some();
            self.simulate_once(&single_run, scenario, replication, options, frames.take())
        };

        let result = if job.has_baseline {
            baseline.run(scenario, simulate)
        } else {
            simulate(BaselineRole::None)
        };
        match result {
            Ok(result) => Ok(Some(result)),
            Err(Interruption::Stopped) => Ok(None),
            Err(Interruption::Failed(error)) => Err(error),
        }
    }

    /// Runs one simulation and updates the progress.
    fn simulate_once(
        &self,
        job: &Job,
        scenario: &Scenario,
        replication: u32,
        options: Options,
        mut frames: Option<FrameSink<'_>>,
    ) -> Result<RunResult, Interruption> {
        let mut simulation = Simulation::new(scenario, replication, options)?;

        let mut reported_ns = 0;
        let mut report_progress = |fraction: f64| {
            let done_ns = (job.cost_ns as f64 * fraction.min(1.0)) as u64;
            self.progress
                .done_ns
                .fetch_add(done_ns.saturating_sub(reported_ns), Relaxed);
            reported_ns = reported_ns.max(done_ns);
        };

        let mut memory = MemoryGuard::default();
        let mut is_running = true;
        while is_running {
            is_running = simulation.advance()?;
            let wants_more = match &mut frames {
                Some(sink) => (sink.on_frames)(simulation.take_frames()),
                None => true,
            };
            if !wants_more || self.stop.load(Relaxed) {
                return Err(Interruption::Stopped);
            }

            let running_jobs = self.progress.running.load(Relaxed);
            memory.check(&mut simulation, scenario, running_jobs)?;
            report_progress(simulation.now_ns() as f64 / scenario.duration_ns.max(1) as f64);
        }

        report_progress(1.0);
        Ok(simulation.into_result())
    }
}

/// Returns the options for one simulation of `scenario`, and opens its trace if it has one.
fn prepare_options(
    scenario: &Scenario,
    threads: usize,
    loader: &Loader,
    baseline: BaselineRole,
) -> Result<Options, RunError> {
    Ok(Options {
        threads,
        trace: loader.open_trace(scenario).map_err(RunError::Trace)?,
        baseline,
        ..Options::default()
    })
}
