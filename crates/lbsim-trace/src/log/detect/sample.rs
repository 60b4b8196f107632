//! The cells of the first lines of a file, by their field.

use std::collections::{BTreeMap, BTreeSet};

use sim_core::UserError;
use sim_core::util::table::NumberStyle;
use sim_core::util::time::SECOND;

use crate::log::fields::{Part, find_meaning};
use crate::log::format::Field;
use crate::log::records::{Place, Syntax, TimestampStyle};
use crate::log::values::{is_placeholder, is_status};

/// The number of records from which the format is detected.
const SAMPLE_RECORDS: usize = 1_000;

/// The first records of a file that can be requests.
pub struct Sample<'h> {
    /// The file as written in the scenario.
    pub file: &'h str,
    /// Splits the records.
    pub syntax: Syntax,
    /// The fields, in the order in which the records have them.
    pub columns: Vec<Column>,
    /// The text of each record, by the number of its first line.
    records: BTreeMap<u64, &'h str>,
}

/// One field across the records of a [`Sample`].
pub struct Column {
    /// The name of the field, or its number if it has none.
    pub name: String,
    /// Where the records have it.
    pub place: Place,
    /// What the commas and points in its numbers mean.
    pub style: NumberStyle,
    /// The cell of each record that has the field, by the number of its line.
    pub cells: BTreeMap<u64, String>,
}

impl<'h> Sample<'h> {
    /// Reads the start of `file` in this `syntax`. Leaves out the lines that are not in that syntax.
    pub fn new(head: &'h str, syntax: Syntax, file: &'h str) -> Self {
        let mut scratch = syntax.create_scratch();
        let mut records = BTreeMap::new();
        let mut columns: Vec<Column> = Vec::new();
        let mut indices = BTreeMap::new();

        // A table has its columns even if it has no rows.
        let width = syntax.table().map_or(0, |table| table.header.names.len());
        let mut find_column = |place: Place, columns: &mut Vec<Column>| {
            *indices.entry(place.clone()).or_insert_with(|| {
                columns.push(Column {
                    name: syntax.name(&place),
                    place,
                    style: NumberStyle::default(),
                    cells: BTreeMap::new(),
                });
                columns.len() - 1
            })
        };
        for index in 0..width {
            find_column(Place::Column(index), &mut columns);
        }

        for (line, record) in syntax.split_block(head, true, &mut 0, &mut scratch).0 {
            let cells = syntax.list_cells(record, &mut scratch);
            if record.starts_with('#') || !may_be_request(&syntax, &cells) {
                continue;
            }
            for (place, text) in cells {
                let index = find_column(place, &mut columns);
                columns[index].cells.insert(line, text);
            }
            records.insert(line, record);
            if records.len() == SAMPLE_RECORDS {
                break;
            }
        }

        apply_labels(&mut columns);
        if let Some(table) = syntax.table() {
            for column in &mut columns {
                column.normalize_numbers(table.header.separator);
            }
        }
        Self {
            file,
            syntax,
            columns,
            records,
        }
    }

    /// Returns the records in order.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &'h str> {
        self.records.values().copied()
    }

    /// Returns the number of the first line of each record.
    pub fn lines(&self) -> impl Iterator<Item = u64> {
        self.records.keys().copied()
    }

    /// Returns the first record, if there is one.
    pub fn first_record(&self) -> Option<&'h str> {
        self.records().next()
    }

    /// Returns the column of a `field` that was taken from this sample.
    pub fn column(&self, field: &Field) -> &Column {
        self.find_at(&field.place).expect("it is of this sample")
    }

    /// Returns the column at `place`, if some record has it.
    pub fn find_at(&self, place: &Place) -> Option<&Column> {
        self.columns.iter().find(|column| column.place == *place)
    }

    /// Returns the column with this `name`, or else one whose name differs only in its case.
    pub fn find_named(&self, name: &str) -> Option<&Column> {
        let columns = || self.columns.iter();
        let exact = columns().find(|column| column.name == name);
        exact.or_else(|| columns().find(|column| column.name.eq_ignore_ascii_case(name)))
    }

    /// Keeps only the records that start in these `lines`.
    pub fn keep(&mut self, lines: &BTreeSet<u64>) {
        self.records.retain(|line, _| lines.contains(line));
        for column in &mut self.columns {
            column.cells.retain(|line, _| lines.contains(line));
        }
    }

    /// Creates an error that points at the first value of `column`.
    pub fn error_at(&self, column: &Column, message: impl Into<String>) -> UserError {
        match column.cells.iter().find(|(_, text)| !is_placeholder(text)) {
            Some((line, _)) => UserError::at(self.file, *line as usize, message.into()),
            None => UserError::new(message),
        }
    }
}

/// Names each word of a text log that follows one of NGINX's names for a duration, as in `request_time 0.031`.
fn apply_labels(columns: &mut [Column]) {
    let mut labels = BTreeMap::new();
    for column in &*columns {
        if let (Place::Word(number), Some(label)) = (&column.place, column.values().next())
            && find_meaning(label).is_some_and(|meaning| meaning.unit_ns == Some(SECOND))
        {
            labels.insert(Place::Word(number + 1), label.to_owned());
        }
    }
    for column in columns {
        if let Some(label) = labels.remove(&column.place) {
            column.name = label;
        }
    }
}

/// Returns whether a line with these `cells` can be a request. Any program starts its messages with a time, so a line
/// of an unknown text format needs more than that.
pub fn may_be_request(syntax: &Syntax, cells: &[(Place, String)]) -> bool {
    let Syntax::Text {
        timestamp,
        pattern: None,
    } = syntax
    else {
        return !cells.is_empty();
    };

    let has_request_line = cells.iter().any(|(place, _)| *place == Place::RequestLine);
    let has_status = cells.iter().any(|(place, text)| {
        let is_named_status = matches!(place, Place::Pair(name)
            if find_meaning(name).is_some_and(|meaning| meaning.part == Part::Status));
        is_status(text) && (has_request_line || is_named_status)
    });
    has_status || (has_request_line && *timestamp == TimestampStyle::InBrackets)
}

impl Column {
    /// Returns the values, without the placeholders for a missing value.
    pub fn values(&self) -> impl Iterator<Item = &str> + Clone {
        let cells = self.cells.values().map(String::as_str);
        cells.filter(|text| !is_placeholder(text))
    }

    /// Returns whether `is` holds for more than half of the values.
    pub fn holds_for_most(&self, is: impl Fn(&str) -> bool) -> bool {
        self.values().filter(|value| is(value)).count() * 2 > self.values().count()
    }

    /// Returns a field for this column, whose unit is still unknown.
    pub fn to_field(&self) -> Field {
        Field {
            name: self.name.clone(),
            place: self.place.clone(),
            items: None,
            unit_ns: None,
            bias_ns: 0,
            style: self.style,
        }
    }

    /// Finds the style of the numbers in a table with this `separator`, and rewrites those that are unambiguous.
    fn normalize_numbers(&mut self, separator: u8) {
        self.style = NumberStyle::of(self.values(), separator);
        for cell in self.cells.values_mut() {
            if let Some(text) = self.style.normalize(cell) {
                *cell = text.into_owned();
            }
        }
    }
}
