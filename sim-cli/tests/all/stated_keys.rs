//! Checks that each scenario key either has an effect or gets a warning, and never both.
//!
//! `stated_keys/keys.toml` gives each key two very different values. A *cell* simulates both values under
//! one policy, in `stated_keys/storm.toml`, and compares all metrics. The cells run only in a campaign.
//! `LBSIM_CASE=health_checks.` runs those of the keys with this text in their path.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use lbsim_runner::study::audit::{SettingsAudit, SideEffect};
use lbsim_runner::study::{Document, KEYS, Study, declared_path};
use rayon::prelude::*;
use serde::Deserialize;
use sim_core::MetricId;
use sim_core::config::Scenario;
use sim_core::config::{BALANCER_KEYS, is_ignored_by_proxies, is_in_tables};
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::settings::path_covers;

use crate::support::repository::ROOT;
use crate::support::scope::is_campaign;

/// The contents of `keys.toml`, which explains the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Matrix {
    policies: BTreeMap<String, String>,
    contexts: BTreeMap<String, Vec<String>>,
    rows: Vec<Row>,
    exceptions: Vec<Exception>,
    left_out: Vec<LeftOut>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    key: String,
    values: [String; 2],
    #[serde(default)]
    with: Vec<String>,
    only: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Exception {
    keys: Vec<String>,
    policies: Vec<String>,
    reason: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LeftOut {
    keys: Vec<String>,
    reason: String,
}

/// What one key does under one policy.
#[derive(Clone, Debug, PartialEq)]
enum Outcome {
    HasEffect,
    Warned,
    Refused,
    /// The key has no effect, and there is no warning.
    Silent,
    /// The warning is false, or depends on where the key is stated.
    Wrong(String),
}

/// A scenario that states one key, with its audit.
struct Stated {
    scenario: Scenario,
    /// Whether a warning says that the key has no effect.
    is_warned: bool,
    /// What the key still does according to that warning.
    side_effect: Option<SideEffect>,
}

/// Where a user states a key.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Place {
    File,
    Option,
    PolicyTable,
}

/// One row of the matrix under one policy.
struct Cell<'a> {
    matrix: &'a Matrix,
    storm: &'a str,
    row: &'a Row,
    policy: &'a str,
}

fn read(name: &str) -> String {
    let path = Path::new(ROOT).join("sim-cli/tests/stated_keys").join(name);
    std::fs::read_to_string(path).expect(name)
}

fn read_matrix() -> Matrix {
    toml::from_str(&read("keys.toml")).expect("a valid matrix")
}

