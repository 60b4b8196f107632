//! Runs simulations on several threads, within the memory: what `run`, `compare` and `sweep` have in common.

use std::cmp::Reverse;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread;

use sim_core::base::time::{Nanos, seconds};
use sim_core::config::{Arrivals, Scenario, TraceConfig};
use sim_core::engine::simulation::{Options, RunError, Simulation};
use sim_core::model::arrivals::TraceSource;
use sim_core::model::result::{Frame, RunResult};
use sim_core::policy::Growth;
use sim_core::report::memory;

use crate::memory::Memory;
use crate::shortage::MemoryWatch;

/// About so many rows in `server_series.csv`, of all runs together: 35 MB.
const SERVER_ROWS: u64 = 1_000_000;

pub type OpenTrace<'a> = dyn Fn(&TraceConfig) -> Result<Box<dyn TraceSource>, String> + Sync + 'a;

/// More threads than this speed up no run.
const THREADS_MAX: usize = 1024;
/// Cost of a request [ns], measured at 1 000 servers.
const REQUEST_NS: f64 = 200.0;
/// What a request costs besides in the general request loop [ns].
const MEMORY_NS: f64 = 400.0;
/// What it costs besides if servers complete it in an event [ns].
const EVENT_NS: f64 = 600.0;
/// Cost of a server that a policy looks at for a request [ns].
const LOOK_NS: f64 = 15.0;
/// Cost of telling a load balancer the true state of a server [ns].
const TRUTH_NS: f64 = 25.0;
/// Cost of a heartbeat that arrives at a load balancer [ns].
const HEARTBEAT_NS: f64 = 15.0;
/// Cost of a tick in which anything happens, at four load balancers [ns].
const TICK_NS: f64 = 3_000.0;
/// Ticks in which something happens to a request: it arrives, is sent, is served, and its response comes.
const TICKS_OF_REQUEST: f64 = 4.0;
/// Requests of a trace that does not say how many it holds.
const TRACE_REQUESTS: f64 = 1e6;

pub struct Executor {
    /// Threads for all runs together, at least 1.
    pub threads: usize,
    /// Memory for all runs together [bytes].
    pub memory_bytes: u64,
    /// Set by a signal handler: no further run is started, and running ones are dropped.
    pub stop: Arc<AtomicBool>,
    pub progress: Progress,
    /// Runs also record the load of each server over time.
    pub server_series: bool,
}

/// Who gets the frames of a run, as soon as they are there.
pub struct Frames<'a> {
    /// A multiple of the quantum.
    pub interval_ns: Nanos,
    /// False ends the run.
    pub each: &'a mut (dyn FnMut(Vec<Frame>) -> bool + Send),
}

/// Counters for a display. No result depends on them.
#[derive(Debug, Default)]
pub struct Progress {
    pub runs: AtomicU64,
    pub running: AtomicU64,
    pub finished: AtomicU64,
    pub failed: AtomicU64,
    /// Estimated time of all runs on one thread [ns].
    pub cost_ns: AtomicU64,
    /// Of that, simulated so far [ns].
    pub done_ns: AtomicU64,
}

#[derive(Clone, Copy, Debug)]
pub struct Job {
    /// Number of what is simulated in its plan.
    pub subject: u32,
    pub replication: u32,
    /// Estimated time on one thread [ns]: long runs are started first.
    pub cost_ns: u64,
    /// Most memory it takes [bytes].
    pub bytes: u64,
    /// Of that, what its result takes afterwards [bytes].
    pub kept_bytes: u64,
}

impl Progress {
    pub fn share(&self) -> f64 {
        self.done_ns.load(Relaxed) as f64 / self.cost_ns.load(Relaxed).max(1) as f64
    }
}

