//! Runs a plan in [stages](crate::plan::Stage) until the result of each point has settled.
//!
//! Without an incident, the next stage is four times as long, and discards the length of the previous stage as its
//! warm-up. With an incident, it has twice as many runs, and then gets longer if the queues need more time. One budget
//! of estimated work bounds all later stages of a point.
//!
//! No decision reads a clock, and a point's stages depend only on its own runs. Results are therefore the same on any
//! machine, and a study can grow. The one exception is [`equalize_lengths`].

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use sim_core::config::Scenario;
use sim_core::metrics::MetricId;
use sim_core::util::time::{Nanos, SECOND};

use crate::execute::{ExecuteError, Executor, Runs};
use crate::plan::{Growth, Job, Plan, PlannedPoint, RunId, Settling, Shard, Stage, StageSize};
use crate::results::{Point, Results, settling};
use crate::sweep::Sweep;

/// The estimated CPU time of all later stages of one point.
const BUDGET_NS: u64 = 8 * SECOND;
/// With an incident, the budget is at least this many times the first stage, because a large fleet needs as many runs
/// as a small one.
const INCIDENT_BUDGET_FACTOR: u64 = 8;
/// A point that may have settled by luck gets another stage if that takes at most this estimated CPU time.
const NEGLIGIBLE_COST_NS: u64 = SECOND / 2;
/// Each stage of [`Growth::LongerRuns`] is this many times as long as the previous one.
const LENGTH_FACTOR: u64 = 4;
/// The most runs that [`Growth::MoreRuns`] gives a point.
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
    let mut runs = Runs::default();
    let mut ids = shard.run_ids(plan);
    for stage in 1.. {
        runs.finished
            .extend(execute(plan, NextRuns { stage, ids })?.finished);
        ids = plan_next_runs(plan, &runs);
        if ids.is_empty() {
            break;
        }
    }
    Ok(runs)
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

/// Adds stages to `plan` until it needs runs that `runs` lacks, and returns those runs. Returns none if it is complete.
fn plan_next_runs(plan: &mut Plan, runs: &Runs) -> Vec<RunId> {
    loop {
        let mut added = grow_unsettled_points(plan, runs);
        if added.is_empty() {
            added = equalize_lengths(plan, runs);
            plan.later.is_equalized |= !added.is_empty();
        }

        // Another point may already have simulated the new stages.
        let mut missing: BTreeSet<RunId> = added.iter().flat_map(|stage| stage.run_ids()).collect();
        missing.retain(|id| !runs.finished.contains_key(id));
        if added.is_empty() || !missing.is_empty() {
            return missing.into_iter().collect();
        }
    }
}

/// Adds a stage to each point that has not settled and can afford one, and returns these stages. Records for the other
/// points why they get none.
fn grow_unsettled_points(plan: &mut Plan, runs: &Runs) -> Vec<Stage> {
    let mut added = Vec::new();
    let stages = plan.first_stages().into_iter().zip(plan.last_stages());
    for (index, (first, last)) in stages.enumerate() {
        let Some(growth) = plan.find_growth(&plan.points[index]) else {
            continue;
        };
        let Some(point) = collect_if_complete(plan, index, last, runs) else {
            continue;
        };

        let has_settled = settling::has_settled(&point, growth);
        let mut budget_ns = find_remaining_budget_ns(plan, index, first);
        if has_settled && let Some(size) = find_longer_recovery(plan, index, &point, budget_ns) {
            added.extend(plan.add_stage(index, first, size));
            continue;
        }

        if has_settled {
            let is_in_doubt = growth == Growth::LongerRuns && settling::may_be_lucky(&point);
            budget_ns = budget_ns.min(if is_in_doubt { NEGLIGIBLE_COST_NS } else { 0 });
        }
        if budget_ns > 0
            && let Some(size) = find_next_size(&plan.points[index], &point, growth, budget_ns)
        {
            added.extend(plan.add_stage(index, first, size));
        }

        let settling = if has_settled {
            Settling::Settled
        } else {
            Settling::OutOfBudget
        };
        plan.later.settling_by_point.insert(index, settling);
    }
    added
}

/// Returns the point at `index` with the runs of `stage`, or `None` if one of them is missing or has failed.
fn collect_if_complete(plan: &Plan, index: usize, stage: Stage, runs: &Runs) -> Option<Point> {
    let point = Point::at_stage(plan, index, stage, runs);
    (point.run_metrics().count() == stage.replications as usize).then_some(point)
}

