//! Ranks policies by their scores in many fleets.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use serde::Serialize;
use sim_core::util::format::unique;

use crate::fleets::score::{Comparison, NEAR_RATIO, PolicyScore, is_near_best_without_messages};
use crate::fleets::{REPORTING_SEEDS, TUNING_SEEDS};

/// The number of fleets that [`League::worst_fleets`] names.
const WORST_FLEETS: usize = 3;

/// The scores of the same policies in several fleets. There are at least two policies.
#[derive(Clone, Debug, Default)]
pub struct League {
    /// The scores of each fleet, by its seed.
    pub fleets: BTreeMap<u32, Vec<PolicyScore>>,
}

/// One row of the league table.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Standing<'l> {
    /// The label of the policy.
    pub policy: &'l str,
    /// The number of fleets.
    pub fleets: usize,
    /// The number of fleets in which the p99 and the error rate are within 10% of the best.
    pub near_best: usize,
    /// The same, if only the rivals that send no messages count.
    pub near_best_without_messages: usize,
    /// The highest p99 ratio, or `None` if no fleet has one.
    pub worst_p99_ratio: Option<f64>,
    /// The number of fleets in which it fails requests that another policy serves.
    pub more_errors: usize,
    /// The number of fleets in which it is clearly worse than `least_request`.
    pub harmed: usize,
    /// The mean over the fleets of its probes and load signals per request.
    pub messages_per_request: f64,
}

/// What the fleets of a league are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SeedSet {
    /// They are exactly [`TUNING_SEEDS`].
    Tuning,
    /// They are exactly [`REPORTING_SEEDS`].
    Reporting,
    /// They are any other selection.
    Custom,
}

/// A fleet in which a policy is not near the best.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Loss<'l> {
    /// The seed of the fleet.
    pub seed: u32,
    /// The policy's score.
    pub score: &'l PolicyScore,
    /// The score of the policy that does best in `measure`.
    pub best: &'l PolicyScore,
    /// What the policy loses in.
    pub measure: Measure,
}

/// A part of a score.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    /// The p99 latency.
    P99,
    /// The error rate.
    ErrorRate,
}

impl League {
    /// Adds a score. A second one of the same policy in the same fleet is ignored.
    pub fn add(&mut self, seed: u32, score: PolicyScore) {
        let scores = self.fleets.entry(seed).or_default();
        if scores.iter().all(|other| other.policy != score.policy) {
            scores.push(score);
        }
    }

    /// Returns what the fleets are for.
    pub fn seed_set(&self) -> SeedSet {
        let is = |seeds: Range<u32>| self.fleets.keys().copied().eq(seeds);
        if is(TUNING_SEEDS) {
            SeedSet::Tuning
        } else if is(REPORTING_SEEDS) {
            SeedSet::Reporting
        } else {
            SeedSet::Custom
        }
    }

    /// Returns the seed of each fleet, and how `policy` compares in it.
    fn comparisons(&self, policy: &str) -> Vec<(u32, Comparison<'_>)> {
        let compared = self.fleets.iter().filter_map(|(seed, scores)| {
            let score = scores.iter().find(|score| score.policy == policy)?;
            Some((*seed, Comparison::new(score, scores)))
        });
        compared.collect()
    }

