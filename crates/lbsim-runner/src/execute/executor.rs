//! Schedules runs on threads within a memory budget, and estimates their cost.

use std::cmp::Reverse;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread;

use sim_core::config::{PolicyConfig, Scenario};
use sim_core::engine::simulation::{Options, RunError, Simulation};
use sim_core::metrics::memory;
use sim_core::metrics::run_result::{Frame, RunResult};
use sim_core::metrics::stability::baseline_queues_keep_growing;
use sim_core::model::incident::BaselineRole;
use sim_core::policy::SelectionCost;
use sim_core::util::time::{Nanos, seconds};

use crate::execute::memory_guard::{MemoryGuard, check_size};
use crate::plan::periodic_work::PeriodicWork;
use crate::study::load::Loader;
use crate::util::memory::AvailableMemory;

/// The approximate maximum number of rows in `server_series.csv`, which is about 35 MB.
const MAX_SERVER_SERIES_ROWS: u64 = 1_000_000;

/// The maximum number of threads of an executor. More threads would not speed up any run.
const MAX_THREADS: usize = 1024;

// `Job::estimate` adds up the following costs. Each cost is wall-clock time on one thread.

/// The base cost of simulating a request, measured with 1,000 servers.
const REQUEST_NS: f64 = 200.0;
/// The extra cost per request if load balancers must keep state for each request, as they do for
/// timeouts or retries.
const STORED_NS: f64 = 400.0;
/// The extra cost per request if servers must simulate each completion as a separate event, for
/// example because a fault slows them down.
const EVENT_NS: f64 = 600.0;
/// The cost of examining one server, for a policy that scans all servers for every request.
const SERVER_SCAN_NS: f64 = 15.0;
/// Like `SERVER_SCAN_NS`, but for a policy that evaluates a formula for each server.
const FORMULA_SCAN_NS: f64 = 120.0;
/// The cost of telling one load balancer the true state of one server. With `view.oracle`, this
/// happens for every load balancer and server once per `engine.quantum`.
const ORACLE_UPDATE_NS: f64 = 25.0;
/// The fixed cost of one tick of the simulated clock, measured with four load balancers. Ticks in
/// which nothing happens are not counted.
const TICK_NS: f64 = 3_000.0;
/// The number of ticks in which a request causes work: arrival, dispatch, service and response.
const TICKS_PER_REQUEST: f64 = 4.0;
/// The number of requests that is assumed for a trace whose rate is unknown.
const ASSUMED_TRACE_REQUESTS: f64 = 1e6;

/// Runs jobs in parallel, with limits on threads and memory.
pub struct Executor {
    /// The number of threads for all runs together. At least 1.
    pub threads: usize,
    /// The memory that all runs together may use.
    pub memory_bytes: u64,
    /// The flag that stops the work, which a signal handler usually sets. Once it is set, no new
    /// run starts, and the runs in progress end without a result.
    pub stop: Arc<AtomicBool>,
    /// The counters for a progress display.
    pub progress: Progress,
}

/// Receives the frames of an animation while the run is being simulated. A frame is a snapshot of
/// the servers and load balancers.
pub struct FrameSink<'a> {
    /// The simulated time per frame. It must be a multiple of the scenario's `engine.quantum`.
    pub interval_ns: Nanos,
    /// The callback that receives each batch of new frames. If it returns false, the run stops.
    pub on_frames: &'a mut (dyn FnMut(Vec<Frame>) -> bool + Send),
}

/// Counters for a progress display. No result depends on them.
#[derive(Debug, Default)]
pub struct Progress {
    /// The total number of runs so far: the runs that were scheduled, plus the runs whose saved
    /// result was reused.
    pub runs: AtomicU64,
    /// The number of runs in progress.
    pub running: AtomicU64,
    /// The number of runs that have ended, including the runs whose saved result was reused.
    pub finished: AtomicU64,
    /// The number of runs that ended with an error.
    pub failed: AtomicU64,
    /// The estimated wall-clock time that all scheduled runs would take on one thread.
    pub cost_ns: AtomicU64,
    /// The part of `cost_ns` that is already done.
    pub done_ns: AtomicU64,
}

