//! Executes the runs of a plan that have no result yet, and saves each result immediately.

#![expect(clippy::disallowed_types, reason = "cost.csv says how long runs took")]

mod executor;
pub mod memory_guard;
mod run;
mod simulation;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use crate::study::Study;
use sim_core::UserError;
use sim_core::config::{Arrivals, Scenario};
use sim_core::metrics::memory;
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::metrics::run_result::{RunResult, SeriesBin};
use sim_core::model::incident::Timeline;

pub use self::executor::{Executor, Progress, with_thread_pool};
pub use self::run::{Cost, Run};
pub use self::simulation::FrameSink;
use crate::plan::Job;
use crate::results::Results;
use crate::store::journal::Journal;
use crate::store::saved_runs::{RunId, Runs, StoredRun};
use crate::study::load::Loader;
use crate::sweep::Inputs;
use crate::sweep::plan::{Plan, RunSpec};
use crate::util::error::StoreError;

/// A run keeps no timeline if `engine.sample_interval` gives it more bins than this.
const MAX_TIMELINE_BINS: usize = 1_000;

/// A plan, together with everything that is needed to execute it.
pub struct Task<'a> {
    /// The runs to execute.
    pub plan: &'a Plan,
    /// The part of the plan that this process executes.
    pub shard: Shard,
    /// The results directory, or `None` to save nothing to disk. The task reuses the runs in the
    /// directory's journals, and saves new runs there.
    pub results_dir: Option<&'a Path>,
    /// The executor, which provides the threads, the memory budget and the stop flag.
    pub executor: &'a Executor,
}

/// A part of a plan's runs, as selected by `--shard`. Each shard is executed by a separate process,
/// and no run is in two shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The number of this shard, from 0.
    pub index: u32,
    /// The total number of shards.
    pub count: u32,
}

impl Shard {
    /// The single shard that contains all runs.
    pub const ALL: Self = Self { index: 0, count: 1 };
}

/// Simulates all runs of `study` without saving them. Returns `None` if the executor was stopped.
///
/// # Errors
/// Fails if the scenario replays a trace, or if a run fails.
pub fn simulate(study: Study, executor: &Executor) -> Result<Option<Results>, StoreError> {
    let loader = Loader::default().restricted(|_| Err("no files".into()));
    let plan = Plan::for_studies(vec![study], Inputs::default(), loader);
    let plan = plan.map_err(|_| StoreError::Refused("it has a trace".into()))?;
    Task::new(&plan, executor).run_to_results()
}

impl<'a> Task<'a> {
    /// Creates a task for all runs of a plan, without a results directory.
    pub const fn new(plan: &'a Plan, executor: &'a Executor) -> Self {
        Self {
            plan,
            shard: Shard::ALL,
            results_dir: None,
            executor,
        }
    }

    /// Executes the task and returns the results of all points, or `None` if the executor was
    /// stopped.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::run`].
    pub fn run_to_results(&self) -> Result<Option<Results>, StoreError> {
        let runs = self.run()?;
        Ok((!runs.is_stopped).then(|| runs.results(self.plan)))
    }

    /// Returns whether the run `id` belongs to the shard that this process executes. Runs are
    /// assigned to shards in round-robin order.
    fn is_in_shard(&self, id: RunId) -> bool {
        let position =
            u64::from(id.spec) * u64::from(self.plan.replications) + u64::from(id.replication);
        position % u64::from(self.shard.count) == u64::from(self.shard.index)
    }

    /// Executes the runs of the shard that have no result yet or that failed earlier.
    ///
    /// # Errors
    /// Fails if a journal cannot be read or written, or if the results of `--details` would not fit
    /// into memory.
    ///
    /// A failed run is an error if the plan has a single scenario. In a larger sweep
    /// ([`Plan::is_grid`]), the failure is recorded and the other runs continue.
    ///
    /// An error from an engine extension ends even a larger sweep, unless lbsim generated the sweep
    /// itself for `--why`.
    pub fn run(&self) -> Result<Runs, StoreError> {
        self.check_details_fit()?;

        let runs = self.reuse_saved_runs()?;
        let mut missing = runs.missing(self.plan);
        missing.retain(|id| self.is_in_shard(*id));
        self.run_missing(runs, missing)
    }

    /// Executes the runs in `missing`, and adds them to `runs`. Fails like [`Self::run`].
    pub(crate) fn run_missing(
        &self,
        mut runs: Runs,
        missing: Vec<RunId>,
    ) -> Result<Runs, StoreError> {
        if missing.is_empty() {
            return Ok(runs);
        }

        // Create the journal first, so that an unwritable directory fails before any simulation.
        let journal = match self.results_dir {
            Some(directory) => Some(Journal::create(directory, self.plan.retention)?),
            None => None,
        };
        let jobs = missing.into_iter().map(|id| self.job(id)).collect();
        let all_finished = self.execute_jobs(jobs, &mut runs, journal.as_ref())?;
        runs.is_stopped = !all_finished;

        if let Some(journal) = &journal {
            journal.flush()?;
        }
        Ok(runs)
    }