    /// Returns the league table. The policy that is most often near the best comes first, and the
    /// fewer harmed fleets break a tie.
    pub fn standings(&self) -> Vec<Standing<'_>> {
        let scores = self.fleets.values().flatten();
        let policies = unique(scores.map(|score| score.policy.as_str())).into_iter();
        let mut standings: Vec<_> = policies.map(|policy| self.standing(policy)).collect();
        standings.sort_by_key(|standing| (Reverse(standing.near_best), standing.harmed));
        standings
    }

    fn standing<'l>(&'l self, policy: &'l str) -> Standing<'l> {
        let comparisons = self.comparisons(policy);
        let all = || comparisons.iter().map(|(_, comparison)| comparison);
        let messages: f64 = all()
            .map(|comparison| comparison.score.messages_per_request)
            .sum();
        Standing {
            policy,
            fleets: comparisons.len(),
            near_best: all().filter(|comparison| comparison.is_near_best()).count(),
            near_best_without_messages: comparisons
                .iter()
                .filter(|(seed, comparison)| {
                    is_near_best_without_messages(comparison.score, &self.fleets[seed])
                })
                .count(),
            worst_p99_ratio: all().filter_map(Comparison::p99_ratio).reduce(f64::max),
            more_errors: all()
                .filter(|comparison| comparison.has_more_errors())
                .count(),
            harmed: all().filter(|comparison| comparison.is_harmed).count(),
            messages_per_request: messages / comparisons.len() as f64,
        }
    }

    /// Returns the three worst fleets of `policy`, or fewer if it is near the best in all others.
    ///
    /// A latency and an error rate have no common scale. The list therefore alternates between the
    /// highest p99 ratios and the most excess errors.
    pub fn worst_fleets(&self, policy: &str) -> Vec<Loss<'_>> {
        let (mut slow, mut failing) = (Vec::new(), Vec::new());
        for (seed, comparison) in self.comparisons(policy) {
            let score = comparison.score;
            let loss = |best, measure| Loss {
                seed,
                score,
                best,
                measure,
            };
            if let (Some(best), Some(ratio)) = (comparison.fastest, comparison.p99_ratio())
                && ratio > NEAR_RATIO
            {
                slow.push((ratio, loss(best, Measure::P99)));
            }
            if comparison.has_more_errors() {
                let best = comparison.most_reliable;
                let excess = score.error_rate - best.error_rate;
                failing.push((excess, loss(best, Measure::ErrorRate)));
            }
        }
        let mut ranked = Vec::new();
        for mut losses in [slow, failing] {
            losses.sort_by(|a, b| b.0.total_cmp(&a.0));
            ranked.extend(losses.into_iter().map(|(_, loss)| loss).enumerate());
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        let mut worst: Vec<Loss<'_>> = Vec::new();
        for (_, loss) in ranked {
            if worst.len() < WORST_FLEETS && worst.iter().all(|other| other.seed != loss.seed) {
                worst.push(loss);
            }
        }
        worst
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleets::score::tests::score;

    /// Each pair is the p99 and the error rate of `mine` in one fleet. Its rival has 100 ms and no
    /// errors.
    fn league(results: &[(f64, f64)]) -> League {
        let mut league = League::default();
        for (seed, &(p99_ms, error_rate)) in (0..).zip(results) {
            league.add(seed, score("mine", p99_ms, error_rate));
            league.add(seed, score("least_request", 100.0, 0.0));
            league.add(seed, score("mine", 1.0, 0.0));
        }
        league
    }

    #[test]
    fn the_policy_that_is_most_often_near_the_best_leads() {
        let league = league(&[(80.0, 0.0), (120.0, 0.0), (300.0, 0.0), (50.0, 0.5)]);
        let standings = league.standings();
        let expected = Standing {
            policy: "mine",
            fleets: 4,
            near_best: 1,
            near_best_without_messages: 1,
            worst_p99_ratio: Some(3.0),
            more_errors: 1,
            harmed: 2,
            messages_per_request: 0.0,
        };
        assert_eq!((standings[0].near_best, &standings[1]), (3, &expected));
    }

    #[test]
    fn the_worst_fleets_alternate_between_latency_and_errors() {
        let worst = |results: &[(f64, f64)]| {
            let league = league(results);
            let losses = league.worst_fleets("mine");
            losses.iter().map(|loss| loss.seed).collect::<Vec<_>>()
        };
        let results = [(200.0, 0.0), (90.0, 0.1), (400.0, 0.0), (90.0, 0.2)];
        assert_eq!(worst(&results), [2, 3, 0]);
        assert_eq!(worst(&[(400.0, 0.5), (109.0, 0.0), (111.0, 0.0)]), [0, 2]);
    }
}
