//! Adds stages to a point until its result has settled.
//!
//! Without an incident, the next stage is four times as long, and discards the length of the previous stage as its
//! warm-up. With an incident, it has twice as many runs, and then gets longer if the queues need more time.
//!
//! A large fleet can need two longer stages to leave its start behind, but its runs hardly differ. A costly stage therefore
//! begins with two runs, and gets the others only if its length suffices.
//!
//! These stages depend only on a point's own runs, so a study can grow. The one exception is [`Stages::find_equal_lengths`].

use sim_core::util::time::{Nanos, SECOND};

use super::budget::BUDGET_NS;
use super::{MAX_RUNS, Stages};
use crate::plan::{Growth, Settling, StageSettings, StageSize};
use crate::results::{Point, settling};

/// A point that may have settled by luck gets another stage if that takes at most this estimated CPU time.
const NEGLIGIBLE_COST_NS: u64 = SECOND / 2;
/// Each longer stage is this many times as long as the previous one.
const LENGTH_FACTOR: u64 = 4;
/// The runs with which a longer stage begins if all its runs would take over [`BUDGET_NS`]. Two give an interval, and
/// the budget pays for two such stages.
const TRIAL_RUNS: u32 = 2;

impl<E> Stages<'_, E> {
    /// Settles all points, and gives one length to those whose errors still grow.
    pub(super) fn settle_all(&mut self) -> Result<(), E> {
        let mut indices: Vec<usize> = (0..self.plan.shown_points().len()).collect();
        while !indices.is_empty() {
            self.settle(indices)?;
            indices = self.run(self.find_equal_lengths())?;
        }
        Ok(())
    }

    /// Adds stages to these points until each has settled or has spent its budget.
    pub(super) fn settle(&mut self, mut indices: Vec<usize>) -> Result<(), E> {
        while !indices.is_empty() {
            let mut wanted = Vec::new();
            for index in indices {
                wanted.extend(self.judge_precision(index).map(|next| (index, next)));
            }
            indices = self.run(wanted)?;
        }
        Ok(())
    }

    /// Records whether a point has settled, and returns its next stage if it needs one and can afford it.
    fn judge_precision(&mut self, index: usize) -> Option<StageSettings> {
        let growth = self.plan.find_growth(&self.plan.points[index])?;
        let mut point = self.collect(index)?;
        point.settling = point.find_settling(growth);
        let has_settled = point.settling == Settling::Settled;
        let settling_by_point = &mut self.plan.later.settling_by_point;
        settling_by_point.insert(index, point.settling);

        let grow_to = |runs| {
            let budget_ns = self.find_remaining_budget_ns(index);
            self.add_runs((index, &point), point.stage_settings(), runs, budget_ns)
        };
        let is_trial = (point.runs.len() as u32) < self.plan.replications;
        let max_ns = match (growth, has_settled) {
            (Growth::LongerRuns, _) if is_trial && !settling::do_all_runs_drift(&point) => {
                return grow_to(self.plan.replications);
            }
            (Growth::MoreRuns, false) => {
                return grow_to(MAX_RUNS.min(point.find_larger_run_count()));
            }
            // More runs would not give the queues the time to settle after a recovery.
            (Growth::MoreRuns, true) if point.has_unsettled_queues() => u64::MAX,
            (Growth::LongerRuns, false) => u64::MAX,
            (Growth::LongerRuns, true) if settling::may_be_lucky(&point) => NEGLIGIBLE_COST_NS,
            (_, true) => return None,
        };
        self.find_longer_stage(index, &point, max_ns)
    }

    /// Returns the next longer stage of `point`, which is at `index`, if that fits into its budget and into `max_ns`.
    fn find_longer_stage(&self, index: usize, point: &Point, max_ns: u64) -> Option<StageSettings> {
        let planned = &self.plan.points[index];
        let mut settings = StageSettings {
            size: point.find_longer_size(),
            ..point.stage_settings()
        };
        let can_try = point.scenario.incident().is_none() && !planned.states("replications");
        if can_try && !self.fits(index, &settings, BUDGET_NS) {
            settings.size.replications = TRIAL_RUNS;
        }

        let budget_ns = self.find_remaining_budget_ns(index).min(max_ns);
        (self.plan.can_lengthen(planned) && self.fits(index, &settings, budget_ns))
            .then_some(settings)
    }

    /// Returns longer stages for the points whose errors still grow at the end, so that their faults last equally long and
    /// their errors are comparable.
    fn find_equal_lengths(&self) -> Vec<(usize, StageSettings)> {
        if !self.has_all_runs() {
            return Vec::new();
        }

        let mut growing = Vec::new();
        for (index, planned) in self.plan.shown_points().iter().enumerate() {
            if !planned.scenario().faults.is_empty()
                && self.plan.can_lengthen(planned)
                && let Some(point) = self.collect(index)
                && settling::has_growing_errors(&point)
            {
                let since_ns = measure_time_since_fault_ns(&point);
                growing.push((index, point.stage_settings(), since_ns));
            }
        }

        let longest_ns = growing.iter().map(|&(.., since_ns)| since_ns).max();
        let mut wanted = Vec::new();
        for (index, mut settings, since_ns) in growing {
            let missing_ns = longest_ns.unwrap_or(0) - since_ns;
            settings.size.duration_ns += missing_ns;
            if missing_ns > 0 && self.fits(index, &settings, self.find_remaining_budget_ns(index)) {
                wanted.push((index, settings));
            }
        }
        wanted
    }
}

impl Point {
    /// Returns the size of the next stage with longer runs.
    pub fn find_longer_size(&self) -> StageSize {
        let mut size = self.stage_settings().size;
        if self.scenario.incident().is_none() && !self.audit.states(&self.first_scenario, "warmup")
        {
            size.warmup_ns = size.duration_ns;
        }
        size.duration_ns = size.duration_ns.saturating_mul(LENGTH_FACTOR);
        size
    }

    /// Returns the number of runs of the next stage with more runs.
    pub fn find_larger_run_count(&self) -> u32 {
        2 * self.runs.len() as u32
    }
}

/// Returns the time from the start of the incident of `point` to the end of its runs.
pub(super) fn measure_time_since_fault_ns(point: &Point) -> Nanos {
    let start_ns = point.incident().map_or(0, |incident| incident.start_ns);
    point.scenario.duration_ns.saturating_sub(start_ns)
}
