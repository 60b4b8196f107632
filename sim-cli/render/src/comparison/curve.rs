//! Amounts are no competitors: of more load, or of fewer servers, the question is how far it goes.

use sim_core::config::keys::KEYS;
use sim_core::report::stability::Verdict;

use super::ranking::{Alternative, Setting};
use super::{LATE_MOST, TRAFFIC};

/// A metric keeps its level up to this difference [%].
const LEVEL_PERCENT: f64 = 5.0;

/// What the values of a key are amounts of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    /// More is harder.
    Load,
    /// Fewer is harder.
    Servers,
}

impl Amount {
    pub fn of(key: &str) -> Option<Self> {
        let unit = KEYS
            .iter()
            .find(|known| known.path == key)
            .map_or("", |known| known.unit);
        match key.split('.').collect::<Vec<_>>()[..] {
            ["servers", _, "count" | "capacity"] => Some(Self::Servers),
            [TRAFFIC] | ["requests", _, "closed_loop", "clients"] => Some(Self::Load),
            ["workload", "arrivals", .., last]
                if last == "scale_rate" || unit == "clients" || unit.starts_with("requests/") =>
            {
                Some(Self::Load)
            }
            _ => None,
        }
    }
}

/// The values of a setting, the easiest first.
pub struct Curve<'s> {
    pub amount: Amount,
    pub steps: Vec<&'s Alternative<'s>>,
    /// So many of them keep the goal of the scenario; without one, the level of the first one.
    pub kept: usize,
}

impl Setting<'_> {
    /// `None` if the values are no amounts, not all numbers, or harder where they seem easier.
    pub fn curve(&self) -> Option<Curve<'_>> {
        let amount = self.amount?;
        let number = |step| Alternative::number(step).map(|number| (number, step));
        let mut steps: Vec<_> = self
            .alternatives
            .iter()
            .map(number)
            .collect::<Option<_>>()?;
        steps.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        if amount == Amount::Servers {
            steps.reverse();
        }
        let steps: Vec<&Alternative<'_>> = steps.into_iter().map(|(_, step)| step).collect();
        // Failures of servers cost requests whatever their number.
        let is_well = |step: &&Alternative<'_>| {
            let is_stable = step.point.verdict() == Some(Verdict::Stable);
            let is_ranked = step.finding() != "not_ranked";
            step.keeps_goal()
                .unwrap_or(is_stable || !step.point.scenario.is_calm() && is_ranked)
        };
        if !is_well(&steps[0]) {
            return (!steps.iter().any(is_well)).then_some(Curve {
                amount,
                steps,
                kept: 0,
            });
        }
        let others = steps[1..].iter().take_while(|step| {
            step.keeps_goal()
                .unwrap_or_else(|| step.keeps_level_of(steps[0]))
        });
        let kept = 1 + others.count();
        Some(Curve {
            amount,
            steps,
            kept,
        })
    }
}

impl Alternative<'_> {
    /// The number at the beginning of its name: rates have units.
    fn number(&self) -> Option<f64> {
        let is_part = |letter: char| letter.is_ascii_digit() || ".-+eE_".contains(letter);
        let end = self
            .name
            .find(|letter| !is_part(letter))
            .unwrap_or(self.name.len());
        self.name[..end].parse().ok()
    }

    pub fn misses_goal(&self) -> bool {
        self.point
            .late_share()
            .is_some_and(|late| late >= LATE_MOST)
    }

    /// `None` without a goal. A queue that grows while nothing fails would miss it in a longer run.
    pub fn keeps_goal(&self) -> Option<bool> {
        let lasts = self.point.is_steady() || !self.point.scenario.is_calm();
        self.point
            .late_share()
            .map(|_| !self.misses_goal() && lasts)
    }

    fn keeps_level_of(&self, first: &Self) -> bool {
        let means = self
            .estimate
            .zip(first.estimate)
            .map(|(own, first)| [own.mean, first.mean]);
        let is_near = |[own, first]: [f64; 2]| (own / first - 1.0).abs() <= LEVEL_PERCENT / 100.0;
        self.finding() != "not_ranked" && self.costs.is_empty() && means.is_some_and(is_near)
    }
}
