//! Describes what a run refused, denied or cut off, and names the responsible keys.

use lbsim_analysis::limits::{LimitEvent, LimitHit, limits_hit};
use lbsim_analysis::run::{early_trace_end_ns, required_chat_warmup_s};
use lbsim_import::trace::SkippedLines;
use sim_core::metrics::Results;

use crate::format::{join_truncated, number};

/// Formats one line for each limit that was hit, and for each gap in the input.
pub(super) fn describe(results: &Results, skipped: &[SkippedLines]) -> String {
    let point = &results.points[0];
    let mut lines: Vec<String> = limits_hit(results)
        .iter()
        .map(|hit| describe_hit(hit, results))
        .collect();
    if let Some(end_ns) = early_trace_end_ns(point) {
        let [end, duration] = [end_ns, point.scenario.duration_ns].map(number::duration);
        lines.push(format!(
            "no request after {end} of {duration}: workload.arrivals.trace.loop = false\n"
        ));
    }
    if let Some(warmup_s) = required_chat_warmup_s(&point.scenario) {
        lines.push(format!(
            "these figures are too bad: servers begin without the chats. Set warmup = \
             \"{warmup_s}s\", and a duration beyond it\n"
        ));
    }
    let skipped = skipped.iter().filter(|trace| trace.is_worth_reporting());
    lines.extend(skipped.map(|trace| format!("trace {trace}\n")));
    lines.concat()
}

fn describe_hit(hit: &LimitHit, results: &Results) -> String {
    let up_to = if results.points.len() > 1 {
        "up to "
    } else {
        ""
    };
    let count = number::count(hit.max_count);
    let events = describe_events(hit.event);
    let runs = match results.replications() {
        1 => String::new(),
        runs => format!(" (mean of {runs} runs)"),
    };
    let settings: Vec<String> = hit
        .settings
        .iter()
        .map(|(key, value)| format!("{key} = {value}"))
        .collect();
    let colon = if settings.is_empty() { "" } else { ": " };
    format!(
        "{up_to}{count} {events}{runs}{colon}{}\n",
        join_truncated(&settings)
    )
}

/// Returns the words that follow the number of events.
fn describe_events(event: LimitEvent) -> &'static str {
    match event {
        LimitEvent::ServerFull => "requests refused by full servers",
        LimitEvent::Rejected => "requests rejected by load balancers",
        LimitEvent::TimedOut => "requests timed out",
        LimitEvent::ConnectionRefused => "requests refused by servers that were down",
        LimitEvent::Lost => "requests lost in crashes",
        LimitEvent::ServerError => "requests answered with an error",
        LimitEvent::Unfinished => "requests not followed to their end",
        LimitEvent::RetryDenied => "retries denied",
        LimitEvent::HedgeDenied => "hedges denied",
        LimitEvent::Panic => "times a load balancer ignored what it knew of failures",
    }
}
