//! Tests of whole runs.

pub mod behaviour;
mod column_docs;
mod coverage;
#[expect(dead_code, reason = "`main`")]
#[path = "../../examples/digest.rs"]
mod digest;
mod exact;
mod fleets;
pub mod keys;
mod memory;
mod tidy;

use std::sync::LazyLock;

use crate::config::Scenario;
use crate::engine::simulation::{Options, simulate};
use crate::model::arrivals::{TraceRecord, TraceSource};
use crate::model::result::RunResult;

/// Whether statistical tests run at full size: `cargo xtask campaign` asks for it.
pub fn is_campaign() -> bool {
    std::env::var_os("LBSIM_CAMPAIGN").is_some()
}

/// Tests of many cases run only those with this in their name, or with this seed: `LBSIM_CASE=17`.
pub fn is_chosen(name: &str) -> bool {
    std::env::var("LBSIM_CASE").map_or(true, |case| name.contains(&case))
}

/// The cases of `behaviour.toml`, and the fleet that they change.
static BEHAVIOUR: LazyLock<toml::Table> =
    LazyLock::new(|| include_str!("behaviour.toml").parse().expect("TOML"));

/// The fleet with these keys changed.
fn parse(changes: &[(String, String)]) -> Result<Scenario, String> {
    let base = BEHAVIOUR["base"].as_table().expect("a table").to_string();
    let scenario = Scenario::parse(&base, changes, &|_| Err("no file".to_owned()));
    let scenario = scenario.map_err(|errors| format!("{errors:#?}"))?;
    assert_survives(&scenario);
    Ok(scenario)
}

/// A scenario that is written is read as the same.
pub fn assert_survives(scenario: &Scenario) {
    let text = scenario.to_toml();
    let again = Scenario::parse(&text, &[], &|_| Err("no file".to_owned()));
    assert_eq!(again.as_ref(), Ok(scenario), "{text}");
}

/// As [`parse`], with a key and its value on each line.
pub fn fleet(changes: &str) -> Scenario {
    let changes = changes
        .lines()
        .map(|line| line.trim().split_once(" = ").expect("key = value"));
    let changes: Vec<_> = changes
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    parse(&changes).unwrap_or_else(|error| panic!("{error}"))
}

/// Runs the first policy.
fn run(scenario: &Scenario) -> RunResult {
    simulate(scenario, 0, 0, Options::default(), &|_| {}).expect("no trace")
}

/// Recorded arrivals in memory; `Err` stands for a line that cannot be read.
pub struct Recorded(pub std::vec::IntoIter<Result<TraceRecord, String>>);

impl TraceSource for Recorded {
    fn next(&mut self) -> Result<Option<TraceRecord>, String> {
        self.0.next().transpose()
    }
}

/// What is always tested: scenario and policy.
const QUICK: [(&str, &str); 11] = [
    ("options", "least_request"),
    ("gossip", "lowest_latency"),
    ("trouble", "adaptive"),
    ("hedging", "two_choices"),
    ("hot-keys", "maglev"),
    ("metastable-retries", "budget"),
    ("node-crash", "two_choices"),
    ("no-server-queue", "two_choices"),
    ("quickstart", "round_robin"),
    ("trace-functions", "random"),
    ("trouble", "prequal"),
];

/// A few digests, or all of them with `LBSIM_DIGESTS=all`, as in `cargo xtask campaign`.
#[test]
fn results_are_those_recorded() {
    let is_quick = std::env::var_os("LBSIM_DIGESTS").is_none();
    let is_tested = |scenario: &str, policy: &str| !is_quick || QUICK.contains(&(scenario, policy));
    let found = digest::lines(&is_tested);
    let recorded: Vec<&str> = include_str!("../../digests.tsv").lines().collect();
    let is_new = |line: &&String| !recorded.contains(&line.as_str());
    let differ: Vec<&String> = found.iter().filter(is_new).collect();
    assert!(
        differ.is_empty(),
        "results differ from sim-core/digests.tsv; if they should: \
         cargo build --workspace --example digest && target/debug/examples/digest > sim-core/digests.tsv\n{differ:#?}"
    );
    assert!(
        is_quick || found.len() == recorded.len(),
        "cells are missing"
    );
}