/// A run to execute, with estimates of its time and memory.
#[derive(Clone, Copy, Debug)]
pub struct Job {
    /// The index in `Plan::specs` of the scenario to simulate.
    pub spec: u32,
    /// The number of the replication, from 0.
    pub replication: u32,
    /// The estimated wall-clock time of the job on one thread, including the extra simulation if
    /// `has_baseline` is set. Longer jobs start first.
    pub cost_ns: u64,
    /// Whether the job first simulates a baseline: the same requests without the faults. See
    /// [`Scenario::needs_baseline`].
    pub has_baseline: bool,
    /// The estimated peak memory of the run.
    pub bytes: u64,
    /// The part of `bytes` that the result still occupies after the run.
    pub retained_bytes: u64,
    /// The interval at which the run records the load of each server for `server_series.csv`, or
    /// `None` if the run does not record it.
    pub server_series_ns: Option<Nanos>,
}

impl Progress {
    /// Adds `jobs` to the total work.
    fn add_scheduled(&self, jobs: &[Job]) {
        let cost_ns: u64 = jobs.iter().map(|job| job.cost_ns).sum();
        self.runs.fetch_add(jobs.len() as u64, Relaxed);
        self.cost_ns.fetch_add(cost_ns, Relaxed);
    }

    /// Returns the fraction of the estimated work that is done.
    pub fn fraction_done(&self) -> f64 {
        self.done_ns.load(Relaxed) as f64 / self.cost_ns.load(Relaxed).max(1) as f64
    }
}

/// Estimates the simulated seconds and the number of requests of one run.
pub(crate) fn estimate_size(scenario: &Scenario) -> (f64, f64) {
    let rate = Some(scenario.arrivals_per_s()).filter(|rate| !rate.is_nan());
    let length_s = scenario.run_length_s(rate.unwrap_or(0.0), 1.0);
    (
        length_s,
        rate.map_or(ASSUMED_TRACE_REQUESTS, |rate| rate * length_s),
    )
}

impl Job {
    /// Returns a job with the estimated time and memory of one run of `scenario`. The fields `spec`
    /// and `replication` are 0, for the caller to fill in.
    pub fn estimate(scenario: &Scenario) -> Self {
        let mut job = Self {
            spec: 0,
            replication: 0,
            cost_ns: Self::estimate_simulation_ns(scenario) as u64,
            has_baseline: scenario.needs_baseline(),
            bytes: memory::estimate(scenario).total_bytes,
            retained_bytes: 0,
            server_series_ns: None,
        };
        job.cost_ns = job.cost_ns.saturating_mul(job.simulation_count());
        job
    }

    /// Estimates the CPU time of one simulation of `scenario`.
    fn estimate_simulation_ns(scenario: &Scenario) -> f64 {
        let Scenario { engine, nodes, .. } = scenario;
        let (run_length_s, requests) = estimate_size(scenario);
        let servers = f64::from(scenario.server_count());
        // With little traffic, most ticks have nothing to do.
        let busy_ticks = (run_length_s / seconds(engine.tick_ns)).min(requests * TICKS_PER_REQUEST);

        // An oracle updates each load balancer's view of each server in every quantum.
        let oracle_steps = if scenario.reports.oracle {
            run_length_s / seconds(engine.quantum_ns)
        } else {
            0.0
        };
        let oracle_updates = servers * f64::from(nodes.count) * oracle_steps;

        requests * Self::estimate_request_ns(scenario)
            + PeriodicWork::estimate(scenario).cost_ns
            + busy_ticks * TICK_NS
            + oracle_updates * ORACLE_UPDATE_NS
    }

    /// Estimates the CPU time per request, including a scan of all servers if the policy makes one.
    fn estimate_request_ns(scenario: &Scenario) -> f64 {
        let policy = &scenario.policy;
        let servers = f64::from(scenario.server_count());
        let scan_ns = match policy.underlying() {
            _ if policy.selection_cost() != SelectionCost::Linear => 0.0,
            PolicyConfig::Expression(_) => FORMULA_SCAN_NS,
            _ => SERVER_SCAN_NS,
        };

        REQUEST_NS
            + STORED_NS * f64::from(scenario.stores_requests())
            + EVENT_NS * f64::from(scenario.needs_event_model())
            + scan_ns * servers
    }

    /// Returns how many simulations the job needs: two if it has a baseline, and otherwise one.
    pub const fn simulation_count(&self) -> u64 {
        if self.has_baseline { 2 } else { 1 }
    }

    /// Returns a copy of the job that skips the baseline, the extra simulation without faults. Only
    /// the downtime and the SLO verdict need the baseline. The default limit on the p99 then does not apply.
    #[must_use]
    pub const fn without_baseline(self) -> Self {
        Self {
            cost_ns: self.cost_ns / self.simulation_count(),
            has_baseline: false,
            ..self
        }
    }
}

