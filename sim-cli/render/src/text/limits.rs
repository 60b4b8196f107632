//! Describes what a run rejected, denied or cut off, and names the responsible keys.

use lbsim_analysis::limits::{LimitEvent, LimitHit};
use sim_core::metrics::Results;

use crate::format::{join_truncated, number};

/// Describes how often a limit was hit: `Up to 708 requests per run timed out (workload.timeout =
/// "1s").` With several policies, the count is that of the policy with the most events.
pub(super) fn describe(hit: &LimitHit, results: &Results) -> String {
    let up_to = if results.points.len() > 1 {
        "Up to "
    } else {
        ""
    };
    let count = number::count(hit.max_count);
    let events = describe_events(hit.event);
    let settings: Vec<String> = hit
        .settings
        .iter()
        .map(|(key, value)| format!("`{key} = {value}`"))
        .collect();
    if settings.is_empty() {
        format!("{up_to}{count} {events}.")
    } else {
        format!("{up_to}{count} {events} ({}).", join_truncated(&settings))
    }
}

/// Returns the words that follow the number of events.
const fn describe_events(event: LimitEvent) -> &'static str {
    match event {
        LimitEvent::ServerFull => "requests per run were rejected by full servers",
        LimitEvent::Rejected => "requests per run were rejected by load balancers",
        LimitEvent::TimedOut => "requests per run timed out",
        LimitEvent::ConnectionRefused => "requests per run went to servers that were down",
        LimitEvent::Lost => "requests per run were lost in crashes",
        LimitEvent::ServerError => "requests per run got an error response",
        LimitEvent::Unfinished => "requests per run were still in flight at the end",
        LimitEvent::RetryDenied => "retries per run were denied",
        LimitEvent::HedgeDenied => "hedged requests per run were denied",
        LimitEvent::Panic => "times per run, a load balancer ignored server health (panic mode)",
    }
}
