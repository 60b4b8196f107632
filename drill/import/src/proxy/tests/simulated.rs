//! Simulates imported configurations, and checks their error rates.

use std::collections::BTreeMap;
use std::fs;
use std::io::Cursor;

use lbsim_runner::study::{Document, Study};
use regex_lite::Regex;
use serde::Deserialize;
use sim_core::config::Balancer;
use sim_core::policy::view::sets::ZoneRule;
use sim_core::settings::tables::built_in;
use sim_core::util::time::{Nanos, SECOND};
use sim_core::{Options, simulate};

use super::{CASE_FILES, case_files};
use crate::{ImportOptions, Input, Inputs, StatedServiceTime};

/// The folders with whole configurations, relative to this crate.
const FOLDERS: [&str; 3] = [
    "../src/analysis/recommend/cases",
    "../src/analysis/recommend/fleets",
    "../tests/gate",
];

/// The healthy fleets have about 15 requests in flight, and now and then several times as many.
const MIN_REQUEST_LIMIT: u32 = 100;
/// A few of their requests take seconds.
const MIN_TIMEOUT_NS: Nanos = 5 * SECOND;

/// A configuration whose servers serve 8 concurrent requests of 100 ms each.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    text: String,
    /// Replacements in the text. Each gives another configuration with the same result.
    #[serde(default)]
    variants: Vec<(String, String)>,
    rate: String,
    /// Overrides of the imported scenario, as for `--set`.
    set: BTreeMap<String, String>,
    /// The lowest and the highest error rate from 5 s on.
    errors: (f64, f64),
}

/// Imports `files`, which are pairs of a name and a text. Returns `None` if they are rejected.
fn import(
    files: &[(String, String)],
    options: &ImportOptions,
    overrides: &[(String, String)],
) -> Option<Study> {
    let mut inputs = Inputs::default();
    for (name, text) in files.iter().cloned() {
        let bytes = Box::new(Cursor::new(text));
        inputs.add(Input { name, bytes }).ok()?;
    }
    let toml = inputs.import(options, None).ok()?.scenario.to_toml();
    let document = Document::parse(&toml, overrides).expect(&toml);
    Some(Study::from_document(&document).expect(&toml))
}

fn error_rate(scenario: &Study) -> f64 {
    let run = simulate(scenario, 0, 0, Options::default(), &|_| ()).expect("a run");
    run.measured.error_rate()
}

#[test]
fn error_rates_are_those_of_the_real_proxies() {
    let mut wrong = Vec::new();
    for case in built_in::<Case>(include_str!("simulated.toml"), "case") {
        let options = ImportOptions {
            rate: Some(case.rate.parse().expect("a rate")),
            service_time: StatedServiceTime::new(&sim_core::settings::Value::nested(
                "exponential.mean",
                "100ms",
            ))
            .ok(),
            concurrency: Some(8),
            ..ImportOptions::default()
        };
        let mut overrides = Vec::from_iter(case.set);
        overrides.push(("warmup".to_owned(), "5s".to_owned()));
        let variants = case.variants.iter().map(|(old, new)| {
            assert!(case.text.contains(old), "{old}");
            case.text.replace(old, new)
        });
        for text in variants.chain([case.text.clone()]) {
            let files = [("config".to_owned(), text.clone())];
            let errors = error_rate(&import(&files, &options, &overrides).expect(&text));
            if !(case.errors.0..=case.errors.1).contains(&errors) {
                wrong.push(format!("{errors} is outside {:?}:\n{text}", case.errors));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns the files of every configuration in the folders. The complete check adds the cases of the
/// parsers, which take a minute.
fn fixtures() -> Vec<Vec<(String, String)>> {
    let mut fixtures = Vec::new();
    if std::env::var_os("LBSIM_COMPLETE").is_some() {
        for text in CASE_FILES {
            let cases = built_in::<toml::Table>(text, "file").into_iter();
            fixtures.extend(cases.map(|mut case| case_files(&mut case)));
        }
    }
    for folder in FOLDERS {
        let folder = format!("{}/{folder}", env!("CARGO_MANIFEST_DIR"));
        for entry in fs::read_dir(&folder).expect(&folder) {
            let entry = entry.expect("a file");
            let text = fs::read_to_string(entry.path()).expect("a text");
            fixtures.push(vec![(entry.file_name().display().to_string(), text)]);
        }
    }
    fixtures
}

/// Returns whether a setting of the file keeps the fleet from serving half of its capacity.
fn has_limit(scenario: &Study) -> bool {
    let Balancer {
        health,
        attempts,
        zones,
        ..
    } = scenario.balancer(0);
    let groups = &scenario.servers;
    let has_weights = matches!(zones, ZoneRule::Weights(_) | ZoneRule::Shares(_))
        || (groups.iter()).any(|it| it.weight.total_cmp(&groups[0].weight).is_ne());
    let mut limits = health
        .max_requests
        .into_iter()
        .chain(health.max_connections);
    let timeouts = attempts.retries.attempt_timeout_ns.into_iter();
    has_weights
        || groups.iter().any(|group| group.limit.is_some())
        || limits.any(|limit| limit < MIN_REQUEST_LIMIT)
        || (timeouts.chain(attempts.deadline_ns())).any(|timeout_ns| timeout_ns < MIN_TIMEOUT_NS)
}

#[test]
fn a_healthy_fleet_at_half_of_its_capacity_has_no_errors() {
    let replicas = Regex::new(r"replicas: \d+").expect("a pattern");
    let overrides = [("duration".to_owned(), "20s".to_owned())];
    let (mut simulated, mut wrong) = (0, Vec::new());
    for files in fixtures() {
        let mut large = files.clone();
        for (_, text) in &mut large {
            *text = replicas.replace_all(text, "replicas: 30").into_owned();
        }
        for (files, servers) in [(files, None), (large, Some(30))] {
            let options = ImportOptions {
                rate: Some("100/s".parse().expect("a rate")),
                utilization: Some(0.5),
                servers,
                ..ImportOptions::default()
            };
            let Some(scenario) = import(&files, &options, &overrides) else {
                continue;
            };
            if has_limit(&scenario) {
                continue;
            }
            simulated += 1;
            let errors = error_rate(&scenario);
            if errors > 0.0 {
                wrong.push(format!(
                    "=== {errors} with {servers:?} servers:\n{}",
                    files[0].1
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(simulated > 80, "{simulated}");
}
