//! Classifies what a change does to each test.

use serde::Serialize;

use super::change::Change;
use super::measurement::{Measurement, TestResult};
use super::suite::{Suite, TestId};

/// A problem counts as improved if its severity falls below this fraction of the current one.
const IMPROVEMENT_RATIO: f64 = 0.5;

/// A configuration change and the tests that it affects.
#[derive(Clone, Debug, Serialize)]
pub struct Recommendation {
    /// The change.
    pub change: Change,
    /// The tests that are a problem with the current configuration, and none with the change.
    pub fixed: Vec<TestId>,
    /// The tests that remain a problem, but are less than half as severe.
    pub improved: Vec<TestId>,
    /// The tests whose error rate or p99 latency is significantly higher with the change, or in
    /// which clearly more non-idempotent requests fail.
    pub regressed: Vec<TestId>,
}

impl Recommendation {
    /// Classifies the effects of `change`. `results` has its result in each of `tests`.
    pub(super) fn new(change: Change, tests: &Suite<TestResult>, results: &[Measurement]) -> Self {
        let (mut fixed, mut improved, mut regressed) = (Vec::new(), Vec::new(), Vec::new());
        for ((id, result), changed) in tests.entries().zip(results) {
            let current = &result.current;
            if result.is_problem() && !changed.has_more_errors_than(current) {
                if !changed.is_problem_in(&result.test) {
                    fixed.push(id);
                } else if changed.severity() < IMPROVEMENT_RATIO * current.severity() {
                    improved.push(id);
                }
            }
            if changed.is_worse_than(current) || changed.has_notable_write_errors(current) {
                regressed.push(id);
            }
        }
        Self {
            change,
            fixed,
            improved,
            regressed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::fixtures::{measured, test_result, with_errors, with_p99};

    #[test]
    fn effects_are_classified_at_their_thresholds() {
        // The counts are those of the fixed, the improved and the regressed tests.
        for (current, changed, expected) in [
            (with_errors(0.3), with_errors(0.009), [1, 0, 0]),
            (with_errors(0.3), with_errors(0.149), [0, 1, 0]),
            (with_errors(0.3), with_errors(0.151), [0, 0, 0]),
            (with_errors(0.3), measured(0.0, 190.0), [1, 0, 1]),
            (with_errors(0.008), with_errors(0.0), [0, 0, 0]),
            // Turning slow responses into errors fixes nothing.
            (with_p99(300.0), with_errors(0.009), [0, 0, 1]),
        ] {
            let tests = Suite::from_iter([test_result(current)]);
            let effects = Recommendation::new(Change::default(), &tests, &[changed]);
            let counts = [effects.fixed, effects.improved, effects.regressed].map(|it| it.len());
            assert_eq!(counts, expected);
        }
    }
}
