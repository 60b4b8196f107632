//! The result of `selftest`, which `--json` prints and [`super::screen`] describes.

use serde::Serialize;

use crate::theory::coverage::Coverage;
use crate::theory::record::TargetResult;
use crate::theory::rule::{Agreement, misses_allowed};

/// The comparison of simulated values with known ones.
#[derive(Debug, Serialize)]
pub struct Selftest<'a> {
    /// Whether a check passed, all `required` ones and all fleets of `coverage` did, and `first_misses` is at
    /// most `first_misses_allowed`.
    pub passed: bool,
    /// The number of known values that must agree: all with `--quick` and `--long`, and otherwise those
    /// with a conclusive check.
    pub required: usize,
    /// The number of checks that disagreed with their known value before they were repeated.
    pub first_misses: usize,
    /// The number of such misses that chance can explain.
    pub first_misses_allowed: usize,
    /// The number of checks whose confidence interval is too wide for a verdict, even in the longest run.
    pub inconclusive: usize,
    /// The number of known values that were not simulated, because they take too long.
    pub not_run: usize,
    /// One entry per case and metric, with the columns of `validation.csv`.
    pub checks: &'a [TargetResult],
    /// How often the confidence intervals contain the exact latency, by fleet.
    pub coverage: &'a [Coverage],
}

impl<'a> Selftest<'a> {
    /// Judges the checks as a whole. With `needs_all`, a value without a verdict is a failure.
    pub fn new(
        checks: &'a [TargetResult],
        not_run: usize,
        coverage: &'a [Coverage],
        needs_all: bool,
    ) -> Self {
        let count = |verdict| {
            checks
                .iter()
                .filter(|check| check.verdict == verdict)
                .count()
        };
        let inconclusive = count(Agreement::TooWide);
        let conclusive = checks.len() - inconclusive;
        let required = if needs_all {
            checks.len() + not_run
        } else {
            conclusive
        };

        // A measurement that misses can pass when it is repeated. More first misses than chance explains
        // still fail the selftest, so that repeating cannot hide a bias.
        let first_misses = checks
            .iter()
            .filter(|check| check.first == Agreement::Miss)
            .count();
        let first_misses_allowed = misses_allowed(conclusive);

        let has_checks = required + coverage.len() > 0;
        let passed = has_checks
            && count(Agreement::Pass) == required
            && coverage.iter().all(Coverage::passes)
            && first_misses <= first_misses_allowed;

        Self {
            passed,
            required,
            first_misses,
            first_misses_allowed,
            inconclusive,
            not_run,
            checks,
            coverage,
        }
    }
}

#[cfg(test)]
mod tests {
    use lbsim_report::styled::style;

    use super::*;
    use crate::selftest::screen::screen;

    fn check(verdict: Agreement) -> TargetResult {
        TargetResult {
            case: String::new(),
            table: String::new(),
            metric: String::new(),
            rule: String::new(),
            theory: 1.0,
            theory_se: 0.0,
            simulated: 1.0,
            half_width: 0.0,
            widest: 0.0,
            allowed: 0.0,
            window: 1.0,
            seed: 1,
            round: 1,
            first: verdict,
            verdict,
            measured_by: String::new(),
        }
    }

    #[test]
    fn values_without_a_verdict_fail_only_a_run_that_needs_all() {
        use Agreement::{Miss, NoValue, Pass, TooWide};
        for (verdicts, not_run, needs_all, expected) in [
            (&[Pass, Pass][..], 0, true, true),
            (&[Pass, TooWide], 1, false, true),
            (&[Pass, TooWide], 0, true, false),
            (&[Pass], 1, true, false),
            (&[Pass, Miss], 0, false, false),
            (&[Pass, NoValue], 0, false, false),
            (&[TooWide], 0, false, false),
        ] {
            let checks: Vec<_> = verdicts.iter().copied().map(check).collect();
            let selftest = Selftest::new(&checks, not_run, &[], needs_all);
            assert_eq!(
                selftest.passed, expected,
                "{verdicts:?} {not_run} {needs_all}"
            );
        }
    }

    #[test]
    fn the_screen_counts_the_values_that_must_agree() {
        let checks = [Agreement::Pass, Agreement::TooWide].map(check);
        for (needs_all, result, suggests_long) in [
            (false, "PASS: 1 of 1 ", true),
            (true, "FAIL: 1 of 2 ", false),
        ] {
            let text = style::plain(&screen(&Selftest::new(&checks, 0, &[], needs_all), true));
            assert!(
                text.contains(result) && text.contains("1 inconclusive"),
                "{text}"
            );
            assert_eq!(text.contains("--long"), suggests_long, "{text}");
        }
    }
}
