//! Bounds the estimated work of the later stages of a point.

use std::collections::BTreeMap;

use sim_core::config::{Arrivals, Scenario};
use sim_core::util::time::{MICROSECOND, SECOND};

use super::Stages;
use super::backlog::can_be_repeated;
use super::logs::MAX_STAGES;
use super::worst_case::list_other_targets;
use crate::plan::{Job, Plan, PlannedPoint, StageSettings};
use crate::results::Point;

/// The estimated CPU time of all later stages of one point.
pub(super) const BUDGET_NS: u64 = 8 * SECOND;
/// The budget is at least this many times the first stage, because a large fleet needs as many runs as a small one, and
/// takes even longer to leave its start behind.
const BUDGET_FACTOR: u64 = 8;
/// Stages that use up the budget exactly may exceed it by this much, because their estimates are rounded.
const ROUNDING_NS: u64 = MICROSECOND;

/// The estimated CPU time of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CpuEstimate {
    /// The time of the first stage.
    pub first_stage_ns: u64,
    /// The most time that all stages together can take.
    pub max_ns: u64,
}

impl CpuEstimate {
    /// Estimates the time of `plan`, which has only its first stage.
    pub fn new(plan: &Plan) -> Self {
        let mut first_stage_ns = 0_u64;
        let mut max_ns = 0_u64;
        for spec in &plan.specs {
            let first_ns = spec.job.cost_ns.saturating_mul(plan.replications.into());
            let points = spec.points.iter().map(|index| &plan.points[*index]);
            let totals_ns = points.map(|point| {
                let repetitions =
                    usize::from(can_be_repeated(plan, point)) + list_other_targets(point).len();
                let times = 1 + u64::from(plan.needs.settles) * repetitions as u64;
                estimate_max_ns(plan, point, first_ns).saturating_mul(times)
            });
            first_stage_ns = first_stage_ns.saturating_add(first_ns);
            max_ns = max_ns.saturating_add(totals_ns.max().unwrap_or(first_ns));
        }
        Self {
            first_stage_ns,
            max_ns,
        }
    }
}

/// Returns the most time that all stages of `point` can take, if the first takes `first_ns`.
fn estimate_max_ns(plan: &Plan, point: &PlannedPoint, first_ns: u64) -> u64 {
    if !plan.needs.settles {
        return first_ns;
    }

    let scenario = point.scenario();
    let mut later_ns = 0;
    if plan.can_grow(point) {
        later_ns = find_budget_ns(first_ns);
    } else if matches!(scenario.workload.arrivals, Arrivals::Trace(_)) {
        later_ns = first_ns.saturating_mul(MAX_STAGES);
    }
    let total_ns = first_ns.saturating_add(later_ns);

    // The budget does not cover the runs that are repeated with their baseline.
    if scenario.incident().is_none() || scenario.has_changing_traffic() {
        total_ns
    } else if scenario.needs_baseline() {
        // Runs that have shared a limit have taken half as long as their repetition.
        total_ns.saturating_add(later_ns / 2)
    } else if point.study.has_slo() {
        // Repeating all runs with a baseline takes twice as long as they have taken.
        total_ns.saturating_mul(1 + 2)
    } else {
        total_ns
    }
}

/// Returns the budget of a point whose first stage takes `first_ns`.
fn find_budget_ns(first_ns: u64) -> u64 {
    BUDGET_NS.max(first_ns.saturating_mul(BUDGET_FACTOR))
}

impl<E> Stages<'_, E> {
    /// Returns the estimated work that further stages of a point may take.
    pub(super) fn find_remaining_budget_ns(&self, index: usize) -> u64 {
        let scenario = |spec: u32| &self.plan.numbered_spec(spec).scenario;
        let first = self.first[index];
        let first_ns = estimate_cost_ns(scenario(first.spec), first.replications);

        // The stages of one scenario share their first runs. A run that shares a limit counts as if it had its baseline.
        let mut runs_by_spec = BTreeMap::new();
        for stage in self.plan.split_by_backlog(&self.list(index)).0 {
            let runs = runs_by_spec.entry(stage.spec).or_default();
            *runs = stage.replications.max(*runs);
        }
        let mut remaining_ns = find_budget_ns(first_ns).saturating_add(first_ns);
        for (spec, runs) in runs_by_spec {
            remaining_ns = remaining_ns.saturating_sub(estimate_cost_ns(scenario(spec), runs));
        }
        remaining_ns
    }

    /// Returns whether all runs of a stage of a point with these `settings` take at most `budget_ns`.
    pub(super) fn fits(&self, index: usize, settings: &StageSettings, budget_ns: u64) -> bool {
        let scenario = self.plan.points[index].vary(settings);
        let runs = settings.size.replications;
        scenario.is_some_and(|scenario| {
            estimate_cost_ns(&scenario, runs) <= budget_ns.saturating_add(ROUNDING_NS)
        })
    }

    /// Returns `settings` with as many runs as `budget_ns` pays for, up to a total of `max_runs`. Returns `None` unless
    /// that gives the `point` at `index` more runs than it has. With its own settings, these cost nothing.
    pub(super) fn add_runs(
        &self,
        (index, point): (usize, &Point),
        mut settings: StageSettings,
        max_runs: u32,
        budget_ns: u64,
    ) -> Option<StageSettings> {
        let current = point.stage_settings();
        let mut runs =
            budget_ns / estimate_cost_ns(&self.plan.points[index].vary(&settings)?, 1).max(1);
        if settings == current {
            runs += u64::from(current.size.replications);
        }
        settings.size.replications = runs.min(max_runs.into()) as u32;
        (settings.size.replications > current.size.replications).then_some(settings)
    }
}

fn estimate_cost_ns(scenario: &Scenario, runs: u32) -> u64 {
    Job::estimate(scenario).cost_ns.saturating_mul(runs.into())
}
