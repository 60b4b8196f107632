//! Writes Markdown blocks, and reads tables. Each block starts with an empty line, so that blocks can be
//! concatenated.

use crate::support::sandbox::Row;

/// Formats a heading of the given level.
pub fn heading(level: usize, text: &str) -> String {
    format!("\n{} {text}\n", "#".repeat(level))
}

/// Formats a paragraph, or nothing if `text` is empty.
pub fn paragraph(text: &str) -> String {
    match text {
        "" => String::new(),
        text => format!("\n{}\n", escape(text)),
    }
}

/// Formats a fenced code block.
pub fn code_block(language: &str, text: &str) -> String {
    let lines: Vec<&str> = text.trim_end().lines().map(str::trim_end).collect();
    format!("\n```{language}\n{}\n```\n", lines.join("\n"))
}

/// Formats inline code.
pub fn code(text: &str) -> String {
    format!("`{text}`")
}

/// Formats a link to the heading with the text `name`, which is shown as code.
pub fn link_to_heading(name: &str) -> String {
    let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, '_' | '-' | ' ');
    let anchor: String = name.chars().filter(is_kept).collect();
    format!("[`{name}`](#{})", anchor.replace(' ', "-").to_lowercase())
}

/// Formats links to the headings with these texts as one paragraph.
pub fn contents<'a>(names: impl Iterator<Item = &'a str>) -> String {
    paragraph(&names.map(link_to_heading).collect::<Vec<_>>().join(" · "))
}

/// Formats a table, or nothing if there are no rows. Columns without any text are left out.
pub fn table<const N: usize>(header: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let rows: Vec<[String; N]> = rows.collect();
    let has_text = |column: &usize| rows.iter().any(|row| !row[*column].is_empty());
    let columns: Vec<usize> = (0..N).filter(has_text).collect();
    if columns.is_empty() {
        return String::new();
    }
    let line = |cells: [&str; N]| {
        let cell = |column: &usize| {
            escape(cells[*column])
                .replace('|', "\\|")
                .replace('\n', " ")
        };
        format!(
            "| {} |\n",
            columns.iter().map(cell).collect::<Vec<_>>().join(" | ")
        )
    };
    let body = rows
        .iter()
        .map(|row| line(row.each_ref().map(String::as_str)));
    format!(
        "\n{}{}{}",
        line(header),
        line(["---"; N]),
        body.collect::<String>()
    )
}

/// Returns the rows of each table on a page. A row has its cells under the texts of the table's header.
pub fn read_tables(page: &str) -> Vec<Vec<Row>> {
    let split_cells = |line: &str| -> Vec<String> {
        let cells = line.trim_matches('|').split('|');
        cells.map(|cell| cell.trim().to_owned()).collect()
    };

    let lines: Vec<&str> = page.lines().collect();
    let mut tables = Vec::new();
    for block in lines.split(|line| !line.starts_with('|')) {
        if let [header, _separator, body @ ..] = block {
            let columns = split_cells(header);
            let to_row = |line: &&str| columns.iter().cloned().zip(split_cells(line)).collect();
            tables.push(body.iter().map(to_row).collect());
        }
    }
    tables
}

/// Formats a section that is collapsed until the reader opens it.
pub fn collapsed(summary: &str, content: &str) -> String {
    format!("\n<details>\n<summary>{summary}</summary>\n{content}\n</details>\n")
}

/// Escapes the characters outside of inline code that would start HTML or emphasis.
fn escape(text: &str) -> String {
    let parts = text
        .split('`')
        .enumerate()
        .map(|(index, part)| match index % 2 {
            0 => part.replace('<', "\\<").replace('*', "\\*"),
            _ => part.to_owned(),
        });
    parts.collect::<Vec<_>>().join("`")
}
