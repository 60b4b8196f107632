//! Runs the commands of one case, and reads their results.

use std::collections::BTreeMap;

use rand::SeedableRng;
use rand_pcg::Pcg64Mcg;
use serde_json::Value;

use crate::support::sandbox::{self, Row, Sandbox};

/// Why a case does not pass.
pub enum Failure {
    /// lbsim has refused a command with this error. Most generators can produce an invalid one.
    Refused(String),
    /// An oracle is violated.
    Wrong(String),
}

pub type OracleResult<T> = Result<T, Failure>;

/// Fails the case with a formatted reason unless the condition holds.
macro_rules! require {
    ($condition:expr, $($reason:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            let reason = format!($($reason)+);
            return Err($crate::generated::case::Failure::Wrong(reason));
        }
    };
}
pub(super) use require;

/// Turns a refusal into a violation, for a command that must be valid because an earlier one was.
pub fn must_be_valid<T>(outcome: OracleResult<T>) -> OracleResult<T> {
    outcome.map_err(|failure| match failure {
        Failure::Refused(error) => Failure::Wrong(format!("the last command is refused: {error}")),
        wrong @ Failure::Wrong(_) => wrong,
    })
}

/// One seed of one oracle: its random numbers, and the directory in which its commands run.
pub struct Case {
    pub stream: Pcg64Mcg,
    pub sandbox: Sandbox,
    /// The commands so far.
    pub commands: Vec<String>,
}

impl Case {
    pub fn new(seed: u64) -> Self {
        Self {
            stream: Pcg64Mcg::seed_from_u64(seed),
            sandbox: Sandbox::with_files(&[]),
            commands: Vec::new(),
        }
    }

    /// Runs a command with the `extra` arguments, which may contain spaces, and returns its output.
    pub fn lbsim(&mut self, arguments: &str, extra: &[&str]) -> OracleResult<String> {
        self.commands
            .push(format!("lbsim {arguments} {}", extra.join(" ")));
        let (code, output, error) = sandbox::run(self.sandbox.command(arguments).args(extra));
        if code == 2 {
            return Err(Failure::Refused(error + &output));
        }
        require!(code == 0, "exit code {code}: {error}");

        let mut words = output.split(|c: char| !c.is_alphanumeric());
        let is_sane =
            !words.any(|word| word == "NaN" || word == "inf") && !output.contains("bug in");
        require!(is_sane, "the output has NaN, inf or a reported bug");
        Ok(output)
    }

    /// Runs a command like [`Self::lbsim`], but with `--json`.
    pub fn json(&mut self, arguments: &str, extra: &[&str]) -> OracleResult<Value> {
        let output = self.lbsim(&format!("{arguments} --json"), extra)?;
        Ok(serde_json::from_str(&output).expect("JSON"))
    }

    /// Returns the JSON of `lbsim run`.
    pub fn run_json(&mut self, options: &str) -> OracleResult<Value> {
        self.json(&format!("run {options} --threads 1"), &[])
    }

    /// Returns the JSON of `lbsim sweep`, which also writes its files to `out`.
    pub fn sweep_json(&mut self, options: &str) -> OracleResult<Value> {
        self.json(&format!("sweep {options} --threads 1 --out out"), &[])
    }

    /// Returns the metrics of `lbsim run`.
    pub fn run(&mut self, options: &str) -> OracleResult<Means> {
        Ok(Means::new(&self.run_json(options)?["points"][0]))
    }

    /// Returns the only point of a sweep, which unlike `run` does not fail if it misses its SLO.
    pub fn point(&mut self, options: &str) -> OracleResult<Value> {
        Ok(self.sweep_json(options)?["points"][0].take())
    }

    /// Returns the metrics of each point of a sweep.
    pub fn sweep(&mut self, options: &str) -> OracleResult<Vec<Means>> {
        let result = self.sweep_json(options)?;
        Ok(items(&result["points"]).iter().map(Means::new).collect())
    }

    /// Reads a table of the last results. It has no rows if it was not written.
    pub fn table(&self, name: &str) -> Vec<Row> {
        let name = format!("out/{name}.csv");
        if self.sandbox.path(&name).exists() {
            self.sandbox.table(&name)
        } else {
            Vec::new()
        }
    }
}

/// The mean of each metric of one result, or `None` if it is unknown.
pub struct Means(BTreeMap<String, Option<f64>>);

impl Means {
    /// Reads the metrics of a point in the output of `--json`.
    pub fn new(point: &Value) -> Self {
        let mut means = BTreeMap::new();
        for (name, metric) in point["metrics"].as_object().expect("metrics") {
            means.insert(name.clone(), metric["mean"].as_f64());
        }
        Self(means)
    }

    /// Reads a row of `points.csv`.
    pub fn from_row(row: &Row) -> Self {
        let mut means = BTreeMap::new();
        for (name, cell) in row {
            means.insert(name.clone(), cell.parse().ok());
        }
        Self(means)
    }

    /// Returns a metric, or `None` if it is unknown.
    pub fn known(&self, name: &str) -> Option<f64> {
        self.0[name]
    }

    /// Returns a metric, with 0 for an unknown one.
    pub fn get(&self, name: &str) -> f64 {
        self.known(name).unwrap_or(0.0)
    }

    /// Lists the metrics that both have, and in which they differ.
    pub fn differences(&self, other: &Self) -> Vec<String> {
        let mut names = Vec::new();
        for (name, mean) in &self.0 {
            if other.0.get(name).is_some_and(|other| other != mean) {
                names.push(name.clone());
            }
        }
        names
    }
}

/// Adds up a column of counts. An empty or missing cell is 0.
pub fn total<'a>(rows: impl IntoIterator<Item = &'a Row>, column: &str) -> u64 {
    let cells = rows.into_iter().filter_map(|row| row.get(column));
    cells
        .filter(|cell| !cell.is_empty())
        .map(|cell| cell.parse::<u64>().expect(column))
        .sum()
}

/// Returns the items of a JSON array.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}
