//! Writes CSV files in which a spreadsheet takes no text for a formula.
//!
//! Labels are free text, and a spreadsheet evaluates a cell such as `=1+1` or `+10%` even if it is in
//! quotes. Such a cell gets a leading apostrophe, which marks text in a spreadsheet. A cell that already
//! starts with an apostrophe gets another, so removing one from any cell restores the original text.

use std::io::{self, Write};

/// The characters with which a formula can start, according to OWASP's page "CSV Injection".
const FORMULA_STARTS: [char; 7] = ['=', '+', '-', '@', '\t', '\r', '\n'];

/// The writer of every CSV file of the results.
pub(super) struct CsvWriter<'w>(csv::Writer<&'w mut dyn Write>);

impl<'w> CsvWriter<'w> {
    pub fn new(out: &'w mut dyn Write) -> Self {
        Self(csv::Writer::from_writer(out))
    }

    /// Writes the header or a row.
    pub fn write_record(
        &mut self,
        cells: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> io::Result<()> {
        for cell in cells {
            let cell = cell.as_ref();
            if needs_apostrophe(cell) {
                self.0.write_field(format!("'{cell}"))?;
            } else {
                self.0.write_field(cell)?;
            }
        }
        Ok(self.0.write_record(None::<&str>)?)
    }

    /// Writes the rows that are still buffered.
    pub fn finish(mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Returns whether `text` is a finite number without a unit, such as `-1.5` or `2e3`.
pub(super) fn is_number(text: &str) -> bool {
    text.parse().is_ok_and(f64::is_finite)
}

fn needs_apostrophe(cell: &str) -> bool {
    // A spreadsheet can be set to remove leading spaces.
    let may_be_formula = cell.trim_start_matches(' ').starts_with(FORMULA_STARTS);
    cell.starts_with('\'') || may_be_formula && !is_number(cell)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format_row(cells: &[&str]) -> String {
        let mut bytes = Vec::new();
        let mut csv = CsvWriter::new(&mut bytes);
        csv.write_record(cells).expect("a vector accepts all bytes");
        csv.finish().expect("a vector accepts all bytes");
        String::from_utf8(bytes).expect("text")
    }

    #[test]
    fn a_formula_or_an_apostrophe_gets_an_apostrophe() {
        for cell in [
            "=1+1", "+10%", "-1+1", "@SUM(1)", "\t1", " =1", "-inf", "-", "'a", "'-1",
        ] {
            assert_eq!(format_row(&[cell, "a"]), format!("'{cell},a\n"));
        }
        assert_eq!(format_row(&["\r=1,2"]), "\"'\r=1,2\"\n");
    }

    #[test]
    fn numbers_and_other_texts_stay() {
        let cells = ["-1.5", "+2", "-1e-7", "", "a-b", "c=d", "it's", "inf"];
        assert_eq!(format_row(&cells), cells.join(",") + "\n");
    }
}
