//! The section of an HTML report with the results of each service and each edge.

use lbsim_runner::results::Results;

use super::escape;
use crate::text::tiers::{self, ResultTable};

/// Renders the section, or an empty string for a sweep or a scenario without dependencies.
pub(super) fn section(results: &Results) -> String {
    let tables: String = tiers::tables(results).iter().map(table).collect();
    if tables.is_empty() {
        return tables;
    }
    let legend = escape(tiers::LEGEND);
    format!("<section><h2>Services</h2>\n{tables}<p class=\"note\">{legend}</p></section>\n")
}

fn table(table: &ResultTable) -> String {
    let row = |cells: &[String], is_header: bool| {
        let cell = |(column, text): (usize, &String)| {
            let text = escape(text);
            match (is_header, column < table.label_columns) {
                (true, true) => format!("<th scope=\"col\" class=\"label\">{text}</th>"),
                (true, false) => format!("<th scope=\"col\">{text}</th>"),
                (false, true) => format!("<th scope=\"row\" class=\"label\">{text}</th>"),
                (false, false) => format!("<td>{text}</td>"),
            }
        };
        let cells: String = cells.iter().enumerate().map(cell).collect();
        format!("<tr>{cells}</tr>\n")
    };
    let body: String = table.rows.iter().map(|cells| row(cells, false)).collect();
    let head = row(&table.header, true);
    format!(
        "<div class=\"services\"><table><thead>{head}</thead><tbody>{body}</tbody></table></div>\n"
    )
}
