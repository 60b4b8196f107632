//! The stopping rule that decides how many replications to run.
//!
//! Replications are added until the confidence interval of every target metric is narrow enough, or
//! a maximum is reached. The rule is applied to the first `n` replications, for each `n` in
//! [`checkpoints`]. The final count therefore does not depend on the order in which runs finish.
//!
//! The rule tends to stop slightly early, because an interval can be narrow by chance. The stated
//! confidence holds only in the limit of narrow targets (Chow and Robbins 1965). In a test with an
//! M/M/1 queue, with 5 initial replications and 11 on average, the 95% interval of the mean latency
//! contained the true value in 91% of 200 experiments (`sim-core/src/tests/coverage.rs`). More
//! initial replications reduce this error.

use std::fmt;

use super::Interval;

/// The precision that a metric must reach before replications stop.
#[derive(Clone, Debug, PartialEq)]
pub struct PrecisionTarget {
    /// Name of the metric.
    pub metric: String,
    /// Maximum half-width of the metric's 95% confidence interval.
    pub half_width: HalfWidth,
}

/// A positive limit on the half-width of a confidence interval.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum HalfWidth {
    /// A percentage of the absolute value of the mean.
    Percent(f64),
    /// A value in the unit of the metric.
    Absolute(f64),
}

impl HalfWidth {
    /// Describes the accepted syntax, for error messages.
    pub const FORM: &str =
        "a percentage of the mean (\"5%\"), or a number in the metric's unit (0.5)";

    /// Parses `"5%"`, or a number in the metric's unit.
    ///
    /// # Errors
    /// Returns a message if the text is not a positive number or percentage.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let percentage = text.strip_suffix('%').map(str::trim_end);
        let value = percentage.unwrap_or(text).parse::<f64>();
        match value.map_err(|_| format!("`{text}` is not a number or a percentage"))? {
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

impl PrecisionTarget {
    /// Returns whether an estimate reaches the target. One without an interval never does.
    pub fn is_met(&self, interval: Option<Interval>) -> bool {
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

/// Returns the replication counts at which the stopping rule is checked.
///
/// The counts start at `min` and grow by 50%, or by at least 1, until they reach `max`.
pub fn checkpoints(min: u32, max: u32) -> impl Iterator<Item = u32> {
    let next = move |&n: &u32| (n < max).then(|| n.saturating_add((n / 2).max(1)).min(max));
    std::iter::successors(Some(min), next)
}

#[cfg(test)]
mod tests {
    use crate::util::statistics::stopping_rule::*;
    use crate::util::statistics::{CONFIDENCE, mean_interval};

    /// The half-width of 9, 10, 11 is t / sqrt(3) = 2.484, with t = 4.303 for 2 degrees of freedom.
    #[test]
    fn a_target_is_met_when_the_interval_is_narrow_enough() {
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
            let target = PrecisionTarget {
                metric: String::new(),
                half_width,
            };
            assert_eq!(
                target.is_met(mean_interval(values, CONFIDENCE)),
                met,
                "{half_width} {values:?}"
            );
        }
    }

    #[test]
    fn counts_grow_by_half_up_to_the_cap() {
        assert_eq!(
            checkpoints(1, 13).collect::<Vec<_>>(),
            [1, 2, 3, 4, 6, 9, 13]
        );
        assert_eq!(
            checkpoints(4, 2).collect::<Vec<_>>(),
            [4],
            "the minimum takes precedence over the maximum"
        );
    }
}