impl Job {
    /// The first replication of the first policy.
    pub fn new(scenario: &Scenario) -> Self {
        let Scenario {
            engine,
            heartbeat,
            nodes,
            policies,
            ..
        } = scenario;
        let rate = Some(scenario.arrivals_per_s()).filter(|rate| !rate.is_nan());
        let lasts_s = scenario.lasts_s(rate.unwrap_or(0.0), 1.0);
        let requests = rate.map_or(TRACE_REQUESTS, |rate| rate * lasts_s);
        let receivers = scenario.heartbeat_receivers();
        let servers = f64::from(scenario.planned_count());
        let heartbeats = servers * f64::from(receivers) * lasts_s / seconds(heartbeat.interval_ns);
        let busy_ticks = (lasts_s / seconds(engine.tick_ns)).min(requests * TICKS_OF_REQUEST);
        let steps = if scenario.reports.oracle {
            lasts_s / seconds(engine.quantum_ns)
        } else {
            0.0
        };
        let truths = servers * f64::from(nodes.count) * steps;
        let request_ns = |policy| {
            REQUEST_NS
                + MEMORY_NS * f64::from(scenario.needs_general_loop(policy))
                + EVENT_NS * f64::from(scenario.needs_events(policy))
                + LOOK_NS * servers * f64::from(policy.growth() == Growth::Linear)
        };
        let request_ns = policies.iter().map(request_ns).sum::<f64>() / policies.len() as f64;
        let cost_ns = requests * request_ns
            + heartbeats * HEARTBEAT_NS
            + busy_ticks * TICK_NS
            + truths * TRUTH_NS;
        let behind = scenario
            .behind
            .iter()
            .map(|fleet| Self::new(&fleet.scenario).cost_ns);
        let cost_ns = cost_ns as u64 + behind.sum::<u64>();
        let bytes = memory::estimate(scenario).bytes;
        Self {
            subject: 0,
            replication: 0,
            cost_ns,
            bytes,
            kept_bytes: 0,
        }
    }
}

impl Executor {
    /// In most of the free memory, and by default on all cores.
    pub fn new(threads: Option<usize>) -> Self {
        let cores = || thread::available_parallelism().map_or(1, Into::into);
        Self {
            threads: threads
                .filter(|threads| *threads > 0)
                .unwrap_or_else(cores)
                .min(THREADS_MAX),
            memory_bytes: Memory::now().map_or(u64::MAX, |memory| memory.free_bytes / 5 * 4),
            stop: Arc::default(),
            progress: Progress::default(),
            server_series: false,
        }
    }

    /// Makes all runs, the longest first, as many at once as there are threads and memory for. `make` simulates
    /// one on a number of threads, or returns `None` if it was stopped; `take` gets the result. False: it was stopped
    /// before the end. After an error no further run is started.
    pub fn run_all<T: Send, E: Send>(
        &self,
        mut jobs: Vec<Job>,
        make: impl Fn(Job, usize) -> Result<Option<T>, E> + Sync,
        mut take: impl FnMut(Job, T) -> Result<(), E>,
    ) -> Result<bool, E> {
        jobs.sort_by_key(|job| (job.cost_ns, Reverse((job.subject, job.replication))));
        let smallest = jobs.iter().map(|job| job.bytes).min().unwrap_or(0).max(1);
        let fitting = usize::try_from(self.memory_bytes / smallest).unwrap_or(usize::MAX);
        let workers = self.threads.min(jobs.len()).min(fitting).max(1);
        // Runs are independent, so they come first; threads left over work inside a run.
        let threads = (self.threads / workers).max(1);
        self.progress.runs.fetch_add(jobs.len() as u64, Relaxed);
        self.progress
            .cost_ns
            .fetch_add(jobs.iter().map(|job| job.cost_ns).sum(), Relaxed);
        let (finished, results) = mpsc::channel();
        let (make, finished) = (&make, &finished);
        let (mut running, mut used_bytes, mut is_whole) = (0, 0, true);
        thread::scope(|scope| {
            loop {
                let free_bytes = self.memory_bytes.saturating_sub(used_bytes);
                // One run goes on whatever memory there is.
                let fits = |job: &Job| job.bytes <= free_bytes || running == 0;
                if running < workers
                    && !self.stop.load(Relaxed)
                    && let Some(next) = jobs.iter().rposition(fits)
                {
                    let job = jobs.remove(next);
                    running += 1;
                    used_bytes += job.bytes;
                    self.progress.running.fetch_add(1, Relaxed);
                    let work = move || {
                        let made = catch_unwind(AssertUnwindSafe(|| {
                            on_threads(threads, || make(job, threads))
                        }));
                        finished
                            .send((job, made))
                            .expect("the results are received below");
                    };
                    // If the system gives no thread, this one does the work.
                    if workers == 1 || thread::Builder::new().spawn_scoped(scope, work).is_err() {
                        work();
                    }
                } else if running > 0 {
                    let (job, made) = results.recv().expect("each run sends its result");
                    running -= 1;
                    used_bytes -= job.bytes.saturating_sub(job.kept_bytes);
                    self.progress.running.fetch_sub(1, Relaxed);
                    self.progress.finished.fetch_add(1, Relaxed);
                    let made = made.unwrap_or_else(|panic| {
                        self.stop.store(true, Relaxed);
                        resume_unwind(panic)
                    });
                    match made? {
                        Some(made) => take(job, made)?,
                        None => is_whole = false,
                    }
                } else {
                    return Ok(());
                }
            }
        })?;
        Ok(is_whole && jobs.is_empty())
    }

