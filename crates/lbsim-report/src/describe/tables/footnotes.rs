//! Writes the lines below the tables of results.

use lbsim_runner::study::POLICY;
use sim_core::metrics::columns::Feature;

use super::legend::Legend;
use crate::analysis::report::{Report, Row};
use crate::describe::common;
use crate::describe::slo::{describe_baseline, describe_shown_downtime, describe_slo};
use crate::describe::{Medium, labels};
use crate::styled::text::Text;

/// Returns the lines below the tables, which show the `legend`, list the limits of the SLO, and
/// explain labels such as `#2`. The legend is wrapped at `width` characters.
pub(super) fn write(report: &Report, legend: &Legend, medium: Medium, width: usize) -> Vec<Text> {
    let mut lines = legend.to_lines(width);

    if report.rows.iter().any(Row::has_stand_ins) {
        lines.push("A row without an incident shows the values of its whole run.".into());
    }
    if report
        .metrics
        .shown
        .iter()
        .any(|metric| metric.feature == Some(Feature::Baseline))
    {
        lines.push(describe_baseline(report).into());
    }

    // The page defines the downtime in its sidebar, so that the first chart fits on the screen.
    if medium == Medium::Terminal {
        lines.extend(describe_shown_downtime(report).map(Text::from));
    }

    // The sidebar of the page lists the limits, but not to which points they apply.
    let slos = describe_slo(report);
    let is_for_some = report.rows.iter().any(|row| row.slo.verdict().is_none());
    if medium == Medium::Terminal || slos.len() > 1 || is_for_some {
        lines.extend(slos);
    }
    lines.extend(labels::explain_values(report));

    // The terminal does not repeat the user's description of a proxy below every result.
    let is_proxy_of_file = common(report.rows.iter().map(|row| &row.policy)).is_some()
        && report.rows[0].scenario.policy.system().is_some()
        && !report.inputs.changes.affects(POLICY);
    if medium != Medium::Terminal || !is_proxy_of_file {
        lines.extend(labels::describe_policies(report));
    }
    lines
}
