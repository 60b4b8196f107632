//! `lbsim-drill --against`: compares two versions of a fleet, test by test.

use std::cmp::Ordering;

use super::scenario::{FailureTest, Verdict};
use lbsim_import::proxy::Difference;
use serde::Serialize;

use super::error::DrillError;
use super::failure_tests::counterpart;
use super::measurement::{Measurement, TestResult};
use super::recommend::remove_hazards;
use super::regression::Regression;
use super::rules::RuleId;
use super::runner::Runner;
use super::slo::Slo;
use super::suite::Suite;
use super::target::DrillTarget;
use super::weakness::{ConfigRegression, Versions};

/// If the error rates differ by more than this, latency is ignored, because it covers only the
/// requests that got a response.
const DECISIVE_ERROR_RATE_DIFFERENCE: f64 = 0.1;

/// The comparison of an old and a new fleet.
#[derive(Clone, Debug, Serialize)]
pub struct RegressionReport {
    /// The SLO for both fleets: the new fleet's if it configures one, and otherwise the old
    /// fleet's. `None` if nothing was simulated.
    pub slo: Option<Slo>,
    /// The tests of the new fleet, followed by those that only the old fleet has.
    pub tests: Vec<TestComparison>,
    /// What the new configuration has lost, whatever the tests show.
    pub config_regressions: Vec<ConfigRegression>,
    /// The rules whose hazards the new configuration has removed.
    pub removed_hazards: Vec<RuleId>,
    /// The IDs in the new fleet's `drill.accept`, including those of tests that did not run.
    pub accepted: Vec<String>,
}

impl RegressionReport {
    /// Returns whether anything blocks the new fleet. The command then exits with a failure.
    pub fn is_blocked(&self) -> bool {
        self.tests.iter().any(TestComparison::blocks)
            || self.config_regressions.iter().any(|it| !it.is_accepted)
    }
}

/// How the new fleet does in a test, compared with the old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Trend {
    /// The new fleet does worse.
    Worse,
    /// Nothing differs significantly, or one metric is better and another is worse.
    Neutral,
    /// The new fleet does better.
    Better,
    /// The test applies to only one of the fleets.
    NotComparable,
}

/// The results of one test in the old and the new fleet.
#[derive(Clone, Debug, Serialize)]
pub struct TestComparison {
    /// The ID of the test.
    pub id: String,
    /// The description of the test in the new fleet, or in the old one if only that has it.
    pub description: String,
    /// The result of the old fleet. `None` if the test does not apply to it.
    pub old: Option<Measurement>,
    /// The result of the new fleet. `None` if the test does not apply to it.
    pub new: Option<Measurement>,
    /// Whether the new fleet lists the test under `drill.required`.
    pub is_required: bool,
    /// How the new fleet is unacceptably worse, if it is.
    pub regression: Option<Regression>,
    /// Whether the new fleet lists the test under `drill.accept`.
    pub is_accepted: bool,
    /// Whether removing a hazard explains the whole regression.
    pub is_price: bool,
    /// What is concluded from the test.
    pub verdict: Verdict,
}

impl TestComparison {
    /// Returns whether the new fleet fails a required test. That cannot be accepted.
    pub fn fails_required(&self) -> bool {
        self.is_required && self.new.as_ref().is_some_and(|new| new.violates_slo)
    }

    /// Returns whether there is a regression that is neither accepted nor the price of a repair.
    pub const fn has_blocking_regression(&self) -> bool {
        self.regression.is_some() && !self.is_accepted && !self.is_price
    }

    /// Returns whether the new fleet fails a required test, or has a blocking regression.
    pub fn blocks(&self) -> bool {
        self.fails_required() || self.has_blocking_regression()
    }

    /// Compares the fleets by their metrics, unless only one of them passes the test. A test with a
    /// regression is never better.
    pub fn trend(&self) -> Trend {
        let (Some(old), Some(new)) = (&self.old, &self.new) else {
            return Trend::NotComparable;
        };
        let added_error_rate = new.error_rate - old.error_rate;
        let by_metrics = if added_error_rate.abs() > DECISIVE_ERROR_RATE_DIFFERENCE {
            added_error_rate.total_cmp(&0.0)
        } else {
            new.is_worse_than(old).cmp(&old.is_worse_than(new))
        };
        let fails = |it: &Measurement| self.verdict == Verdict::PassFail && it.violates_slo;
        match fails(new).cmp(&fails(old)).then(by_metrics) {
            Ordering::Greater => Trend::Worse,
            Ordering::Equal if self.regression.is_some() => Trend::Worse,
            Ordering::Less if self.regression.is_some() => Trend::Neutral,
            Ordering::Equal => Trend::Neutral,
            Ordering::Less => Trend::Better,
        }
    }