impl Executor {
    /// Creates an executor that may use 80% of the free memory. If `threads` is `None` or 0, the
    /// executor uses all cores.
    pub fn new(threads: Option<usize>) -> Self {
        let cores = || thread::available_parallelism().map_or(1, Into::into);
        Self {
            threads: threads
                .filter(|threads| *threads > 0)
                .unwrap_or_else(cores)
                .min(MAX_THREADS),
            memory_bytes: AvailableMemory::now()
                .map_or(u64::MAX, |memory| memory.free_bytes / 5 * 4),
            stop: Arc::default(),
            progress: Progress::default(),
        }
    }

    /// Executes jobs, longest first, with as many in parallel as threads and memory allow.
    ///
    /// `execute` runs one job on the given number of threads, and returns `None` if the job was
    /// stopped. `collect` receives each result on the calling thread.
    ///
    /// Returns true if all jobs finished, and false if they were stopped.
    ///
    /// # Errors
    /// Returns the first error from `execute` or `collect`. After an error, no further job starts.
    pub fn run_jobs<T: Send, E: Send>(
        &self,
        jobs: Vec<Job>,
        execute: impl Fn(Job, usize) -> Result<Option<T>, E> + Sync,
        mut collect: impl FnMut(Job, T) -> Result<(), E>,
    ) -> Result<bool, E> {
        let workers = self.count_workers(&jobs);
        // Threads are used more efficiently on separate runs than within one run. A run therefore
        // gets several threads only if there are threads to spare.
        let threads = (self.threads / workers).max(1);

        self.progress.add_scheduled(&jobs);
        let mut queue = JobQueue::new(jobs, workers, self.memory_bytes);

        // A job must report even a panic, or the loop below would wait for it forever.
        let (sender, results) = mpsc::channel();
        let execute_and_send = |job: Job| {
            let outcome = catch_unwind(AssertUnwindSafe(|| {
                with_thread_pool(threads, || execute(job, threads))
            }));
            sender
                .send((job, outcome))
                .expect("the results are received below");
        };

        thread::scope(|scope| -> Result<bool, E> {
            let mut all_finished = true;
            loop {
                while !self.stop.load(Relaxed)
                    && let Some(job) = queue.start_next()
                {
                    self.progress.running.fetch_add(1, Relaxed);
                    let work = move || execute_and_send(job);
                    let has_own_thread =
                        workers > 1 && thread::Builder::new().spawn_scoped(scope, work).is_ok();
                    if !has_own_thread {
                        work();
                    }
                }
                if queue.running == 0 {
                    return Ok(all_finished && queue.waiting.is_empty());
                }

                let (job, outcome) = results.recv().expect("each run sends its result");
                queue.finish(&job);
                self.progress.running.fetch_sub(1, Relaxed);
                self.progress.finished.fetch_add(1, Relaxed);

                match self.propagate_panic(outcome)? {
                    Some(result) => collect(job, result)?,
                    None => all_finished = false,
                }
            }
        })
    }

    /// Returns the result of a job. If the job panicked, stops the other jobs and resumes the panic.
    fn propagate_panic<T>(&self, outcome: thread::Result<T>) -> T {
        outcome.unwrap_or_else(|panic| {
            self.stop.store(true, Relaxed);
            resume_unwind(panic)
        })
    }

    /// Returns how many of `jobs` can run in parallel at most, given the threads and the memory.
    fn count_workers(&self, jobs: &[Job]) -> usize {
        let smallest_bytes = jobs.iter().map(|job| job.bytes).min().unwrap_or(0).max(1);
        let jobs_in_memory =
            usize::try_from(self.memory_bytes / smallest_bytes).unwrap_or(usize::MAX);
        self.threads.min(jobs.len()).min(jobs_in_memory).max(1)
    }