impl Cell<'_> {
    /// Returns the policy, the settings of the row, and the key with `value` as overrides of the storm.
    fn list_overrides(&self, key: &str, value: &str) -> Vec<(String, String)> {
        let mut settings = Vec::new();
        for entry in &self.row.with {
            match self.matrix.contexts.get(entry) {
                Some(context) => settings.extend(context),
                None => settings.push(entry),
            }
        }

        let policy = self.matrix.policies[self.policy].clone();
        let mut overrides = vec![("policy".to_owned(), policy)];
        for setting in settings {
            let (key, value) = setting.split_once('=').expect("a context or KEY=VALUE");
            overrides.push((key.to_owned(), value.to_owned()));
        }
        overrides.push((key.to_owned(), value.to_owned()));
        overrides
    }

    /// States the row's key under the path `key`. Returns `None` if lbsim refuses the scenario.
    fn state(&self, key: &str, value: &str, place: Place) -> Option<Stated> {
        let document = Document::parse(self.storm, &self.list_overrides(key, value)).ok()?;
        let study = Study::resolve(&document, &|_| Err(String::new()), &[]).ok()?;

        let mut audit = SettingsAudit::default();
        let is_changed = |path: &str| place == Place::Option && path_covers(key, path);
        audit.audit_keys(
            document.root(),
            study.first(),
            &study.scenarios,
            is_changed,
            false,
        );

        let warning = audit
            .ignored
            .iter()
            .find(|ignored| path_covers(key, &ignored.key));
        let side_effect = warning.and_then(|warning| warning.side_effect);
        Some(Stated {
            scenario: study.first().clone(),
            is_warned: warning.is_some(),
            side_effect,
        })
    }

    /// Returns another place in which `value` gets a different warning than `in_file`.
    fn find_inconsistent_place(&self, value: &str, in_file: &Stated) -> Option<Place> {
        let key = &self.row.key;
        let policy = &in_file.scenario.policy;
        let mut places = vec![(Place::Option, key.clone())];
        let is_per_policy = is_in_tables(key, &BALANCER_KEYS) && !is_ignored_by_proxies(key);
        if policy.system().is_some() && is_per_policy {
            places.push((
                Place::PolicyTable,
                format!("policy.{}.{key}", policy.name()),
            ));
        }

        for (place, path) in places {
            let stated = self.state(&path, value, place);
            if stated.is_none_or(|stated| stated.is_warned != in_file.is_warned) {
                return Some(place);
            }
        }
        None
    }

    fn examine(&self) -> Outcome {
        let Row { key, values, .. } = self.row;
        let stated = values
            .each_ref()
            .map(|value| self.state(key, value, Place::File));
        let [Some(first), Some(second)] = stated else {
            return Outcome::Refused;
        };
        let mut differences = list_differences(&first.scenario, &second.scenario);
        // A key without an effect or a warning in a file needs an exception, whatever it gets in other places.
        if !second.is_warned && differences.is_empty() {
            return Outcome::Silent;
        }
        if let Some(place) = self.find_inconsistent_place(&values[1], &second) {
            return Outcome::Wrong(format!("the warning differs for the place {place:?}"));
        }

        if second.side_effect == Some(SideEffect::HerdWindow) {
            differences.retain(|name| *name != MetricId::HerdIndex.metric().name);
        }
        if !first.is_warned || !second.is_warned {
            return if differences.is_empty() {
                Outcome::Silent
            } else {
                Outcome::HasEffect
            };
        }

        // The storm states its duration, but most scenarios do not.
        let is_as_long =
            first.scenario.default_duration_ns() == second.scenario.default_duration_ns();
        if !is_as_long && second.side_effect != Some(SideEffect::RecoveryWait) {
            differences.push("the default duration");
        }
        if differences.is_empty() {
            Outcome::Warned
        } else {
            Outcome::Wrong(format!("has a warning, but changes {differences:?}"))
        }
    }

    fn is_covered_by(&self, exception: &Exception) -> bool {
        exception.keys.contains(&self.row.key)
            && exception.policies.iter().any(|name| name == self.policy)
    }
}

/// Simulates both scenarios, and returns the names of the metrics that differ.
fn list_differences(first: &Scenario, second: &Scenario) -> Vec<&'static str> {
    let [first, second] = [first, second].map(|scenario| {
        let result = simulate(scenario, 0, Options::default(), &|_| {}).expect("a run");
        RunMetrics::from_result(scenario, &result)
    });
    let metrics = sim_core::metrics::METRICS.iter();
    let different = metrics.filter(|metric| first.value(metric.id) != second.value(metric.id));
    different.map(|metric| metric.name).collect()
}

