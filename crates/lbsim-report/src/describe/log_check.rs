//! The row of the heading that says whether a replay of the logged fleet reproduces its log.

use lbsim_trace::Summary;
use sim_core::config::Scenario;
use sim_core::util::format::unique;

use super::count;
use super::section::{Section, Topic};
use crate::analysis::log_check::LogCheck;
use crate::analysis::report::Report;
use crate::format::number::{format_rounded_duration, percentage};
use crate::notes::log_check::{REMOVE_FREE_REQUESTS, format_latency};
use crate::styled::style;
use crate::styled::text::{Text, text};

/// Returns one line for each replayed log.
pub(super) fn describe(report: &Report) -> Section {
    let summaries = report
        .rows
        .iter()
        .filter_map(|row| row.study.trace_summary.as_deref());
    let logs = unique(summaries.filter(|log| log.is_log()));
    Section::new(
        Topic::LogCheck,
        unique(logs.iter().map(|log| describe_log(report, log))),
    )
}

fn describe_log(report: &Report, log: &Summary) -> Text {
    let Some(check) = report.find_log_check(log) else {
        return "not compared with the log".into();
    };

    let mut line = text!(
        "logged p99 {logged}, replayed {replayed}, with {settings}",
        logged = format_rounded_duration(check.comparison.logged.p99_ns as f64),
        replayed = format_latency(check.comparison.p99_ms),
        settings = describe_settings(report, check)
    );
    if log.fleet.free_share > 0.0 {
        line += format!(
            "; {} of the requests need no worker",
            percentage(log.fleet.free_share)
        );
    } else if log.fleet.workers.is_none()
        && list_workers(&check.scenario) > list_workers(check.study.first())
    {
        line += format!("; if your number is right, {REMOVE_FREE_REQUESTS}");
    }
    line
}

/// Names the workers of `check`, and its policy unless that is the only one of `report`. Also names the settings of the command
/// that they have replaced.
fn describe_settings(report: &Report, check: &LogCheck) -> Text {
    let [used, stated] = [&*check.scenario, check.study.first()]
        .map(|scenario| count(list_workers(scenario).into_iter(), "worker"));
    let mut replaced = Vec::from_iter((used != stated).then(|| Text::from(stated)));
    let mut settings = Text::from(used);

    let own = style::name(&check.policy);
    let policy = &check.scenario.policy;
    if check
        .study
        .scenarios
        .iter()
        .all(|scenario| scenario.policy != *policy)
    {
        settings += format!(" and {}", policy.name());
        replaced.push(own);
    } else if report.rows.iter().any(|row| row.policy != check.policy) {
        settings = settings + " and " + own;
    }

    if replaced.is_empty() {
        return settings;
    }
    settings + ", not with your " + Text::join(replaced, " and ")
}

fn list_workers(scenario: &Scenario) -> Vec<u32> {
    scenario
        .servers
        .iter()
        .map(|group| group.concurrency)
        .collect()
}