    /// Loads the successful runs of the shard from the results directory, and counts them as progress.
    fn reuse_saved_runs(&self) -> Result<Runs, StoreError> {
        let directories = self.results_dir.as_slice();
        let mut runs = Runs::read(self.plan, directories, |id| self.is_in_shard(id))?;
        runs.finished.retain(|_, run| run.outcome.is_ok());
        runs.reused = runs.finished.len() as u64;

        let progress = &self.executor.progress;
        progress.runs.fetch_add(runs.reused, Relaxed);
        progress.finished.fetch_add(runs.reused, Relaxed);
        Ok(runs)
    }

    /// Checks the memory that `--details` needs on this machine.
    ///
    /// # Errors
    /// Fails if `--details` is set and the full results of all runs would not fit into memory.
    /// Sharding does not help, because writing the tables needs all results at the same time.
    pub fn check_details_fit(&self) -> Result<(), StoreError> {
        if !self.plan.inputs.details {
            return Ok(());
        }

        let bytes_per_replication: u64 = self
            .plan
            .specs
            .iter()
            .map(|spec| memory::estimate(&spec.scenario).result_bytes)
            .sum();
        let bytes = bytes_per_replication.saturating_mul(self.plan.replications.into());
        if bytes <= self.executor.memory_bytes {
            return Ok(());
        }

        let needed = memory::format_bytes(bytes);
        let available = memory::format_bytes(self.executor.memory_bytes);
        let problem = format!(
            "--details needs about {needed} of memory for this sweep, and {available} is available"
        );
        let help = "use fewer points or replications, or omit --details";
        Err(StoreError::Refused(UserError::new(problem).with_help(help)))
    }

    /// Returns the job that executes a run.
    fn job(&self, id: RunId) -> Job {
        let spec = &self.plan.specs[id.spec as usize];
        let mut job = Job {
            spec: id.spec,
            replication: id.replication,
            ..spec.job
        };
        if self.plan.keeps_details() {
            job.retained_bytes = memory::estimate(&spec.scenario).result_bytes;
            // Only `server_series.csv` shows the load of each server over time, so record the load
            // only if there is a results directory.
            if self.results_dir.is_some() {
                job.server_series_ns = self.plan.server_series_ns(&spec.scenario);
            }
        }
        job
    }

    /// Executes `jobs`, and adds each result to `runs` and to the journal. Returns false if the
    /// executor was stopped.
    fn execute_jobs(
        &self,
        jobs: Vec<Job>,
        runs: &mut Runs,
        journal: Option<&Journal>,
    ) -> Result<bool, StoreError> {
        self.executor.run_jobs(
            jobs,
            |job, threads| self.execute_job(&job, threads, journal),
            |job, run| {
                if run.outcome.is_err() {
                    self.executor.progress.failed.fetch_add(1, Relaxed);
                }
                let id = RunId {
                    spec: job.spec,
                    replication: job.replication,
                };
                runs.finished.insert(id, run);
                Ok(())
            },
        )
    }

    /// Executes one job, and saves its run to the journal. Returns `None` if it was stopped.
    fn execute_job(
        &self,
        job: &Job,
        threads: usize,
        journal: Option<&Journal>,
    ) -> Result<Option<Run>, StoreError> {
        let started = Instant::now();
        let spec = &self.plan.specs[job.spec as usize];

        let simulated = catch_panic(&spec.scenario, || self.simulate(job, threads));
        self.plan
            .loader
            .check_trace_unchanged(&spec.scenario)
            .map_err(StoreError::Refused)?;

        let mut requests = 0;
        let mut timeline = None;
        let mut details = None;
        let outcome = match simulated {
            Ok(None) => return Ok(None),
            Ok(Some((metrics, result))) => {
                requests = count_simulated_requests(&result);
                timeline = extract_timeline(&spec.scenario, &result);
                if self.plan.keeps_details() {
                    details = Some(Arc::new(result));
                }
                Ok(metrics)
            }
            Err(error) => {
                let message = self.tolerate_failure(job, error)?;
                Err(message)
            }
        };

        let run = Run {
            replication: job.replication,
            outcome,
            details,
            timeline,
            cost: Cost {
                threads,
                requests,
                wall_s: started.elapsed().as_secs_f64(),
            },
        };

        if let Some(journal) = journal {
            let key = spec.run_key(run.replication);
            journal.append(&key, &StoredRun::new(&run))?;
        }
        Ok(Some(run))
    }