/// Returns the failures among the `cells` of one row, each with its `outcome`.
fn judge_row(matrix: &Matrix, cells: &[(Cell<'_>, Outcome)]) -> Vec<String> {
    let row = cells[0].0.row;
    let mut policies_by_problem: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let is_always_refused = cells
        .iter()
        .all(|(_, outcome)| *outcome == Outcome::Refused);
    for (cell, outcome) in cells {
        let is_explained = matrix
            .exceptions
            .iter()
            .any(|exception| cell.is_covered_by(exception));
        let problem = match outcome {
            Outcome::Silent if !is_explained => "has no effect and no warning",
            Outcome::Refused if is_always_refused => "is refused",
            Outcome::Wrong(problem) => problem,
            _ => continue,
        };
        policies_by_problem
            .entry(problem)
            .or_default()
            .push(cell.policy);
    }

    let describe = |(problem, policies): (&str, Vec<&str>)| {
        format!(
            "{} with {:?} {problem}: {}",
            row.key,
            row.with,
            policies.join(" ")
        )
    };
    policies_by_problem.into_iter().map(describe).collect()
}

/// Returns a failure for each key and policy of an exception that `cells` have run but do not need.
fn find_needless_exceptions(matrix: &Matrix, cells: &[(Cell<'_>, Outcome)]) -> Vec<String> {
    let mut failures = Vec::new();
    for exception in &matrix.exceptions {
        let mut is_needed: BTreeMap<(&str, &str), bool> = BTreeMap::new();
        for (cell, outcome) in cells
            .iter()
            .filter(|(cell, _)| cell.is_covered_by(exception))
        {
            *is_needed.entry((&cell.row.key, cell.policy)).or_default() |=
                *outcome == Outcome::Silent;
        }
        for ((key, policy), _) in is_needed.iter().filter(|(_, is_needed)| !**is_needed) {
            failures.push(format!(
                "{key} needs no exception for {policy}: {}",
                exception.reason
            ));
        }
    }
    failures
}

#[test]
#[ignore = "slow"]
fn each_key_has_an_effect_or_a_true_warning() {
    let chosen = match std::env::var("LBSIM_CASE") {
        Ok(word) => word,
        Err(_) if is_campaign() => String::new(),
        Err(_) => return,
    };
    let matrix = &read_matrix();
    let storm = &read("storm.toml");

    let mut cells = Vec::new();
    for row in matrix.rows.iter().filter(|row| row.key.contains(&chosen)) {
        let policies: Vec<&String> = match &row.only {
            Some(policies) => policies.iter().collect(),
            None => matrix.policies.keys().collect(),
        };
        cells.extend(policies.into_iter().map(|policy| Cell {
            matrix,
            storm,
            row,
            policy,
        }));
    }
    let outcomes: Vec<Outcome> = cells.par_iter().map(Cell::examine).collect();
    let cells: Vec<_> = cells.into_iter().zip(outcomes).collect();

    let mut failures = find_needless_exceptions(matrix, &cells);
    for row_cells in cells.chunk_by(|(a, _), (b, _)| std::ptr::eq(a.row, b.row)) {
        failures.extend(judge_row(matrix, row_cells));
    }
    assert!(
        failures.is_empty(),
        "of {} cells:\n{}",
        cells.len(),
        failures.join("\n")
    );
}

/// This test simulates nothing, so it runs with the ordinary tests.
#[test]
fn the_matrix_covers_every_declared_key() {
    let matrix = read_matrix();
    let in_rows: BTreeSet<String> = matrix
        .rows
        .iter()
        .map(|row| declared_path(&row.key))
        .collect();
    let left_out: Vec<&String> = matrix
        .left_out
        .iter()
        .flat_map(|group| &group.keys)
        .collect();
    let matches = |pattern: &str, path: &str| match pattern.strip_suffix(".*") {
        Some(table) => path_covers(table, path),
        None => pattern == path,
    };

    let mut uncovered = Vec::new();
    for path in KEYS.iter().map(|key| key.path) {
        let is_table = KEYS
            .iter()
            .any(|other| other.path != path && path_covers(path, other.path));
        let is_left_out = left_out.iter().any(|pattern| matches(pattern, path));
        if !is_table && !is_left_out && !in_rows.contains(path) {
            uncovered.push(path);
        }
    }
    assert!(
        uncovered.is_empty(),
        "add rows to stated_keys/keys.toml for {uncovered:#?}"
    );

    for pattern in in_rows.iter().chain(left_out) {
        assert!(
            KEYS.iter().any(|key| matches(pattern, key.path)),
            "{pattern} is not declared"
        );
    }
    for exception in &matrix.exceptions {
        let has_row = |key: &String| matrix.rows.iter().any(|row| row.key == *key);
        let is_listed = |policy: &String| matrix.policies.contains_key(policy);
        let is_valid =
            exception.keys.iter().all(has_row) && exception.policies.iter().all(is_listed);
        assert!(is_valid, "{}", exception.reason);
    }
    assert!(matrix.left_out.iter().all(|group| !group.reason.is_empty()));
}
