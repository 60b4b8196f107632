//! Searches for the changes to recommend.
//!
//! Simulating every change in every test would take too long, so the search narrows them down:
//!
//! 1. It runs each change once in the failing tests, and ranks the changes by their score. If one
//!    of the leading changes fixes everything, the others are only run in the worst test.
//! 2. Unless a single change fixes everything, it also tries the most promising combinations.
//! 3. It runs the best changes once in the passing tests, and drops those that make one fail. For
//!    the very best, it first looks for a second change that compensates.
//! 4. It runs the remaining changes in all tests with full replications, and keeps those that fix
//!    or improve a test and make no passing test fail.
//!
//! If no change remains, steps 3 and 4 are repeated with the next best changes.

use std::iter::successors;

use sim_core::config::FailureTest;
use sim_core::metrics::Point;

use super::change::Change;
use super::effects::Recommendation;
use super::error::DrillError;
use super::measurement::{Measurement, TestResult};
use super::ranking::{CLEARLY_BETTER_RATIO, Candidate, NEGLIGIBLE_IMPACT, score};
use super::runner::{Runner, SINGLE_RUN};
use super::slo::is_outage;
use super::suite::Suite;

/// The number of combined changes to simulate.
const MAX_COMBINATIONS: usize = 4;
/// The number of promising changes that are checked together for regressions.
const SHORTLIST_LEN: usize = 3;
/// The number of changes to recommend.
const MAX_RECOMMENDATIONS: usize = 2;
/// The number of passing tests that are simulated together while looking for a regression.
const REGRESSION_BATCH_LEN: usize = 4;
/// A change is rejected if it raises the impact of an already failing test by more than this.
const MAX_ADDED_IMPACT: f64 = 0.2;

/// Returns the recommendations, best first, and stores their results in
/// [`TestResult::with_changes`].
pub fn search(
    runner: &Runner<'_>,
    results: &mut Suite<TestResult>,
    changes: &[Change],
) -> Result<Vec<Recommendation>, DrillError> {
    let search = ChangeSearch::new(runner, results, changes);
    let leading = leading_candidates(search.lower_bounds()?, &|changes| search.screen(changes))?;
    if leading.iter().any(Candidate::is_complete_fix) {
        let recommendations = search.recommend_from(leading, results)?;
        if !recommendations.is_empty() {
            return Ok(recommendations);
        }
    }
    search.recommend_from(search.screen(changes.to_vec())?, results)
}

/// A test in which changes are scored.
#[derive(Clone)]
struct ScoredTest {
    test: FailureTest,
    /// The impact of the test if no change can alter it. Such a test is not simulated.
    constant_impact: Option<f64>,
}

/// The state that all steps of the search share.
struct ChangeSearch<'a> {
    runner: &'a Runner<'a>,
    /// All changes that may be recommended or combined.
    changes: &'a [Change],
    /// The tests that fail with the current configuration.
    failing: Vec<ScoredTest>,
    /// The tests that pass with the current configuration.
    passing: Vec<FailureTest>,
    /// The results of the current configuration in `failing`.
    current: Candidate,
}

impl<'a> ChangeSearch<'a> {
    fn new(runner: &'a Runner<'a>, results: &Suite<TestResult>, changes: &'a [Change]) -> Self {
        let (mut failing, mut passing, mut impacts) = (Vec::new(), Vec::new(), Vec::new());
        for TestResult { test, current, .. } in results.iter() {
            if !current.fails() {
                passing.push(test.clone());
                continue;
            }
            // Changes are scored on one run, so they are compared with the same run.
            let first_run = runner.slo.evaluate(Point {
                runs: current.point.runs[..1].to_vec(),
                ..current.point.clone()
            });
            let is_unfixable = runner.slo.is_unfixable_by_proxy(&first_run);
            impacts.push(first_run.impact);
            failing.push(ScoredTest {
                test: test.clone(),
                constant_impact: is_unfixable.then_some(first_run.impact),
            });
        }
        Self {
            runner,
            changes,
            failing,
            passing,
            current: Candidate {
                change: Change::default(),
                impacts,
                passes_all: false,
            },
        }
    }