    /// Returns whether the new fleet causes a regression, or has a significantly higher error rate or p99
    /// latency.
    pub fn has_worse_metric(&self) -> bool {
        let both = self.new.as_ref().zip(self.old.as_ref());
        self.regression.is_some() || both.is_some_and(|(new, old)| new.is_worse_than(old))
    }

    /// Returns whether the test is worth reporting: it blocks the new fleet, or something differs.
    pub fn is_noteworthy(&self) -> bool {
        self.trend() != Trend::Neutral || self.has_worse_metric() || self.blocks()
    }
}

/// One test as it applies to each fleet. At least one side is present.
struct TestPair {
    old: Option<FailureTest>,
    new: Option<FailureTest>,
}

/// Compares two fleets only by the rules. `difference` says what `old` is to `new`.
pub fn check_rules(
    old: &DrillTarget<'_>,
    new: &DrillTarget<'_>,
    difference: Difference,
) -> Result<RegressionReport, DrillError> {
    Ok(RegressionReport {
        slo: None,
        tests: Vec::new(),
        config_regressions: Versions::new(old, new)?.regressions(difference),
        removed_hazards: Vec::new(),
        accepted: new.builder.base.drill.accepted.clone(),
    })
}

/// Compares two fleets with their current configurations. Each test of either fleet runs on every
/// fleet that it applies to.
pub fn check_regressions(
    old: &DrillTarget<'_>,
    new: &DrillTarget<'_>,
) -> Result<RegressionReport, DrillError> {
    let versions = Versions::new(old, new)?;
    let pairs = pair_tests(old, new);
    let old_tests: Suite<&FailureTest> =
        pairs.iter().filter_map(|pair| pair.old.as_ref()).collect();
    let new_tests: Suite<&FailureTest> =
        pairs.iter().filter_map(|pair| pair.new.as_ref()).collect();

    let (Runner { mut slo, .. }, mut old_results) =
        Runner::evaluate_current(old, &old_tests, None)?;
    let new_bounds = &new.builder.base.slo;
    if !new_bounds.is_empty() {
        slo = Slo::new(new_bounds, &old_results.baseline.current.point);
        (_, old_results) = Runner::evaluate_current(old, &old_tests, Some(&slo))?;
    }
    let (_, new_results) = Runner::evaluate_current(new, &new_tests, Some(&slo))?;

    let hazards = versions.removed_hazards();
    let repaired = (!hazards.is_empty()).then(|| remove_hazards(old, &hazards));
    let runner = Runner { target: old, slo };

    let (mut old_results, mut new_results) = (old_results.iter(), new_results.iter());
    let mut tests = Vec::new();
    for pair in &pairs {
        let old_result = pair.old.as_ref().and_then(|_| old_results.next());
        let new_result = pair.new.as_ref().and_then(|_| new_results.next());
        let test = &new_result.or(old_result).expect("a pair has a test").test;
        let regression = new_result.and_then(|new| find_regression(old_result, new));
        let mut is_price = false;
        if let (Some(_), Some(repaired), Some(old), Some(new)) =
            (regression, &repaired, old_result, new_result)
        {
            let results = runner.evaluate(std::iter::once(&old.test), repaired)?;
            is_price = Regression::find(test, &results[0], &new.current).is_none();
        }
        tests.push(TestComparison {
            id: test.id.clone(),
            description: test.description.clone(),
            old: old_result.map(|result| result.current.clone()),
            new: new_result.map(|result| result.current.clone()),
            is_required: new.requires(test),
            regression,
            is_accepted: new.builder.base.drill.accepted.contains(&test.id),
            is_price,
            verdict: test.verdict,
        });
    }
    let mut removed_hazards: Vec<RuleId> = hazards.iter().map(|it| it.rule).collect();
    removed_hazards.dedup();
    Ok(RegressionReport {
        slo: Some(runner.slo),
        tests,
        config_regressions: versions.regressions(Difference::Settings),
        removed_hazards,
        accepted: new.builder.base.drill.accepted.clone(),
    })
}

/// Returns the regression of the new fleet in a test, which may not apply to the old fleet.
fn find_regression(old: Option<&TestResult>, new: &TestResult) -> Option<Regression> {
    match old {
        Some(old) => Regression::find(&new.test, &old.current, &new.current),
        None => new.fails().then_some(Regression::NewFailure),
    }
}

