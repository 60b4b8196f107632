//! The result of a drill.

use std::mem::discriminant;

use lbsim_analysis::diagnosis::ProblemKind;
use lbsim_study::{FailureTest, Verdict};
use serde::Serialize;

use super::effects::Recommendation;
use super::finding::{Effect, Finding};
use super::forecast::Forecast;
use super::graph::{application_tier, tested_tier};
use super::headroom::{Headroom, Stress};
use super::limit::Limit;
use super::measurement::{Measurement, TestResult};
use super::min_servers::Sizing;
use super::scenario_builder::ScenarioBuilder;
use super::sensitivity::{Assumption, Sensitivity, idempotency};
use super::slo::Slo;
use super::suite::{Suite, TestId};
use super::target::DrillTarget;

/// The number of problems that a summary shows, and in which each finding is simulated.
pub const MAX_LEADING_PROBLEMS: usize = 4;

/// Tests that need attention and have the same cause and the same result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The tests, in the order in which they are defined. There is at least one.
    pub tests: Vec<TestId>,
}

/// Returns whether two tests look the same to the user, with the recommendation and without it.
fn have_same_result(a: &TestResult, b: &TestResult) -> bool {
    let are_alike = |(a, b): (&Measurement, &Measurement)| {
        discriminant(&a.outcome) == discriminant(&b.outcome)
            && !a.is_worse_than(b)
            && !b.is_worse_than(a)
    };
    (a.test.verdict, &a.test.dependency) == (b.test.verdict, &b.test.dependency)
        && a.measurements().zip(b.measurements()).all(are_alike)
}

/// Everything that a drill has found out.
#[derive(Clone, Debug, Serialize)]
pub struct DrillReport {
    /// The SLO that the tests were evaluated against.
    pub slo: Slo,
    /// The results of the baseline and of each failure test.
    pub tests: Suite<TestResult>,
    /// The patch: all fixes and the selected decisions. `None` if there are none.
    pub recommendation: Option<Recommendation>,
    /// The fixes and the decisions. `mass-ejection` comes first, and the others are ordered by the
    /// loss that they remove.
    pub findings: Vec<Finding>,
    /// The limits of the load balancer that no rule can remove.
    pub limits: Vec<Limit>,
    /// The traffic that a log confirms, and the estimated traffic at which the fleet saturates.
    #[serde(skip)]
    pub forecast: Forecast,
    /// How much stress the simulated fleet tolerates. Empty if that was not determined.
    pub headroom: Vec<Headroom>,
    /// The minimum server count, with the recommendation if there is one. `None` if the search
    /// was not run.
    pub min_servers: Option<Sizing>,
    /// What the drill assumed, and which results depend on it.
    pub assumptions: Vec<Sensitivity>,
}

impl DrillReport {
    /// Creates a report that only has the results of the current configuration, and assumptions
    /// that have not been checked.
    pub(super) fn new(
        slo: Slo,
        tests: Suite<TestResult>,
        assumptions: Vec<Assumption>,
        forecast: Forecast,
    ) -> Self {
        Self {
            slo,
            tests,
            recommendation: None,
            findings: Vec::new(),
            limits: Vec::new(),
            forecast,
            headroom: Vec::new(),
            min_servers: None,
            assumptions: assumptions
                .into_iter()
                .map(Sensitivity::unchecked)
                .collect(),
        }
    }

    /// Adds the assumptions that only the results with a finding rest on.
    pub(super) fn add_assumptions_of_changes(&mut self, builder: &ScenarioBuilder<'_>) {
        let effects = self.findings.iter().flat_map(|it| &it.gain);
        let patched = self.tests.baseline.with_change.iter();
        let mut changed = patched.chain(effects.map(|it| &it.after));
        let assumption = changed.find_map(|result| idempotency(builder, &result.point.scenario));
        let new = assumption.filter(|new| self.assumed().all(|listed| listed != new));
        self.assumptions.extend(new.map(Sensitivity::unchecked));
    }