    /// Simulates one run and updates the progress. If the job needs a baseline (the same requests
    /// without the faults), simulates that first. Returns `None` if the run was stopped.
    ///
    /// # Errors
    /// Fails if the trace cannot be read, an extension returns an error, or the run needs too much memory.
    pub fn simulate(
        &self,
        job: &Job,
        scenario: &Scenario,
        threads: usize,
        loader: &Loader,
        frames: Option<FrameSink<'_>>,
    ) -> Result<Option<RunResult>, RunError> {
        // A failed allocation would abort the process, with all its other runs.
        check_size(scenario)?;

        let single_run = job.without_baseline();

        let role = if job.has_baseline {
            let options = prepare_options(scenario, threads, loader, BaselineRole::Measure)?;
            let Some(run) = self.simulate_once(&single_run, scenario, options, None)? else {
                return Ok(None);
            };
            // The report asks for this only if the faults at 0 s may have overloaded the baseline.
            let has_growing_queues =
                scenario.baseline_keeps_setup() && baseline_queues_keep_growing(scenario, &run);
            let mut baseline = run.baseline.expect("the scenario has an incident");
            baseline.totals.has_growing_queues = has_growing_queues;
            BaselineRole::CompareWith(baseline.into())
        } else {
            BaselineRole::None
        };

        let frame_ns = match &frames {
            Some(sink) => Some(sink.interval_ns),
            None => job.server_series_ns,
        };
        let options = Options {
            frame_ns,
            cluster_frames: frames.is_some(),
            ..prepare_options(scenario, threads, loader, role)?
        };
        self.simulate_once(&single_run, scenario, options, frames)
    }

    /// Runs one simulation and updates the progress. Returns `None` if the simulation was stopped.
    fn simulate_once(
        &self,
        job: &Job,
        scenario: &Scenario,
        options: Options,
        mut frames: Option<FrameSink<'_>>,
    ) -> Result<Option<RunResult>, RunError> {
        let mut simulation = Simulation::new(scenario, job.replication, options)?;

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
                return Ok(None);
            }

            let running_jobs = self.progress.running.load(Relaxed);
            memory.check(&mut simulation, scenario, running_jobs)?;
            report_progress(simulation.now_ns() as f64 / scenario.duration_ns.max(1) as f64);
        }

        report_progress(1.0);
        Ok(Some(simulation.finish()))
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

/// Decides which job starts next, within the limits on workers and memory.
struct JobQueue {
    /// The jobs that have not started, with the longest last.
    waiting: Vec<Job>,
    running: usize,
    max_running: usize,
    /// The estimated memory of the running jobs and of the results of the finished jobs.
    used_bytes: u64,
    budget_bytes: u64,
}

impl JobQueue {
    fn new(mut jobs: Vec<Job>, max_running: usize, budget_bytes: u64) -> Self {
        // Equally long jobs start in the order of the plan.
        jobs.sort_by_key(|job| (job.cost_ns, Reverse((job.spec, job.replication))));
        Self {
            waiting: jobs,
            running: 0,
            max_running,
            used_bytes: 0,
            budget_bytes,
        }
    }

    /// Takes the longest job that can start now, and reserves a worker and memory for it. A job that
    /// exceeds the memory budget can still start, but only while no other job runs.
    fn start_next(&mut self) -> Option<Job> {
        if self.running >= self.max_running {
            return None;
        }

        let free_bytes = self.budget_bytes.saturating_sub(self.used_bytes);
        let fits = |job: &Job| job.bytes <= free_bytes || self.running == 0;
        let index = self.waiting.iter().rposition(fits)?;

        let job = self.waiting.remove(index);
        self.running += 1;
        self.used_bytes += job.bytes;
        Some(job)
    }

    /// Releases the worker of a started job, and the memory that its result does not need.
    const fn finish(&mut self, job: &Job) {
        self.running -= 1;
        self.used_bytes -= job.bytes.saturating_sub(job.retained_bytes);
    }
}

/// Returns the time between two samples in `server_series.csv`, for a file that holds `runs` runs.
///
/// The time is the smallest multiple of the scenario's sample interval that limits the file to
/// about a million rows.
pub fn series_interval_ns(scenario: &Scenario, runs: u64) -> Nanos {
    let engine = &scenario.engine;
    let rows_per_sample = u64::from(scenario.server_count()).saturating_mul(runs);
    let rows = rows_per_sample.saturating_mul(scenario.duration_ns / engine.sample_interval_ns);
    engine
        .sample_interval_ns
        .saturating_mul(rows.div_ceil(MAX_SERVER_SERIES_ROWS).max(1))
}

