//! Schedules runs on threads within a memory budget.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread;

use crate::plan::{Job, RunId};
use crate::util::memory::AvailableMemory;

/// The maximum number of threads of an executor. More threads would not speed up any run.
const MAX_THREADS: usize = 1024;

/// The highest progress while a run is unfinished. The estimated work ends with the `duration`, but a large fleet
/// then needs seconds more for its cooldown and its metrics.
const MAX_UNFINISHED_FRACTION: f64 = 0.99;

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

/// Counters for a progress display. No result depends on them.
#[derive(Debug, Default)]
pub struct Progress {
    /// The number of the stage to which the runs belong, from 1. It is 0 if the runs have no stages.
    pub stage: AtomicU32,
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

impl Progress {
    /// Adds `jobs` to the total work.
    fn add_scheduled(&self, jobs: &BTreeMap<RunId, Job>) {
        let cost_ns: u64 = jobs.values().map(|job| job.cost_ns).sum();
        self.runs.fetch_add(jobs.len() as u64, Relaxed);
        self.cost_ns.fetch_add(cost_ns, Relaxed);
    }

    /// Counts `count` saved runs as finished.
    pub(crate) fn add_reused(&self, count: u64) {
        self.runs.fetch_add(count, Relaxed);
        self.finished.fetch_add(count, Relaxed);
    }