/// Pairs each test of either fleet with its counterpart in the other.
fn pair_tests(old: &DrillTarget<'_>, new: &DrillTarget<'_>) -> Vec<TestPair> {
    let mut pairs = Vec::new();
    for selected in new.suite.iter() {
        pairs.push(TestPair {
            old: counterpart(&old.builder, selected),
            new: Some(selected.test.clone()),
        });
    }
    for selected in old.suite.iter() {
        let in_new = counterpart(&new.builder, selected);
        let is_paired = |test: &FailureTest| new.tests().any(|paired| paired.id == test.id);
        if !in_new.as_ref().is_some_and(is_paired) {
            pairs.push(TestPair {
                old: Some(selected.test.clone()),
                new: in_new,
            });
        }
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::fixtures::{
        Metrics, measured, with_errors, with_fake_simulator, with_p99,
    };

    fn comparison(old: Option<Measurement>, new: Option<Measurement>) -> TestComparison {
        TestComparison {
            id: String::new(),
            description: String::new(),
            old,
            new,
            is_required: false,
            regression: None,
            is_accepted: false,
            is_price: false,
            verdict: Verdict::PassFail,
        }
    }

    #[test]
    fn a_regression_blocks_unless_it_is_accepted_and_a_required_failure_always_blocks() {
        const PASS: f64 = 0.009;
        const FAIL: f64 = 0.011;
        const REGRESSION: Option<Regression> = Some(Regression::Duplicates);
        // The flags say whether the test is required and accepted.
        for (new, regression, flags, expected) in [
            (PASS, REGRESSION, [false, false], true),
            (PASS, REGRESSION, [true, true], false),
            (FAIL, None, [false, false], false),
            (FAIL, None, [true, false], true),
            (FAIL, REGRESSION, [true, true], true),
        ] {
            let [is_required, is_accepted] = flags;
            let test = TestComparison {
                is_required,
                regression,
                is_accepted,
                ..comparison(Some(with_errors(new)), Some(with_errors(new)))
            };
            assert_eq!(test.blocks(), expected, "{new}, {regression:?}, {flags:?}");
            assert_eq!(test.is_noteworthy(), expected || regression.is_some());
        }
    }

    #[test]
    fn a_test_with_a_regression_is_never_better() {
        for (old_error_rate, expected) in [(0.0, Trend::Worse), (0.5, Trend::Neutral)] {
            let test = TestComparison {
                regression: Some(Regression::Duplicates),
                ..comparison(Some(with_errors(old_error_rate)), Some(with_errors(0.0)))
            };
            assert_eq!((test.trend(), test.has_worse_metric()), (expected, true));
        }
    }

    #[test]
    fn passing_decides_the_trend_before_the_metrics() {
        use Trend::{Better, Neutral, Worse};
        for (row, (old, new, trend, is_noteworthy)) in [
            (with_p99(201.0), with_p99(199.0), Better, true),
            (with_p99(100.0), with_p99(119.0), Neutral, false),
            (with_p99(100.0), with_p99(121.0), Worse, true),
            (with_errors(0.005), with_errors(0.0), Better, true),
            // More errors and a lower latency cancel out, unless the errors are many more.
            (measured(0.2, 900.0), measured(0.299, 50.0), Neutral, true),
            (measured(0.2, 900.0), measured(0.301, 50.0), Worse, true),
            (measured(0.301, 50.0), measured(0.2, 900.0), Better, true),
        ]
        .into_iter()
        .enumerate()
        {
            let test = comparison(Some(old), Some(new));
            let actual = (test.trend(), test.is_noteworthy());
            assert_eq!(actual, (trend, is_noteworthy), "row {row}");
        }
        let one_sided = comparison(None, Some(with_p99(100.0)));
        assert_eq!(one_sided.trend(), Trend::NotComparable);
    }

    #[test]
    fn tests_are_paired_by_their_template_and_judged_by_the_slo_of_the_new_fleet() {
        let old = [
            ("servers.0.count", "{ a = 5, b = 5 }"),
            ("nodes.count", "{ a = 1, b = 1 }"),
        ];
        let new = [
            ("servers.0.count", "{ c = 5, d = 5 }"),
            ("nodes.count", "{ c = 1, d = 1 }"),
            ("slo.latency_ms_p99", "'<= 99'"),
            ("drill.required", "['zone-down']"),
        ];
        let model = |_: &_, _| Metrics::default();
        let report = with_fake_simulator(&old, &model, |old| {
            with_fake_simulator(&new, &model, |new| check_regressions(old, new))
        });
        let tests = report.expect("a report").tests;
        let violates = |it: &Option<Measurement>| it.as_ref().is_some_and(|it| it.violates_slo);
        assert!(violates(&tests[0].old) && violates(&tests[0].new));
        let blocking = tests.iter().filter(|test| test.blocks());
        let names: Vec<&str> = blocking.map(|test| test.id.as_str()).collect();
        assert_eq!(names, ["zone-down"]);
    }
}
