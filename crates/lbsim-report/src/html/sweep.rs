//! The report of a sweep: the figure, the tables and the findings.

use std::fmt::Write;

use crate::analysis::comparison::Grid;
use sim_core::metrics::Metric;

use super::{escape, facts_list};
use crate::text::results_table::ResultsTable;
use crate::text::{lower_bound, settings, sweep};

/// Renders the results below their `figure`. The conclusions are about the first of `metrics`.
pub(super) fn render(grid: &Grid<'_>, metrics: &[&'static Metric], figure: &str) -> String {
    let mut html = format!(
        "<h1>Sweep of {}</h1>\n<section><div class=\"scroll chart\">{figure}</div>\n{}",
        escape(&grid.results.name),
        facts_list(&sweep::findings(grid, metrics).append(settings::notes(grid.results, false)))
    );
    for results in ResultsTable::all(grid, metrics, usize::MAX) {
        html.extend(
            results
                .title
                .map(|it| format!("<h2>{}</h2>\n", escape(&it))),
        );
        let notes: Vec<String> = results.footnotes.iter().map(|it| escape(it)).collect();
        let _ = writeln!(
            html,
            "<div class=\"scroll results\">{}</div>\n<p class=\"note\">{}</p>",
            results.table.to_html(),
            notes.join("<br>")
        );
    }
    format!(
        "{html}</section>\n<p class=\"note\">{}</p>\n",
        lower_bound::LEGEND
    )
}
