//! Ranks policies by their scores in many fleets.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use serde::Serialize;
use sim_core::util::format::unique;

use crate::score::{Comparison, NEAR_RATIO, PolicyScore, is_near_best_without_messages};
use crate::{REPORTING_SEEDS, TUNING_SEEDS};

/// The maximum number of fleets that [`League::worst_fleets`] returns.
const WORST_FLEETS: usize = 3;

/// The scores of competing policies in several generated fleets, from which the policies are
/// ranked. Every fleet has scores for the same two or more policies.
#[derive(Clone, Debug)]
pub struct League {
    /// The [`VERSION`](crate::VERSION) of the generated fleets.
    pub version: u32,
    /// For the seed of each fleet, the scores of all policies in that fleet.
    pub fleets: BTreeMap<u32, Vec<PolicyScore>>,
}

/// One policy's row in the ranking, which summarizes its scores over all fleets.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Standing<'l> {
    /// The label of the policy.
    pub policy: &'l str,
    /// The number of fleets in which the policy was simulated.
    pub fleets: usize,
    /// The number of fleets in which both the policy's p99 and its error rate are at most 10% above
    /// those of the best other policy.
    pub near_best: usize,
    /// Like `near_best`, but the policy is compared only with the policies that send no probes or
    /// other messages of their own.
    pub near_best_without_messages: usize,
    /// The policy's p99 divided by the p99 of the best other policy, in the fleet where this ratio
    /// is highest. `None` if `Comparison::p99_ratio` is `None` in every fleet.
    pub worst_p99_ratio: Option<f64>,
    /// The number of fleets in which the policy's error rate is clearly higher than that of some
    /// other policy.
    pub more_errors: usize,
    /// The number of fleets in which the policy is clearly worse than `least_request`.
    pub harmed: usize,
    /// The policy's own messages per request, such as probes, averaged over the fleets.
    pub messages_per_request: f64,
}

/// Which fleets the policies were ranked on: the standard set for tuning a policy, the separate set
/// for published results, or some other set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SeedSet {
    /// The seeds of the fleets are exactly [`TUNING_SEEDS`].
    Tuning,
    /// The seeds of the fleets are exactly [`REPORTING_SEEDS`].
    Reporting,
    /// The user has chosen some other set of fleets.
    Custom,
}

/// A fleet in which a policy has a clearly higher p99 or error rate than the best other policy.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Loss<'l> {
    /// The seed of the fleet.
    pub seed: u32,
    /// The score of the policy that loses.
    pub score: &'l PolicyScore,
    /// The score of the rival with the lowest p99 or the lowest error rate, depending on `measure`.
    pub best: &'l PolicyScore,
    /// Whether the policy loses on its p99 or on its error rate.
    pub measure: Measure,
}

/// One of the two metrics by which policies are ranked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    /// The p99 latency.
    P99,
    /// The error rate.
    ErrorRate,
}

impl League {
    /// Creates a league without scores, for this `version` of the generated fleets.
    pub const fn new(version: u32) -> Self {
        Self {
            version,
            fleets: BTreeMap::new(),
        }
    }

    /// Adds the score of a policy in the fleet `seed`. Does nothing if that policy already has a
    /// score in the fleet.
    pub fn add(&mut self, seed: u32, score: PolicyScore) {
        let scores = self.fleets.entry(seed).or_default();
        if scores.iter().all(|other| other.policy != score.policy) {
            scores.push(score);
        }
    }

    /// Returns which standard set of fleets, if any, the scores come from.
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

    /// Compares `policy` with the other policies in each fleet. Returns each comparison with the
    /// seed of its fleet.
    fn comparisons(&self, policy: &str) -> Vec<(u32, Comparison<'_>)> {
        let compared = self.fleets.iter().filter_map(|(seed, scores)| {
            let score = scores.iter().find(|score| score.policy == policy)?;
            Some((*seed, Comparison::new(score, scores)))
        });
        compared.collect()
    }

    /// Returns the ranking. Policies are ranked by the number of fleets in which they are within
    /// 10% of the best policy.
    ///
    /// A tie goes to the policy that is clearly worse than `least_request` in fewer fleets.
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

    /// Returns up to three fleets in which `policy` is furthest behind the best policy. Fleets in
    /// which it is within 10% of the best are left out.
    ///
    /// A gap in latency cannot be compared with a gap in error rate. The list therefore alternates
    /// between the fleets with the worst p99 and those with the worst error rate, relative to the
    /// best policy.
    pub fn worst_fleets(&self, policy: &str) -> Vec<Loss<'_>> {
        // Each loss is paired with the size of its gap.
        let mut slow = Vec::new();
        let mut failing = Vec::new();
        for (seed, comparison) in self.comparisons(policy) {
            let score = comparison.score;
            let loss = |best, measure| Loss {
                seed,
                score,
                best,
                measure,
            };

            if let Some(best) = comparison.fastest
                && let Some(ratio) = comparison.p99_ratio()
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

        let mut worst: Vec<Loss<'_>> = Vec::new();
        for loss in interleave_by_gap([slow, failing]) {
            let is_listed = worst.iter().any(|other| other.seed == loss.seed);
            if !is_listed && worst.len() < WORST_FLEETS {
                worst.push(loss);
            }
        }
        worst
    }
}

/// Takes losses from the two `lists` in turn, starting with the largest gap of each list.
fn interleave_by_gap(lists: [Vec<(f64, Loss<'_>)>; 2]) -> Vec<Loss<'_>> {
    // A stable sort by the rank within each list interleaves the two lists.
    let mut ranked = Vec::new();
    for mut losses in lists {
        losses.sort_by(|(gap, _), (other_gap, _)| other_gap.total_cmp(gap));
        for (rank, (_, loss)) in losses.into_iter().enumerate() {
            ranked.push((rank, loss));
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, loss)| loss).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::score::tests::score;

    /// Builds a league with one fleet per pair in `results`. A pair is the p99 and the error rate
    /// of the policy `mine`. The rival always has a p99 of 100 ms and no errors.
    fn league(results: &[(f64, f64)]) -> League {
        let mut league = League::new(crate::VERSION);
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
