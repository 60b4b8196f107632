//! The titled sections that follow the table of results. Each function returns `None` if its
//! section would be empty.

use std::fmt::Write;

use lbsim_analysis::drill::{
    AffinityLoss, Curve, DrillReport, Headroom, Sensitivity, Stress, TestId, TestResult,
    baseline_cache_hit_ratio,
};
use lbsim_import::proxy::patch::ConfigFile;
use sim_core::config::PolicyConfig;

use super::assumptions::describe;
use super::changes::{effects, hazard};
use super::format::{errors_and_p99, letter, percent, test_names, wrap};
use super::steps::labeled_steps;
use super::summary::insufficient_fleet;
use crate::text::run::describe_session_moves;
use crate::text::tiers;

/// A part of the output that has a title.
pub struct Section {
    /// The title, in lowercase.
    pub title: String,
    /// Indented lines, each of which ends with a newline.
    pub body: String,
}

impl Section {
    /// Creates a section from complete lines. Returns `None` if there are none.
    fn new(title: &str, lines: impl IntoIterator<Item = String>) -> Option<Self> {
        let body: String = lines.into_iter().collect();
        (!body.is_empty()).then(|| Self {
            title: title.to_owned(),
            body,
        })
    }
}

/// Lists each recommendation with its steps and its effects.
pub fn recommendations(report: &DrillReport, file: Option<&ConfigFile>) -> Option<Section> {
    let recommendations = report.recommendations.iter().enumerate();
    let entries = recommendations.map(|(index, recommendation)| {
        let mut entry = labeled_steps(index, &recommendation.change, file);
        for (heading, text) in effects(report, index) {
            let paragraph = wrap(&format!("{heading}: {text}"));
            let hanging = paragraph.trim_end().replace('\n', "\n       ");
            let _ = writeln!(entry, "     {hanging}");
        }
        entry
    });
    Section::new("the lines", entries)
}

/// Lists the changes that were tried and are not part of any recommendation.
pub fn rejected_changes(report: &DrillReport) -> Option<Section> {
    let changes = report.rejected_changes();
    Section::new(
        "also tried: these help less or not at all, or do harm elsewhere",
        changes.map(|change| format!("  {}\n", change.name)),
    )
}

/// Lists the kinds of change that the safety rules exclude.
pub fn hazards(report: &DrillReport) -> Option<Section> {
    let reasons = report.hazards.iter().copied().map(hazard);
    let paragraphs: String = reasons.map(wrap).collect();
    Section::new(
        "not recommended",
        paragraphs.lines().map(|line| format!("  {line}\n")),
    )
}

/// Explains why the failing tests fail. Tests with the same explanation share a line.
pub fn causes(report: &DrillReport) -> Option<Section> {
    let mut tests_by_cause: Vec<(String, Vec<&str>)> = Vec::new();
    for result in report.failing_worst_first() {
        let cause = tiers::explain(&result.current.point)
            .unwrap_or_else(|| "some requests take longer than the objective allows".to_owned());
        match tests_by_cause.iter_mut().find(|(seen, _)| *seen == cause) {
            Some((_, tests)) => tests.push(&result.test.id),
            None => tests_by_cause.push((cause, vec![&result.test.id])),
        }
    }
    let line = |(cause, tests): (String, Vec<&str>)| format!("  {}: {cause}\n", tests.join("; "));
    Section::new("why they hurt", tests_by_cause.into_iter().map(line))
}

/// Lists the tests in which the current configuration loses sessions or cached data.
pub fn affinity_losses(report: &DrillReport) -> Option<Section> {
    let line = |result: &TestResult| {
        let loss = AffinityLoss::find(result, report.baseline())?;
        let mut symptoms = Vec::new();
        if loss.restarts_lose_sessions {
            symptoms.push(
                "every process starts anew, drained or not: what it kept for a session, such as a \
                 cart, is gone"
                    .to_owned(),
            );
        }
        symptoms.extend(
            loss.extra_moves_per_session
                .and_then(describe_session_moves),
        );
        if let Some(hit_ratio) = loss.lower_cache_hit_ratio {
            let hits = percent(hit_ratio);
            symptoms.push(format!("{hits} of the requests find what they need"));
        }
        if loss.is_new_server_idle {
            let hint = match result.current.point.config().underlying() {
                PolicyConfig::CacheAware(_) => {
                    "; a lower `difference` (--balance-abs-threshold 16) gives it some"
                }
                _ => "",
            };
            symptoms.push(format!(
                "it gets no request, since every prompt has a server that knows it{hint}"
            ));
        }
        Some(format!("  {}: {}\n", result.test.id, symptoms.join("; ")))
    };
    let mut title = "what servers forget".to_owned();
    let baseline_hit_ratio = baseline_cache_hit_ratio(report.baseline());
    if baseline_hit_ratio > 0.0 {
        let hits = percent(baseline_hit_ratio);
        let _ = write!(title, " (while nothing happens {hits} find what they need)");
    }
    Section::new(&title, report.tests.iter().filter_map(line))
}

