//! Describes what a recommended change does: its effects on the tests, and its risks.

use lbsim_analysis::drill::{
    Change, Direction, Directive, DrillReport, Hazard, MainDifference, Risk, TestId,
};
use sim_core::settings::units::format_duration;
use sim_core::util::format::unique;

use super::format::{letter, p99, percent, test_names, whole_seconds};
use crate::format::number::format_rounded_duration;

/// The most regressions that the verdict describes. It only counts them if there are more.
const MAX_DESCRIBED_REGRESSIONS: usize = 2;
/// A directive with more bytes than this is abbreviated inside a sentence.
const MAX_INLINE_DIRECTIVE_LEN: usize = 60;

/// Whether the verdict names the best change by its letter.
#[derive(Clone, Copy)]
pub enum Label {
    /// It does, because the output has a table with these letters.
    Letter,
    /// It does not.
    Omitted,
}

/// Summarizes what the best change achieves, or that no change helps: `This change (A) cures 2 of
/// the 3 accidents that break the objective, and makes no passing test fail.`
pub fn verdict(report: &DrillReport, label: Label) -> String {
    let failing_count = report.failing_count();
    let failing_tests = format!("{failing_count} accidents that break the objective");
    let Some(best) = report.best() else {
        let nothing_helps = match report.tried.len() {
            0 => "No change of the configuration is known that could help".to_owned(),
            1 => "The change of the configuration that was tried does not help without harm"
                .to_owned(),
            tried => format!("None of {tried} changes of the configuration helps without harm"),
        };
        return if failing_count > 1 {
            format!("{nothing_helps} in the {failing_tests}.")
        } else {
            format!("{nothing_helps}.")
        };
    };

    let of_failing = |count: usize| {
        if failing_count == 1 {
            "the only accident that breaks the objective".to_owned()
        } else if count == failing_count {
            format!("all {failing_tests}")
        } else {
            format!("{count} of the {failing_tests}")
        }
    };
    let benefit = match (best.fixed.len(), best.improved.len()) {
        (0, improved) => format!("eases {}", of_failing(improved)),
        (fixed, 0) => format!("cures {}", of_failing(fixed)),
        (fixed, improved) => format!("cures {} and eases {improved}", of_failing(fixed)),
    };
    let drawback = match best.regressed.len() {
        0 if report.best_reduces_headroom() => "but less reserve is left".to_owned(),
        0 => "and makes no passing test fail".to_owned(),
        count if count > MAX_DESCRIBED_REGRESSIONS => format!("but makes {count} worse"),
        count => {
            let regressions = differences(report, &best.regressed, 0, Direction::Worse);
            format!("but makes {count} worse ({regressions})")
        }
    };
    let alternative = report.broader_fix().map(|(index, other)| {
        let caveat = if other.change.risks.is_empty() {
            ""
        } else {
            ", with risks of its own"
        };
        format!(" {} cures {}{caveat}.", letter(index), other.fixed.len())
    });
    let subject = match label {
        Label::Letter => "This change (A)",
        Label::Omitted => "This change",
    };
    format!(
        "{subject} {benefit}, {drawback}.{}{}",
        risks(&best.change),
        alternative.unwrap_or_default()
    )
}

/// Lists what the recommendation with this index fixes, improves and regresses, and its risks. Each
/// item is a heading and a text. Empty items are left out.
pub fn effects(report: &DrillReport, index: usize) -> Vec<(&'static str, String)> {
    let recommendation = &report.recommendations[index];
    let improvements = differences(report, &recommendation.improved, index, Direction::Better);
    let regressions = differences(report, &recommendation.regressed, index, Direction::Worse);
    let risks = risks(&recommendation.change);
    let mut effects = vec![
        ("cures", test_names(report, &recommendation.fixed)),
        ("eases", improvements),
        ("costs", regressions),
        ("risks", risks.trim_start().to_owned()),
    ];
    effects.retain(|(_, text)| !text.is_empty());
    effects
}

