//! The fault matrix of a drill as a heat map, with its rows indented as a call tree.

use std::fmt::Write;

use lbsim_report::html::escape;

use super::inline_code;
use crate::analysis::{DrillReport, FaultMatrix, MatrixRow, Measurement, TestResult};
use crate::text::matrix::{
    MatrixCell, PROBLEM_MARK, TITLE, describe_fault, edge_mark, legend, outages,
};
use crate::text::table::CHANGED_HEADING;

/// The error rates at which the color of a cell gets one step stronger.
const HEAT_STEPS: [f64; 4] = [0.001, 0.01, 0.1, 0.5];

/// Returns the section with the matrix of the current configuration, and with that of the
/// recommendation if there is one. It is empty if the report has no matrix.
pub(super) fn section(report: &DrillReport) -> String {
    let Some(matrix) = FaultMatrix::new(report) else {
        return String::new();
    };
    let mut tables = table(report, &matrix, "Now", |result| &result.current);
    if report.recommendation.is_some() {
        tables += &table(report, &matrix, CHANGED_HEADING, TestResult::recommended);
    }
    let legend = inline_code(&legend(report, &matrix, TestResult::measurements).join("\n"));
    let lead = outages(report, &matrix).map(|text| format!("<p>{}</p>\n", inline_code(&text)));
    let lead = lead.unwrap_or_default();
    format!("<section><h2>{TITLE}</h2>\n{lead}{tables}<p class=\"note\">{legend}</p></section>\n")
}

/// Returns the heat map of one configuration. `select` returns its result in a test.
fn table(
    report: &DrillReport,
    matrix: &FaultMatrix<'_>,
    title: &str,
    select: fn(&TestResult) -> &Measurement,
) -> String {
    let mut html = format!(
        "<div class=\"scroll\" tabindex=\"0\"><table class=\"heat\"><thead><tr><th scope=\"col\">{title}</th>"
    );
    for fault in &matrix.faults {
        let (name, description) = (fault.name(), describe_fault(*fault));
        let _ = write!(
            html,
            "<th scope=\"col\"><code>{name}</code><small>{description}</small></th>"
        );
    }
    html += "</tr></thead>\n<tbody>";
    for row in &matrix.rows {
        html.extend(["<tr>", &row_header(row)]);
        for test in &row.tests {
            let Some(result) = test.map(|id| &report.tests[id]) else {
                html += "<td>-</td>";
                continue;
            };
            let cell = MatrixCell::new(report, result, select(result));
            let mark = if cell.is_problem {
                format!("<strong>{PROBLEM_MARK}</strong> ")
            } else {
                String::new()
            };
            let _ = write!(
                html,
                "<td class=\"h{}\" title=\"{}\">{}{}</td>",
                heat(cell.error_rate, cell.is_problem),
                escape(&result.test.id),
                mark,
                escape(&cell.value),
            );
        }
        html += "</tr>\n";
    }
    html + "</tbody></table></div>\n"
}

fn row_header(row: &MatrixRow<'_>) -> String {
    let mut notes = edge_mark(row).to_owned();
    if !row.other_callers.is_empty() {
        let _ = write!(notes, " also called by {}", row.other_callers.join(", "));
    }
    // The content security policy forbids style attributes, so each level is an element.
    format!(
        "<th scope=\"row\">{}<code>{}</code><small>{}</small></th>",
        "<span></span>".repeat(row.depth),
        escape(row.tier),
        escape(&notes),
    )
}

/// Returns the strength of a cell's color, from 0 to 4. A problem always has some color.
fn heat(error_rate: f64, is_problem: bool) -> usize {
    let steps = HEAT_STEPS.iter().filter(|step| error_rate >= **step);
    steps.count().max(usize::from(is_problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_color_follows_the_error_rate() {
        let rates = [0.0009, 0.001, 0.0099, 0.01, 0.099, 0.1, 0.499, 0.5];
        assert_eq!(
            rates.map(|rate| heat(rate, false)),
            [0, 1, 1, 2, 2, 3, 3, 4]
        );
        assert_eq!(heat(0.0, true), 1);
    }
}
