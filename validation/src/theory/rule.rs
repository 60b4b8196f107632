//! The statistical test that decides whether a simulated value agrees with a known one.

use serde::{Deserialize, Serialize};
use sim_core::util::statistics::{mean_interval, student_t};
use statrs::distribution::{Binomial, DiscreteCDF};

/// The number of replications in every measurement.
pub const REPLICATIONS: u32 = 20;
/// The confidence level of the interval of one target.
pub const CONFIDENCE: f64 = 0.99;
/// The probability with which a correct simulator stays within [`misses_allowed`].
pub const OVERALL_CONFIDENCE: f64 = 0.999;

/// The relative rounding error of the values in the tables, which have 12 digits.
const ROUNDING: f64 = 1e-11;

/// The precision that a target requires. `validation/theory/tables.toml` defines the rules.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PrecisionRule {
    /// The maximum half-width of the confidence interval, as a fraction of the known value.
    widest: f64,
    /// An absolute half-width that is always narrow enough, for known values near zero.
    #[serde(default)]
    least: f64,
    /// The accepted systematic error, as a fraction of the known value.
    #[serde(default)]
    tolerance: f64,
}

/// The outcome of comparing a simulated value with a known one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Agreement {
    /// The values agree.
    Pass,
    /// The values differ by more than is allowed.
    Miss,
    /// The confidence interval is too wide to decide.
    TooWide,
    /// At least one replication gave no value.
    NoValue,
}

/// A verdict and the numbers behind it.
#[derive(Clone, Copy, Debug)]
pub struct Judgment {
    /// The mean over the replications.
    pub mean: f64,
    /// The half-width of the confidence interval of the mean.
    pub half_width: f64,
    /// The largest difference between the mean and the known value that counts as agreement.
    pub allowed: f64,
    /// The outcome of the comparison.
    pub verdict: Agreement,
}

impl PrecisionRule {
    /// Returns the largest half-width that is precise enough for a verdict on this known value.
    pub fn widest(&self, known: f64) -> f64 {
        f64::max(self.widest * known.abs(), self.least)
    }

    /// Compares one value per replication with a known value. `error` is the standard error of the
    /// known value, and `range` is its stated maximum deviation.
    pub fn judge(&self, known: f64, error: f64, range: f64, values: &[f64]) -> Judgment {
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
            Agreement::NoValue
        } else if half_width > self.widest(known) {
            Agreement::TooWide
        } else if (mean - known).abs() > allowed {
            Agreement::Miss
        } else {
            Agreement::Pass
        };
        Judgment {
            mean,
            half_width,
            allowed,
            verdict,
        }
    }
}

/// Returns how many of `targets` a correct simulator may miss by chance in the first round. This is
/// the [`OVERALL_CONFIDENCE`] quantile of a binomial distribution.
pub fn misses_allowed(targets: usize) -> usize {
    let misses = Binomial::new(1.0 - CONFIDENCE, targets as u64).expect("a probability");
    misses.inverse_cdf(OVERALL_CONFIDENCE) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_close_mean_with_a_narrow_interval_passes() {
        let rule = |widest| PrecisionRule {
            widest,
            least: 0.0,
            tolerance: 0.0,
        };
        let verdict_for = |widest, error, mean: f64, spread: f64| {
            let values: Vec<f64> = (0..20)
                .map(|i| mean + if i % 2 == 0 { spread } else { -spread })
                .collect();
            rule(widest).judge(10.0, error, 0.0, &values).verdict
        };
        // 20 values 10 +- 0.1: the half width is 2.861 x 0.1026 / sqrt(20) = 0.0656.
        assert_eq!(verdict_for(0.01, 0.0, 10.06, 0.1), Agreement::Pass);
        assert_eq!(verdict_for(0.01, 0.0, 10.07, 0.1), Agreement::Miss);
        assert_eq!(verdict_for(0.01, 0.0, 10.0, 0.2), Agreement::TooWide);
        assert_eq!(verdict_for(0.02, 0.0, 10.0, 0.2), Agreement::Pass);
        // The known value has its own error, which adds 2.861 x 0.01 in quadrature.
        assert_eq!(verdict_for(0.01, 0.01, 10.07, 0.1), Agreement::Pass);
        assert_eq!(verdict_for(0.01, 0.0, f64::NAN, 0.1), Agreement::NoValue);
    }

    #[test]
    fn allowed_misses_follow_the_binomial_distribution() {
        assert_eq!(
            [misses_allowed(0), misses_allowed(1), misses_allowed(10)],
            [0, 1, 2]
        );
        for n in [50, 500, 2_000] {
            let mean = n as f64 * 0.01;
            let sd = (n as f64 * 0.01 * 0.99).sqrt();
            let deviations = (misses_allowed(n) as f64 - mean) / sd;
            assert!(deviations > 2.9 && deviations < 5.0, "{n}");
        }
    }
}
