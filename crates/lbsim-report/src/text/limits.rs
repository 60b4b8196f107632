//! Describes what a run rejected, denied or cut off, and names the responsible keys.

use crate::analysis::limits::{LimitEvent, LimitHit};
use lbsim_runner::results::Results;

use super::diagnosis::describe_evidence;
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
    let events = describe_events(hit.event, (hit.max_count - 1.0).abs() < f64::EPSILON);
    let settings: Vec<String> = hit.settings.iter().map(describe_evidence).collect();
    if settings.is_empty() {
        format!("{up_to}{count} {events}.")
    } else {
        format!("{up_to}{count} {events} ({}).", join_truncated(&settings))
    }
}

/// Returns the words that follow the number of events. `is_one` selects the singular.
fn describe_events(event: LimitEvent, is_one: bool) -> String {
    let [requests, retries, times, were] = if is_one {
        ["request", "retry", "time", "was"]
    } else {
        ["requests", "retries", "times", "were"]
    };
    match event {
        LimitEvent::ServerFull => format!("{requests} per run {were} rejected by full servers"),
        LimitEvent::OverLimit => {
            format!("{requests} per run {were} rejected at a load balancer's limit")
        }
        LimitEvent::Rejected => format!("{requests} per run {were} rejected by load balancers"),
        LimitEvent::TimedOut => format!("{requests} per run timed out"),
        LimitEvent::ConnectionRefused => {
            format!("{requests} per run went to servers that were down")
        }
        LimitEvent::Lost => format!("{requests} per run {were} lost in crashes"),
        LimitEvent::ServerError => format!("{requests} per run got an error response"),
        LimitEvent::Unfinished => format!("{requests} per run {were} still in flight at the end"),
        LimitEvent::RetryDenied => format!("{retries} per run {were} denied"),
        LimitEvent::HedgeDenied => format!("hedged {requests} per run {were} denied"),
        LimitEvent::Panic => {
            format!("{times} per run, a load balancer ignored server health (panic mode)")
        }
    }
}
