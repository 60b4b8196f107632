//! Which of several alternatives is best on a metric, and which do not differ significantly from it.
//!
//! The alternative with the best mean is compared with each of the others, by the paired difference over the replications
//! that both have. All `k - 1` statements together must be right with 95 % confidence, so each interval has the confidence
//! `1 - 5 % / (k - 1)` (Bonferroni).
//!
//! So with at least 95 % confidence the alternative that is truly best is either the one found, or does not differ
//! significantly from it (Hsu 1984; Nelson and Matejcik 1995, with common random numbers).
//!
//! A candidate that pays for its values elsewhere is compared too, but is never the best.

use super::{CONFIDENCE, PairedDifference, paired_difference, pairs};

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    Less,
    More,
}

impl Direction {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Less => "less",
            Self::More => "more",
        }
    }

    /// Multiplied by this, the smaller value is the better one.
    pub const fn sign(self) -> f64 {
        match self {
            Self::Less => 1.0,
            Self::More => -1.0,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Candidate {
    /// Replications in which the metric is known, ascending, with its value.
    pub values: Vec<(u32, f64)>,
    /// It can be compared: its results describe a steady state.
    pub is_ranked: bool,
    /// It may be called best: it does not pay for its values elsewhere.
    pub may_lead: bool,
}

/// Comparison of a candidate with the best one.
#[derive(Clone, Debug, PartialEq)]
pub struct Rival {
    pub candidate: usize,
    /// Its value minus that of the best. `None` without a common replication.
    pub difference: Option<PairedDifference>,
    pub finding: Finding,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// Significantly worse than the best.
    Worse,
    /// The interval of the difference contains 0.
    NoDifference,
    /// Not significantly worse, but it may not lead.
    Costly,
    /// Fewer than two common replications.
    TooFew,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Ranking {
    /// Index of the candidate with the best mean of those that may lead; of equal ones the first.
    pub best: usize,
    /// The other ranked candidates, best mean first.
    pub rivals: Vec<Rival>,
}

/// `None` if no candidate may lead. Values that differ by less than the share `resolution` are equal as far as the metric
/// can tell.
pub fn ranking(better: Direction, resolution: f64, candidates: &[Candidate]) -> Option<Ranking> {
    let mut order: Vec<(usize, f64)> = candidates
        .iter()
        .enumerate()
        .filter(|(_, candidate)| candidate.is_ranked && !candidate.values.is_empty())
        .map(|(i, Candidate { values, .. })| {
            let sum: f64 = values.iter().map(|(_, value)| value).sum();
            (i, sum / values.len() as f64 * better.sign())
        })
        .collect();
    order.sort_by(|(_, a), (_, b)| a.total_cmp(b));
    let (best, best_mean) = order.remove(order.iter().position(|&(i, _)| candidates[i].may_lead)?);
    let others = order;
    let confidence = 1.0 - (1.0 - CONFIDENCE) / others.len().max(1) as f64;
    let rival = |&(candidate, _): &(usize, f64)| {
        let (values, baseline) = pairs(&candidates[candidate].values, &candidates[best].values);
        let difference = paired_difference(&values, &baseline, confidence);
        let interval = difference.map(|difference| difference.interval);
        let finding = match interval.map(|i| (i.mean * better.sign(), i.half_width)) {
            Some((mean, Some(half_width)))
                if mean > half_width && mean > resolution * best_mean.abs() =>
            {
                Finding::Worse
            }
            Some((mean, half_width))
                if !candidates[candidate].may_lead && (mean <= 0.0 || half_width.is_some()) =>
            {
                Finding::Costly
            }
            None | Some((_, None)) => Finding::TooFew,
            Some(_) => Finding::NoDifference,
        };
        Rival {
            candidate,
            difference,
            finding,
        }
    };
    Some(Ranking {
        best,
        rivals: others.iter().map(rival).collect(),
    })
}

#[cfg(test)]
mod tests {
    use crate::base::rng::{Purpose, stream};
    use crate::base::statistics::ranking::*;
    use crate::base::ziggurat::Normal;

    fn candidate(values: &[f64]) -> Candidate {
        let values = (0..).zip(values.iter().copied()).collect();
        Candidate {
            values,
            is_ranked: true,
            may_lead: true,
        }
    }

    fn findings(ranking: &Ranking) -> Vec<(usize, Finding)> {
        ranking
            .rivals
            .iter()
            .map(|rival| (rival.candidate, rival.finding))
            .collect()
    }

    #[test]
    fn the_best_is_first_and_the_others_follow_by_mean() {
        let candidates = [
            &[30.0, 31.0, 30.5][..],
            &[10.0, 11.0, 10.4],
            &[9.9, 11.2, 10.3],
        ]
        .map(candidate);
        let less = ranking(Direction::Less, 0.0, &candidates).expect("ranked ones");
        assert_eq!(less.best, 1, "of equal means the first");
        assert_eq!(
            findings(&less),
            [(2, Finding::NoDifference), (0, Finding::Worse)]
        );
        let more = ranking(Direction::More, 0.0, &candidates).expect("ranked ones");
        assert_eq!((more.best, more.rivals[0].finding), (0, Finding::Worse));
    }

    #[test]
    fn only_steady_results_of_common_replications_are_compared() {
        let unsteady = Candidate {
            is_ranked: false,
            ..candidate(&[1.0, 1.0])
        };
        let found = ranking(
            Direction::Less,
            0.0,
            &[unsteady.clone(), candidate(&[5.0, 5.0]), candidate(&[])],
        );
        assert_eq!(
            found,
            Some(Ranking {
                best: 1,
                rivals: Vec::new()
            })
        );
        assert_eq!(ranking(Direction::Less, 0.0, &[unsteady]), None);

        let of = |values: &[(u32, f64)]| Candidate {
            values: values.to_vec(),
            ..candidate(&[])
        };
        let best = of(&[(0, 1.0), (2, 3.0), (3, 5.0)]);
        let against =
            |rival| ranking(Direction::Less, 0.0, &[best.clone(), rival]).expect("ranked ones");
        let common = against(of(&[(1, 90.0), (2, 13.0), (3, 15.0)]));
        let difference = common.rivals[0].difference.expect("two pairs").interval;
        assert_eq!((difference.mean, difference.half_width), (10.0, Some(0.0)));
        for rival in [of(&[(7, 90.0)]), of(&[(0, 90.0)])] {
            assert_eq!(findings(&against(rival)), [(1, Finding::TooFew)]);
        }
    }

    #[test]
    fn differences_below_the_resolution_are_none() {
        let candidates = [[100.0, 100.0], [100.1, 100.1]].map(|values| candidate(&values));
        for (resolution, expected) in [(0.0, Finding::Worse), (0.002, Finding::NoDifference)] {
            let found = ranking(Direction::Less, resolution, &candidates).expect("ranked ones");
            assert_eq!(found.rivals[0].finding, expected, "{resolution}");
        }
    }

    #[test]
    fn who_pays_elsewhere_never_leads() {
        let costly = |values| Candidate {
            may_lead: false,
            ..candidate(values)
        };
        let candidates = [
            costly(&[8.0, 8.1]),
            candidate(&[10.0, 10.1]),
            costly(&[10.1, 10.0]),
            costly(&[20.0, 20.1]),
            costly(&[9.0]),
        ];
        let found = ranking(Direction::Less, 0.0, &candidates).expect("one may lead");
        let expected = [
            (0, Finding::Costly),
            (4, Finding::Costly),
            (2, Finding::Costly),
            (3, Finding::Worse),
        ];
        assert_eq!((found.best, findings(&found)), (1, expected.to_vec()));
        assert_eq!(ranking(Direction::Less, 0.0, &[costly(&[1.0, 1.0])]), None);
    }

    /// Goal: the truly best is called worse in at most 5 % of comparisons, however many take part.
    /// Method: 2 000 comparisons of 6 equal candidates over 5 replications; candidate 0 counts as the best.
    #[test]
    fn the_best_is_seldom_called_worse() {
        let normal = Normal::default();
        let is_wrong = |number: &u64| {
            let mut stream = stream(*number, 3, Purpose::Demand, 0);
            let shared: [f64; 5] = std::array::from_fn(|_| 10.0 * normal.draw(&mut stream));
            let mut draw = |_| candidate(&shared.map(|luck| luck + normal.draw(&mut stream)));
            let candidates: Vec<Candidate> = (0..6).map(&mut draw).collect();
            let result = ranking(Direction::Less, 0.0, &candidates).expect("ranked ones");
            findings(&result).contains(&(0, Finding::Worse))
        };
        // 100 are allowed on average; more than 140 would be four standard deviations too many.
        let wrong = (0..2_000).filter(is_wrong).count();
        assert!((1..=140).contains(&wrong), "{wrong} of 2000");
    }
}