/// Runs `work` in a new rayon pool of `threads` threads, which the engine then uses. If `threads`
/// is 1 or the pool cannot be created, `work` runs on the calling thread.
pub fn with_thread_pool<T: Send>(threads: usize, work: impl FnOnce() -> T + Send) -> T {
    let pool = rayon::ThreadPoolBuilder::new().num_threads(threads);
    match (threads > 1).then(|| pool.build()) {
        Some(Ok(pool)) => pool.install(work),
        _ => work(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Creates one job for each pair of cost and memory.
    fn jobs(sizes: &[(u64, u64)]) -> Vec<Job> {
        let job = |(spec, &(cost_ns, bytes))| Job {
            spec,
            replication: 0,
            cost_ns,
            has_baseline: false,
            bytes,
            retained_bytes: 0,
            server_series_ns: None,
        };
        (0..).zip(sizes).map(job).collect()
    }

    fn executor(threads: usize) -> Executor {
        Executor {
            memory_bytes: 100,
            ..Executor::new(Some(threads))
        }
    }

    /// Each case estimates how much slower one scenario is than a similar one. The estimate must be
    /// within a factor of 4 of the measured slowdown.
    #[test]
    fn estimates_match_measured_slowdowns() {
        let cost_ns = |changes: &[(&str, &str)]| {
            let text = "name = 'x'
                duration = '1s'
                policy = 'two_choices'
                balancers.count = 10
                servers = [{ count = 1000, concurrency = 4, service_time.constant.mean = '10ms' }]
                workload.arrivals.poisson.rate = '50%'";
            let changes = changes
                .iter()
                .map(|(key, value)| (key.to_string(), value.to_string()));
            let scenario = Scenario::parse(text, &changes.collect::<Vec<_>>(), &|_| unreachable!());
            Job::estimate(&scenario.expect("valid")).cost_ns as f64
        };

        let overload = [
            ("workload.arrivals.poisson.rate", "300%"),
            ("servers.0.backlog", "off"),
        ];
        // Each case has the slow settings, the fast settings and the measured ratio of their times.
        for (changes, baseline, measured_ratio) in [
            (
                &[("policy", "{ least_time = { inflight = true } }")][..],
                &[][..],
                17.0,
            ),
            (
                &[("policy", "{ c3 = { replicas = 'all' } }")],
                &[("policy", "c3")],
                16.0,
            ),
            (&[("view.oracle", "true")], &[], 8.0),
            (
                &overload,
                &[overload[0], overload[1], ("cooldown", "0s")],
                2.0,
            ),
        ] {
            let estimate = cost_ns(changes) / cost_ns(baseline);
            assert!(
                (0.25..4.0).contains(&(estimate / measured_ratio)),
                "{changes:?}: {estimate}"
            );
        }
    }

    #[test]
    fn long_jobs_start_first_and_oversized_jobs_still_run() {
        let mut order = Vec::new();
        let collect = |job: Job, ()| -> Result<(), ()> {
            order.push(job.spec);
            Ok(())
        };
        let jobs = jobs(&[(1, 10), (9, 800), (9, 50), (5, 20)]);
        let executor = executor(1);
        assert_eq!(
            executor.run_jobs(jobs, |_, _| Ok(Some(())), collect),
            Ok(true)
        );
        assert_eq!(order, [1, 2, 3, 0]);
    }

    #[test]
    fn concurrent_jobs_stay_within_the_memory_budget() {
        let used = AtomicU64::new(0);
        let peak = AtomicU64::new(0);
        let execute = |job: Job, _| -> Result<Option<()>, ()> {
            peak.fetch_max(used.fetch_add(job.bytes, Relaxed) + job.bytes, Relaxed);
            thread::sleep(Duration::from_millis(1));
            used.fetch_sub(job.bytes, Relaxed);
            Ok(Some(()))
        };
        let jobs = jobs(&[(1, 40); 20]);
        let executor = executor(8);
        assert_eq!(executor.run_jobs(jobs, execute, |_, ()| Ok(())), Ok(true));
        assert!(peak.load(Relaxed) <= 80, "{peak:?}");
    }

    #[test]
    fn an_error_or_a_stop_request_ends_the_work_early() {
        let fails = |job: Job, _| {
            if job.spec == 1 {
                Err("no")
            } else {
                Ok(Some(()))
            }
        };
        let executor = executor(2);
        assert_eq!(
            executor.run_jobs(jobs(&[(1, 1); 9]), fails, |_, ()| Ok(())),
            Err("no")
        );
        executor.stop.store(true, Relaxed);
        let outcome = executor.run_jobs(
            jobs(&[(1, 1)]),
            |_, _| Ok::<_, ()>(Some(())),
            |_, ()| Ok(()),
        );
        assert_eq!(outcome, Ok(false));
    }
}