/// Returns the size of the next stage of `point`, which comes from `planned`, or `None` if none fits into `budget_ns`.
fn find_next_size(
    planned: &PlannedPoint,
    point: &Point,
    growth: Growth,
    budget_ns: u64,
) -> Option<StageSize> {
    let mut size = StageSize::new(&point.scenario, point.runs.len() as u32);
    match growth {
        Growth::LongerRuns => {
            if !planned.states("warmup") {
                size.warmup_ns = size.duration_ns;
            }
            size.duration_ns = size.duration_ns.saturating_mul(LENGTH_FACTOR);
            fits_budget(planned, size, budget_ns).then_some(size)
        }
        Growth::MoreRuns => {
            let run_ns = Job::estimate(&point.scenario).cost_ns.max(1);
            let affordable = budget_ns / run_ns;
            let wanted = size
                .replications
                .min(MAX_RUNS.saturating_sub(size.replications));
            let more = affordable.min(wanted.into()) as u32;
            size.replications += more;
            (more > 0).then_some(size)
        }
    }
}

/// Returns the size of a longer stage if `point`, which is at `index`, has recovered from an incident too recently for
/// its queues to have settled. More runs would not help with that.
fn find_longer_recovery(
    plan: &Plan,
    index: usize,
    point: &Point,
    budget_ns: u64,
) -> Option<StageSize> {
    let planned = &plan.points[index];
    let mut size = StageSize::new(&point.scenario, point.runs.len() as u32);
    size.duration_ns = size.duration_ns.saturating_mul(LENGTH_FACTOR);

    let needs_time = point.incident().is_some()
        && plan.can_lengthen(planned)
        && point.too_short()
        && !settling::has_steady_latency(point, MetricId::AfterwardLatencyMsP99);
    (needs_time && fits_budget(planned, size, budget_ns)).then_some(size)
}

/// Returns whether all runs of a stage of `planned` with this `size` take at most `budget_ns`.
fn fits_budget(planned: &PlannedPoint, size: StageSize, budget_ns: u64) -> bool {
    let scenario = planned.resize(size);
    scenario.is_some_and(|scenario| estimate_cost_ns(&scenario, size.replications) <= budget_ns)
}

/// Returns the estimated work that further stages of the point at `index` may take.
fn find_remaining_budget_ns(plan: &Plan, index: usize, first: Stage) -> u64 {
    let scenario = |stage: Stage| &plan.numbered_spec(stage.spec).scenario;

    let mut budget_ns = BUDGET_NS;
    if scenario(first).incident().is_some() {
        let first_ns = estimate_cost_ns(scenario(first), first.replications);
        budget_ns = budget_ns.max(first_ns.saturating_mul(INCIDENT_BUDGET_FACTOR));
    }

    let mut previous = first;
    for &stage in plan.later.of_point(index) {
        let mut new_runs = stage.replications;
        if stage.spec == previous.spec {
            new_runs -= previous.replications;
        }
        budget_ns = budget_ns.saturating_sub(estimate_cost_ns(scenario(stage), new_runs));
        previous = stage;
    }
    budget_ns
}

fn estimate_cost_ns(scenario: &Scenario, runs: u32) -> u64 {
    Job::estimate(scenario).cost_ns.saturating_mul(runs.into())
}

/// Lengthens the points whose errors still grow at the end, so that their faults last equally long and their errors are
/// comparable. Returns the new stages. Does nothing while `runs` lacks a point, as in a shard.
fn equalize_lengths(plan: &mut Plan, runs: &Runs) -> Vec<Stage> {
    let last_stages = plan.last_stages();
    let mut ids = last_stages.iter().flat_map(|stage| stage.run_ids());
    if !ids.all(|id| runs.finished.contains_key(&id)) {
        return Vec::new();
    }

    let mut growing = Vec::new();
    for (index, (first, last)) in plan.first_stages().into_iter().zip(last_stages).enumerate() {
        if plan.can_lengthen(&plan.points[index])
            && let Some(point) = collect_if_complete(plan, index, last, runs)
            && settling::has_growing_errors(&point)
        {
            let size = StageSize::new(&point.scenario, last.replications);
            growing.push((index, first, size, measure_time_since_fault_ns(&point)));
        }
    }

    let longest_ns = growing.iter().map(|&(.., since_ns)| since_ns).max();
    let mut added = Vec::new();
    for (index, first, mut size, since_ns) in growing {
        let missing_ns = longest_ns.unwrap_or(0) - since_ns;
        size.duration_ns += missing_ns;
        let budget_ns = find_remaining_budget_ns(plan, index, first);
        if missing_ns > 0 && fits_budget(&plan.points[index], size, budget_ns) {
            added.extend(plan.add_stage(index, first, size));
        }
    }
    added
}

/// Returns the time from the start of the incident of `point` to the end of its runs.
fn measure_time_since_fault_ns(point: &Point) -> Nanos {
    let start_ns = point.incident().map_or(0, |incident| incident.start_ns);
    point.scenario.duration_ns.saturating_sub(start_ns)
}
