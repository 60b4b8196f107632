//! How many replications are enough: the stopping rule.
//!
//! Replications are added until the interval of every target metric is narrow enough, or up to a limit. The rule is
//! applied to the first `n` replications, for the values of `n` that [`counts`] lists. So the number of replications
//! depends on their results, not on the order in which they finish.
//!
//! Stopping when an interval *looks* narrow is slightly too early on average (Chow and Robbins 1965: the stated
//! confidence is reached in the limit of narrow targets). With 5 replications at first and 11 on average, the 95 %
//! interval of the mean latency of an M/M/1 queue contained the true value in 91 % of 200 experiments
//! (`sim-core/src/tests/coverage.rs`). Starting with more replications reduces the error.

use std::fmt;

use super::{CONFIDENCE, Interval, mean_interval};

#[derive(Clone, Debug, PartialEq)]
pub struct Target {
    pub metric: String,
    /// Largest half-width of its 95 % confidence interval.
    pub half_width: HalfWidth,
}

/// Above 0.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum HalfWidth {
    /// Of the absolute value of the mean.
    Percent(f64),
    /// In the unit of the metric.
    Absolute(f64),
}

impl HalfWidth {
    pub const FORM: &str = "a share of the mean (\"5%\") or a number in the metric's unit (0.5)";

    /// Parses `"5%"`, or a number in the metric's unit.
    ///
    /// # Errors
    /// The text is not a number above 0.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let percentage = text.strip_suffix('%').map(str::trim_end);
        let value = percentage.unwrap_or(text).parse::<f64>();
        match value.map_err(|_| format!("`{text}` is no number or percentage"))? {
            value if !value.is_finite() || value <= 0.0 => Err("must be above 0".to_owned()),
            value if percentage.is_some() => Ok(Self::Percent(value)),
            value => Ok(Self::Absolute(value)),
        }
    }
}

impl fmt::Display for HalfWidth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absolute(value) => write!(f, "{value}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

impl Target {
    /// Whether the replications with these values are enough; fewer than two never are.
    pub fn is_met(&self, values: &[f64]) -> bool {
        let interval = mean_interval(values, CONFIDENCE);
        let Some(Interval {
            mean,
            half_width: Some(half_width),
            ..
        }) = interval
        else {
            return false;
        };
        let widest = match self.half_width {
            HalfWidth::Percent(percent) => percent / 100.0 * mean.abs(),
            HalfWidth::Absolute(value) => value,
        };
        half_width <= widest
    }
}

/// Numbers of replications: `least`, then each half as many again and at least one more, up to `cap`.
pub fn counts(least: u32, cap: u32) -> impl Iterator<Item = u32> {
    let next = move |&n: &u32| (n < cap).then(|| n.saturating_add((n / 2).max(1)).min(cap));
    std::iter::successors(Some(least), next)
}

#[cfg(test)]
mod tests {
    use crate::base::statistics::target::*;

    /// The half-width of 9, 10, 11 is t / sqrt(3) = 2.484, with t = 4.303 for 2 degrees of freedom.
    #[test]
    fn a_target_is_met_from_its_width_on() {
        for (half_width, values, met) in [
            ("2.48", &[9.0, 10.0, 11.0][..], false),
            ("2.49", &[9.0, 10.0, 11.0], true),
            ("24.8%", &[-9.0, -10.0, -11.0], false),
            ("24.9%", &[-9.0, -10.0, -11.0], true),
            ("1000", &[], false),
            ("1000", &[1.0], false),
            ("5%", &[0.0, 0.0], true),
        ] {
            let half_width = HalfWidth::parse(half_width).expect("a half-width");
            let target = Target {
                metric: String::new(),
                half_width,
            };
            assert_eq!(target.is_met(values), met, "{half_width} {values:?}");
        }
    }

    #[test]
    fn counts_grow_by_half_up_to_the_cap() {
        assert_eq!(counts(1, 13).collect::<Vec<_>>(), [1, 2, 3, 4, 6, 9, 13]);
        assert_eq!(
            counts(4, 2).collect::<Vec<_>>(),
            [4],
            "the least comes before the cap"
        );
    }
}
