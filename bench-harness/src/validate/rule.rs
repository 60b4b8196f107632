//! When a simulated value agrees with a known one.

use serde::{Deserialize, Serialize};
use sim_core::base::statistics::{mean_interval, student_t};

pub const REPLICATIONS: u32 = 20;
/// Confidence of the interval of one target.
pub const CONFIDENCE: f64 = 0.99;
/// The first round may have as many misses as a correct simulator has with this probability.
pub const CONFIDENCE_OF_ALL: f64 = 0.999;

/// Values in the tables are written to 12 digits.
const ROUNDING: f64 = 1e-11;

/// How well a target must be known, as shares of the known value.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    widest: f64,
    /// A half interval of this width is always narrow enough.
    #[serde(default)]
    least: f64,
    #[serde(default)]
    tolerance: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Pass,
    Miss,
    /// The interval is too wide to tell.
    TooWide,
    /// Some replication gave no value.
    NoValue,
}

#[derive(Clone, Copy, Debug)]
pub struct Judgement {
    pub mean: f64,
    pub half_width: f64,
    /// Largest distance between the mean and the known value that agrees.
    pub allowed: f64,
    pub verdict: Verdict,
}

impl Rule {
    /// Widest half interval that can tell.
    pub fn widest(&self, known: f64) -> f64 {
        f64::max(self.widest * known.abs(), self.least)
    }

    /// Compares one value per replication with a known one, which has a standard error or may be off by `range`.
    pub fn judge(&self, known: f64, error: f64, range: f64, values: &[f64]) -> Judgement {
        let interval = mean_interval(values, CONFIDENCE);
        let (mean, half_width) = interval.map_or((f64::NAN, f64::INFINITY), |i| {
            (i.mean, i.half_width.unwrap_or(f64::INFINITY))
        });
        let t = student_t((values.len() as u32).max(2) - 1, CONFIDENCE);
        let allowed = half_width.hypot(t * error)
            + self.tolerance * known.abs()
            + ROUNDING * known.abs()
            + range;
        let verdict = if values.len() < 2 || values.iter().any(|value| !value.is_finite()) {
            Verdict::NoValue
        } else if half_width > self.widest(known) {
            Verdict::TooWide
        } else if (mean - known).abs() > allowed {
            Verdict::Miss
        } else {
            Verdict::Pass
        };
        Judgement {
            mean,
            half_width,
            allowed,
            verdict,
        }
    }
}

/// How many of `targets` a correct simulator misses at most: the [`CONFIDENCE_OF_ALL`] quantile of a binomial distribution.
pub fn misses_allowed(targets: usize) -> usize {
    let (n, miss) = (targets as f64, 1.0 - CONFIDENCE);
    let mut chance = libm::pow(CONFIDENCE, n);
    let mut sum = chance;
    let mut allowed = 0;
    while sum < CONFIDENCE_OF_ALL && allowed < targets {
        allowed += 1;
        chance *= (n - allowed as f64 + 1.0) / allowed as f64 * miss / CONFIDENCE;
        sum += chance;
    }
    allowed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_and_narrow_passes_and_nothing_else_does() {
        let rule = |widest| Rule {
            widest,
            least: 0.0,
            tolerance: 0.0,
        };
        let judged = |widest, error, mean: f64, by: f64| {
            let values: Vec<f64> = (0..20)
                .map(|i| mean + if i % 2 == 0 { by } else { -by })
                .collect();
            rule(widest).judge(10.0, error, 0.0, &values).verdict
        };
        // 20 values 10 +- 0.1: the half width is 2.861 x 0.1026 / sqrt(20) = 0.0656.
        assert_eq!(judged(0.01, 0.0, 10.06, 0.1), Verdict::Pass);
        assert_eq!(judged(0.01, 0.0, 10.07, 0.1), Verdict::Miss);
        assert_eq!(judged(0.01, 0.0, 10.0, 0.2), Verdict::TooWide);
        assert_eq!(judged(0.02, 0.0, 10.0, 0.2), Verdict::Pass);
        // The known value has an error of its own: 2.861 x 0.01 more, added as squares.
        assert_eq!(judged(0.01, 0.01, 10.07, 0.1), Verdict::Pass);
        assert_eq!(judged(0.01, 0.0, f64::NAN, 0.1), Verdict::NoValue);
    }

    #[test]
    fn as_many_misses_are_allowed_as_chance_makes() {
        assert_eq!(
            [misses_allowed(0), misses_allowed(1), misses_allowed(10)],
            [0, 1, 2]
        );
        for n in [50, 500, 2_000] {
            let (mean, sd) = (n as f64 * 0.01, (n as f64 * 0.01 * 0.99).sqrt());
            let deviations = (misses_allowed(n) as f64 - mean) / sd;
            assert!(deviations > 2.9 && deviations < 5.0, "{n}");
        }
    }
}
