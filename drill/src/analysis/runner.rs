//! Simulates tests with changes, evaluates the results, and decides how many replications to run.

use super::scenario::{FailureTest, Verdict};
use lbsim_runner::results::Point;

use super::change::Change;
use super::error::DrillError;
use super::measurement::{Measurement, TestResult};
use super::slo::Slo;
use super::suite::Suite;
use super::target::DrillTarget;

/// The replication count for searches, which need many results and rely on no single one.
const SINGLE_RUN: u32 = 1;
/// A test with at least this many requests starts with a single run.
const MIN_REQUESTS_FOR_SINGLE_RUN: f64 = 50_000.0;
/// The replications that a test with fewer requests starts with.
const DEFAULT_REPLICATIONS: u32 = 3;
/// The replication counts that a test steps through while its result is inconclusive.
const REPLICATION_STEPS: [u32; 3] = [DEFAULT_REPLICATIONS, 6, MAX_REPLICATIONS];
/// The most replications of a test.
pub const MAX_REPLICATIONS: u32 = 12;

/// A test to simulate, and the configuration to simulate it with.
pub struct Case<'a> {
    /// The failure test.
    pub test: FailureTest,
    /// The configuration.
    pub change: &'a Change,
}

/// A search that chooses its next simulations from the results so far.
pub trait AdaptiveSearch<'a> {
    /// Returns the cases to simulate next. Once the search is finished, it always returns none.
    fn next_cases(&mut self) -> Vec<Case<'a>>;

    /// Records the results for the cases that the last call of `next_cases` returned.
    fn record(&mut self, measurements: Vec<Measurement>);
}

/// Runs the simulations of a drill and evaluates them against its SLO.
pub struct Runner<'a> {
    /// The fleet to simulate.
    pub target: &'a DrillTarget<'a>,
    /// The SLO to evaluate the results against.
    pub slo: Slo,
}

impl<'a> Runner<'a> {
    /// Runs each test with the current configuration, with more replications where the result is
    /// inconclusive. `slo` defaults to the SLO of the scenario.
    pub fn evaluate_current(
        target: &'a DrillTarget<'a>,
        tests: &Suite<&FailureTest>,
        slo: Option<&Slo>,
    ) -> Result<(Self, Suite<TestResult>), DrillError> {
        let cases = tests.iter().map(|test| (*test, &target.builder.current));
        let replications = &|test: &FailureTest| initial_replications(target, test);
        let points: Suite<Point> = simulate(target, cases, replications)?.into_iter().collect();
        // The default SLO depends on the result of the baseline.
        let slo = slo
            .cloned()
            .unwrap_or_else(|| Slo::new(&target.builder.base.slo, &points.baseline));
        let mut results: Suite<TestResult> = tests
            .iter()
            .zip(points.iter())
            .map(|(test, point)| TestResult {
                test: (*test).clone(),
                current: slo.evaluate(point.clone()),
                with_change: None,
            })
            .collect();
        let runner = Self { target, slo };
        let mut cases: Vec<_> = results
            .iter_mut()
            .map(|it| (&it.test, &mut it.current))
            .collect();
        runner.refine(&mut cases, &target.builder.current)?;
        Ok((runner, results))
    }

