//! Runs the cases of `behaviour.toml`, whose head explains them.

use rayon::prelude::*;
use toml::{Table, Value};

use crate::base::time::Nanos;
use crate::config::POLICIES;
use crate::config::{PolicyConfig, Scenario};
use crate::engine::simulation::{Options, simulate};
use crate::model::result::RunResult;
use crate::report::columns::{NODE_COLUMNS, SERIES_COLUMNS, SERVER_COLUMNS, metric};
use crate::report::results::{Figures, Place};

#[test]
fn fleets_behave_as_described() {
    let mut cases = super::BEHAVIOUR.clone();
    cases.remove("base");
    cases.retain(|name, _| super::is_chosen(name));
    assert!(!cases.is_empty(), "no case has this in its name");
    let cases: Vec<(String, Value)> = cases.into_iter().collect();
    let check = |(name, case)| -> Vec<String> {
        check(table(case))
            .into_iter()
            .map(|wrong| format!("{name}:\n    {wrong}"))
            .collect()
    };
    let wrong: Vec<String> = cases
        .into_par_iter()
        .with_max_len(1)
        .flat_map_iter(check)
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn table(value: Value) -> Table {
    value.try_into().expect("a table")
}

/// What is not as the case says.
fn check(mut case: Table) -> Vec<String> {
    if case.remove("campaign").is_some() && !super::is_campaign() {
        return Vec::new();
    }
    if case.get("policy").and_then(Value::as_str) == Some("all") {
        // One of them balances connections only.
        let names = POLICIES
            .iter()
            .map(|(name, _)| *name)
            .filter(|name| *name != "pick_first");
        let all = names.map(Value::from).collect();
        case.insert("policy".to_owned(), Value::Array(all));
    }
    let refused = case.remove("refused");
    let expected = case.remove("expect").map(table).unwrap_or_default();
    let variants = match case.remove("vary") {
        Some(Value::Array(variants)) => variants,
        _ => vec![Value::Table(Table::new())],
    };
    let mut wrong = Vec::new();
    for variant in variants {
        let what = variant.to_string();
        // In order of their names, so that a path into a key comes after the key.
        let changes = case.clone().into_iter().chain(table(variant));
        let changes: Vec<_> = changes
            .map(|(key, value)| (key, value.to_string()))
            .collect();
        match (
            super::parse(&changes),
            refused.as_ref().and_then(Value::as_str),
        ) {
            (Ok(scenario), None) => {
                for (window, metrics) in &expected {
                    let found = check_window(&scenario, window, &table(metrics.clone()));
                    wrong.extend(
                        found
                            .iter()
                            .map(|found| format!("{window}: {found} {what}")),
                    );
                }
            }
            (Err(error), Some(part)) if error.contains(part) => {}
            (outcome, _) => wrong.push(format!("{:?} {what}", outcome.map(|_| "accepted"))),
        }
    }
    wrong
}

/// Measures from the first to the second time of `window`. Faults after it have no part in it.
fn check_window(scenario: &Scenario, window: &str, expected: &Table) -> Vec<String> {
    let time = |text| humantime::parse_duration(text).expect("a time").as_nanos() as Nanos;
    let (from, to) = window.split_once("..").expect("a window");
    let mut part = Scenario {
        warmup_ns: time(from),
        duration_ns: time(to),
        ..scenario.clone()
    };
    part.faults.retain(|fault| fault.at_ns < part.duration_ns);
    let mut wrong = Vec::new();
    for (number, policy) in part.policies.iter().map(PolicyConfig::name).enumerate() {
        let result = simulate(&part, number, 0, Options::default(), &|_| {}).expect("no trace");
        let mut compare = |name: &str, bound: &Value| {
            let bound = bound
                .as_str()
                .map_or_else(|| bound.to_string(), str::to_owned);
            let found = value(&part, &result, name);
            if !holds(found, &bound, |name| value(&part, &result, name)) {
                wrong.push(format!("{policy}: {name} is {found:?}, not {bound}"));
            }
        };
        for (name, bound) in expected {
            match bound {
                Value::Table(of_policy) if name == policy => {
                    of_policy
                        .iter()
                        .for_each(|(name, bound)| compare(name, bound));
                }
                Value::Table(_) => assert!(PolicyConfig::called(name).is_some(), "{name}"),
                bound => compare(name, bound),
            }
        }
    }
    wrong
}

/// `ok`, or of a part `server[0].picks`, or the sum over `server[0..5].picks`.
pub fn value(scenario: &Scenario, result: &RunResult, name: &str) -> Option<f64> {
    let Some((part, column)) = name.split_once("].") else {
        if let Some(place) = Place::of(scenario, name).filter(|_| name.contains('.')) {
            return Figures::of(scenario, result).value_at(place);
        }
        return (metric(name)
            .unwrap_or_else(|| panic!("no metric {name}"))
            .get)(scenario, result);
    };
    let (kind, ids) = part.split_once('[').expect("a part");
    let columns = match kind {
        "server" => SERVER_COLUMNS,
        "node" => NODE_COLUMNS,
        _ => SERIES_COLUMNS,
    };
    let column = columns
        .iter()
        .find(|known| known.name == column)
        .expect(name);
    let id = |text: &str| text.parse::<usize>().expect("a number");
    let ids = ids
        .split_once("..")
        .map_or_else(|| id(ids)..id(ids) + 1, |(a, b)| id(a)..id(b));
    ids.map(|id| (column.get)(scenario, result, id)).sum()
}

fn holds(found: Option<f64>, bound: &str, metric: impl Fn(&str) -> Option<f64>) -> bool {
    let Some(found) = found else {
        return bound == "unknown";
    };
    let number = |text: &str| {
        let text = text.trim();
        text.parse().ok().or_else(|| metric(text)).expect("a value")
    };
    let equal = |bound: f64| (found - bound).abs() <= 1e-9 * bound.abs();
    if let Some((least, most)) = bound.split_once("..") {
        return (number(least)..=number(most)).contains(&found);
    }
    match bound.split_at(1) {
        (">", bound) => found > number(bound),
        ("<", bound) => found < number(bound),
        _ => bound != "unknown" && equal(number(bound)),
    }
}
