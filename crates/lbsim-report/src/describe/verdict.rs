//! Formats a verdict on the SLO, with the limits that have caused it: `missed (p99)`.

use lbsim_runner::results::judgment::{Doubt, Span};
use lbsim_runner::results::slo::{Limit, SloVerdict};
use sim_core::util::format::unique;

use crate::analysis::report::Row;
use crate::format::checks::name_limit;
use crate::styled::style;
use crate::styled::text::Text;

/// Formats the SLO verdict in color. A missed or unclear verdict also names the limits that cause
/// it: `missed (p99)`.
pub(super) fn format_verdict(row: &Row) -> Text {
    match row.slo.verdict() {
        None => "-".into(),
        Some(SloVerdict::Met) => style_verdict(SloVerdict::Met),
        Some(verdict) => {
            style_verdict(verdict) + format!(" ({})", list_limit_names(row, verdict).join(", "))
        }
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

/// Lists the distinct names of the causes that give `row` this `verdict`.
pub(super) fn list_limit_names(row: &Row, verdict: SloVerdict) -> Vec<String> {
    let mut names = Vec::new();
    for check in row.slo.own_causes(verdict) {
        names.push(match &check.limit {
            Limit::SteadyQueues if check.doubt() == Some(Doubt::ShortRuns) => {
                "run length".to_owned()
            }
            _ if check.span == Span::Log => check.name().to_owned(),
            limit => name_limit(limit),
        });
    }
    if verdict == SloVerdict::Unclear {
        names.extend(row.slo.distrust.iter().map(|it| it.name().to_owned()));
    }
    unique(names.into_iter())
}
