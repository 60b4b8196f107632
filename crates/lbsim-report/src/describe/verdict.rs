//! Formats a verdict on the SLO, with the limits that have caused it: `missed (p99)`.

use lbsim_runner::results::judgment::Span;
use lbsim_runner::results::slo::{Limit, SloVerdict};
use sim_core::util::format::unique;

use super::slo::name_limit;
use crate::analysis::report::Row;
use crate::styled::style;
use crate::styled::text::Text;

/// Formats the SLO verdict in color. A missed or unclear verdict also names the limits that cause
/// it: `missed (p99)`.
pub(super) fn format_verdict(row: &Row) -> Text {
    match row.slo.verdict() {
        None => "-".into(),
        Some(SloVerdict::Met) => style_verdict(SloVerdict::Met),
        Some(verdict) => style_verdict(verdict) + name_limits(&[row], verdict),
    }
}

/// Returns the word for `verdict` in its color.
pub(super) fn style_verdict(verdict: SloVerdict) -> Text {
    match verdict {
        SloVerdict::Met => style::pass(verdict),
        SloVerdict::Missed => style::fail(verdict),
        SloVerdict::Unclear => style::warn(verdict),
    }
}

/// Names the SLO limits that have `verdict` in any of `rows`, as a suffix such as ` (p99, error rate)`.
/// Returns an empty string if there are no such limits.
pub(super) fn name_limits(rows: &[&Row], verdict: SloVerdict) -> String {
    match &list_limit_names(rows, verdict)[..] {
        [] => String::new(),
        names => format!(" ({})", names.join(", ")),
    }
}

/// Lists the distinct names of the SLO limits that have `verdict` in any of `rows`.
pub(super) fn list_limit_names(rows: &[&Row], verdict: SloVerdict) -> Vec<String> {
    let mut names = Vec::new();
    for row in rows {
        // Unless the fleet is full, its queues need not have grown. The runs are then too short to tell, or
        // end before their faults do.
        let needs_longer_runs = verdict == SloVerdict::Unclear && !row.scenario.is_at_capacity();
        for check in row.slo.own_causes(verdict) {
            names.push(match &check.limit {
                Limit::SteadyQueues if needs_longer_runs => "run length".to_owned(),
                _ if check.span == Span::Log => check.name().to_owned(),
                limit => name_limit(limit),
            });
        }
        if verdict == SloVerdict::Unclear {
            names.extend(row.slo.distrust.iter().map(|it| it.name().to_owned()));
        }
    }
    unique(names.into_iter())
}