    /// Returns the message to record for a failed job if the other jobs may continue. Otherwise, returns
    /// the error that ends the command. [`Self::run`] gives the rules.
    fn tolerate_failure(&self, job: &Job, error: StoreError) -> Result<String, StoreError> {
        match error {
            StoreError::Extension(error) if !self.plan.is_experiment => {
                let spec = &self.plan.specs[job.spec as usize];
                let point = self.plan.describe(&self.plan.points[spec.point]);
                let note = format!("in replication {} of {point}", job.replication);
                Err(StoreError::Extension(error.with_note(note)))
            }
            // One failed run must not cost a grid the results of its other points.
            error if self.plan.is_grid => Ok(error.to_string()),
            error => Err(error),
        }
    }

    /// Simulates one run and returns its metrics and full result, or `None` if it was stopped.
    fn simulate(
        &self,
        job: &Job,
        threads: usize,
    ) -> Result<Option<(RunMetrics, RunResult)>, StoreError> {
        let RunSpec { scenario, .. } = &self.plan.specs[job.spec as usize];
        let run = (self.executor).simulate(job, scenario, threads, &self.plan.loader, None)?;
        Ok(run.map(|run| (RunMetrics::from_result(scenario, &run), run)))
    }
}

/// Returns the value of [`Run::timeline`], from the time series of the measurement window. Errors
/// and latencies count in the bin in which their request ends.
fn extract_timeline(scenario: &Scenario, result: &RunResult) -> Option<Timeline> {
    let has_trace = matches!(scenario.workload.arrivals, Arrivals::Trace(_));
    let is_needed = result.incident.is_none() && (has_trace || !scenario.faults.is_empty());

    let window = scenario.window();
    let bin_ns = scenario.engine.sample_interval_ns;
    let first_bin = window.start.div_ceil(bin_ns);
    let end_bin = window.end / bin_ns;
    let bins = result.series.get(first_bin as usize..end_bin as usize)?;
    if !is_needed || !(1..=MAX_TIMELINE_BINS).contains(&bins.len()) {
        return None;
    }

    let list = |value: fn(&SeriesBin) -> u64| bins.iter().map(value).collect();
    Some(Timeline {
        start_ns: first_bin * bin_ns,
        bin_ns,
        requests: list(|bin| bin.counts.arrived),
        errors: list(|bin| (bin.counts.error_rate() * bin.counts.arrived as f64).round() as u64),
        p99_ns: list(|bin| bin.latency_p99_ns),
    })
}

/// Counts the requests that were simulated for a run. If the run has a baseline simulation without
/// faults, the baseline's requests count too.
fn count_simulated_requests(run: &RunResult) -> u64 {
    let baseline = run
        .incident
        .as_ref()
        .and_then(|incident| incident.baseline.as_ref());
    run.total.arrived + baseline.map_or(0, |baseline| baseline.simulated_requests)
}

/// Calls `work` and turns a panic into an error, so that the other runs can continue. `scenario` is
/// what `work` simulates.
fn catch_panic<T>(
    scenario: &Scenario,
    work: impl FnOnce() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let panic = match catch_unwind(AssertUnwindSafe(work)) {
        Ok(result) => return result,
        Err(panic) => panic,
    };

    let message = match panic.downcast_ref::<String>() {
        Some(message) => message.as_str(),
        None => panic.downcast_ref::<&str>().copied().unwrap_or_default(),
    };
    let text = message.replace('\n', " ");
    let cause = if scenario.extensions.is_empty() {
        "internal error in lbsim"
    } else {
        "an extension or lbsim panicked"
    };
    Err(StoreError::RunFailed(format!("{cause}: {text}")))
}

#[cfg(test)]
mod tests {
    use sim_core::metrics::MetricId;

    use super::*;
    use crate::results::Point;

    /// Simulates one run of four servers, each of which can serve 40 req/s.
    fn simulate_fleet(settings: &str, executor: &Executor) -> Point {
        let text = format!(
            "name = 'x'
            replications = 1
            policy = 'least_connections'
            servers = [{{ count = 4, concurrency = 2, service_time.exponential.mean = '50ms' }}]
            {settings}"
        );
        let study = Study::parse(&text, &[], &|_| unreachable!()).expect("valid");
        let results = simulate(study, executor).expect("no trace");
        results.expect("not stopped").points.remove(0)
    }

    /// Simulates traffic that overloads a fleet around 15 s and 75 s.
    fn point_with_peaks(settings: &str) -> Point {
        simulate_peaks(settings, &Executor::new(Some(1)))
    }

    fn simulate_peaks(settings: &str, executor: &Executor) -> Point {
        let settings = format!(
            "duration = '90s'
            workload.arrivals.diurnal = {{ mean = '65%', amplitude = 0.9, period = '60s' }}
            {settings}"
        );
        simulate_fleet(&settings, executor)
    }

