//! Builds the cases from the rows of the CSV files in `validation/theory`, as `tables.toml` specifies.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use super::measure::{MEASURES, Measure};
use super::rule::PrecisionRule;
use super::template::ScenarioTemplate;
use super::{files, formula};

static TABLES: LazyLock<Tables> = LazyLock::new(|| {
    toml::from_str(files::text(files::SPECIFICATION))
        .unwrap_or_else(|error| panic!("validation/theory/tables.toml: {error}"))
});

/// The content of `tables.toml`, whose comments explain the keys.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Tables {
    quick: Vec<String>,
    rules: BTreeMap<String, PrecisionRule>,
    common: BTreeMap<String, Template>,
    table: Vec<Table>,
}

/// Describes how the rows of one CSV file become cases.
#[derive(Deserialize)]
struct Table {
    name: String,
    /// The variants in which each row is run.
    #[serde(default = "one_way")]
    ways: Vec<String>,
    /// A condition that selects the rows to use.
    when: Option<String>,
    compare: Vec<Column>,
    #[serde(flatten)]
    texts: BTreeMap<String, Template>,
}

/// A named template in `tables.toml`. It may contain `${...}` placeholders.
#[derive(Deserialize)]
#[serde(untagged)]
enum Template {
    Number(f64),
    Plain(String),
    /// Concatenated copies of a template, in which the variable `i` counts from 1.
    Copies {
        copies: String,
        text: String,
    },
    /// A choice of templates, selected by the row's cell in one column.
    ByCell(BTreeMap<String, BTreeMap<String, String>>),
}

/// A column of known values, and how to measure and judge it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Column {
    #[serde(rename = "column")]
    name: String,
    rule: String,
    measure: Option<String>,
    known: Option<String>,
    at: Option<String>,
    per: Option<String>,
    when: Option<String>,
}

fn one_way() -> Vec<String> {
    vec![String::new()]
}

/// One scenario to simulate and the known values to compare it with. It comes from one row, or from
/// several rows that share a scenario.
#[derive(Clone)]
pub struct Case {
    /// The name of the table.
    pub table: &'static str,
    /// The unique name of the case.
    pub name: String,
    /// The scenario.
    pub template: ScenarioTemplate,
    /// The known values.
    pub targets: Vec<KnownValue>,
}

/// A known value and the measurement that should agree with it.
#[derive(Clone)]
pub struct KnownValue {
    /// The ID of the table row, followed by `@` and the variant if there is one.
    pub case: String,
    /// The column of the table.
    pub column: &'static str,
    /// The name of `rule` in `tables.toml`.
    pub rule_name: &'static str,
    /// The required precision.
    pub rule: &'static PrecisionRule,
    /// The known value.
    pub value: f64,
    /// The standard error of the known value.
    pub standard_error: f64,
    /// The maximum deviation of the known value, if its source states a range instead of an error.
    pub range: f64,
    /// Extracts the simulated value from a run.
    pub measure: Measure,
    /// The parameter of `measure`.
    pub parameter: f64,
    /// The divisor that is applied to the simulated value.
    pub divisor: f64,
}

/// Returns the cases. `quick` keeps only those of `--quick`. `only` keeps those whose name contains
/// it or whose table has that name.
pub fn cases(quick: bool, only: Option<&str>) -> Vec<Case> {
    let mut cases = Vec::new();
    TABLES
        .table
        .iter()
        .for_each(|table| table.add_cases(&mut cases));
    cases.retain(|case| {
        only.is_none_or(|only| case.name.contains(only) || case.table == only)
            && (!quick || TABLES.quick.contains(&case.name))
    });
    cases
}

/// Returns the names of all tables.
pub fn table_names() -> Vec<&'static str> {
    TABLES
        .table
        .iter()
        .map(|table| table.name.as_str())
        .collect()
}

impl Table {
    fn add_cases(&'static self, cases: &mut Vec<Case>) {
        let text = files::text(&format!("{}.csv", self.name));
        for cells in csv::Reader::from_reader(text.as_bytes()).deserialize() {
            let cells: BTreeMap<String, String> = cells.expect("a whole row");
            for way in &self.ways {
                let row = Row {
                    table: self,
                    cells: cells.clone(),
                    way,
                };
                let targets = row.targets();
                let name = row.name("case");
                match cases.last_mut() {
                    _ if targets.is_empty() => {}
                    Some(case) if case.name == name => case.targets.extend(targets),
                    _ => {
                        let template = row.template();
                        cases.push(Case {
                            table: &self.name,
                            name,
                            template,
                            targets,
                        });
                    }
                }
            }
        }
    }
}

/// A table row in one of its variants, which `tables.toml` calls ways.
#[derive(Clone)]
struct Row {
    table: &'static Table,
    cells: BTreeMap<String, String>,
    way: &'static str,
}

impl Row {
    /// Expands the template `key` and appends the variant.
    fn name(&self, key: &str) -> String {
        let separator = if self.way.is_empty() { "" } else { "@" };
        format!("{}{separator}{}", self.text(key), self.way)
    }

    /// Lists the known values of this row, in the columns whose conditions select it.
    fn targets(&self) -> Vec<KnownValue> {
        // Check the conditions first, because the templates need not cover a row that is left out.
        if !self.is_selected_by(self.table.when.as_deref()) {
            return Vec::new();
        }

        self.table
            .compare
            .iter()
            .filter(|column| self.is_selected_by(column.when.as_deref()))
            .filter_map(|column| self.target(column))
            .collect()
    }

    fn is_selected_by(&self, when: Option<&str>) -> bool {
        when.is_none_or(|condition| self.holds(condition))
    }