    /// Returns the fraction of the estimated work that is done.
    pub fn fraction_done(&self) -> f64 {
        let fraction = self.done_ns.load(Relaxed) as f64 / self.cost_ns.load(Relaxed).max(1) as f64;
        if self.finished.load(Relaxed) < self.runs.load(Relaxed) {
            fraction.min(MAX_UNFINISHED_FRACTION)
        } else {
            fraction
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
    /// `execute` simulates one run on the given number of threads, and returns `None` if the run was
    /// stopped. `collect` receives each result on the calling thread.
    ///
    /// Returns true if all jobs finished, and false if they were stopped.
    ///
    /// # Errors
    /// Returns the first error from `execute` or `collect`. After an error, no further job starts.
    pub(super) fn run_jobs<T: Send, E: Send>(
        &self,
        jobs: BTreeMap<RunId, Job>,
        execute: impl Fn(RunId, usize) -> Result<Option<T>, E> + Sync,
        mut collect: impl FnMut(RunId, T) -> Result<(), E>,
    ) -> Result<bool, E> {
        let workers = self.count_workers(&jobs);
        // Threads are used more efficiently on separate runs than within one run. A run therefore
        // gets several threads only if there are threads to spare.
        let threads = (self.threads / workers).max(1);

        self.progress.add_scheduled(&jobs);
        let mut queue = JobQueue::new(jobs, workers, self.memory_bytes);

        // A job must report even a panic, or the loop below would wait for it forever.
        let (sender, results) = mpsc::channel();
        let execute_and_send = |id: RunId| {
            let outcome = catch_unwind(AssertUnwindSafe(|| {
                with_thread_pool(threads, || execute(id, threads))
            }));
            sender
                .send((id, outcome))
                .expect("the results are received below");
        };

        thread::scope(|scope| -> Result<bool, E> {
            let mut all_finished = true;
            loop {
                while !self.stop.load(Relaxed)
                    && let Some(id) = queue.start_next()
                {
                    self.progress.running.fetch_add(1, Relaxed);
                    let work = move || execute_and_send(id);
                    let has_own_thread =
                        workers > 1 && thread::Builder::new().spawn_scoped(scope, work).is_ok();
                    if !has_own_thread {
                        work();
                    }
                }
                if queue.running == 0 {
                    return Ok(all_finished && queue.waiting.is_empty());
                }

                let (id, outcome) = results.recv().expect("each run sends its result");
                queue.finish(id);
                self.progress.running.fetch_sub(1, Relaxed);
                self.progress.finished.fetch_add(1, Relaxed);

                match self.propagate_panic(outcome)? {
                    Some(result) => collect(id, result)?,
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
    fn count_workers(&self, jobs: &BTreeMap<RunId, Job>) -> usize {
        let smallest_bytes = jobs.values().map(|job| job.bytes).min().unwrap_or(0).max(1);
        let jobs_in_memory =
            usize::try_from(self.memory_bytes / smallest_bytes).unwrap_or(usize::MAX);
        self.threads.min(jobs.len()).min(jobs_in_memory).max(1)
    }
}

/// Decides which job starts next, within the limits on workers and memory.
struct JobQueue {
    jobs: BTreeMap<RunId, Job>,
    /// The runs that have not started, in the reverse of the order in which they start.
    waiting: Vec<RunId>,
    running: usize,
    max_running: usize,
    /// The estimated memory of the running jobs and of the results of the finished jobs.
    used_bytes: u64,
    budget_bytes: u64,
}

impl JobQueue {
    fn new(jobs: BTreeMap<RunId, Job>, max_running: usize, budget_bytes: u64) -> Self {
        // Equally long jobs start in the order of the plan.
        let mut waiting: Vec<RunId> = jobs.keys().copied().collect();
        waiting.sort_by_cached_key(|id| {
            let job = &jobs[id];
            (job.is_baseline_of_others, job.cost_ns, Reverse(*id))
        });
        Self {
            jobs,
            waiting,
            running: 0,
            max_running,
            used_bytes: 0,
            budget_bytes,
        }
    }

    /// Takes the longest job that can start now, and reserves a worker and memory for it. A job that
    /// exceeds the memory budget can still start, but only while no other job runs.
    fn start_next(&mut self) -> Option<RunId> {
        if self.running >= self.max_running {
            return None;
        }

        let free_bytes = self.budget_bytes.saturating_sub(self.used_bytes);
        let fits = |id: &RunId| self.jobs[id].bytes <= free_bytes || self.running == 0;
        let index = self.waiting.iter().rposition(fits)?;

        let id = self.waiting.remove(index);
        self.running += 1;
        self.used_bytes += self.jobs[&id].bytes;
        Some(id)
    }

    /// Releases the worker of a started job, and the memory that its result does not need.
    fn finish(&mut self, id: RunId) {
        let job = &self.jobs[&id];
        self.running -= 1;
        self.used_bytes -= job.bytes.saturating_sub(job.retained_bytes);
    }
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
    fn jobs(sizes: &[(u64, u64)]) -> BTreeMap<RunId, Job> {
        let mut jobs = BTreeMap::new();
        for (spec, &(cost_ns, bytes)) in (0..).zip(sizes) {
            let id = RunId {
                spec,
                replication: 0,
            };
            let job = Job {
                cost_ns,
                has_baseline: false,
                is_baseline_of_others: false,
                bytes,
                retained_bytes: 0,
                server_series_ns: None,
            };
            jobs.insert(id, job);
        }
        jobs
    }

    fn executor(threads: usize) -> Executor {
        Executor {
            memory_bytes: 100,
            ..Executor::new(Some(threads))
        }
    }

    #[test]
    fn the_progress_is_complete_only_when_all_runs_have_finished() {
        let progress = Progress::default();
        progress.add_scheduled(&jobs(&[(1_000, 0)]));
        for (done_ns, finished, percent) in [(980, 0, 98), (1_000, 0, 99), (1_000, 1, 100)] {
            progress.done_ns.store(done_ns, Relaxed);
            progress.finished.store(finished, Relaxed);
            assert_eq!((100.0 * progress.fraction_done()).round() as u32, percent);
        }
    }

    #[test]
    fn long_jobs_start_first_and_oversized_jobs_still_run() {
        let mut order = Vec::new();
        let collect = |id: RunId, ()| -> Result<(), ()> {
            order.push(id.spec);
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
        let execute = |_, _| -> Result<Option<()>, ()> {
            peak.fetch_max(used.fetch_add(40, Relaxed) + 40, Relaxed);
            thread::sleep(Duration::from_millis(1));
            used.fetch_sub(40, Relaxed);
            Ok(Some(()))
        };
        let jobs = jobs(&[(1, 40); 20]);
        let executor = executor(8);
        assert_eq!(executor.run_jobs(jobs, execute, |_, ()| Ok(())), Ok(true));
        assert!(peak.load(Relaxed) <= 80, "{peak:?}");
    }

    #[test]
    fn an_error_or_a_stop_request_ends_the_work_early() {
        let fails = |id: RunId, _| {
            if id.spec == 1 {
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
