//! Checks the results of a run against the `[expect]` table of its scenario.

use std::fmt;

use serde::Serialize;
use sim_core::config::Expectation;
use sim_core::report::{Point, Results};

use crate::output::number;

#[derive(Serialize)]
pub struct Check {
    policy: String,
    metric: String,
    comparison: &'static str,
    bound: f64,
    /// `None` if unknown; then the check fails.
    mean: Option<f64>,
    pub pass: bool,
}

impl Check {
    fn new(expectation: &Expectation, policy: &str, mean: Option<f64>) -> Self {
        let Expectation {
            metric,
            comparison,
            bound,
            ..
        } = expectation;
        let pass = meets(expectation, mean);
        let (policy, metric) = (policy.to_owned(), metric.clone());
        Self {
            policy,
            metric,
            comparison: *comparison,
            bound: *bound,
            mean,
            pass,
        }
    }
}

/// Whether a metric with this mean, which may be unknown, is within a bound.
pub fn meets(
    Expectation {
        comparison, bound, ..
    }: &Expectation,
    mean: Option<f64>,
) -> bool {
    mean.is_some_and(|mean| match comparison {
        // The mean of three times 0.99 is slightly less than 0.99.
        _ if number::is_rounding(mean - bound, *bound) => comparison.ends_with('='),
        _ if comparison.starts_with('<') => mean < *bound,
        _ => mean > *bound,
    })
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            policy,
            metric,
            comparison,
            bound,
            mean,
            pass,
        } = self;
        let found = mean.map_or("unknown".to_owned(), |mean| number::plain(mean, "share"));
        let result = if *pass { "pass" } else { "FAIL" };
        writeln!(
            f,
            "{result}  {policy}: {metric} {comparison} {bound}, found {found}"
        )
    }
}

/// Checks every expectation of a scenario for each policy that it is about. If the scenario does not have that policy, the
/// check fails.
pub fn check(results: &Results) -> Vec<Check> {
    let checks = |expectation: &Expectation| {
        let policy = &expectation.policy;
        let is_meant = |point: &&Point| policy.as_ref().is_none_or(|name| *name == point.policy);
        let check =
            |point: &Point| Check::new(expectation, &point.policy, point.mean(&expectation.metric));
        let mut checks: Vec<Check> = results.points.iter().filter(is_meant).map(check).collect();
        if let (Some(policy), true) = (policy, checks.is_empty()) {
            checks.push(Check::new(expectation, policy, None));
        }
        checks
    };
    let expected = results
        .scenario()
        .map_or(&[][..], |scenario| &scenario.expect);
    expected.iter().flat_map(checks).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_some_comparisons_include_the_bound() {
        for (comparison, passes) in [
            ("<", [true, false, false, false]),
            ("<=", [true, true, false, false]),
            (">", [false, false, true, false]),
            (">=", [false, true, true, false]),
        ] {
            let metric = "ok".to_owned();
            let expectation = Expectation {
                policy: None,
                metric,
                comparison,
                bound: 0.99,
            };
            let found = [Some(0.9), Some((0.99 + 0.99 + 0.99) / 3.0), Some(1.0), None];
            let found = found.map(|mean| Check::new(&expectation, "random", mean).pass);
            assert_eq!(found, passes, "{comparison}");
        }
    }
}
