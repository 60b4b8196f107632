//! Reads the files in `validation/experiments`.
//!
//! If a run combines a cell with a test, its scenario is the file's `scenario` with three lists of
//! overrides: the `lbsim` of the cell's proxy in `[usual]`, the `lbsim` of the cell, and the entry in
//! `[tests]`.

use std::path::{Path, PathBuf};
use std::{env, fs};

use serde::de::DeserializeOwned;
use sim_core::config::Scenario;
use toml::{Table, Value};

use crate::ROOT;
use crate::recorded_cells::parse_scenario;

/// A real and a simulated percentage agree within this many percentage points, plus
/// [`RELATIVE_TOLERANCE`].
pub const ABSOLUTE_TOLERANCE: f64 = 0.5;
/// The part of the tolerance that is a fraction of the simulated value.
const RELATIVE_TOLERANCE: f64 = 0.15;

/// Returns by how many percentage points a real value may differ from `simulated_percent`.
pub fn tolerance(simulated_percent: f64) -> f64 {
    ABSOLUTE_TOLERANCE + RELATIVE_TOLERANCE * simulated_percent.abs()
}

/// Returns the path of a file in `validation/experiments`.
pub fn locate(name: &str) -> PathBuf {
    Path::new(ROOT).join("validation/experiments").join(name)
}

/// Reads a TOML file in `validation/experiments`.
pub fn read_cells(name: &str) -> Table {
    let text = fs::read_to_string(locate(name)).expect(name);
    text.parse().expect(name)
}

/// Reads the rows of a CSV file in `validation/experiments`.
pub fn read_rows<T: DeserializeOwned>(name: &str) -> Vec<T> {
    let reader = csv::Reader::from_path(locate(name)).expect(name);
    let rows = reader.into_deserialize();
    rows.map(|row| row.expect(name)).collect()
}

/// Returns the entry of `[usual]` for the proxy of `cell`, if `file` has one.
pub fn find_usual<'f>(file: &'f Table, cell: &Value) -> Option<&'f Value> {
    file.get("usual")?.get(cell["proxy"].as_str()?)
}

/// Returns the scenario in which the load balancer of `cell` undergoes `test`.
pub fn build_scenario(file: &Table, cell: &str, test: &str) -> Scenario {
    let cell = &file["cells"][cell];
    let mut overrides = Vec::new();
    overrides.extend(find_usual(file, cell).and_then(|usual| usual.get("lbsim")));
    overrides.push(&cell["lbsim"]);
    overrides.push(&file["tests"][test]);
    parse_scenario(file["scenario"].as_str().expect("a text"), &overrides)
}

/// Returns whether `name` contains one of the comma-separated words in `LBSIM_CASE`, if that is set.
pub fn is_named(name: &str) -> bool {
    let words = env::var("LBSIM_CASE").unwrap_or_default();
    words.split(',').any(|word| name.contains(word))
}

/// Returns the problem with a recorded case, which must be marked as a known difference if and only
/// if it disagrees with the simulation. `case` names the case and its values.
pub fn find_wrong_mark(case: &str, agrees: bool, is_marked: bool) -> Option<String> {
    match (agrees, is_marked) {
        (true, true) => Some(format!(
            "agrees, but is marked as a known difference: {case}"
        )),
        (false, false) => Some(format!("disagrees: {case}")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_cases_that_disagree_must_be_marked() {
        for agrees in [true, false] {
            assert!(find_wrong_mark("case", agrees, agrees).is_some());
            assert!(find_wrong_mark("case", agrees, !agrees).is_none());
        }
    }
}
