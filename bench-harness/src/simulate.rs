//! Makes the missing runs of a plan, or of a shard of it, and keeps each result at once.

#![expect(clippy::disallowed_types, reason = "manifests say how long runs took")]

use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use sim_core::config::{Scenario, TraceConfig};
use sim_core::model::result::{Outcome, RunResult};
use sim_core::report::memory;
use sim_core::report::results::{Figures, Inputs, Results, Run};

use crate::error::StoreError;
use crate::execute::{Executor, Job, OpenTrace};
use crate::journal::Journal;
use crate::runs::{Effort, RunId, Runs, entry, pilot_key};
use crate::sweep::plan::Plan;
use crate::sweep::replications::Shard;
use crate::warmup::{self, PILOT};

pub struct Task<'a> {
    pub plan: &'a Plan,
    pub shard: Shard,
    /// Folder of results: the runs in it are not made again.
    pub folder: Option<&'a Path>,
    /// Nor are these.
    pub earlier: Option<&'a EarlierRuns>,
    pub executor: &'a Executor,
    pub traces: &'a OpenTrace<'a>,
}

/// Runs that other plans may need too, by name.
pub type EarlierRuns = Mutex<BTreeMap<String, Run>>;

/// Simulates a scenario without a trace; `None`: it was stopped.
pub fn simulate(scenario: Scenario, executor: &Executor) -> Result<Option<Results>, StoreError> {
    let plan = Plan::of_scenario(scenario, Inputs::default(), Path::new(""));
    let plan = plan.map_err(|_| StoreError::Refused("it has a trace".to_owned()))?;
    let traces = &|_: &TraceConfig| Err(String::new());
    Task::whole(&plan, executor, traces).results()
}

impl<'a> Task<'a> {
    /// All runs of a plan, kept in memory only.
    pub const fn whole(plan: &'a Plan, executor: &'a Executor, traces: &'a OpenTrace<'a>) -> Self {
        Self {
            plan,
            shard: Shard::WHOLE,
            folder: None,
            earlier: None,
            executor,
            traces,
        }
    }

    /// Everything that a scenario gives; `None`: it was stopped.
    pub fn results(&self) -> Result<Option<Results>, StoreError> {
        let runs = self.run()?;
        Ok((!runs.is_stopped).then(|| runs.results(self.plan)))
    }

    /// The same where a program for each shard has the same plan, and the same earlier runs. `exchange` gives the others a line
    /// with the runs of this one, and returns their lines.
    pub fn shared(
        &self,
        exchange: &dyn Fn(&str) -> io::Result<Vec<String>>,
    ) -> Result<Option<Results>, StoreError> {
        let mut runs = self.run()?;
        let has_all = runs.reused == runs.known.len() as u64 && runs.missing(self.plan).is_empty();
        if self.shard != Shard::WHOLE && !has_all {
            let lines = exchange(&runs.line(self.plan, |id| self.is_ours(id)));
            let lines = lines.map_err(|error| StoreError::Refused(error.to_string()))?;
            for line in &lines {
                runs.add_line(line);
            }
            self.remember(&runs);
        }
        let is_whole = !runs.is_stopped && runs.missing(self.plan).is_empty();
        Ok(is_whole.then(|| runs.results(self.plan)))
    }

    fn is_ours(&self, (subject, replication): RunId) -> bool {
        self.plan
            .replications
            .shard(subject, replication, self.shard.count)
            == self.shard.index
    }