    /// Runs each change once in each of `tests`. Changes that give an invalid scenario are dropped,
    /// such as a parameter of one policy combined with a switch to another.
    fn run_once(
        &self,
        tests: &[ScoredTest],
        mut changes: Vec<Change>,
    ) -> Result<Vec<Candidate>, DrillError> {
        let builder = &self.runner.target.builder;
        changes.retain(|change| builder.build_without_fault(change).is_ok());
        let fixable: Vec<&FailureTest> = tests
            .iter()
            .filter(|scored| scored.constant_impact.is_none())
            .map(|scored| &scored.test)
            .collect();
        let rows = self.runner.measure_all(&fixable, &changes, SINGLE_RUN)?;
        let candidates = changes.into_iter().enumerate().map(|(index, change)| {
            let mut simulated = rows.iter().map(|row| &row[index]);
            let passes_all = !simulated.clone().any(Measurement::fails);
            let impacts = tests.iter().filter_map(|scored| {
                let simulated_impact = || Some(simulated.next()?.impact);
                scored.constant_impact.or_else(simulated_impact)
            });
            Candidate {
                change,
                impacts: impacts.collect(),
                passes_all,
            }
        });
        Ok(candidates.collect())
    }

    /// Scores all changes by simulating only the worst test. Impacts are never negative, so each
    /// score is a lower bound of the score over all failing tests.
    fn lower_bounds(&self) -> Result<Vec<Candidate>, DrillError> {
        let impacts = &self.current.impacts;
        let worst = (0..impacts.len()).max_by(|a, b| impacts[*a].total_cmp(&impacts[*b]));
        let tests: Vec<ScoredTest> = (0..)
            .zip(&self.failing)
            .filter(|(index, scored)| scored.constant_impact.is_some() || Some(*index) == worst)
            .map(|(_, scored)| scored.clone())
            .collect();
        self.run_once(&tests, self.changes.to_vec())
    }

    /// Scores `changes` in the failing tests, and drops those that make one of them much worse.
    fn screen(&self, changes: Vec<Change>) -> Result<Vec<Candidate>, DrillError> {
        let mut candidates = self.run_once(&self.failing, changes)?;
        candidates.retain(|candidate| {
            let mut impacts = candidate.impacts.iter().zip(&self.current.impacts);
            impacts.all(|(changed, current)| *changed <= current + MAX_ADDED_IMPACT)
        });
        Ok(candidates)
    }

    /// Returns the recommendations from the first shortlist of `candidates` that yields any.
    fn recommend_from(
        &self,
        candidates: Vec<Candidate>,
        results: &mut Suite<TestResult>,
    ) -> Result<Vec<Recommendation>, DrillError> {
        for shortlist in self.shortlists(candidates)? {
            let finalists = self.without_regressions(&shortlist)?;
            let tests: Vec<&FailureTest> = results.iter().map(|result| &result.test).collect();
            let replications = self.runner.replications();
            let rows = self.runner.measure_all(&tests, &finalists, replications)?;
            for (result, row) in results.iter_mut().zip(rows) {
                result.with_changes = row;
            }
            self.runner.add_replications(results, &finalists)?;
            let recommendations = select_recommendations(finalists, results);
            if !recommendations.is_empty() {
                return Ok(recommendations);
            }
        }
        Ok(Vec::new())
    }

    /// Returns the changes that help, alone or combined, best first and split into shortlists.
    fn shortlists(&self, mut singles: Vec<Candidate>) -> Result<Vec<Vec<Change>>, DrillError> {
        let combinations = self.useful_combinations(&singles)?;
        let tiers: Vec<Option<&str>> = self
            .failing
            .iter()
            .map(|scored| scored.test.dependency.as_deref())
            .collect();
        let clearly_helps = |candidate: &Candidate| candidate.clearly_helps(&self.current, &tiers);
        singles.retain(|single| clearly_helps(single) || single.improves_a_test(&self.current));
        singles.sort_by(Candidate::by_score);

        // A change that only improves one test is a fallback, unless there is nothing better.
        let any_clearly_helps = singles.iter().any(clearly_helps);
        let (mut preferred, fallbacks): (Vec<_>, Vec<_>) = singles
            .into_iter()
            .partition(|single| !any_clearly_helps || clearly_helps(single));
        preferred.extend(combinations);
        preferred.sort_by(Candidate::by_score);
        let shortlists = preferred
            .chunks(SHORTLIST_LEN)
            .chain(fallbacks.chunks(SHORTLIST_LEN))
            .map(|chunk| chunk.iter().map(|entry| entry.change.clone()).collect());
        Ok(shortlists.collect())
    }

