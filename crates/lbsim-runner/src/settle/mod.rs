//! Runs a plan in [stages](crate::plan::Stage), until the results and the verdicts of its points can be trusted.
//!
//! After the first stage, these steps can each add stages:
//!
//! | File | Step |
//! |---|---|
//! | `logs.rs` | Tries the logged workers and common policies on a log that its checks do not reproduce. |
//! | `worst_case.rs` | Tries a fault on the smallest server, and at the peak of a log. |
//! | `precision.rs` | Adds longer runs or more runs until each result has settled. |
//! | `confirmation.rs` | Tests a verdict with still longer or more runs, unless the SLO is missed already. |
//! | `backlog.rs` | Repeats a pass without a limit on the queues of the servers, if the assumed limit was reached. |
//!
//! `baselines.rs` decides which runs of these stages get a baseline.
//!
//! One budget of estimated work (`budget.rs`) bounds the longer and the additional runs of a point. No decision reads a clock, so results
//! are the same on any machine. A step that compares points waits until all of them have their runs, so a shard leaves it
//! to the command that merges the shards.

mod backlog;
#[cfg(test)]
mod baseline_tests;
mod baselines;
mod budget;
mod confirmation;
mod logs;
mod precision;
#[cfg(test)]
mod tests;
mod worst_case;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

pub use self::budget::CpuEstimate;
use crate::execute::{ExecuteError, Executor, Runs};
use crate::plan::{Plan, RunId, Shard, Stage, StageSettings};
use crate::results::{Point, Results};
use crate::sweep::Sweep;

/// The most runs that a later stage gives a point.
const MAX_RUNS: u32 = 80;

/// The runs that a plan needs next.
#[derive(Clone, Debug)]
pub struct NextRuns {
    /// The number of the stage, from 1.
    pub stage: u32,
    /// The runs, none of which an earlier stage had.
    pub ids: Vec<RunId>,
}

/// Calls `execute` with the runs of `shard` in the first stage of `plan`, and then with those of each stage that it adds
/// to `plan`. Returns the runs of all stages. A point gets no further stage if `execute` omits one of its runs.
///
/// # Errors
/// Returns the first error of `execute`.
pub fn run_stages<E>(
    plan: &mut Plan,
    shard: Shard,
    mut execute: impl FnMut(&Plan, NextRuns) -> Result<Runs, E>,
) -> Result<Runs, E> {
    let ids = shard.run_ids(plan);
    let mut stages = Stages {
        runs: execute(plan, NextRuns { stage: 1, ids })?,
        first: plan.first_stages(),
        plan,
        execute: &mut execute,
        count: 1,
    };

    if stages.plan.needs.settles {
        stages.try_logged_settings()?;
        stages.try_smallest_servers()?;
        stages.try_peaks()?;
        stages.settle_all()?;
        stages.confirm_verdicts()?;
        stages.repeat_without_backlog(&Vec::from_iter(0..stages.plan.shown_points().len()))?;
    }
    Ok(stages.runs)
}

impl Sweep {
    /// Simulates all stages without saving them. Returns `None` if the executor was stopped.
    ///
    /// # Errors
    /// Fails like [`Executor::run_all`].
    pub fn simulate(&self, executor: &Executor) -> Result<Option<Results>, ExecuteError> {
        let mut sweep = self.clone();
        let runs = run_stages(&mut sweep.plan, Shard::ALL, |plan, next| {
            executor.check_details_fit(plan)?;
            executor.progress.stage.store(next.stage, Relaxed);
            let runs = executor.run(plan, next.ids, |_, _| Ok(()));
            runs.map_err(Some)?.ok_or(None)
        });
        match runs {
            Ok(runs) => Ok(Some(Results::new(&sweep, &runs))),
            Err(Some(error)) => Err(error),
            Err(None) => Ok(None),
        }
    }
}

/// A plan with the runs of its stages so far. Points are identified by their index in the plan.
struct Stages<'a, E> {
    plan: &'a mut Plan,
    /// The first stage of each point.
    first: Vec<Stage>,
    runs: Runs,
    execute: &'a mut dyn FnMut(&Plan, NextRuns) -> Result<Runs, E>,
    /// The number of calls of `execute`.
    count: u32,
}

