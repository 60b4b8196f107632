//! Describes what a recommended change does: its effects on the tests, and its risks.

use lbsim_analysis::drill::{
    Direction, DrillReport, Hazard, MainDifference, Recommendation, Risk, TestId, TestResult,
    WorstTestRemedy,
};

use super::format::{list_ids, p99, p99_name, whole_seconds};
use super::summary::cause;
use crate::format::facts::Facts;
use crate::format::number::{format_rounded_duration, percentage, pluralize};

/// Explains why a drill with failing tests recommends no change.
pub fn why_no_change(report: &DrillReport) -> String {
    match report.tried.len() {
        0 => "lbsim knows no safe configuration change for this load balancer.".to_owned(),
        1 => "lbsim tried 1 change. It does not help, or it makes another test fail.".to_owned(),
        tried => {
            format!("lbsim tried {tried} changes. None helps without making another test fail.")
        }
    }
}

/// Says how many of the failing tests a recommendation fixes: `4 of the 5 failing tests`.
pub(super) fn fixed_count(report: &DrillReport, recommendation: &Recommendation) -> String {
    match (recommendation.fixed.len(), report.failing_count()) {
        (1, 1) => "the failing test".to_owned(),
        (0, _) => "no test completely".to_owned(),
        (2, 2) => "both failing tests".to_owned(),
        (fixed, failing) if fixed == failing => format!("all {failing} failing tests"),
        (fixed, failing) => format!("{fixed} of the {failing} failing tests"),
    }
}

/// Lists what the recommendation with this index fixes, improves and regresses, and its risks.
pub fn effects(report: &DrillReport, index: usize) -> Facts {
    let recommendation = &report.recommendations[index];
    let differences = |tests: &[TestId], direction| -> Vec<String> {
        let describe = |id: &TestId| difference(&report.tests[*id], index, direction);
        tests.iter().map(describe).collect()
    };
    let mut regressions = differences(&recommendation.regressed, Direction::Worse);
    if index == 0 && report.best_reduces_headroom() {
        regressions.push("The fleet has less spare capacity (see Capacity).".to_owned());
    }
    let unfixed: Vec<&TestResult> = report
        .worst_first()
        .filter(|(id, result)| result.fails() && recommendation.effect_on(*id).is_none())
        .map(|(_, result)| result)
        .collect();
    let unfixed_text = match unfixed[..] {
        // The overview has the cause of the worst test.
        [only]
            if report
                .worst_failing()
                .is_some_and(|worst| worst.test != only.test) =>
        {
            format!("{}\n{}", only.test.id, cause(only))
        }
        _ => list_ids(unfixed.iter().map(|result| &*result.test.id)),
    };
    let improvements = differences(&recommendation.improved, Direction::Better)
        .into_iter()
        .map(|text| text + ", but the test still fails");
    Facts::new()
        .row("Fixes", fixed_count(report, recommendation))
        .rows("Improves", improvements)
        .row("Not fixed", unfixed_text)
        .rows("Worsens", regressions)
        .rows("Caution", recommendation.change.risks.iter().map(risk))
}

/// Points to a second recommendation that does something which the best one does not.
pub(super) fn alternative_hint(report: &DrillReport) -> Option<String> {
    let benefit = match (report.worst_test_remedy(), report.broader_fix()) {
        (Some(WorstTestRemedy::Other(_)), _) => {
            format!("helps with {}", report.worst_failing()?.test.id)
        }
        (_, Some((_, other))) => format!("fixes {}", pluralize(other.fixed.len() as u64, "test")),
        _ => return None,
    };
    Some(format!(
        "Another change {benefit}. --verbose shows it and its side effects."
    ))
}

/// Describes how the recommendation with this index changes a test: `server-hang: the error rate
/// goes from 0% to 0.9%`.
fn difference(result: &TestResult, index: usize, direction: Direction) -> String {
    let (current, changed) = (&result.current, &result.with_changes[index]);
    let from_to =
        |metric: &str, from: String, to: String| format!("{metric} goes from {from} to {to}");
    let difference = match MainDifference::find(result, changed, direction) {
        MainDifference::OutageDuration { difference_ns } => {
            let time = format_rounded_duration(difference_ns);
            match direction {
                Direction::Better => format!("the outage is {time} shorter"),
                Direction::Worse => format!("the outage is {time} longer"),
            }
        }
        MainDifference::LateRate { current, changed } => from_to(
            "the rate of late first tokens",
            percentage(current),
            percentage(changed),
        ),
        MainDifference::ErrorRate => from_to(
            "the error rate",
            percentage(current.error_rate),
            percentage(changed.error_rate),
        ),
        MainDifference::P99 => {
            let metric = format!("the {}", p99_name(current));
            from_to(&metric, p99(current), p99(changed))
        }
        MainDifference::ViolationTime => from_to(
            "the time to recover",
            whole_seconds(current.violation_ns),
            whole_seconds(changed.violation_ns),
        ),
    };
    format!("{}: {difference}", result.test.id)
}

/// Describes a side effect of a change in complete sentences, on one or more lines.
pub fn risk(risk: &Risk) -> String {
    match risk {
        Risk::Retries {
            guard,
            attempts,
            measured_load,
        } => {
            let measured = measured_load
                .as_ref()
                .map(|load| format!("\nlbsim's authors measured {load}."));
            format!(
                "{guard}\nThe simulation retries all requests, so expect more errors than it shows.\n\
                 During an outage, retries can raise the load on the servers up to {attempts}x.{}",
                measured.unwrap_or_default()
            )
        }
        Risk::ResponseTimeout { timeout_ns } => format!(
            "A request will fail if its server sends nothing for {}.\nConfirm that you have no \
             slower endpoints, long polls or idle WebSockets.",
            format_rounded_duration(*timeout_ns as f64)
        ),
        Risk::CheckTimeout { timeout_ns } => format!(
            "A health check that takes longer than {} will count as failed.\nConfirm that yours is \
             faster at peak load, or every server will be marked down.",
            format_rounded_duration(*timeout_ns as f64)
        ),
    }
}

/// Says which changes a hazard rules out, and why.
pub const fn hazard(hazard: Hazard) -> &'static str {
    match hazard {
        Hazard::NotHttp => {
            "lbsim did not try HTTP directives, because these servers are not known to use HTTP."
        }
        Hazard::UnguardedRetries => {
            "lbsim did not try retries after an error response or a timeout. This proxy cannot \
             limit them to idempotent requests, so a POST could run twice."
        }
        Hazard::KeptSetting => {
            "lbsim did not try to change the settings that the scenario lists under `keep`. The \
             notes of the import say why they are listed."
        }
        Hazard::NoFailover => {
            "lbsim did not try changes that need `max_fails=0`. No server would ever be marked \
             down, so your backup servers might never take over."
        }
        Hazard::DeliberateTimeout => {
            "lbsim did not try a shorter response timeout. Yours is above the default, which \
             suggests long requests or WebSockets."
        }
        Hazard::MassEjection => {
            "lbsim did not try shorter timeouts or retries after an error response. Your passive \
             health checks can eject most servers, so one client that calls a failing URL can take \
             the site down. These changes would make that easier."
        }
    }
}
