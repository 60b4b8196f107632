//! Checks results against bounds on metrics, such as those in a scenario's `[expect]` table.

use lbsim_runner::results::{Point, Results};
use lbsim_runner::study::Expectation;
use serde::Serialize;
use sim_core::metrics::MetricRef;
use sim_core::util::statistics::Interval;

/// Relative difference up to which two numbers count as equal. It absorbs floating-point error:
/// the mean of three times 0.99 is slightly less than 0.99.
const ROUNDING_TOLERANCE: f64 = 1e-12;

/// The result of checking one expectation for one policy.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Assertion {
    /// Label of the policy.
    pub policy: String,
    /// Name of the metric, as written in the scenario.
    pub metric: String,
    /// `<`, `<=`, `>` or `>=`.
    pub comparison: &'static str,
    /// The value that the mean is compared with.
    pub bound: f64,
    /// Mean of the metric over the replications, or `None` if it is unknown.
    pub mean: Option<f64>,
    /// Whether the mean is known and within the bound.
    pub pass: bool,
}

impl Assertion {
    fn new(expectation: &Expectation, policy: &str, mean: Option<f64>) -> Self {
        Self {
            policy: policy.to_owned(),
            metric: expectation.metric.clone(),
            comparison: expectation.comparison,
            bound: expectation.bound,
            mean,
            pass: meets(expectation, mean),
        }
    }
}

/// Returns whether `difference` is only a rounding error between numbers of the size of `value`.
pub fn is_rounding_error(difference: f64, value: f64) -> bool {
    difference.abs() <= ROUNDING_TOLERANCE * value.abs()
}

/// Returns whether `mean` is within the bound of `expectation`. An unknown mean never is.
pub fn meets(expectation: &Expectation, mean: Option<f64>) -> bool {
    let Expectation {
        comparison, bound, ..
    } = *expectation;
    mean.is_some_and(|mean| {
        if is_rounding_error(mean - bound, bound) {
            comparison.ends_with('=')
        } else if comparison.starts_with('<') {
            mean < bound
        } else {
            mean > bound
        }
    })
}

/// Returns the estimate of the metric that `expectation` bounds, or `None` if `point` has no value
/// for it.
pub fn estimate(expectation: &Expectation, point: &Point) -> Option<Interval> {
    point.estimate(MetricRef::parse(&expectation.metric)?)
}

/// Returns the mean of the metric that `expectation` bounds, or `None` if `point` has no value for
/// it.
pub fn mean(expectation: &Expectation, point: &Point) -> Option<f64> {
    estimate(expectation, point).map(|estimate| estimate.mean)
}

/// Checks each expectation of the scenario for every policy that it applies to.
///
/// An expectation that names a policy which was not simulated yields a failed assertion. The
/// results of a sweep yield no assertions.
pub fn evaluate(results: &Results) -> Vec<Assertion> {
    let Some(scenario) = results.scenario() else {
        return Vec::new();
    };
    let mut assertions = Vec::new();
    for expectation in &scenario.expect {
        let policy = expectation.policy.as_deref();
        let points: Vec<&Point> = results
            .points
            .iter()
            .filter(|point| policy.is_none_or(|name| name == point.policy))
            .collect();
        if let Some(policy) = policy
            && points.is_empty()
        {
            assertions.push(Assertion::new(expectation, policy, None));
        }
        for point in points {
            assertions.push(Assertion::new(
                expectation,
                &point.policy,
                mean(expectation, point),
            ));
        }
    }
    assertions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_inclusive_comparisons_accept_a_mean_at_the_bound() {
        let means = [Some(0.9), Some((0.99 + 0.99 + 0.99) / 3.0), Some(1.0), None];
        for (comparison, expected) in [
            ("<", [true, false, false, false]),
            ("<=", [true, true, false, false]),
            (">", [false, false, true, false]),
            (">=", [false, true, true, false]),
        ] {
            let expectation = Expectation {
                policy: None,
                metric: "ok".to_owned(),
                comparison,
                bound: 0.99,
            };
            assert_eq!(
                means.map(|mean| meets(&expectation, mean)),
                expected,
                "{comparison}"
            );
        }
    }
}
