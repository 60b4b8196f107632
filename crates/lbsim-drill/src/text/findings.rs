//! Describes the findings of a drill: the edit of each, its gain, its price and its question.

use std::ptr;

use lbsim_render::format::facts::Facts;
use lbsim_render::format::number::{percentage, pluralize};
use lbsim_study::FailureTest;

use super::Detail;
use super::format::p99;
use super::steps::{Step, manual_steps, steps};
use crate::analysis::{
    Change, Difference, Directive, DrillReport, Effect, Finding, FindingKind, Limit, Measurement,
    RuleId,
};

/// The conclusion of a drill without findings.
pub const NOTHING_TO_CHANGE: &str = "Nothing to change according to lbsim's rules.";
/// The brief output describes this many findings, or more if the patch has more.
const MAX_BRIEF_FINDINGS: usize = 3;
/// The most tests that the brief output names for the price of an edit that it shows. Otherwise, and
/// for a gain, it names one.
const MAX_BRIEF_PRICES: usize = 2;
/// A longer diff repeats the same edit for each server, so the brief output has its directives.
const MAX_BRIEF_DIFF_LINES: usize = 16;

/// A finding in words.
pub struct FindingText {
    /// The kind, the rule and what it does.
    pub title: String,
    /// The edit. It is empty if the output is too brief for it.
    pub steps: Vec<Step>,
    /// The gain, the price, the question and the cautions.
    pub facts: Facts,
}

impl FindingText {
    /// Describes `finding`. The brief text has the edit only if it `shows_edit`.
    pub fn new(report: &DrillReport, finding: &Finding, detail: Detail, shows_edit: bool) -> Self {
        let (change, is_verbose) = (&finding.change, detail == Detail::Verbose);
        let shows_edit = shows_edit || is_verbose;
        let mut edit = Vec::new();
        if shows_edit {
            edit = steps(change, finding.backend.as_deref());
        }
        let line_count: usize = edit.iter().map(|step| step.lines.len()).sum();
        if !is_verbose && line_count > MAX_BRIEF_DIFF_LINES {
            edit = manual_steps(&change.parts);
        }
        let versions = change.parts.iter().filter_map(|it| it.min_version.as_ref());
        let versions = versions.map(|it| format!("{} {} or later", it.title, it.version));
        let mut facts = Facts::new();
        if is_verbose || gained_effects(finding).is_empty() {
            facts.push("Why", &finding.cause);
        }
        facts = facts
            .append(describe_effects(report, finding, detail, shows_edit))
            .rows("Question", &finding.question)
            .rows("Caution", &finding.cautions);
        if shows_edit {
            facts = facts.rows("Note", &finding.obstacle);
        }
        if is_verbose || finding.is_selected {
            facts = facts.rows("Needs", versions);
        }
        Self {
            title: title(finding),
            steps: edit,
            facts,
        }
    }

    /// Describes the findings of `report`, the most urgent first. Also returns the rules of the
    /// decisions that the brief output has no room for.
    pub fn list(report: &DrillReport, detail: Detail) -> (Vec<Self>, Vec<RuleId>) {
        let leading = report.leading_decision();
        let is_leading = |finding: &Finding| leading.is_some_and(|it| ptr::eq(it, finding));
        let mut findings: Vec<&Finding> = report.findings.iter().collect();
        findings.sort_by_key(|it| {
            (
                it.rule != RuleId::MassEjection,
                !it.is_selected,
                !is_leading(it),
            )
        });
        let (mut texts, mut omitted) = (Vec::new(), Vec::new());
        for finding in findings {
            let shows_edit = finding.is_selected || is_leading(finding);
            if shows_edit || detail == Detail::Verbose || texts.len() < MAX_BRIEF_FINDINGS {
                texts.push(Self::new(report, finding, detail, shows_edit));
            } else {
                omitted.push(finding.rule);
            }
        }
        (texts, omitted)
    }
}

/// Names a finding: `Decision two-choices: Pick the less busy of two random servers`.
fn title(finding: &Finding) -> String {
    let (kind, mark) = match finding.kind {
        FindingKind::Fix => ("Fix", ""),
        FindingKind::Decision if finding.is_selected => ("Decision", " (in the patch)"),
        FindingKind::Decision => ("Decision", ""),
    };
    let tier = finding.tier.as_ref().map(|tier| format!(" for {tier}"));
    let (rule, tier) = (finding.rule, tier.unwrap_or_default());
    format!("{kind} {rule}{tier}{mark}: {}", rule.rule().summary)
}

/// Returns the tests that the edit of `finding` makes worse, each with the metric that shows it.
fn priced_effects(finding: &Finding) -> Vec<(&Effect, Difference)> {
    let with_metric = |effect| Some((effect, Effect::worse_metric(effect)?));
    let side_effects = finding.gain.iter().filter_map(with_metric);
    // The retries that rescue requests are the gain, not a price.
    let side_effects = side_effects.filter(|(effect, metric)| {
        *metric != Difference::Attempts && finding.price.iter().all(|it| it.test != effect.test)
    });
    finding
        .price
        .iter()
        .filter_map(with_metric)
        .chain(side_effects)
        .collect()
}

/// Returns the tests that the edit of `finding` makes better, each with the metric that shows it.
fn gained_effects(finding: &Finding) -> Vec<(&Effect, Difference)> {
    let with_metric = |effect| Some((effect, Effect::better_metric(effect)?));
    finding.gain.iter().filter_map(with_metric).collect()
}

