//! Executes the runs of a plan on threads, within a memory budget.
//!
//! This stage reads no saved runs and writes no files. It hands each finished run to its caller.

#![expect(clippy::disallowed_types, reason = "cost.csv says how long runs took")]

mod baselines;
mod error;
mod executor;
pub mod memory_guard;
mod run;
mod simulation;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use sim_core::UserError;
use sim_core::config::{Arrivals, Scenario};
use sim_core::metrics::incident::Timeline;
use sim_core::metrics::run_result::{RunResult, SeriesBin};
use sim_core::util::format::format_bytes;

use self::baselines::{BaselineShare, Baselines};
pub use self::error::ExecuteError;
pub use self::executor::{Executor, Progress, with_thread_pool};
pub use self::run::{Cost, FailedRun, Run, Runs};
pub use self::simulation::FrameSink;
use self::simulation::Replication;
use crate::plan::{Keep, OnFailure, Plan, RunId, RunSpec};

/// A run keeps no timeline if `engine.sample_interval` gives it more intervals than this.
const MAX_TIMELINE_INTERVALS: usize = 1_000;

impl Executor {
    /// Executes all runs of `plan` without saving them. Returns `None` if the executor was stopped.
    ///
    /// # Errors
    /// Fails like [`Self::check_details_fit`] and [`Self::run`].
    pub fn run_all(&self, plan: &Plan) -> Result<Option<Runs>, ExecuteError> {
        self.check_details_fit(plan)?;
        self.run(plan, plan.run_ids(), |_, _| Ok(()))
    }

    /// Executes the runs `ids` of `plan`, and passes each to `save` as soon as it has finished.
    /// Returns `None` if the executor was stopped.
    ///
    /// # Errors
    /// Fails if `save` fails, if a trace has changed, or if a run fails and the plan's [`OnFailure`]
    /// does not let the other runs continue.
    pub fn run<E: From<ExecuteError> + Send>(
        &self,
        plan: &Plan,
        ids: impl IntoIterator<Item = RunId>,
        save: impl Fn(RunId, &Run) -> Result<(), E> + Sync,
    ) -> Result<Option<Runs>, E> {
        let mut jobs = ids.into_iter().map(|id| (id, plan.job(id))).collect();
        let baselines = Baselines::new(plan, &mut jobs);
        let execute = |id: RunId, threads| {
            let Some(run) = self.run_job(plan, id, &baselines.take(id), threads)? else {
                return Ok(None);
            };
            save(id, &run)?;
            Ok(Some(run))
        };

        let mut runs = Runs::default();
        let all_finished = self.run_jobs::<_, E>(jobs, execute, |id, run| {
            if run.outcome.is_err() {
                self.progress.failed.fetch_add(1, Relaxed);
            }
            runs.finished.insert(id, run);
            Ok(())
        })?;
        Ok(all_finished.then_some(runs))
    }

    /// Checks the memory that `--details` needs on this machine.
    ///
    /// # Errors
    /// Fails if `--details` is set and the full results of all runs would not fit into memory.
    /// Sharding does not help, because writing the tables needs all results at the same time.
    pub fn check_details_fit(&self, plan: &Plan) -> Result<(), ExecuteError> {
        let Keep::ServerSeries { .. } = plan.needs.keep else {
            return Ok(());
        };

        let mut bytes = 0_u64;
        for (number, spec) in (0..).zip(plan.all_specs()) {
            let runs = plan.count_runs_of(number);
            bytes = bytes.saturating_add(spec.job.retained_bytes.saturating_mul(runs));
        }
        if bytes <= self.memory_bytes {
            return Ok(());
        }

        let needed = format_bytes(bytes);
        let available = format_bytes(self.memory_bytes);
        let problem = format!(
            "--details needs about {needed} of memory for this sweep, and {available} is available"
        );
        let help = "use fewer points or replications, or omit --details";
        Err(ExecuteError::Refused(
            UserError::new(problem).with_help(help),
        ))
    }