    fn earlier(&self) -> Option<MutexGuard<'a, BTreeMap<String, Run>>> {
        self.earlier
            .map(|runs| runs.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Makes all runs of the shard that have no result yet, and again those that failed. A failed run of a sweep is a result;
    /// of a scenario it is an error.
    pub fn run(&self) -> Result<Runs, StoreError> {
        let Self {
            plan,
            folder,
            executor,
            ..
        } = self;
        let folders = folder.iter().copied().collect::<Vec<_>>();
        let is_ours = |id| self.is_ours(id);
        let mut runs = Runs::read(plan, &folders, is_ours)?;
        if let Some(earlier) = self.earlier() {
            for (number, subject) in (0..).zip(&plan.subjects) {
                for replication in 0..plan.replications.most {
                    let run = earlier.get(&subject.run(replication));
                    let same = || earlier.get(&plan.run_without_failures(subject, replication));
                    let run = run.or_else(same).cloned();
                    runs.known
                        .extend(run.map(|run| ((number, replication), run)));
                }
            }
        }
        runs.known.retain(|_, run| run.outcome.is_ok());
        runs.reused = runs.known.len() as u64;
        for count in [&executor.progress.runs, &executor.progress.finished] {
            count.fetch_add(runs.reused, Relaxed);
        }
        let mut journal = None;
        // With targets, the results say whether more runs are needed.
        while !runs.is_stopped {
            let missing = runs.missing(plan).into_iter().filter(|id| is_ours(*id));
            let jobs = missing.map(|(subject, replication)| Job {
                subject,
                replication,
                ..plan.subjects[subject as usize].job
            });
            let jobs: Vec<Job> = jobs.collect();
            if jobs.is_empty() {
                break;
            }
            // A folder that cannot be written to is reported before anything is simulated.
            if let (Some(folder), None) = (folder, &journal) {
                journal = Some(Journal::begin(folder)?);
            }
            let subjects = jobs.iter().map(|job| job.subject);
            runs.is_stopped = !(self.find_warmups(subjects, &mut runs, journal.as_ref())?
                && self.make_runs(jobs, &mut runs, journal.as_ref())?);
        }
        journal.iter().try_for_each(Journal::flush)?;
        self.remember(&runs);
        Ok(runs)
    }

    fn remember(&self, runs: &Runs) {
        let plan = self.plan;
        if let Some(mut earlier) = self.earlier() {
            for ((subject, replication), run) in &runs.known {
                let subject = &plan.subjects[*subject as usize];
                earlier.insert(subject.run(*replication), run.clone());
                if run.details.as_deref().is_some_and(is_without_failures) {
                    earlier.insert(
                        plan.run_without_failures(subject, *replication),
                        run.clone(),
                    );
                }
            }
        }
    }

    /// The scenario with a warm-up that is long enough for all its policies; `None`: it was stopped.
    pub fn settled(&self) -> Result<Option<Arc<Scenario>>, StoreError> {
        let mut runs = Runs::default();
        let all = 0..self.plan.subjects.len() as u32;
        let is_whole = self.find_warmups(all, &mut runs, None)?;
        let scenario = is_whole.then(|| runs.settled(&self.plan.subjects[0]));
        scenario.transpose().map_err(StoreError::Refused)
    }

    /// Makes the pilot runs for these subjects, unless they are known. False: it was stopped.
    fn find_warmups(
        &self,
        subjects: impl Iterator<Item = u32>,
        runs: &mut Runs,
        journal: Option<&Journal>,
    ) -> Result<bool, StoreError> {
        let Self {
            plan,
            executor,
            traces,
            ..
        } = self;
        let with = subjects.flat_map(|number| &plan.subjects[number as usize].warmup_with);
        let unknown = with.filter(|number| !runs.warmups.contains_key(number));
        let job = |number: &u32| {
            let job = plan.subjects[*number as usize].job;
            (
                *number,
                Job {
                    subject: *number,
                    replication: PILOT,
                    ..job
                },
            )
        };
        let jobs: BTreeMap<u32, Job> = unknown.map(job).collect();
        let make = |job: Job, threads| {
            let subject = &plan.subjects[job.subject as usize];
            let found = caught(|| {
                let pilot = warmup::pilot(&subject.scenario);
                let interval_ns = pilot.engine.sample_interval_ns;
                let run = executor.run(&job, &pilot, subject.policy, threads, traces, None);
                let run = run.map_err(|error| error.to_string())?;
                Ok(run.map(|run| warmup::found(&run.series, interval_ns)))
            });
            if let (Ok(Some(found)), Some(journal)) = (&found, journal) {
                journal.append(&pilot_key(subject), found)?;
            }
            Ok(found.transpose())
        };
        executor.run_all(jobs.into_values().collect(), make, |job, found| {
            runs.warmups.insert(job.subject, found);
            Ok(())
        })
    }

    /// Makes runs and keeps their results. False: it was stopped.
    fn make_runs(
        &self,
        jobs: Vec<Job>,
        runs: &mut Runs,
        journal: Option<&Journal>,
    ) -> Result<bool, StoreError> {
        let is_sweep = self.plan.inputs.sweep.is_some();
        let settled = |job: &Job| runs.settled(&self.plan.subjects[job.subject as usize]);
        let scenarios: BTreeMap<u32, Result<Arc<Scenario>, String>> =
            jobs.iter().map(|job| (job.subject, settled(job))).collect();
        let jobs = jobs.into_iter().map(|job| {
            let scenario = scenarios[&job.subject].as_ref().ok().filter(|_| !is_sweep);
            let kept_bytes = scenario.map_or(0, |scenario| memory::estimate(scenario).result_bytes);
            Job { kept_bytes, ..job }
        });
        let make = |job: Job, threads| {
            let started = Instant::now();
            let made = caught(|| {
                let scenario = scenarios[&job.subject].as_ref().map_err(Clone::clone)?;
                self.simulate(&job, scenario, threads)
            });
            let Some(made) = made.transpose() else {
                return Ok(None);
            };
            let made = match made {
                Err(error) if !is_sweep => return Err(StoreError::Refused(error)),
                made => made,
            };
            let requests = made.as_ref().map_or(0, |(_, result)| result.total.arrived);
            let (outcome, details) = match made {
                Ok((figures, result)) => (Ok(figures), (!is_sweep).then(|| Arc::new(result))),
                Err(error) => (Err(error), None),
            };
            let run = Run {
                replication: job.replication,
                outcome,
                details,
            };
            let effort = Effort {
                wall_s: started.elapsed().as_secs_f64(),
                requests,
            };
            if let Some(journal) = journal {
                let (key, value) = entry(&self.plan.subjects[job.subject as usize], &run, effort);
                journal.append(&key, &value)?;
            }
            Ok(Some((run, effort)))
        };
        self.executor
            .run_all(jobs.collect(), make, |job, (run, effort)| {
                let failed = u64::from(run.outcome.is_err());
                self.executor.progress.failed.fetch_add(failed, Relaxed);
                runs.effort.add(effort);
                runs.known.insert((job.subject, job.replication), run);
                Ok(())
            })
    }

    /// The figures of a run and its result; `None` if it was stopped.
    fn simulate(
        &self,
        job: &Job,
        scenario: &Scenario,
        threads: usize,
    ) -> Result<Option<(Figures, RunResult)>, String> {
        let policy = self.plan.subjects[job.subject as usize].policy;
        let run = self
            .executor
            .run(job, scenario, policy, threads, self.traces, None);
        let run = run.map_err(|error| error.to_string())?;
        Ok(run.map(|run| (Figures::of(scenario, &run), run)))
    }
}

/// Whether every attempt of every request has succeeded, or was on its way at the end of the run or of its load balancer.
pub fn is_without_failures(result: &RunResult) -> bool {
    let servers = result.servers.iter();
    let failed = servers
        .map(|s| s.full + s.lost + s.shed + s.cancelled + s.arrived_dead + s.failed + s.breakdowns);
    let nodes = result.nodes.iter();
    let unheard = nodes.map(|node| node.efforts.attempts_timed_out + node.answers_cut);
    // If no server has lost them, their load balancer has.
    let well =
        [Outcome::Ok, Outcome::InFlight, Outcome::Lost].map(|outcome| result.total.of(outcome));
    result.cut_off + failed.chain(unheard).sum::<u64>() == 0
        && well.iter().sum::<u64>() == result.total.arrived
}

/// Turns a panic of a run into its error, so that others go on.
fn caught<T>(work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(format!(
            "lbsim made a mistake: {}",
            text.unwrap_or_default().replace('\n', " ")
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet;

    #[test]
    fn only_runs_that_no_earlier_plan_has_made_are_made() {
        let (earlier, executor) = (EarlierRuns::default(), Executor::new(Some(1)));
        let traces = &|_: &TraceConfig| Err(String::new());
        let reused = |replications| {
            let mut scenario = fleet::scenario(3, 1, "random", 10);
            scenario.replications = replications;
            let scenarios = vec![("calm".to_owned(), scenario)];
            let plan = Plan::of_scenarios("accident", scenarios, Inputs::default(), Path::new(""));
            let plan = plan.expect("no trace");
            let task = Task {
                earlier: Some(&earlier),
                ..Task::whole(&plan, &executor, traces)
            };
            let runs = task.run().expect("no folder");
            (runs.reused, runs.known.len())
        };
        assert_eq!([reused(1), reused(3), reused(2)], [(0, 1), (1, 3), (2, 2)]);
    }

    /// What load balancers do after failures makes no difference where none happens.
    #[test]
    fn runs_without_failures_stand_for_those_with_other_retries_and_ejections() {
        let executor = Executor::new(Some(1));
        let traces = &|_: &TraceConfig| Err(String::new());
        for (backlog, is_reused) in [("unbounded", true), ("0", false)] {
            let earlier = EarlierRuns::default();
            let simulated = |changes: &[(&str, &str)], earlier| {
                let set = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
                let mut changes: Vec<_> = changes.iter().map(set).collect();
                changes.push(("servers.0.backlog".to_owned(), backlog.to_owned()));
                let text = "name = 'x'
                    duration = '2s'
                    replications = 1
                    nodes.count = 2
                    policy = 'haproxy_leastconn'
                    servers = [{ count = 5, capacity = 4, service.exponential.mean = '10ms' }]
                    workload.arrivals.poisson.rate = '70%'";
                let scenario = Scenario::parse(text, &changes, &|_| unreachable!());
                let scenarios = vec![("x".to_owned(), scenario.expect("valid"))];
                let plan = Plan::of_scenarios("x", scenarios, Inputs::default(), Path::new(""));
                let plan = plan.expect("no trace");
                let runs = Task {
                    earlier,
                    ..Task::whole(&plan, &executor, traces)
                }
                .run();
                let runs = runs.expect("no folder");
                let result = runs.known[&(0, 0)].clone();
                (
                    runs.reused > 0,
                    result.outcome,
                    format!("{:?}", result.details),
                )
            };
            let changes = [(
                "policy",
                "{ mine = { of = 'haproxy_leastconn', health_checks.fast_interval = '1s', outlier_ejection.consecutive_failures = 3, workload.retries = { max = 1, on = ['full'] } } }",
            )];
            _ = simulated(&[], Some(&earlier));
            let (reused, outcome, details) = simulated(&changes, Some(&earlier));
            assert_eq!(reused, is_reused, "{backlog}");
            assert!(
                (false, outcome, details) == simulated(&changes, None),
                "{backlog}"
            );
        }
    }
}