/// Describes how the recommendation with this index changes each of `tests`: `a server hangs: 0.9 %
/// fail instead of 0 %`.
fn differences(
    report: &DrillReport,
    tests: &[TestId],
    index: usize,
    direction: Direction,
) -> String {
    let describe = |id: &TestId| {
        let result = &report.tests[*id];
        let (current, changed) = (&result.current, &result.with_changes[index]);
        let difference = match MainDifference::find(result, changed, direction) {
            MainDifference::OutageDuration { difference_ns } => {
                let longer_or_shorter = match direction {
                    Direction::Better => "shorter",
                    Direction::Worse => "longer",
                };
                format!(
                    "the outage is {} {longer_or_shorter}",
                    format_rounded_duration(difference_ns)
                )
            }
            MainDifference::LateRate { current, changed } => format!(
                "{} begin too late instead of {}",
                percent(changed),
                percent(current)
            ),
            MainDifference::ErrorRate => format!(
                "{} fail instead of {}",
                percent(changed.error_rate),
                percent(current.error_rate)
            ),
            MainDifference::P99 => format!("p99 {} instead of {}", p99(changed), p99(current)),
            MainDifference::ViolationTime => format!(
                "bad for {} instead of {}",
                whole_seconds(changed.violation_ns),
                whole_seconds(current.violation_ns)
            ),
        };
        format!("{}: {difference}", result.test.id)
    };
    tests.iter().map(describe).collect::<Vec<_>>().join("; ")
}

/// Names a change inside a sentence. Long directives are cut at their first bracket or brace.
pub fn short_name(change: &Change) -> String {
    let abbreviate = |Directive { text, .. }: &Directive| match text.split_once(['{', '[']) {
        Some((key, _)) if text.len() > MAX_INLINE_DIRECTIVE_LEN => format!("{key}…"),
        _ => text.clone(),
    };
    // Several tiers can get the same directive.
    unique(change.directives.iter().map(abbreviate)).join(" + ")
}

/// Describes a side effect of a change in complete sentences.
pub fn risk(risk: &Risk) -> String {
    match risk {
        Risk::Retries {
            guard,
            attempts,
            measured_load,
        } => {
            let measured = measured_load.as_ref().map(|load| format!(" ({load})"));
            format!(
                "{guard} The simulation retries every request, so expect more errors than shown \
                 if some of yours are not retried. During an outage, retries multiply the load on \
                 the servers by up to {attempts} times{}.",
                measured.unwrap_or_default()
            )
        }
        Risk::ResponseTimeout { timeout_ns } => format!(
            "A request fails if its server sends nothing for {}. Confirm that you have no slower \
             endpoints, long polls or idle WebSockets.",
            format_duration(*timeout_ns)
        ),
        Risk::CheckTimeout { timeout_ns } => format!(
            "A health check that takes longer than {} counts as failed. Confirm that yours is \
             faster under peak load, or every server will be marked down.",
            format_duration(*timeout_ns)
        ),
    }
}

/// Describes all side effects of a change. Each is preceded by a space, so that the text can follow
/// a sentence.
pub fn risks(change: &Change) -> String {
    change
        .risks
        .iter()
        .flat_map(|side_effect| [" ".to_owned(), risk(side_effect)])
        .collect()
}

/// Says which changes a hazard rules out, and why.
pub const fn hazard(hazard: Hazard) -> &'static str {
    match hazard {
        Hazard::NotHttp => {
            "Directives that need HTTP were not tried for servers that are not known to use HTTP."
        }
        Hazard::UnguardedRetries => {
            "Retries after an error response or a timeout were not tried. This proxy's retry \
             setting cannot exclude non-idempotent requests, so a POST could run twice."
        }
        Hazard::KeptSetting => {
            "Changes to the settings that the scenario lists under `keep` were not tried. The \
             import says why it listed them."
        }
        Hazard::NoFailover => {
            "Changes that need `max_fails=0` were not tried. No server would ever be marked down, \
             so your backup servers might never take over."
        }
        Hazard::DeliberateTimeout => {
            "A shorter response timeout was not tried. Yours is above the default, which suggests \
             long requests or WebSockets."
        }
        Hazard::MassEjection => {
            "Retries after an error response and shorter timeouts were not tried. Your passive \
             health checks can eject most servers, so one client that calls a failing URL can take \
             the site down. These changes would make that easier."
        }
    }
}