/// Names the quantity that a headroom search increases.
pub const fn stress_name(stress: Stress) -> &'static str {
    match stress {
        Stress::ServerLoss => "servers that may die at once",
        Stress::SustainedTraffic => "more traffic that may come, for hours",
        Stress::TrafficBeforeScaling => "more traffic that may come before new servers are there",
    }
}

/// Returns the unit of the levels of `stress`. It is empty for a number of servers.
pub const fn stress_unit(stress: Stress) -> &'static str {
    match stress {
        Stress::ServerLoss => "",
        Stress::SustainedTraffic | Stress::TrafficBeforeScaling => "%",
    }
}

/// Lists each kind of headroom, with the results at the levels that were simulated.
pub fn headroom(report: &DrillReport) -> Option<Section> {
    let title = "reserve until the objective breaks";
    if report.is_load_assumed() {
        let line = "  unknown: it is a guess how busy the servers are\n";
        return Section::new(title, [line.to_owned()]);
    }
    Section::new(title, report.headroom.iter().map(headroom_entry))
}

fn headroom_entry(headroom: &Headroom) -> String {
    let stress = headroom.axis.stress;
    let with_unit = |level: f64| match stress_unit(stress) {
        "" => level.to_string(),
        unit => format!("{level} {unit}"),
    };
    let limit = |curve: &Curve| {
        if headroom.is_lower_bound(curve) {
            format!("at least {}", with_unit(curve.max_passing))
        } else {
            with_unit(curve.max_passing)
        }
    };
    let mut entry = format!("  {}: {}", stress_name(stress), limit(&headroom.current));
    if let Some(curve) = headroom.altered_by_change() {
        let _ = write!(entry, ", with A {}", limit(curve));
    }
    if headroom.reaches_utilization_cap() {
        entry += "; beyond, servers are over 90 % busy";
    }
    let probes = headroom.current.probes.iter().map(|probe| {
        let metrics = errors_and_p99(&probe.measurement);
        format!("{}: {metrics}", with_unit(probe.level))
    });
    let probes: Vec<String> = probes.collect();
    format!("{entry}\n     today {}\n", probes.join("; "))
}

/// States the minimum server count, and why a lower one is not enough.
pub fn min_servers(report: &DrillReport) -> Option<Section> {
    let min_servers = report.min_servers.as_ref()?.as_ref().ok()?;
    let configuration = match report.best() {
        Some(_) => format!("with {}", letter(0)),
        None => "today".to_owned(),
    };
    let required = match &min_servers.required {
        Some(fleet) => fleet.count.to_string(),
        None => "no number".to_owned(),
    };
    let reason = match &min_servers.insufficient {
        Some(fleet) => insufficient_fleet(fleet),
        None => "fewer would be over 90 % busy, or less than half of today's".to_owned(),
    };
    Section::new(
        "fewest servers, with 20 % more traffic but the same peaks; what hurts now must not get \
         worse",
        [format!("  {configuration}: {required}; {reason}\n")],
    )
}

/// Whether the list of assumptions names the scenario key that overrides each one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ScenarioKeys {
    /// The keys are named, for readers who edit the scenario.
    Shown,
    /// The keys are left out.
    Hidden,
}

/// Lists the assumptions, each with the tests that its alternative flips.
pub fn assumptions(report: &DrillReport, keys: ScenarioKeys) -> Option<Section> {
    let line = |sensitivity: &Sensitivity| {
        let text = describe(&sensitivity.assumption);
        let mut line = format!("  {}", text.statement);
        if let Some(key) = text.key.filter(|_| keys == ScenarioKeys::Shown) {
            let _ = write!(line, " (`{key}`)");
        }
        if let Some(alternative) = text.alternative {
            let consequence = flipped_tests(report, &sensitivity.flipped);
            let _ = write!(line, "; {alternative} {consequence}");
        }
        line + "\n"
    };
    Section::new(
        "assumed, since the file does not say it",
        report.assumptions.iter().map(line),
    )
}

/// Says which tests start to fail, and which start to pass, with the alternative to an assumption.
fn flipped_tests(report: &DrillReport, flipped: &[TestId]) -> String {
    if flipped.is_empty() {
        return "nothing changes".to_owned();
    }
    let (would_pass, would_fail): (Vec<TestId>, Vec<TestId>) =
        flipped.iter().partition(|id| report.tests[**id].fails());
    let clauses: Vec<String> = [("hurts", would_fail), ("does not hurt", would_pass)]
        .into_iter()
        .filter(|(_, tests)| !tests.is_empty())
        .map(|(verb, tests)| format!("this {verb}: {}", test_names(report, &tests)))
        .collect();
    clauses.join(", and ")
}
