//! Scores changes by the impact that they leave in the failing tests.

use std::cmp::Ordering;

use super::change::Change;
use super::effects::IMPROVEMENT_RATIO;

/// An impact below this is attributed to chance. It is added to every score, so that ratios between
/// scores near zero stay close to 1.
pub const NEGLIGIBLE_IMPACT: f64 = 5e-3;

/// One score is clearly better than another if it is less than this fraction of it.
pub const CLEARLY_BETTER_RATIO: f64 = 0.8;

/// The simulation retries every request, but a proxy retries only idempotent ones, and retries add
/// load during an outage. A change that replays requests must therefore be this many times better
/// than one that does not.
const REPLAY_PENALTY: f64 = 2.0;

/// Returns the score of a change that leaves these impacts. Lower is better.
pub fn score(change: &Change, impacts: impl Iterator<Item = f64>) -> f64 {
    let penalty = if change.replays_requests() {
        REPLAY_PENALTY
    } else {
        1.0
    };
    penalty * (NEGLIGIBLE_IMPACT + impacts.sum::<f64>())
}

/// A change, and its results in a list of tests. Candidates are only comparable if they have the
/// same list.
pub struct Candidate {
    /// The change.
    pub change: Change,
    /// The impact in each test.
    pub impacts: Vec<f64>,
    /// Whether the change passes all of the tests that a load balancer can fix.
    pub passes_all: bool,
}

impl Candidate {
    /// Returns the score over all tests. Lower is better.
    pub fn score(&self) -> f64 {
        score(&self.change, self.impacts.iter().copied())
    }

    /// Orders candidates from best to worst.
    pub fn by_score(&self, other: &Self) -> Ordering {
        self.score().total_cmp(&other.score())
    }

    /// Returns whether the change passes all fixable tests without replaying requests.
    pub fn is_complete_fix(&self) -> bool {
        self.passes_all && !self.change.replays_requests()
    }

    /// Returns whether the score beats `current` overall, and clearly so in the tests of one tier.
    ///
    /// `tiers` names the dependency that each test targets, or is `None` for the front tier. Tiers
    /// are scored separately because a change to one tier cannot fix the tests of another.
    pub fn clearly_helps(&self, current: &Self, tiers: &[Option<&str>]) -> bool {
        let tier_score = |candidate: &Self, tier: Option<&str>| {
            let impacts = candidate.impacts.iter().zip(tiers);
            let in_tier = impacts.filter(|(_, test_tier)| **test_tier == tier);
            score(&candidate.change, in_tier.map(|(impact, _)| *impact))
        };
        self.score() < current.score()
            && tiers.iter().any(|tier| {
                tier_score(self, *tier) < CLEARLY_BETTER_RATIO * tier_score(current, *tier)
            })
    }

    /// Returns whether the score beats `current` and the change removes most of one test's impact.
    pub fn improves_a_test(&self, current: &Self) -> bool {
        let mut impacts = self.impacts.iter().zip(&current.impacts);
        self.score() < current.score()
            && impacts.any(|(changed, current)| {
                *current > NEGLIGIBLE_IMPACT && *changed < IMPROVEMENT_RATIO * current
            })
    }

    /// Returns whether this change lowers the score of `current` by clearly more than `other` does.
    pub fn gains_clearly_more_than(&self, other: &Self, current: &Self) -> bool {
        let gain = |candidate: &Self| current.score() - candidate.score();
        CLEARLY_BETTER_RATIO * gain(self) > gain(other)
    }

    /// Predicts the results of applying both changes, without simulating them. Returns `None` if
    /// they cannot be combined.
    ///
    /// The prediction is optimistic: the two reductions multiply, and neither change makes a test
    /// worse than the other one leaves it.
    pub fn predict_combination(&self, other: &Self, current: &Self) -> Option<Self> {
        let impacts = self.impacts.iter().zip(&other.impacts);
        let impacts = impacts.zip(&current.impacts).map(|((a, b), current)| {
            let multiplied = a * b / current.max(1e-9);
            a.min(*b).min(multiplied)
        });
        Some(Self {
            change: self.change.combine(&other.change)?,
            impacts: impacts.collect(),
            passes_all: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drill::fixtures::{candidate, replaying};

    #[test]
    fn a_change_that_replays_requests_must_be_twice_as_good() {
        let safe = candidate("safe", &[0.195]);
        for (impact, expected) in [(0.094, Ordering::Less), (0.096, Ordering::Greater)] {
            let mut risky = candidate("risky", &[impact]);
            risky.change = replaying(risky.change);
            assert_eq!(risky.by_score(&safe), expected, "{impact}");
        }
    }

    #[test]
    fn a_complete_fix_replays_no_requests() {
        let mut fix = candidate("fix", &[0.0]);
        assert!(!fix.is_complete_fix());
        fix.passes_all = true;
        assert!(fix.is_complete_fix());
        fix.change = replaying(fix.change);
        assert!(!fix.is_complete_fix());
    }

    #[test]
    fn a_change_clearly_helps_if_it_cuts_the_score_of_one_tier_by_a_fifth() {
        let current = candidate("current", &[0.095, 0.4]);
        let (one_tier, two_tiers) = ([None, None], [None, Some("database")]);
        for (impacts, tiers, expected) in [
            ([0.0, 0.394], one_tier, true),
            ([0.0, 0.396], one_tier, false),
            ([0.074, 0.4], two_tiers, true),
            ([0.076, 0.4], two_tiers, false),
            // The gain in one tier is lost in the other.
            ([0.0, 0.5], two_tiers, false),
        ] {
            let helps = candidate("change", &impacts).clearly_helps(&current, &tiers);
            assert_eq!(helps, expected, "{impacts:?} in {tiers:?}");
        }
    }

    #[test]
    fn a_change_improves_a_test_if_it_halves_an_impact_that_is_not_negligible() {
        for (current, changed, expected) in [
            ([0.1, 0.9], [0.049, 0.9], true),
            ([0.1, 0.9], [0.051, 0.9], false),
            ([0.1, 0.9], [0.049, 0.96], false),
            ([0.0051, 0.9], [0.0, 0.9], true),
            ([0.0049, 0.9], [0.0, 0.9], false),
        ] {
            let improves =
                candidate("change", &changed).improves_a_test(&candidate("current", &current));
            assert_eq!(improves, expected, "{current:?} to {changed:?}");
        }
    }

    #[test]
    fn a_clearly_larger_gain_is_a_quarter_larger() {
        let (current, other) = (candidate("current", &[0.9]), candidate("other", &[0.5]));
        for (impact, expected) in [(0.39, true), (0.41, false)] {
            let gains_more =
                candidate("change", &[impact]).gains_clearly_more_than(&other, &current);
            assert_eq!(gains_more, expected, "{impact}");
        }
    }
}