    /// Returns the result of the current configuration without a fault.
    pub const fn baseline(&self) -> &Measurement {
        &self.tests.baseline.current
    }

    /// Returns the name of the application tier, or `None` if the scenario has only one tier.
    pub fn application_tier(&self) -> Option<&str> {
        let front = &self.baseline().point.scenario;
        (!front.dependencies.is_empty()).then(|| front.service_name(application_tier(front)))
    }

    /// Returns the name of the tier that a test is about. Returns `None` if the scenario has only
    /// one tier, or if the test changes only what clients send.
    pub fn tested_tier(&self, test: &FailureTest) -> Option<&str> {
        let front = &self.baseline().point.scenario;
        let tier = tested_tier(front, test).filter(|_| !front.dependencies.is_empty())?;
        Some(front.service_name(tier))
    }

    /// Returns whether the drill went on to search for the headroom and the minimum server count,
    /// and to check its assumptions.
    pub const fn is_complete(&self) -> bool {
        self.min_servers.is_some()
    }

    /// Returns whether any test needs attention with the current configuration.
    pub fn has_problems(&self) -> bool {
        self.tests.iter().any(TestResult::is_problem)
    }

    /// Returns the tests that `target` requires to pass, and that fail with the current
    /// configuration.
    pub fn failing_required_tests(&self, target: &DrillTarget<'_>) -> Vec<&TestResult> {
        let failing = self.tests.iter().filter(|result| result.fails());
        failing
            .filter(|result| target.requires(&result.test))
            .collect()
    }

    /// Iterates over all tests, starting with the one in which the current configuration does
    /// worst. Problems come first, led by the baseline if it fails.
    pub fn worst_first(&self) -> impl Iterator<Item = (TestId, &TestResult)> {
        let mut tests: Vec<_> = self.tests.entries().collect();
        let class = |(id, result): &(TestId, &TestResult)| {
            (
                result.is_problem(),
                result.fails() && *id == TestId::BASELINE,
                result.test.verdict != Verdict::None,
            )
        };
        let severity = |(_, result): &(TestId, &TestResult)| result.current.severity();
        tests.sort_by(|a, b| (class(b).cmp(&class(a))).then(severity(b).total_cmp(&severity(a))));
        tests.into_iter()
    }