    /// Runs each test with `change`, in the same way as [`Self::evaluate_current`] would for a fleet
    /// that has it.
    pub fn evaluate<'t>(
        &self,
        tests: impl Iterator<Item = &'t FailureTest> + Clone,
        change: &'t Change,
    ) -> Result<Vec<Measurement>, DrillError> {
        let cases = tests.clone().map(|test| (test, change));
        let points = simulate(self.target, cases, &|it| {
            initial_replications(self.target, it)
        })?;
        let mut results: Vec<_> = points.into_iter().map(|it| self.slo.evaluate(it)).collect();
        self.refine(&mut tests.zip(&mut results).collect::<Vec<_>>(), change)?;
        Ok(results)
    }

    /// Runs each pair of a test and a change, and returns the results in the same order.
    pub fn measure<'c>(
        &self,
        cases: impl Iterator<Item = (&'c FailureTest, &'c Change)>,
        replications: u32,
    ) -> Result<Vec<Measurement>, DrillError> {
        let points = simulate(self.target, cases, &|_| replications)?.into_iter();
        Ok(points.map(|point| self.slo.evaluate(point)).collect())
    }

    /// Adds replications to the results of `change` that are too close to a limit to say whether
    /// their test passes.
    fn refine(
        &self,
        results: &mut [(&FailureTest, &mut Measurement)],
        change: &Change,
    ) -> Result<(), DrillError> {
        for replications in REPLICATION_STEPS {
            let needs_more = |(test, result): &&mut (&FailureTest, &mut Measurement)| {
                test.verdict == Verdict::PassFail
                    && result.is_inconclusive
                    && result.point.runs.len() < replications as usize
            };
            let inconclusive: Vec<_> = results.iter_mut().filter(needs_more).collect();
            let cases = inconclusive.iter().map(|(test, _)| (*test, change));
            let refined = self.measure(cases, replications)?;
            for ((_, result), refined) in inconclusive.into_iter().zip(refined) {
                **result = refined;
            }
        }
        Ok(())
    }

    /// Runs all searches to their end, with one run per case. Their cases are simulated in shared
    /// batches, because a single search has too few to keep all cores busy.
    pub fn run_batched(
        &self,
        mut searches: Vec<Box<dyn AdaptiveSearch<'_> + '_>>,
    ) -> Result<(), DrillError> {
        loop {
            let cases_by_search: Vec<Vec<Case<'_>>> = searches
                .iter_mut()
                .map(|search| search.next_cases())
                .collect();
            if cases_by_search.iter().all(Vec::is_empty) {
                return Ok(());
            }
            let batch = cases_by_search.iter().flatten();
            let batch = batch.map(|case| (&case.test, case.change));
            let mut measurements = self.measure(batch, SINGLE_RUN)?.into_iter();
            for (search, cases) in searches.iter_mut().zip(&cases_by_search) {
                search.record(measurements.by_ref().take(cases.len()).collect());
            }
        }
    }
}

fn initial_replications(target: &DrillTarget<'_>, test: &FailureTest) -> u32 {
    let length = test.duration_ns as f64 / target.baseline().duration_ns as f64;
    if target.builder.requests_per_test * length.max(1.0) < MIN_REQUESTS_FOR_SINGLE_RUN {
        DEFAULT_REPLICATIONS
    } else {
        SINGLE_RUN
    }
}

/// Builds and simulates the scenario for each pair of a test and a change.
fn simulate<'c>(
    target: &DrillTarget<'_>,
    cases: impl Iterator<Item = (&'c FailureTest, &'c Change)>,
    replications: &dyn Fn(&FailureTest) -> u32,
) -> Result<Vec<Point>, DrillError> {
    let scenarios = cases.map(|(test, change)| match target.builder.build(test, change) {
        Ok(scenario) => Ok((test.id.clone(), scenario, replications(test))),
        Err(errors) => Err(DrillError::InvalidScenario {
            test: test.id.clone(),
            errors,
        }),
    });
    target.simulate_each(scenarios.collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::fixtures::{Metrics, with_fake_simulator};

    #[test]
    fn replications_depend_on_the_request_count_and_on_the_distance_to_the_slo() {
        // The default test lasts 20 s, and the SLO allows an error rate of 1%.
        for (rate, error_rate, expected_runs) in [
            ("2499/s", 0.0, 3),
            ("2500/s", 0.0, 1),
            ("2500/s", 0.5, 1),
            ("2500/s", 0.01, 12),
        ] {
            let model = |_: &_, replication: u32| {
                let noise = [0.001, -0.001][replication as usize % 2];
                Metrics::errors(f64::max(error_rate + noise, 0.0))
            };
            let overrides = [("workload.arrivals.poisson.rate", rate)];
            let runs = with_fake_simulator(&overrides, &model, |target| {
                let tests = target.tests().take(1).collect();
                let (_, results) = Runner::evaluate_current(target, &tests, None).expect("results");
                results.baseline.current.point.runs.len()
            });
            assert_eq!(runs, expected_runs, "{rate}, error rate {error_rate}");
        }
    }
}