    #[test]
    fn a_fault_is_not_blamed_for_the_peaks_of_the_traffic() {
        let delay =
            "for = '12s', network = { servers = '100%', traffic = 'requests', delay = '1s' }";
        for setting in [
            "",
            "clients.timeout = '1s'",
            "slo.latency_ms_p99 = '<= 1000'",
        ] {
            for (fault, expected_s) in [
                ("at = '5s', slow.factor = 1".to_owned(), 0.0),
                ("at = '15s', for = '10ms', pause = {}".to_owned(), 0.0),
                (format!("at = '40s', {delay}"), 12.0),
            ] {
                let point = point_with_peaks(&format!("{setting}\nfaults = [{{ {fault} }}]"));
                let downtime_s = point.downtime().expect("an incident").median_s;
                assert!(
                    (downtime_s - expected_s).abs() < 2.0,
                    "{setting} {fault}: {downtime_s}"
                );
            }
        }
    }

    #[test]
    fn the_baseline_decides_whether_the_slo_is_already_missed() {
        for (limit, expected) in [("1s", true), ("100s", false)] {
            let fault = "faults = [{ at = '5s', slow.factor = 1 }]";
            let point = point_with_peaks(&format!("slo.p99 = '<= {limit}'\n{fault}"));
            assert_eq!(point.misses_slo_without_incident(), expected, "{limit}");
        }
    }

    /// Three servers can keep up with 100 req/s, but two cannot. The last baseline is overloaded too, but
    /// it is not examined, because it keeps no fault.
    #[test]
    fn a_run_knows_whether_the_faults_at_0_s_make_the_queues_of_its_baseline_grow() {
        for (rate, setup, expected) in [
            ("100/s", "{ at = '0s', crash.servers = 1 },", false),
            ("100/s", "{ at = '0s', crash.servers = 2 },", true),
            ("200/s", "", false),
        ] {
            let settings = format!(
                "duration = '30s'
                workload.arrivals.poisson.rate = '{rate}'
                faults = [{setup} {{ at = '25s', add.count = 4 }}]"
            );
            let point = simulate_fleet(&settings, &Executor::new(Some(1)));

            let baseline = point.incident().expect("a fault").baseline.as_ref();
            let has_growing_queues = baseline.expect("a baseline").has_growing_queues;
            assert_eq!(has_growing_queues, expected, "{rate} {setup}");
        }
    }

    #[test]
    fn the_baseline_has_the_results_of_the_run_without_the_incident() {
        let clients = "requests = [{ name = 'batch', service_time.constant.mean = '20ms', \
                       closed_loop = { clients = 2, think.constant.mean = '200ms' } }]";
        let crash = "{ at = '30s', crash = {} }";
        let slow = "at = '0s', slow.factor = 2";
        let join = "{ at = '20s', balancer_join.balancers = 1 }";

        for (setting, faults, without) in [
            ("", crash, ""),
            (clients, crash, ""),
            ("balancers.count = 2", join, ""),
            ("balancers.count = 2", &format!("{join}, {crash}"), join),
            // The crash is assigned to server 0, so the `slow` fault affects server 1.
            (
                "",
                &format!("{crash}, {{ {slow} }}"),
                &format!("{{ {slow}, slow.servers = '1..2' }}"),
            ),
        ] {
            let [point, control] = [faults, without].map(|faults| {
                point_with_peaks(&format!(
                    "warmup = '0s'\nclients.timeout = '8s'\n{setting}\nfaults = [{faults}]"
                ))
            });

            for (baseline, own) in [
                (MetricId::BaselineErrors, MetricId::Errors),
                (MetricId::BaselineErrorRate, MetricId::ErrorRate),
                (MetricId::BaselineLatencyMsP99, MetricId::LatencyMsP99),
            ] {
                let read = |point: &Point, id| point.read(id).expect("a value").estimate.mean;
                let [actual, expected] = [read(&point, baseline), read(&control, own)];
                assert!(
                    actual.total_cmp(&expected).is_eq(),
                    "{faults} {own:?}: {actual} {expected}"
                );
            }
        }
    }

    #[test]
    fn the_cost_and_the_progress_include_the_baseline() {
        let executor = Executor::new(Some(1));
        let point = simulate_peaks("faults = [{ at = '5s', slow.factor = 1 }]", &executor);
        let arrived = point.details().next().expect("a run").total.arrived;
        assert_eq!(point.runs[0].cost.requests, 2 * arrived);
        let job = Job::estimate(&point.scenario);
        // A permanent fault that starts at 0 s is part of the setup and not an incident, so the run
        // needs no baseline.
        let mut setup = Scenario::clone(&point.scenario);
        setup.faults[0].at_ns = 0;
        assert_eq!(job.cost_ns, 2 * Job::estimate(&setup).cost_ns);
        assert_eq!(executor.progress.done_ns.load(Relaxed), job.cost_ns);
    }
}
