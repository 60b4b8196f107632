//! From the rows of `data/oracles/*.csv` to cases, as `data/oracles/tables.toml` says.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use super::experiment::Experiment;
use super::formula;
use super::measure::{MEASURES, Measure};
use super::rule::Rule;
use crate::files;

static TABLES: LazyLock<Tables> = LazyLock::new(|| {
    toml::from_str(files::text("oracles/tables.toml"))
        .unwrap_or_else(|error| panic!("data/oracles/tables.toml: {error}"))
});

/// `tables.toml`, which explains its keys.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Tables {
    quick: Vec<String>,
    rules: BTreeMap<String, Rule>,
    common: BTreeMap<String, Text>,
    table: Vec<Table>,
}

#[derive(Deserialize)]
struct Table {
    name: String,
    #[serde(default = "one_way")]
    ways: Vec<String>,
    when: Option<String>,
    compare: Vec<Column>,
    #[serde(flatten)]
    texts: BTreeMap<String, Text>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Text {
    Number(f64),
    Plain(String),
    /// Copies of a text, in which `i` counts from 1.
    Copies {
        copies: String,
        text: String,
    },
    /// A text for each cell of one column.
    ByCell(BTreeMap<String, BTreeMap<String, String>>),
}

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

/// One run of one row, or of rows that are compared in the same run.
#[derive(Clone)]
pub struct Case {
    pub table: &'static str,
    pub name: String,
    pub experiment: Experiment,
    pub targets: Vec<Target>,
}

#[derive(Clone)]
pub struct Target {
    /// The row and the way it is run.
    pub case: String,
    pub column: &'static str,
    pub rule_name: &'static str,
    pub rule: &'static Rule,
    pub known: f64,
    /// Standard error of the known value.
    pub error: f64,
    /// How far the known value may be off, if that is stated instead.
    pub range: f64,
    pub measure: Measure,
    pub at: f64,
    pub per: f64,
}

/// All cases, or those of `--quick`, whose name contains `only` or whose table has this name.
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

pub fn table_names() -> Vec<&'static str> {
    TABLES
        .table
        .iter()
        .map(|table| table.name.as_str())
        .collect()
}

impl Table {
    fn add_cases(&'static self, cases: &mut Vec<Case>) {
        let text = files::text(&format!("oracles/{}.csv", self.name));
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
                        let experiment = row.experiment();
                        cases.push(Case {
                            table: &self.name,
                            name,
                            experiment,
                            targets,
                        });
                    }
                }
            }
        }
    }
}

/// A row that is run in one way.
#[derive(Clone)]
struct Row {
    table: &'static Table,
    cells: BTreeMap<String, String>,
    way: &'static str,
}

impl Row {
    fn name(&self, of: &str) -> String {
        let separator = if self.way.is_empty() { "" } else { "@" };
        format!("{}{separator}{}", self.text(of), self.way)
    }

    fn targets(&self) -> Vec<Target> {
        let holds = |when: &Option<String>| when.iter().all(|when| self.holds(when));
        let or_one = |formula: &Option<String>| self.number(formula.as_deref().unwrap_or("1"));
        let Table { compare, when, .. } = self.table;
        let of_row = compare
            .iter()
            .filter(|column| holds(when) && holds(&column.when));
        let targets = of_row.map(|column| {
            let name = column.name.as_str();
            let cell = |suffix| self.cells.get(&format!("{name}_{suffix}"));
            let measure = column.measure.as_deref().unwrap_or(name);
            let of_measure = MEASURES.iter().find(|(name, _)| *name == measure);
            Target {
                case: self.name("case_id"),
                column: name,
                rule_name: &column.rule,
                rule: &TABLES.rules[&column.rule],
                known: self.number(column.known.as_deref().unwrap_or(name)),
                error: cell("se").map_or(0.0, |cell| number(cell)),
                range: cell("range").map_or(0.0, |cell| number(cell)),
                measure: of_measure
                    .unwrap_or_else(|| panic!("no measure `{measure}`"))
                    .1,
                at: or_one(&column.at),
                per: or_one(&column.per),
            }
        });
        // An empty cell is no target.
        targets.filter(|target| !target.known.is_nan()).collect()
    }

    fn experiment(&self) -> Experiment {
        Experiment {
            body: self.text("scenario"),
            quantum_ns: self.number("hop") as u64,
            warmup: self.number("warmup"),
            pilot: self.number("pilot"),
            is_scalable: self.holds("scalable"),
            samples: self.number("samples") as u64,
            sample: self.number("sample"),
            longest: self.number("longest"),
            events: self.number("events"),
        }
    }

    /// What a name stands for.
    fn text(&self, name: &str) -> String {
        let of_table = self.table.texts.get(name);
        if of_table.is_none() && (self.cells.contains_key(name) || self.is_way(name)) {
            return self.cell(name).to_owned();
        }
        let text = of_table.or_else(|| TABLES.common.get(name));
        match text.unwrap_or_else(|| panic!("{}: no `{name}`", self.table.name)) {
            Text::Number(number) => number.to_string(),
            Text::Plain(text) => self.filled(text),
            Text::Copies { copies, text } => {
                let copy = |i: u32| {
                    let mut row = self.clone();
                    row.cells.insert("i".to_owned(), i.to_string());
                    row.filled(text)
                };
                (1..=self.number(copies) as u32).map(copy).collect()
            }
            Text::ByCell(columns) => {
                let (column, texts) = columns.first_key_value().expect("a column");
                let cell = self.cell(column);
                let text = texts.get(cell).or_else(|| texts.get("else"));
                self.filled(text.unwrap_or_else(|| panic!("no `{name}` for {column} = `{cell}`")))
            }
        }
    }

    fn is_way(&self, name: &str) -> bool {
        name == "way" || self.table.ways.iter().any(|way| way == name)
    }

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

    /// The value of a formula; a name that stands for no number is NaN in it.
    fn number(&self, formula: &str) -> f64 {
        formula::value(formula, &|name| number(&self.text(name)))
    }

    /// Conditions are 1 or 0.
    fn holds(&self, condition: &str) -> bool {
        self.number(condition) > 0.5
    }

    /// A text with every `${...}` replaced.
    fn filled(&self, text: &str) -> String {
        let mut parts = text.split("${");
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (formula, rest) = part.split_once('}').expect("`}` after `${`");
            if formula.contains(|c: char| !c.is_alphanumeric() && c != '_') {
                filled += &self.number(formula).to_string();
            } else {
                filled += &self.text(formula);
            }
            filled += rest;
        }
        filled
    }
}

fn number(text: &str) -> f64 {
    text.parse().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A row that is left out by mistake changes the number of cases or targets.
    #[test]
    fn every_row_is_a_scenario_and_none_is_lost() {
        let cases = cases(false, None);
        let mut names: Vec<&str> = cases.iter().map(|case| case.name.as_str()).collect();
        let targets: usize = cases.iter().map(|case| case.targets.len()).sum();
        assert_eq!((cases.len(), targets), (545, 2_771));
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), cases.len());
        for case in &cases {
            case.experiment
                .scenario(&case.name, case.experiment.pilot, 1);
        }
        assert_eq!(super::cases(true, None).len(), TABLES.quick.len());
    }
}