    /// Makes one run of a policy of `scenario`, with frames for somebody who watches. `None`: it was stopped.
    pub fn run(
        &self,
        job: &Job,
        scenario: &Scenario,
        policy: usize,
        threads: usize,
        traces: &OpenTrace<'_>,
        mut frames: Option<Frames<'_>>,
    ) -> Result<Option<RunResult>, RunError> {
        let trace = match &scenario.workload.arrivals {
            Arrivals::Trace(config) => Some(traces(config).map_err(RunError::Trace)?),
            _ => None,
        };
        let series_ns = self.server_series.then(|| series_interval_ns(scenario));
        let frame_ns = frames
            .as_ref()
            .map(|frames| frames.interval_ns)
            .or(series_ns);
        let options = Options {
            threads,
            trace,
            frame_ns,
            ..Options::default()
        };
        let mut simulation = Simulation::new(scenario, policy, job.replication, options)?;
        let mut told_ns = 0;
        let mut tell = |share: f64| {
            let done_ns = (job.cost_ns as f64 * share.min(1.0)) as u64;
            self.progress
                .done_ns
                .fetch_add(done_ns.saturating_sub(told_ns), Relaxed);
            told_ns = told_ns.max(done_ns);
        };
        let mut memory = MemoryWatch::default();
        let mut goes_on = true;
        while goes_on {
            goes_on = simulation.advance()?;
            let is_wanted = frames
                .as_mut()
                .is_none_or(|to| (to.each)(simulation.take_frames()));
            if !is_wanted || self.stop.load(Relaxed) {
                return Ok(None);
            }
            memory.look(
                &mut simulation,
                scenario,
                self.progress.running.load(Relaxed),
            )?;
            tell(simulation.now_ns() as f64 / scenario.duration_ns.max(1) as f64);
        }
        tell(1.0);
        Ok(Some(simulation.finish()))
    }
}

/// Length of the intervals of `server_series.csv`: a sample interval, or several of them if there are many servers or runs.
pub fn series_interval_ns(scenario: &Scenario) -> Nanos {
    let Scenario {
        duration_ns,
        engine,
        replications,
        replications_max,
        ..
    } = scenario;
    let runs = if scenario.target.is_empty() {
        replications
    } else {
        replications_max
    };
    let rows_per_sample = u64::from(scenario.server_count())
        .saturating_mul((*runs).into())
        .saturating_mul(scenario.policies.len() as u64);
    let rows = rows_per_sample.saturating_mul(duration_ns / engine.sample_interval_ns);
    engine
        .sample_interval_ns
        .saturating_mul(rows.div_ceil(SERVER_ROWS).max(1))
}