impl<E> Stages<'_, E> {
    /// Adds a stage to each point of `wanted`, and executes the runs that no other point has had. Returns the points that
    /// have got their stage.
    fn run(&mut self, mut wanted: Vec<(usize, StageSettings)>) -> Result<Vec<usize>, E> {
        wanted.retain(|(index, settings)| self.add_stage_with_few_baselines(*index, settings));
        let indices: Vec<usize> = wanted.iter().map(|(index, _)| *index).collect();
        self.execute_last_stages(&indices)?;

        wanted.retain(|(index, settings)| self.add_needed_baselines(*index, settings).is_some());
        let repeated: Vec<usize> = wanted.iter().map(|(index, _)| *index).collect();
        self.execute_last_stages(&repeated)?;
        Ok(indices)
    }

    /// Runs the `wanted` stages, but returns to a point's previous stage unless the new one has a higher `rank`.
    fn keep_highest<T: PartialOrd>(
        &mut self,
        wanted: Vec<(usize, StageSettings)>,
        rank: impl Fn(&Point) -> T,
    ) -> Result<(), E> {
        for index in self.run(wanted)? {
            let stages = self.list(index);
            let earlier = &stages[..stages.len() - 1];
            if let Some(before) = self.collect_after(index, earlier)
                && let Some(after) = self.collect(index)
                && rank(&after) <= rank(&before)
            {
                self.return_to(index, earlier[earlier.len() - 1]);
            }
        }
        Ok(())
    }

    /// Starts each point of `wanted` again with other settings, which get their own stages and their own budget. Then returns
    /// to its earlier results, unless `replaces` holds for them and the new ones.
    fn repeat(
        &mut self,
        wanted: Vec<(usize, StageSettings)>,
        replaces: impl Fn(&Point, &Point) -> bool,
    ) -> Result<(), E> {
        let mut earlier = Vec::new();
        for &(index, _) in &wanted {
            let stage = self.find_last(index);
            earlier.extend(self.collect(index).map(|point| (index, stage, point)));
            self.plan.later.confirmation_by_point.remove(&index);
        }

        let mut repeated = self.run(wanted)?;
        self.settle(repeated.clone())?;
        repeated.retain(|index| self.plan.points[*index].study.has_slo());
        self.excuse_usual_bursts(&repeated)?;
        self.confirm(repeated)?;

        for (index, stage, before) in earlier {
            if self
                .collect(index)
                .is_some_and(|after| replaces(&before, &after))
            {
                continue;
            }
            self.return_to(index, stage);
            let later = &mut self.plan.later;
            later.settling_by_point.insert(index, before.settling);
            let confirmations = &mut later.confirmation_by_point;
            confirmations.remove(&index);
            confirmations.extend(before.confirmation.map(|size| (index, size)));
        }
        Ok(())
    }

    /// Executes the runs that the last stages of these points still lack.
    fn execute_last_stages(&mut self, indices: &[usize]) -> Result<(), E> {
        let stages = indices.iter().map(|index| self.find_last(*index));
        let mut missing: BTreeSet<RunId> = stages.flat_map(Stage::run_ids).collect();
        missing.retain(|id| !self.runs.finished.contains_key(id));
        if !missing.is_empty() {
            self.count += 1;
            let next = NextRuns {
                stage: self.count,
                ids: missing.into_iter().collect(),
            };
            let executed = (self.execute)(self.plan, next)?;
            self.runs.finished.extend(executed.finished);
        }
        Ok(())
    }

    /// Makes an earlier `stage` of a point give its results again.
    fn return_to(&mut self, index: usize, stage: Stage) {
        self.plan.push_stage(index, stage);
    }

    fn find_last(&self, index: usize) -> Stage {
        let last = self.plan.later.of_point(index).last();
        last.copied().unwrap_or(self.first[index])
    }

    fn list(&self, index: usize) -> Vec<Stage> {
        self.plan.list_stages(index, self.first[index])
    }

    /// Returns a point with the runs of its last stage, or `None` if one of them is missing or has failed.
    fn collect(&self, index: usize) -> Option<Point> {
        self.collect_after(index, &self.list(index))
    }

    /// Like [`Self::collect`], but as if the point had only these `stages`.
    fn collect_after(&self, index: usize, stages: &[Stage]) -> Option<Point> {
        let point = Point::after_stages(self.plan, index, stages, &self.runs);
        let expected = stages.last()?.replications as usize;
        (point.run_metrics().count() == expected).then_some(point)
    }

    /// Returns whether no point lacks a run, as the points of other shards do.
    fn has_all_runs(&self) -> bool {
        self.runs.finished.len() as u64 == self.plan.run_count()
    }
}

impl Point {
    /// Returns the settings of the stage that gives the results of this point, with the baselines that it may have omitted.
    fn stage_settings(&self) -> StageSettings {
        let mut settings = StageSettings::new(&self.scenario, self.runs.len() as u32);
        settings.always_has_baseline |= self.confirmation.is_some() && self.lacks_baseline();
        settings
    }
}
