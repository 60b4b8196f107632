//! Simulates what the findings gain and what they cost.

use super::advice::Advice;
use crate::analysis::effects::Recommendation;
use crate::analysis::error::DrillError;
use crate::analysis::finding::{Effect, Finding, NEGLIGIBLE_IMPACT};
use crate::analysis::report::{DrillReport, MAX_LEADING_PROBLEMS, Problem};
use crate::analysis::rules::{Case, RuleId};
use crate::analysis::runner::Runner;
use crate::analysis::suite::TestId;

/// Adds the findings that are worth reporting to `report`, with their gain and their price. Also adds
/// the limits, and the results of the patch in all tests.
pub fn add_results(
    runner: &Runner<'_>,
    advice: Advice,
    report: &mut DrillReport,
) -> Result<(), DrillError> {
    if let Some(patch) = advice.patch {
        let results = runner.evaluate(report.tests.iter().map(|it| &it.test), &patch)?;
        report.recommendation = Some(Recommendation::new(patch, &report.tests, &results));
        for (result, changed) in report.tests.iter_mut().zip(results) {
            result.with_change = Some(changed);
        }
    }
    let mut problems = report.problems();
    problems.truncate(MAX_LEADING_PROBLEMS);
    let mut findings = Vec::new();
    for mut finding in advice.findings {
        let needs_gain = finding.rule.rule().needs_gain && !finding.is_selected;
        let mut evidence = find_tests(report, &finding, |case| case.evidence);
        if needs_gain {
            evidence.retain(|id| {
                let result = &report.tests[*id];
                result.is_problem() || result.current.impact > NEGLIGIBLE_IMPACT
            });
        }
        // Each tier adds findings and makes every run slower, so only the worst test is run.
        if finding.tier.is_some() {
            let impact = |id: &TestId| report.tests[*id].current.impact;
            evidence.sort_by(|a, b| impact(b).total_cmp(&impact(a)));
            evidence.truncate(1);
        }
        finding.gain = simulate(runner, report, &finding, &evidence)?;
        if needs_gain && !finding.gain.iter().any(Effect::halves_loss) {
            continue;
        }
        let price = find_tests(report, &finding, |case| case.price);
        // An edit can also remove a problem that its rule is not about.
        if finding.tier.is_none() {
            let is_covered = |id: &TestId| evidence.contains(id) || price.contains(id);
            let mut others = Vec::new();
            for (rank, Problem { tests }) in problems.iter().enumerate() {
                // The pages chart the first test of the worst problem, so a similar one is not enough.
                let sufficient = if rank == 0 { &tests[..1] } else { tests };
                if !sufficient.iter().any(is_covered) {
                    others.push(tests[0]);
                }
            }
            let effects = simulate(runner, report, &finding, &others)?;
            finding.gain.splice(..0, effects);
        }
        (finding.gain).sort_by(|a, b| b.removed_loss().total_cmp(&a.removed_loss()));
        finding.price = simulate(runner, report, &finding, &price)?;
        findings.push(finding);
    }
    findings.sort_by(|a, b| {
        let is_urgent = |finding: &Finding| finding.rule == RuleId::MassEjection;
        let by_loss = b.removed_loss().total_cmp(&a.removed_loss());
        is_urgent(b).cmp(&is_urgent(a)).then(by_loss)
    });
    report.findings = findings;
    report.limits = advice.limits;
    Ok(())
}

/// Returns the tests of `report` that `list` names for any case of `finding`, in that order. A test
/// with a fault must be one of the finding's tier.
fn find_tests(
    report: &DrillReport,
    finding: &Finding,
    list: fn(&Case) -> &'static [&'static str],
) -> Vec<TestId> {
    let ids: Vec<&str> = finding
        .cases
        .iter()
        .flat_map(|it| list(it))
        .copied()
        .collect();
    let position = |test_id: &str| {
        let id = match (test_id.split_once('/'), &finding.tier) {
            (Some((tier, id)), Some(name)) if tier == name => id,
            _ => test_id,
        };
        ids.iter().position(|listed| *listed == id)
    };
    let entries = report.tests.entries();
    let mut listed: Vec<_> = entries
        .filter_map(|(id, it)| Some((position(&it.test.id)?, id)))
        .collect();
    listed.sort_by_key(|(position, _)| *position);
    listed.into_iter().map(|(_, id)| id).collect()
}

/// Runs `tests` without and with the edit of `finding`.
fn simulate(
    runner: &Runner<'_>,
    report: &DrillReport,
    finding: &Finding,
    tests: &[TestId],
) -> Result<Vec<Effect>, DrillError> {
    let Some(earlier_fixes) = &finding.earlier_fixes else {
        return Ok(Vec::new());
    };
    let run = |change| runner.evaluate(tests.iter().map(|id| &report.tests[*id].test), change);
    let results = run(earlier_fixes)?.into_iter().zip(run(&finding.change)?);
    let to_effect = |(&test, (before, after))| Effect {
        test,
        before,
        after,
    };
    Ok(tests.iter().zip(results).map(to_effect).collect())
}
