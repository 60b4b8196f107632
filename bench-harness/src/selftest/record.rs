//! The result of `bench-harness selftest`, which `--json` prints and [`super::screen`] describes.

use bench_harness::validate::coverage::Coverage;
use bench_harness::validate::record::TargetResult;
use bench_harness::validate::rule::{Agreement, misses_allowed};
use serde::Serialize;

/// The comparison of simulated values with known ones.
#[derive(Debug, Serialize)]
pub struct Selftest<'a> {
    /// Whether every check and every fleet of `coverage` passed, and `first_misses` is at most `first_misses_allowed`.
    pub passed: bool,
    /// The number of checks that disagreed with their known value before they were repeated.
    pub first_misses: usize,
    /// The number of such misses that chance can explain.
    pub first_misses_allowed: usize,
    /// One entry per case and metric, with the columns of `validation.csv`.
    pub checks: &'a [TargetResult],
    /// How often the confidence intervals contain the exact latency, by fleet.
    pub coverage: &'a [Coverage],
}

impl<'a> Selftest<'a> {
    /// Judges the checks as a whole.
    pub fn new(checks: &'a [TargetResult], coverage: &'a [Coverage]) -> Self {
        let misses = checks.iter().filter(|check| check.first == Agreement::Miss);
        let (first_misses, first_misses_allowed) = (misses.count(), misses_allowed(checks.len()));
        let all_agree = checks.iter().all(|check| check.verdict == Agreement::Pass);
        Self {
            passed: all_agree
                && coverage.iter().all(Coverage::passes)
                && first_misses <= first_misses_allowed,
            first_misses,
            first_misses_allowed,
            checks,
            coverage,
        }
    }
}