    /// Simulates the most promising combinations of `singles`, and returns those that are clearly
    /// better than every single change.
    fn useful_combinations(&self, singles: &[Candidate]) -> Result<Vec<Candidate>, DrillError> {
        if singles.iter().any(Candidate::is_complete_fix) {
            return Ok(Vec::new());
        }
        let current = &self.current;
        let single_scores = singles.iter().map(Candidate::score);
        let score_to_beat = single_scores.fold(CLEARLY_BETTER_RATIO * current.score(), f64::min);
        let max_score = CLEARLY_BETTER_RATIO * score_to_beat;

        let mut pairs = Vec::new();
        for (index, second) in singles.iter().enumerate() {
            let earlier = singles[..index].iter();
            pairs.extend(earlier.filter_map(|first| first.predict_combination(second, current)));
        }
        pairs.retain(|pair| pair.score() < max_score);
        pairs.sort_by(Candidate::by_score);

        let is_multi_tier = !self.runner.target.builder.base.dependencies.is_empty();
        let across_tiers = is_multi_tier
            .then(|| combine_greedily(singles, current))
            .flatten();
        let promising = across_tiers.into_iter().chain(pairs).take(MAX_COMBINATIONS);
        let mut combinations = self.screen(promising.map(|entry| entry.change).collect())?;
        combinations.retain(|combination| {
            let gains_more = |single| combination.gains_clearly_more_than(single, current);
            combination.score() < max_score || is_multi_tier && singles.iter().all(gains_more)
        });
        Ok(combinations)
    }

    /// Returns the first changes of `shortlist` that make no passing test fail. If the best one
    /// does, it is combined with a change that compensates, where there is one.
    fn without_regressions(&self, shortlist: &[Change]) -> Result<Vec<Change>, DrillError> {
        let (best, others) = shortlist.split_first().expect("a shortlist is not empty");
        let mut finalists = Vec::new();
        let regressed = self.clear_failures(best, &self.passing)?;
        if regressed.is_empty() {
            finalists.push(best.clone());
        } else {
            finalists.extend(self.with_compensating_change(best, regressed)?);
        }
        for change in others {
            // Compensating for the best change can produce one of the others.
            let is_new = finalists
                .iter()
                .all(|finalist| finalist.settings != change.settings);
            if finalists.len() < MAX_RECOMMENDATIONS && is_new && self.keeps_all_passing(change)? {
                finalists.push(change.clone());
            }
        }
        Ok(finalists)
    }

