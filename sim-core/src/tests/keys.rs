//! Every key of a scenario is tried.

use std::collections::BTreeSet;

use toml::Value;

use crate::config::keys::KEYS;

/// Beginnings of keys that occur neither in random scenarios nor in `behaviour.toml`, and what tries them.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("replications", "one run has no part in it: tests of sweeps"),
    ("replications_max", "as replications"),
    ("target", "as replications"),
    ("expect", "it judges a run: tests of `lbsim run`"),
    ("objective", "as expect: tests of `lbsim drill`"),
    ("drill", "as objective"),
    ("protocol", "as objective"),
    ("keep", "as objective"),
    ("guessed", "it warns people: config/assumptions.rs"),
    (
        "system",
        "it stands for other keys: config/scenario/tests.rs, tests of presets",
    ),
    ("policy.SYSTEM", "as system"),
    ("policy.preset", "as system"),
    ("policy.NAME", "as system"),
    (
        "fleet.NAME",
        "it has the keys of a scenario: reference/fleets_tests.rs",
    ),
    ("servers.N.calls", "as fleet.NAME"),
    (
        "workload.arrivals.trace",
        "`lbsim` reads files, the engine gets arrivals: tests of traces",
    ),
    (
        "workload.arrivals.closed_loop.think",
        "the same distributions as servers.N.service",
    ),
];

/// Fails if a key occurs neither in one of these scenarios nor in `behaviour.toml`.
pub fn check_keys(scenarios: &[String]) {
    let mut tried = BTreeSet::new();
    for scenario in scenarios {
        add(
            &mut tried,
            String::new(),
            &scenario.parse::<toml::Table>().expect("TOML").into(),
        );
    }
    for case in super::BEHAVIOUR
        .values()
        .filter(|case| case.get("refused").is_none())
    {
        add(&mut tried, String::new(), case);
        for variant in case
            .get("vary")
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
        {
            add(&mut tried, String::new(), variant);
        }
    }
    let is_below = |path: &str, start: &str| {
        path.strip_prefix(start)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    let is_tried = |key: &&str| tried.iter().any(|path| is_below(path, key));
    let untried: Vec<&str> = KEYS
        .iter()
        .map(|key| key.path)
        .filter(|key| !is_tried(key))
        .collect();
    let is_exempt = |key: &&str| EXCEPTIONS.iter().any(|(start, _)| is_below(key, start));
    let forgotten: Vec<&str> = untried
        .iter()
        .copied()
        .filter(|key| !is_exempt(key))
        .collect();
    assert!(
        forgotten.is_empty(),
        "no random scenario and no case of behaviour.toml has {forgotten:#?}"
    );
    for (start, _) in EXCEPTIONS {
        assert!(
            untried.iter().any(|key| is_below(key, start)),
            "{start} is no exception"
        );
    }
}

/// Adds the paths of all values, as the list of keys has them.
fn add(paths: &mut BTreeSet<String>, path: String, value: &Value) {
    match value {
        Value::Table(table) if !table.is_empty() => {
            for (key, value) in table {
                add(paths, format!("{path}.{key}"), value);
            }
        }
        Value::Array(values) if values.iter().any(Value::is_table) => {
            for value in values {
                add(paths, format!("{path}.N"), value);
            }
        }
        _ => {
            let parts = path.split('.').skip(1);
            let parts = parts.map(|part| {
                if part.parse::<u32>().is_ok() {
                    "N"
                } else {
                    part
                }
            });
            paths.insert(parts.collect::<Vec<_>>().join("."));
        }
    }
}
