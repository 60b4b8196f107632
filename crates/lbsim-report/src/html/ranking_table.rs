//! The table of an HTML report with a single setting: one row per alternative, best first.

use crate::analysis::comparison::{Reading, find_best_points};
use lbsim_runner::results::Point;
use lbsim_runner::study::is_rounding_error;
use sim_core::metrics::Metric;

use super::context::ReportContext;
use super::escape;
use crate::format::metrics;
use crate::format::number::EstimateParts;
use crate::text::lower_bound;
use crate::text::results_table::{BEST_SYMBOL, describe_best, describe_unsteady};

/// Rows beyond this number go into a collapsed second table.
const MAX_VISIBLE_ROWS: usize = 10;

const NOTE: &str = "A request that timed out counts with the time that its client \
    waited. Other failed requests have no latency, so a policy with clearly more errors is never \
    the best in latency. ± is the 95% confidence interval.";

/// Renders the table and the note below it.
pub(super) fn table(context: &ReportContext<'_>, points: &[&Point]) -> String {
    let mut columns = context.default_metrics();
    let ranked_on = context.ranked_on;
    if columns.iter().all(|metric| metric.name != ranked_on.name) {
        columns.push(ranked_on);
    }
    let best: Vec<_> = columns
        .iter()
        .map(|it| find_best_points(points, it))
        .collect();
    let row = |point: &&Point| {
        let cells = columns.iter().zip(&best).map(|(metric, best)| {
            let Some(reading) = Reading::new(point, metric) else {
                return "<td><small></small></td>".to_owned();
            };
            let EstimateParts { mean, half_width } = format_value(metric, reading);
            let half_width = half_width.map_or_else(String::new, |text| format!("± {text}"));
            let is_best = best.iter().any(|other| std::ptr::eq(*other, *point));
            let mark = if is_best { BEST_SYMBOL } else { "" };
            format!(
                "<td>{mark}{}<small>{half_width}</small></td>",
                escape(&mean)
            )
        });
        let mut description = point.config().description().to_owned();
        if let Some(status) = point.verdict().and_then(describe_unsteady) {
            description = format!("Status: {status}. {description}");
        }
        format!(
            "<tr><th scope=\"row\">{}<small>{}</small></th>{}</tr>\n",
            escape(&point.policy),
            escape(&description),
            cells.collect::<String>()
        )
    };
    let rows: Vec<String> = points.iter().map(row).collect();
    let header = |metric: &&Metric| {
        format!(
            "<th scope=\"col\" title=\"{}\">{}</th>",
            metric.name,
            metrics::label(metric)
        )
    };
    let headers = columns.iter().map(header).collect::<String>();
    let table = |rows: &[String], footer: &str| {
        format!(
            "<table class=\"ranking\"><thead><tr><th scope=\"col\">policy</th>{headers}</tr></thead>\n\
             <tbody>{}</tbody>{footer}</table>\n",
            rows.concat()
        )
    };
    let (visible, collapsed) = rows.split_at(rows.len().min(MAX_VISIBLE_ROWS));
    let collapsed = (!collapsed.is_empty()).then(|| {
        format!(
            "<details><summary>{} more</summary>{}</details>\n",
            collapsed.len(),
            table(collapsed, "")
        )
    });
    let footer = lower_bound::value_ms(points, ranked_on)
        .is_some()
        .then(|| lower_bound_row(points, &columns));
    let mut legend = String::new();
    if best.iter().any(|best| !best.is_empty()) {
        let meaning = describe_best(points.iter().copied());
        legend = format!(" {BEST_SYMBOL} marks the {meaning}.");
    }
    if footer.is_some() {
        legend.extend([" ", lower_bound::LEGEND]);
    }
    format!(
        "{}{}<p class=\"note\">{NOTE}{legend}</p>\n",
        table(visible, &footer.unwrap_or_default()),
        collapsed.unwrap_or_default(),
    )
}

fn lower_bound_row(points: &[&Point], columns: &[&Metric]) -> String {
    let cell = |metric: &&Metric| match lower_bound::cell(points, metric) {
        Some(bound) => format!("<td>{bound} ms</td>"),
        None => "<td></td>".to_owned(),
    };
    format!(
        "<tfoot><tr><th scope=\"row\">{}</th>{}</tr></tfoot>",
        lower_bound::LABEL,
        columns.iter().map(cell).collect::<String>()
    )
}

/// Formats a mean with its unit, and the half-width of its confidence interval unless that is 0.
fn format_value(metric: &Metric, reading: Reading) -> EstimateParts {
    let estimate = reading.estimate;
    let has_unit = metric.unit != "ms" || reading.is_timeout;
    let EstimateParts { mean, half_width } = metrics::format_reading(metric, Some(reading));
    let is_exact = estimate
        .half_width
        .is_some_and(|half_width| is_rounding_error(half_width, estimate.mean));
    EstimateParts {
        mean: if has_unit { mean } else { mean + " ms" },
        half_width: half_width.filter(|_| !is_exact),
    }
}