    /// Returns whether no passing test clearly fails with `change`. Stops at the first that does.
    fn keeps_all_passing(&self, change: &Change) -> Result<bool, DrillError> {
        for batch in self.passing.chunks(REGRESSION_BATCH_LEN) {
            if !self.clear_failures(change, batch)?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns those of `tests` that fail with `change` so clearly that one run shows it.
    fn clear_failures(
        &self,
        change: &Change,
        tests: &[FailureTest],
    ) -> Result<Vec<FailureTest>, DrillError> {
        let cases = tests.iter().map(|test| (test, change));
        let measurements = self.runner.measure(cases, SINGLE_RUN)?;
        let failures = tests
            .iter()
            .zip(measurements)
            .filter(|(_, measurement)| measurement.fails() && !measurement.is_inconclusive);
        Ok(failures.map(|(test, _)| test.clone()).collect())
    }

    /// Combines `change` with the second change that best removes its impact in the `regressed`
    /// tests. Returns `None` if no combination leaves a negligible impact.
    fn with_compensating_change(
        &self,
        change: &Change,
        regressed: Vec<FailureTest>,
    ) -> Result<Option<Change>, DrillError> {
        let to_scored = |test| ScoredTest {
            test,
            constant_impact: None,
        };
        let tests: Vec<ScoredTest> = regressed.into_iter().map(to_scored).collect();
        let pairs = self.changes.iter();
        let pairs = pairs.filter_map(|second| change.combine(second)).collect();
        let best = self
            .run_once(&tests, pairs)?
            .into_iter()
            .filter(|pair| pair.impacts.iter().sum::<f64>() < NEGLIGIBLE_IMPACT)
            .min_by(Candidate::by_score);
        Ok(best.map(|pair| pair.change))
    }
}

/// Returns the [`SHORTLIST_LEN`] candidates with the best scores.
///
/// `screen` computes the true scores. It is only called for changes whose entry in `lower_bounds`
/// shows that they can still be among the best.
fn leading_candidates(
    mut lower_bounds: Vec<Candidate>,
    screen: &impl Fn(Vec<Change>) -> Result<Vec<Candidate>, DrillError>,
) -> Result<Vec<Candidate>, DrillError> {
    lower_bounds.sort_by(Candidate::by_score);
    let mut remaining = lower_bounds.into_iter();
    let mut leading: Vec<Candidate> = Vec::new();
    loop {
        let last_place = leading.get(SHORTLIST_LEN - 1);
        let score_to_beat = last_place.map_or(f64::INFINITY, Candidate::score);
        let batch: Vec<Change> = remaining
            .by_ref()
            .take((SHORTLIST_LEN - leading.len()).max(1))
            .filter(|bound| bound.score() < score_to_beat)
            .map(|bound| bound.change)
            .collect();
        if batch.is_empty() {
            return Ok(leading);
        }
        leading.extend(screen(batch)?);
        leading.sort_by(Candidate::by_score);
        leading.truncate(SHORTLIST_LEN);
    }
}

/// Starts from the best change and keeps adding the next best one, as long as the predicted gain
/// grows clearly. A scenario with several tiers may need a change in each.
///
/// Returns `None` if nothing is worth adding to the best change.
fn combine_greedily(singles: &[Candidate], current: &Candidate) -> Option<Candidate> {
    let extend = |so_far: &Candidate| {
        let extended = singles
            .iter()
            .filter_map(|single| so_far.predict_combination(single, current))
            .min_by(Candidate::by_score)?;
        let is_worthwhile = extended.gains_clearly_more_than(so_far, current);
        is_worthwhile.then_some(extended)
    };
    let best = singles.iter().min_by(|a, b| a.by_score(b))?;
    successors(extend(best), extend).last()
}

/// Returns those of `finalists` that fix or improve a test and make no passing test fail, best
/// first.
///
/// On entry, [`TestResult::with_changes`] has one result for each finalist. On return, it has one
/// for each recommendation.
fn select_recommendations(
    finalists: Vec<Change>,
    results: &mut Suite<TestResult>,
) -> Vec<Recommendation> {
    struct Accepted {
        index: usize,
        score: f64,
        recommendation: Recommendation,
    }

    let mut accepted = Vec::new();
    for (index, change) in finalists.into_iter().enumerate() {
        // An outage does not count for the score, but it must not go from passing to failing.
        let fails_passing_test = results
            .iter()
            .any(|result| !result.fails() && result.with_changes[index].fails());
        let impacts = results
            .iter()
            .filter(|result| !is_outage(result.current.unavoidable_error_rate))
            .map(|result| result.with_changes[index].impact);
        let score = score(&change, impacts);
        let recommendation = Recommendation::new(change, index, results);
        let helps = !recommendation.fixed.is_empty() || !recommendation.improved.is_empty();
        if helps && !fails_passing_test {
            accepted.push(Accepted {
                index,
                score,
                recommendation,
            });
        }
    }
    accepted.sort_by(|a, b| a.score.total_cmp(&b.score));
    for result in results.iter_mut() {
        let kept = accepted
            .iter()
            .map(|entry| &result.with_changes[entry.index]);
        result.with_changes = kept.cloned().collect();
    }
    let recommendations = accepted.into_iter().map(|entry| entry.recommendation);
    recommendations.collect()
}

#[cfg(test)]
mod tests;