    /// Executes one run of `plan`. Returns `None` if it was stopped.
    fn run_job(
        &self,
        plan: &Plan,
        id: RunId,
        share: &BaselineShare,
        threads: usize,
    ) -> Result<Option<Run>, ExecuteError> {
        let started = Instant::now();
        let RunSpec { scenario, job, .. } = plan.spec(id);

        let simulated = catch_panic(scenario, || {
            let replication = Replication {
                number: id.replication,
                share,
            };
            let loader = &plan.loader;
            Ok(self.simulate_replication(job, scenario, replication, threads, loader, None)?)
        });
        plan.loader
            .check_trace_unchanged(scenario)
            .map_err(ExecuteError::Refused)?;

        let mut requests = 0;
        let mut waited = Duration::ZERO;
        let mut timeline = None;
        let mut details = None;
        let outcome = match simulated {
            Ok(None) => return Ok(None),
            Ok(Some(run)) => {
                let result = run.result;
                requests = run.requests;
                waited = run.waited;
                timeline = extract_timeline(scenario, &result);
                if plan.needs.keep != Keep::Metrics {
                    details = Some(Arc::new(result));
                }
                Ok(run.metrics)
            }
            Err(error) => {
                let message = tolerate_failure(plan, id, error)?;
                Err(message)
            }
        };

        Ok(Some(Run {
            replication: id.replication,
            outcome,
            details,
            timeline,
            cost: Cost {
                threads,
                requests,
                wall_s: started.elapsed().saturating_sub(waited).as_secs_f64(),
            },
        }))
    }
}

/// Returns the message to record for a failed run if the other runs may continue. Otherwise, returns
/// the error that ends the command.
fn tolerate_failure(plan: &Plan, id: RunId, error: ExecuteError) -> Result<String, ExecuteError> {
    match (plan.needs.on_failure, error) {
        (OnFailure::Stop | OnFailure::Continue, ExecuteError::Extension(error)) => {
            let point = plan.first_point(plan.spec(id)).describe();
            let note = format!("in replication {} of {point}", id.replication);
            Err(ExecuteError::Extension(error.with_note(note)))
        }
        (OnFailure::Stop, error) => Err(error),
        (OnFailure::Continue | OnFailure::AlwaysContinue, error) => Ok(error.to_string()),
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
    if !is_needed || !(1..=MAX_TIMELINE_INTERVALS).contains(&bins.len()) {
        return None;
    }

    let list = |value: fn(&SeriesBin) -> u64| bins.iter().map(value).collect();
    Some(Timeline {
        start_ns: first_bin * bin_ns,
        interval_ns: bin_ns,
        requests: list(|bin| bin.counts.arrived),
        errors: list(|bin| (bin.counts.error_rate() * bin.counts.arrived as f64).round() as u64),
        p99_ns: list(|bin| bin.latency_p99_ns),
    })
}

/// Calls `work` and turns a panic into an error, so that the other runs can continue. `scenario` is
/// what `work` simulates.
fn catch_panic<T>(
    scenario: &Scenario,
    work: impl FnOnce() -> Result<T, ExecuteError>,
) -> Result<T, ExecuteError> {
    let panic = match catch_unwind(AssertUnwindSafe(work)) {
        Ok(result) => return result,
        Err(panic) => panic,
    };

    let message = match panic.downcast_ref::<String>() {
        Some(message) => message.as_str(),
        None => panic.downcast_ref::<&str>().copied().unwrap_or_default(),
    };
    let text = message.replace('\n', " ");
    let cause = if scenario.has_custom_code() {
        "your policy, your extension or lbsim panicked"
    } else {
        "internal error in lbsim"
    };
    Err(ExecuteError::RunFailed(format!("{cause}: {text}")))
}

#[cfg(test)]
mod tests {
    use sim_core::metrics::MetricId;

    use super::*;
    use crate::fixtures;
    use crate::plan::Job;
    use crate::results::{Point, simulate};
    use crate::study::Study;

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
    fn only_always_continue_tolerates_the_error_of_an_extension() {
        let mut plan = fixtures::sweep().plan;
        let id = plan.run_ids().next().expect("a run");
        for (on_failure, expected) in [
            (OnFailure::Stop, [false, false]),
            (OnFailure::Continue, [true, false]),
            (OnFailure::AlwaysContinue, [true, true]),
        ] {
            plan.needs.on_failure = on_failure;
            let errors = [
                ExecuteError::RunFailed("no memory".into()),
                ExecuteError::Extension("refused".into()),
            ];
            let tolerated = errors.map(|error| tolerate_failure(&plan, id, error).is_ok());
            assert_eq!(tolerated, expected, "{on_failure:?}");
        }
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
