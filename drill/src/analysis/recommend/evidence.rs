//! Simulates what the findings gain and what they cost, and chooses the recommendation.

use super::advice::{Advice, combine};
use crate::analysis::capacity::estimate;
use crate::analysis::error::DrillError;
use crate::analysis::finding::{Effect, Finding, NEGLIGIBLE_IMPACT};
use crate::analysis::recommendation::Recommendation;
use crate::analysis::report::DrillReport;
use crate::analysis::rules::{Case, RuleId};
use crate::analysis::runner::Runner;
use crate::analysis::sensitivity::assumptions;
use crate::analysis::suite::TestId;
use crate::analysis::target::DrillTarget;

/// Evaluates the current configuration, and simulates the findings in `advice`.
pub fn simulate_advice(
    target: &DrillTarget<'_>,
    advice: Advice,
) -> Result<DrillReport, DrillError> {
    let (runner, results) = Runner::evaluate_current(target, &target.tests().collect(), None)?;
    let (assumptions, capacity) = (assumptions(&target.builder), estimate(&target.builder.base));
    let mut report = DrillReport::new(runner.slo.clone(), results, assumptions, capacity);
    add_results(&runner, advice, &mut report)?;
    report.add_assumptions_of_changes(&target.builder);
    Ok(report)
}

/// Adds the findings that are worth reporting to `report`, with their gain and their price. Also adds
/// the limits, the patch, and the recommendation with its results in all tests.
fn add_results(
    runner: &Runner<'_>,
    advice: Advice,
    report: &mut DrillReport,
) -> Result<(), DrillError> {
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
        (finding.gain).sort_by(|a, b| b.removed_loss().total_cmp(&a.removed_loss()));
        finding.price = simulate(runner, report, &finding, &price)?;
        findings.push(finding);
    }
    let has_selection = !runner.target.with.is_empty();
    let added = if has_selection {
        Vec::new()
    } else {
        choose_decisions(report, &findings)
    };
    for (index, finding) in findings.iter_mut().enumerate() {
        finding.is_recommended = finding.is_selected || added.contains(&index);
    }
    if let Some(change) = combine(runner.target, &findings) {
        let results = runner.evaluate(report.tests.iter().map(|it| &it.test), &change)?;
        for (result, changed) in report.tests.iter_mut().zip(results) {
            result.with_change = Some(changed);
        }
        report.recommendation = Some(Recommendation::new(change, &report.tests, &findings));
    }
    findings.sort_by(|a, b| {
        let by_loss = b.removed_loss().total_cmp(&a.removed_loss());
        b.is_hazard().cmp(&a.is_hazard()).then(by_loss)
    });
    report.findings = findings;
    report.limits = advice.limits;
    report.patch = advice.patch;
    Ok(())
}

/// Returns the indices of the decisions to recommend together with the fixes: the hazards, or else a
/// missing health check, or else the decision that does most for a problem.
fn choose_decisions(report: &DrillReport, findings: &[Finding]) -> Vec<usize> {
    let matching = |is_wanted: &dyn Fn(&Finding) -> bool| -> Vec<usize> {
        let is_open = |it: &Finding| !it.is_selected && it.earlier_fixes.is_some();
        let indices = 0..findings.len();
        indices
            .filter(|it| is_open(&findings[*it]) && is_wanted(&findings[*it]))
            .collect()
    };
    let hazards = matching(&Finding::is_hazard);
    if !hazards.is_empty() {
        return hazards;
    }
    let checks = matching(&|it| it.rule == RuleId::HealthCheck);
    if !checks.is_empty() {
        return checks;
    }
    let helps = |effect: &Effect| report.tests[effect.test].is_problem() && effect.halves_loss();
    let helpful = matching(&|it| it.gain.iter().any(helps));
    let loss = |index: &usize| findings[*index].removed_loss();
    let Some(best) = helpful
        .into_iter()
        .max_by(|a, b| loss(a).total_cmp(&loss(b)))
    else {
        return Vec::new();
    };
    // `--with` selects a rule in every tier.
    matching(&|it| it.rule == findings[best].rule)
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