/// Returns the rows `Gain` and `Price`.
fn describe_effects(
    report: &DrillReport,
    finding: &Finding,
    detail: Detail,
    shows_edit: bool,
) -> Facts {
    let row = |effects: Vec<(&Effect, Difference)>, tested: &[Effect], max_brief| {
        if effects.is_empty() && !tested.is_empty() {
            return format!(
                "None in {}.",
                pluralize(tested.len() as u64, "related test")
            );
        }
        let texts = effects.into_iter().map(|(effect, metric)| {
            let test = &report.tests[effect.test].test;
            let Effect { before, after, .. } = effect;
            let text = describe_difference(test, metric, before, after);
            let lowers_errors =
                metric == Difference::ErrorRate && after.error_rate < before.error_rate;
            if lowers_errors && after.violates_slo {
                return format!("{text} (above the SLO)");
            }
            text
        });
        join_effects(texts.collect(), max_brief, detail)
    };
    let max_prices = if shows_edit { MAX_BRIEF_PRICES } else { 1 };
    let price = row(priced_effects(finding), &finding.price, max_prices);
    Facts::new()
        .row("Gain", row(gained_effects(finding), &finding.gain, 1))
        .row("Price", price)
}

/// Puts each text on a line. The brief output only counts those after the first `max_brief`.
fn join_effects(texts: Vec<String>, max_brief: usize, detail: Detail) -> String {
    if detail == Detail::Verbose || texts.len() <= max_brief {
        return texts.join("\n");
    }
    let others = pluralize((texts.len() - max_brief) as u64, "more test");
    format!("{}; {others}", texts[..max_brief].join("\n"))
}

/// States how a metric changes in a test: `1 server hangs (server-hang): errors 0.01% -> 0.05%`.
fn describe_difference(
    test: &FailureTest,
    metric: Difference,
    before: &Measurement,
    after: &Measurement,
) -> String {
    let (name, format): (_, fn(&Measurement) -> String) = match metric {
        Difference::ErrorRate => ("errors", |it| percentage(it.error_rate)),
        Difference::P99 => ("p99", p99),
        Difference::SlowRate => ("slow requests", |it| percentage(it.slow_rate)),
        Difference::Duplicates => ("repeated writes", |it| percentage(it.duplicate_rate)),
        Difference::NonIdempotentErrorRate => ("failed writes", |it| {
            percentage(it.non_idempotent_error_rate)
        }),
        Difference::Attempts => ("attempts per request", |it| {
            format!("{:.1}", it.attempts_per_request)
        }),
        Difference::StuckCalls => ("stuck calls", |it| {
            if it.has_stuck_calls { "yes" } else { "no" }.to_owned()
        }),
    };
    let (before, after) = (format(before), format(after));
    match &*test.description {
        "" => format!("{}: {name} {before} -> {after}", test.id),
        description => format!("{description} ({}): {name} {before} -> {after}", test.id),
    }
}

/// Says how many problems the patch solves, and which tests it makes worse. It is empty without a
/// patch.
pub fn patch_facts(report: &DrillReport, detail: Detail) -> Facts {
    let Some(patch) = &report.recommendation else {
        return Facts::new();
    };
    let problems = report.problems();
    let solved = problems
        .iter()
        .filter(|it| it.tests.iter().all(|id| patch.fixed.contains(id)));
    let solved = match (solved.count(), problems.len()) {
        (0, _) => String::new(),
        (1, 1) => "Solves the problem.".to_owned(),
        (count, total) if count == total => format!("Solves all {total} problems."),
        (count, total) => format!(
            "Solves {count} of the {}.",
            pluralize(total as u64, "problem")
        ),
    };
    // The price of a finding already names some of these tests.
    let selected = report.findings.iter().filter(|it| it.is_selected);
    let priced: Vec<_> = selected.flat_map(priced_effects).collect();
    let mut worse = Vec::new();
    for id in patch
        .regressed
        .iter()
        .filter(|id| priced.iter().all(|(it, _)| it.test != **id))
    {
        let result = &report.tests[*id];
        let (before, after) = (&result.current, result.recommended());
        let metric = after.worse_metric(before);
        worse.extend(metric.map(|it| describe_difference(&result.test, it, before, after)));
    }
    let mut lines = vec![solved];
    if !worse.is_empty() {
        let worse = join_effects(worse, MAX_BRIEF_PRICES, detail);
        lines.push(format!("Also worsens: {worse}"));
    }
    if report.best_reduces_headroom() {
        lines.push("Leaves the fleet less spare capacity.".to_owned());
    }
    lines.retain(|line| !line.is_empty());
    Facts::new().rows("Patch", lines)
}

/// Lists the limits that explain a problem which nothing removes.
pub fn limits(report: &DrillReport) -> Vec<String> {
    let mut unsolved = Vec::new();
    for problem in report
        .problems()
        .iter()
        .filter(|it| report.remedy(it).is_none())
    {
        let ids = problem.tests.iter().map(|id| &*report.tests[*id].test.id);
        unsolved.extend(ids.filter_map(|id| id.rsplit('/').next()));
    }
    let is_relevant =
        |it: &&Limit| it.tests().is_empty() || it.tests().iter().any(|id| unsolved.contains(id));
    let relevant = report.limits.iter().filter(is_relevant);
    relevant.map(ToString::to_string).collect()
}

/// Returns all directives of a change on one line.
pub fn summary(change: &Change) -> String {
    let one_line = |directive: &Directive| {
        let prefix = if directive.is_removed { "remove " } else { "" };
        let words: Vec<&str> = directive.text.split_whitespace().collect();
        format!("{prefix}{}", words.join(" ").trim_end_matches(';'))
    };
    let lines: Vec<String> = change.directives().map(one_line).collect();
    lines.join("; ")
}

/// Returns the cautions of the findings in the patch.
pub fn cautions(report: &DrillReport) -> Vec<String> {
    let selected = report.findings.iter().filter(|it| it.is_selected);
    selected.flat_map(|it| it.cautions.clone()).collect()
}
