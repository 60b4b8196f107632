//! Repeats a point without a limit on the queues of its servers, if it passes although the assumed limit was reached.
//!
//! A full queue sheds load, which can shorten an outage by minutes. Many servers have a longer queue or no limit.

use sim_core::settings::assumed::Counter;

use super::Stages;
use crate::plan::{Plan, PlannedPoint, Stage, StageSettings};
use crate::results::Point;
use crate::results::slo::SloVerdict;

impl<E> Stages<'_, E> {
    /// Gives those of these points that need it a repetition with its own stages and its own budget. Their results stay
    /// those of their earlier stages.
    pub(super) fn repeat_without_backlog(&mut self, indices: &[usize]) -> Result<(), E> {
        let mut wanted = Vec::new();
        for &index in indices {
            if let Some(point) = self.collect_if_shedding(index) {
                wanted.push((index, self.plan_repetition(index, &point)));
            }
        }
        self.repeat(wanted, |_, _| false)
    }

    /// Returns the first stage of the repetition of `point`, which is at `index`. Longer queues need more time to drain.
    fn plan_repetition(&self, index: usize, point: &Point) -> StageSettings {
        let mut settings = StageSettings::new(&point.first_scenario, self.plan.replications);
        settings.has_default_backlog = false;

        let planned = &self.plan.points[index];
        if !planned.states("duration")
            && let Some(scenario) = planned.vary(&settings)
        {
            settings.size.duration_ns = settings
                .size
                .duration_ns
                .max(scenario.default_duration_ns());
        }
        settings
    }

    /// Returns the point at `index`, if it passes a limit, its assumed backlog has filled in any stage, and it has not been
    /// repeated yet.
    fn collect_if_shedding(&self, index: usize) -> Option<Point> {
        if !can_be_repeated(self.plan, &self.plan.points[index]) {
            return None;
        }
        let runs = self.list(index).into_iter().flat_map(Stage::run_ids);
        let mut metrics = runs.filter_map(|id| self.runs.finished.get(&id)?.outcome.as_ref().ok());
        if metrics.all(|run| run.event_counts[Counter::FullServer] == 0) {
            return None;
        }

        let point = self.collect(index)?;
        let policy = point.scenario.policy.name();
        let bounds = point
            .study
            .expect
            .iter()
            .filter(|bound| bound.applies_to(policy));
        let passes = bounds
            .map(|bound| point.judge_expectation(bound))
            .chain([point.judge()])
            .any(|judgment| judgment.verdict() == Some(SloVerdict::Met));
        (passes && point.without_backlog.is_none()).then_some(point)
    }
}

/// Returns whether `point` has an assumed backlog, and limits that the command checks. A sweep does not check `[expect]`.
pub(super) fn can_be_repeated(plan: &Plan, point: &PlannedPoint) -> bool {
    let is_sweep = || {
        plan.points
            .iter()
            .any(|other| other.combination != point.combination)
    };
    (point.study.has_slo() || !point.study.expect.is_empty() && !is_sweep())
        && point.audit.assumes_backlog()
}