    /// Returns the problems of the current configuration, worst first.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems: Vec<(Option<ProblemKind>, &TestResult, Problem)> = Vec::new();
        for (id, result) in self.worst_first().filter(|(_, it)| it.is_problem()) {
            let cause = ProblemKind::for_violation(&result.current.point);
            let mut known = problems.iter_mut();
            match known.find(|(other, first, _)| *other == cause && have_same_result(first, result))
            {
                Some((_, _, problem)) => {
                    problem.tests.push(id);
                    problem.tests.sort_unstable();
                }
                None => problems.push((cause, result, Problem { tests: vec![id] })),
            }
        }
        problems
            .into_iter()
            .map(|(_, _, problem)| problem)
            .collect()
    }

    /// Returns the finding that does most for `problem`, and its effect. Returns `None` if none
    /// halves the impact. A finding in the patch takes precedence, and then one that can be patched.
    pub fn remedy(&self, problem: &Problem) -> Option<(&Finding, &Effect)> {
        let mut candidates = Vec::new();
        for finding in &self.findings {
            let effects = finding.gain.iter();
            let helpful = effects.filter(|it| problem.tests.contains(&it.test) && it.halves_loss());
            candidates.extend(helpful.map(|effect| (finding, effect)));
        }
        let class = |finding: &Finding| (finding.is_selected, finding.obstacle.is_none());
        candidates
            .into_iter()
            .max_by(|(a, a_effect), (b, b_effect)| {
                let by_loss = a_effect.removed_loss().total_cmp(&b_effect.removed_loss());
                class(a).cmp(&class(b)).then(by_loss)
            })
    }

    /// Returns the decision to make first: the remedy of the worst problem that has one outside the
    /// patch, or else the first finding outside the patch.
    pub fn leading_decision(&self) -> Option<&Finding> {
        let problems = self.problems();
        let remedies = problems.iter().filter_map(|it| Some(self.remedy(it)?.0));
        remedies.chain(&self.findings).find(|it| !it.is_selected)
    }

    /// Returns the worst test, if it is a problem.
    pub fn worst_problem(&self) -> Option<&TestResult> {
        let (_, worst) = self.worst_first().next()?;
        worst.is_problem().then_some(worst)
    }

    /// Orders reports by their worst problem, most severe first. Reports without one come last.
    pub fn by_severity(&self, other: &Self) -> std::cmp::Ordering {
        let severity = |it: &Self| it.worst_problem().map_or(-1.0, |it| it.current.severity());
        severity(other).total_cmp(&severity(self))
    }

    /// Iterates over the assumptions, without the results of checking them.
    pub fn assumed(&self) -> impl Iterator<Item = &Assumption> {
        let sensitivities = self.assumptions.iter();
        sensitivities.map(|sensitivity| &sensitivity.assumption)
    }

    /// Returns whether the utilization rests on an assumption, so that neither the headroom nor the
    /// minimum server count can be determined.
    pub fn is_load_assumed(&self) -> bool {
        self.assumed()
            .any(|assumption| matches!(assumption, Assumption::Load { .. }))
    }

    /// Returns the headroom for additional traffic, if it was determined.
    pub fn traffic_headroom(&self) -> Option<&Headroom> {
        let mut headroom = self.headroom.iter();
        headroom.find(|headroom| headroom.axis.stress != Stress::ServerLoss)
    }

    /// Returns whether the recommendation reduces any kind of headroom.
    pub fn best_reduces_headroom(&self) -> bool {
        let mut headroom = self.headroom.iter();
        headroom.any(|headroom| headroom.reduced_by_change().is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::fixtures::{
        default_slo, test_result, with_builder, with_errors, with_p99,
    };

    fn report(results: impl IntoIterator<Item = TestResult>) -> DrillReport {
        let baseline = test_result(with_p99(100.0));
        let tests = std::iter::once(baseline).chain(results).collect();
        let forecast = with_builder(&[], Forecast::new);
        DrillReport::new(default_slo().clone(), tests, Vec::new(), forecast)
    }

    /// Returns the positions of the tests of each problem, worst problem first.
    fn problems(report: &DrillReport) -> Vec<Vec<usize>> {
        let position = |id: &TestId| report.tests.entries().position(|(it, _)| it == *id);
        let positions = |it: &Problem| it.tests.iter().filter_map(position).collect();
        report.problems().iter().map(positions).collect()
    }

    #[test]
    fn tests_with_the_same_result_are_one_problem_and_the_worst_comes_first() {
        let rates = [0.05, 0.29, 0.009, 0.3, 0.9];
        let mut report = report(rates.map(|rate| test_result(with_errors(rate))));
        report.tests.failure_tests[4].test.verdict = Verdict::None;
        assert_eq!(problems(&report), [vec![2, 4], vec![1]]);

        // A change that helps in only one of the tests shows that they differ.
        for (result, rate) in report.tests.iter_mut().zip([0.0, 0.0, 0.29, 0.0, 0.0]) {
            result.with_change = Some(with_errors(rate));
        }
        assert_eq!(problems(&report), [[4], [2], [1]]);
    }

    #[test]
    fn a_failing_baseline_leads_and_errors_outweigh_slow_responses() {
        let slow = Measurement {
            slow_rate: 0.4,
            ..with_p99(900.0)
        };
        let mut report = report([slow, with_errors(0.05), with_errors(0.03)].map(test_result));
        report.tests.baseline.current = with_errors(0.011);
        assert_eq!(problems(&report), [[0], [2], [1], [3]]);
    }

    #[test]
    fn reports_are_ordered_by_their_worst_failing_test() {
        let [passing, mild, severe] =
            [0.009, 0.02, 0.5].map(|rate| report([test_result(with_errors(rate))]));
        assert!(severe.by_severity(&mild).is_lt());
        assert!(mild.by_severity(&passing).is_lt());
    }
}