    /// Returns the known value in `column`, or `None` if its cell is empty.
    fn target(&self, column: &'static Column) -> Option<KnownValue> {
        let measure = find_measure(column.measure.as_deref().unwrap_or(&column.name));
        let value = self.try_number(column.known.as_deref().unwrap_or(&column.name))?;

        Some(KnownValue {
            case: self.name("case_id"),
            column: &column.name,
            rule_name: &column.rule,
            rule: &TABLES.rules[&column.rule],
            value,
            standard_error: self.uncertainty(column, "se"),
            range: self.uncertainty(column, "range"),
            measure,
            parameter: self.number(column.at.as_deref().unwrap_or("1")),
            divisor: self.number(column.per.as_deref().unwrap_or("1")),
        })
    }

    /// Returns the number in the column `NAME_SUFFIX` that accompanies `column`, or 0 if the table has
    /// no such column.
    fn uncertainty(&self, column: &Column, suffix: &str) -> f64 {
        match self.cells.get(&format!("{}_{suffix}", column.name)) {
            Some(cell) => parse_or_nan(cell),
            None => 0.0,
        }
    }

    fn template(&self) -> ScenarioTemplate {
        ScenarioTemplate {
            body: self.text("scenario"),
            quantum_ns: self.number("hop") as u64,
            warmup: self.number("warmup"),
            pilot_window: self.number("pilot"),
            is_scalable: self.holds("scalable"),
            max_samples: self.number("samples") as u64,
            min_sample_interval: self.number("sample"),
            max_window: self.number("longest"),
            max_part: self.number("part"),
            events_per_service: self.number("events"),
            mean_up: self.number("up"),
            mean_down: self.number("down"),
        }
    }

    /// Expands a name. The table's templates take precedence, then the row's cells, then
    /// `[common]`.
    fn text(&self, name: &str) -> String {
        let table_template = self.table.texts.get(name);
        if table_template.is_none() && (self.cells.contains_key(name) || self.is_way(name)) {
            return self.cell(name).to_owned();
        }

        let Some(template) = table_template.or_else(|| TABLES.common.get(name)) else {
            panic!("{}: no `{name}`", self.table.name);
        };
        match template {
            Template::Number(number) => number.to_string(),
            Template::Plain(text) => self.expand(text),
            Template::Copies { copies, text } => {
                let mut expanded = String::new();
                for i in 1..=self.number(copies) as u32 {
                    let mut row = self.clone();
                    row.cells.insert("i".to_owned(), i.to_string());
                    expanded += &row.expand(text);
                }
                expanded
            }
            Template::ByCell(columns) => {
                let (column, texts) = columns.first_key_value().expect("a column");
                let cell = self.cell(column);
                let Some(text) = texts.get(cell).or_else(|| texts.get("else")) else {
                    panic!("no `{name}` for {column} = `{cell}`");
                };
                self.expand(text)
            }
        }
    }

    fn is_way(&self, name: &str) -> bool {
        name == "way" || self.table.ways.iter().any(|way| way == name)
    }

    /// Returns the cell of a column. The name of a variant acts as a column that is 1 while that
    /// variant is run, and 0 otherwise.
    fn cell(&self, column: &str) -> &str {
        match column {
            "way" => self.way,
            way if way == self.way => "1",
            way if self.is_way(way) => "0",
            _ => self
                .cells
                .get(column)
                .unwrap_or_else(|| panic!("no column `{column}`")),
        }
    }

    /// Evaluates a formula. A name that does not expand to a number is NaN.
    fn number(&self, formula: &str) -> f64 {
        formula::evaluate(formula, &|name| parse_or_nan(&self.text(name)))
    }

    /// Evaluates a formula. Returns `None` if the result is not a number, as for an empty cell.
    fn try_number(&self, formula: &str) -> Option<f64> {
        let value = self.number(formula);
        (!value.is_nan()).then_some(value)
    }

    /// Evaluates a condition, which is a formula with the value 1 or 0.
    fn holds(&self, condition: &str) -> bool {
        self.number(condition) > 0.5
    }

    /// Replaces every `${...}` in a template.
    fn expand(&self, text: &str) -> String {
        let mut parts = text.split("${");
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (formula, rest) = part.split_once('}').expect("`}` after `${`");
            if formula.contains(|c: char| !c.is_alphanumeric() && c != '_') {
                expanded += &self.number(formula).to_string();
            } else {
                expanded += &self.text(formula);
            }
            expanded += rest;
        }
        expanded
    }
}

fn find_measure(name: &str) -> Measure {
    let Some((_, measure)) = MEASURES.iter().find(|(known, _)| *known == name) else {
        panic!("no measure `{name}`");
    };
    *measure
}

fn parse_or_nan(text: &str) -> f64 {
    text.parse().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The counts catch a row that is dropped by mistake.
    #[test]
    fn every_row_becomes_a_valid_scenario() {
        let cases = cases(false, None);
        let mut names: Vec<&str> = cases.iter().map(|case| case.name.as_str()).collect();
        let targets: usize = cases.iter().map(|case| case.targets.len()).sum();
        assert_eq!((cases.len(), targets), (574, 2_808));
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), cases.len());
        for case in &cases {
            case.template
                .scenario(&case.name, case.template.pilot_window, 1);
        }
        assert_eq!(super::cases(true, None).len(), TABLES.quick.len());
    }

    #[test]
    fn quick_has_a_case_of_each_table_but_the_two_slowest() {
        let quick = cases(true, None);
        let mut left_out = table_names();
        left_out.retain(|name| quick.iter().all(|case| case.table != *name));
        assert_eq!(left_out, ["stale_polls", "gossip_clocks"]);
    }
}
