//! Tests a verdict before it passes. A short run shows neither a queue that fills slowly nor an outage that recurs, and five
//! runs often overlook a collapse.

use std::collections::{BTreeMap, BTreeSet};

use sim_core::util::time::SECOND;

use super::budget::BUDGET_NS;
use super::{MAX_RUNS, Stages};
use crate::execute::Runs;
use crate::plan::{Growth, StageSettings};
use crate::results::grid::Grid;
use crate::results::judgment::JUDGED_NS;
use crate::results::search::Search;
use crate::results::slo::SloVerdict;
use crate::results::{Point, Results};

/// The lengths of a longer stage in seconds, from [`Point::find_judged_start_ns`] on. It gets the first that the budget pays for.
const LENGTHS_S: [u64; 14] = [
    JUDGED_NS / SECOND,
    900,
    600,
    450,
    300,
    240,
    180,
    120,
    90,
    60,
    45,
    30,
    20,
    10,
];
/// A longer stage must exceed the previous one by this factor, or it would mostly repeat that stage.
const MIN_LENGTH_FACTOR: f64 = 1.5;
/// The warm-up of a longer stage without an incident takes at most one in this many parts of its length.
const WARMUP_PARTS: u64 = 4;

impl<E> Stages<'_, E> {
    /// Confirms the verdict of each point with an SLO. Of a search, it confirms only the points that decide the result.
    pub(super) fn confirm_verdicts(&mut self) -> Result<(), E> {
        let points = self.plan.shown_points();
        let mut indices: Vec<usize> = (0..points.len()).collect();
        indices.retain(|index| points[*index].study.has_slo());
        if indices.is_empty() {
            return Ok(());
        }
        self.excuse_usual_bursts(&indices)?;
        let Some(search) = self.find_search() else {
            self.confirm(indices.clone())?;
            return self.repeat_on_other_targets(&indices);
        };

        let mut tried = BTreeSet::new();
        while self.has_all_runs() {
            let rows = search.rows.iter();
            let next = rows.filter_map(|row| self.find_untried(row, &tried));
            let next: Vec<usize> = next.collect();
            if next.is_empty() {
                break;
            }
            tried.extend(&next);
            self.confirm(next.clone())?;
            self.repeat_on_other_targets(&next)?;
            self.repeat_without_backlog(&next)?;
        }
        Ok(())
    }

    fn find_search(&self) -> Option<Search> {
        let axis_values = self.plan.points[0].axis_values.iter();
        let results = Results {
            axes: axis_values.map(|(key, _)| key.clone()).collect(),
            zips: self.plan.zips.clone(),
            ..Results::default()
        };
        let results = results.with_points(self.plan, &Runs::default());
        Search::find(&Grid::new(&results), &results.points)
    }

    /// Returns the most demanding point of a search's `row` that may be its result, and has not been `tried` yet.
    fn find_untried(&self, row: &[usize], tried: &BTreeSet<usize>) -> Option<usize> {
        let verdict = |index: &usize| self.collect(*index)?.judge().verdict();
        for (position, index) in row.iter().enumerate().rev() {
            if !tried.contains(index) && self.find_confirmation(*index).is_some() {
                return Some(*index);
            }

            let is_unclear = |index| verdict(index) == Some(SloVerdict::Unclear);
            if verdict(index) == Some(SloVerdict::Met) && !row[..position].iter().any(is_unclear) {
                break;
            }
        }
        None
    }

    /// Gives each of these points the stage that tests its verdict, if it needs one and can afford it.
    pub(super) fn confirm(&mut self, indices: Vec<usize>) -> Result<(), E> {
        let mut wanted = Vec::new();
        let mut earlier_by_point = BTreeMap::new();
        for index in indices {
            if let Some(settings) = self.find_confirmation(index) {
                earlier_by_point.insert(index, (self.list(index), settings.size));
                wanted.push((index, settings));
            }
        }

        let mut changed = Vec::new();
        for index in self.run(wanted)? {
            let (earlier, size) = &earlier_by_point[&index];
            self.plan.later.confirmation_by_point.insert(index, *size);
            if let Some(before) = self.collect_after(index, earlier)
                && let Some(after) = self.collect(index)
                && only_adds_to_totals(&before, &after)
            {
                self.return_to(index, earlier[earlier.len() - 1]);
            } else {
                changed.push(index);
            }
        }
        self.settle(changed)
    }

    /// Returns the stage that would test the verdict of a point.
    fn find_confirmation(&self, index: usize) -> Option<StageSettings> {
        let point = self
            .collect(index)
            .filter(|point| point.judge().may_be_met())?;
        let needs_time = !point.is_steady()
            || point.has_unsettled_queues()
            || point.downtime().is_some_and(|it| it.is_censored());
        let planned = &self.plan.points[index];
        let growth = self.plan.find_confirmation(planned, needs_time)?;

        let budget_ns = self.find_remaining_budget_ns(index).min(BUDGET_NS);
        let scenario = &point.scenario;
        let mut previous = point.stage_settings();
        previous.always_has_baseline |= point.lacks_baseline();
        if growth == Growth::MoreRuns {
            return self.add_runs((index, &point), previous, MAX_RUNS, budget_ns);
        }

        // Longer runs do not change the verdict on a count.
        let mut checks = point.judge().checks.into_iter();
        if checks.any(|check| check.limit.is_on_count() && check.verdict() != SloVerdict::Met) {
            return None;
        }

        let start_ns = point.find_judged_start_ns();
        let previous_ns = previous.size.duration_ns.saturating_sub(start_ns);
        for length_ns in LENGTHS_S.map(|length_s| length_s * SECOND) {
            if (length_ns as f64) < MIN_LENGTH_FACTOR * previous_ns as f64 {
                break;
            }

            let duration_ns = start_ns + length_ns;
            let mut settings = previous.clone();
            let size = &mut settings.size;
            if scenario.incident().is_none() && !planned.states("warmup") {
                let longer_ns = size.duration_ns.min(duration_ns / WARMUP_PARTS);
                size.warmup_ns = size.warmup_ns.max(longer_ns);
            }
            size.duration_ns = duration_ns;
            size.replications = self.plan.replications;
            if self.fits(index, &settings, budget_ns) {
                return Some(settings);
            }
        }
        None
    }
}

/// Returns whether the stage `after` has lengthened the incident of `before`, and both meet the SLO. Its totals would only
/// make the point look worse than those that were not confirmed.
pub(super) fn only_adds_to_totals(before: &Point, after: &Point) -> bool {
    let is_met = |point: &Point| point.judge().verdict() == Some(SloVerdict::Met);
    before.incident().is_some()
        && after.scenario.duration_ns > before.scenario.duration_ns
        && is_met(before)
        && is_met(after)
}