/// Does the work on a thread of a pool of this size, which the engine then uses.
pub fn on_threads<T: Send>(threads: usize, work: impl FnOnce() -> T + Send) -> T {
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

    fn jobs(sizes: &[(u64, u64)]) -> Vec<Job> {
        let job = |(subject, &(cost_ns, bytes))| Job {
            subject,
            replication: 0,
            cost_ns,
            bytes,
            kept_bytes: 0,
        };
        (0..).zip(sizes).map(job).collect()
    }

    fn executor(threads: usize) -> Executor {
        Executor {
            memory_bytes: 100,
            ..Executor::new(Some(threads))
        }
    }

    /// Goal: the estimate is right to a factor of 4, compared with a similar run.
    #[test]
    fn the_estimate_knows_what_is_slow() {
        let cost_ns = |changes: &[(&str, &str)]| {
            let text = "name = 'x'
                duration = '1s'
                policy = 'two_choices'
                nodes.count = 10
                servers = [{ count = 1000, capacity = 4, service.constant.mean = '10ms' }]
                workload.arrivals.poisson.rate = '50%'";
            let changes = changes
                .iter()
                .map(|(key, value)| (key.to_string(), value.to_string()));
            let scenario = Scenario::parse(text, &changes.collect::<Vec<_>>(), &|_| unreachable!());
            Job::new(&scenario.expect("valid")).cost_ns as f64
        };
        let overload = [
            ("workload.arrivals.poisson.rate", "300%"),
            ("servers.0.backlog", "unbounded"),
        ];
        // The last column is measured.
        for (changes, than, times) in [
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
            (&overload, &[overload[0], overload[1], ("drain", "0s")], 2.0),
        ] {
            let estimate = cost_ns(changes) / cost_ns(than);
            assert!(
                (0.25..4.0).contains(&(estimate / times)),
                "{changes:?}: {estimate}"
            );
        }
    }

    #[test]
    fn long_runs_are_first_and_one_too_large_for_the_memory_runs_too() {
        let mut order = Vec::new();
        let take = |job: Job, ()| -> Result<(), ()> {
            order.push(job.subject);
            Ok(())
        };
        let jobs = jobs(&[(1, 10), (9, 800), (9, 50), (5, 20)]);
        let executor = executor(1);
        assert_eq!(executor.run_all(jobs, |_, _| Ok(Some(())), take), Ok(true));
        assert_eq!(order, [1, 2, 3, 0]);
    }

    #[test]
    fn runs_at_once_fit_into_the_memory() {
        let (used, most) = (AtomicU64::new(0), AtomicU64::new(0));
        let make = |job: Job, _| -> Result<Option<()>, ()> {
            most.fetch_max(used.fetch_add(job.bytes, Relaxed) + job.bytes, Relaxed);
            thread::sleep(Duration::from_millis(1));
            used.fetch_sub(job.bytes, Relaxed);
            Ok(Some(()))
        };
        let jobs = jobs(&[(1, 40); 20]);
        let executor = executor(8);
        assert_eq!(executor.run_all(jobs, make, |_, ()| Ok(())), Ok(true));
        assert!(most.load(Relaxed) <= 80, "{most:?}");
    }

    #[test]
    fn an_error_or_a_stop_ends_it_early() {
        let fails = |job: Job, _| {
            if job.subject == 1 {
                Err("no")
            } else {
                Ok(Some(()))
            }
        };
        let executor = executor(2);
        assert_eq!(
            executor.run_all(jobs(&[(1, 1); 9]), fails, |_, ()| Ok(())),
            Err("no")
        );
        executor.stop.store(true, Relaxed);
        let made = executor.run_all(
            jobs(&[(1, 1)]),
            |_, _| Ok::<_, ()>(Some(())),
            |_, ()| Ok(()),
        );
        assert_eq!(made, Ok(false));
    }
}
