//! Compares the engine with the reference engine on random multi-tier systems.
//!
//! A random front fleet calls a chain of one or two random dependencies. See `tests.rs` for how
//! each fleet is generated.

use rayon::prelude::*;

use super::tests::{assert_engines_agree, random_scenario};
use crate::config::Scenario;
use crate::model::result::{Outcome, RunResult};
use crate::tests::{is_campaign, is_chosen};
use crate::util::rng::{Purpose, RngExt, SimRng, stream};

const CALLS: &[&str] = &[
    "calls = 'FLEET'",
    "calls = { to = 'FLEET', each = 0.5 }",
    "calls = { to = 'FLEET', each = 2, passes_errors = true }",
    "calls = { to = 'FLEET', limit = 2, passes_errors = true }",
    "calls = { to = 'FLEET', each = 1.5, limit = 1 }",
    "calls = { to = 'FLEET', limit = 3, when_full = 'fail' }",
];

/// Makes one or both server groups of a random scenario call the dependency named `fleet`.
fn with_calls(text: &str, fleet: &str, rng: &mut SimRng) -> String {
    let calls = CALLS[rng.random_range(0..CALLS.len())].replace("FLEET", fleet);
    let both = text.replace("{ name = '", &format!("{{ {calls}, name = '"));
    if rng.random_bool(0.5) {
        both
    } else {
        both.replacen(&format!("{calls}, "), "", 1)
    }
}

/// Parses a scenario. On failure, returns the keys that have errors.
fn parse(text: &str) -> Result<Scenario, Vec<String>> {
    let errors = match Scenario::parse(text, &[], &|file| Err(format!("no file {file}"))) {
        Ok(scenario) => return Ok(scenario),
        Err(errors) => errors,
    };
    Err(errors.into_iter().map(|error| error.key).collect())
}

/// Generates a front fleet with one or two dependencies. Keys that are invalid there are dropped.
fn random_fleets(seed: u64, rng: &mut SimRng) -> (String, Scenario) {
    let names = ["back", "last"];
    let count = rng.random_range(1..=2);
    let mut text = with_calls(&random_scenario(seed, rng).0, names[0], rng);
    for tier in 0..count {
        let mut dependency = random_scenario(seed + 1_000 * (tier as u64 + 1), rng).0;
        if tier + 1 < count {
            dependency = with_calls(&dependency, names[tier + 1], rng);
        }
        // Without a `nodes` key, each calling server gets its own load balancer.
        let is_client_side = rng.random_bool(0.5);
        let lines = dependency
            .lines()
            .filter(|line| !(line.is_empty() || is_client_side && line.starts_with("nodes")));
        text.extend(lines.map(|line| format!("dependency.{}.{line}\n", names[tier])));
    }
    loop {
        let keys = match parse(&text) {
            Ok(scenario) => return (text, scenario),
            Err(keys) => keys,
        };
        assert!(
            !keys.iter().any(String::is_empty),
            "seed {seed} is not valid TOML:\n{text}"
        );
        let is_invalid = |line: &&str| {
            let key = line.split(" = ").next().unwrap_or_default();
            keys.iter()
                .any(|invalid| invalid.starts_with(key) || key.starts_with(invalid.as_str()))
        };
        let valid_lines: Vec<&str> = text.lines().filter(|line| !is_invalid(line)).collect();
        assert!(
            valid_lines.len() < text.lines().count(),
            "seed {seed}: {keys:?}\n{text}"
        );
        text = valid_lines.join("\n") + "\n";
    }
}

/// A situation that the scenarios must cover: its name, the minimum number of scenarios per 100,
/// and a predicate on a dependency's result.
type Occurrence = (&'static str, usize, fn(&RunResult) -> bool);

#[rustfmt::skip] // One entry per line.
const OCCURRENCES: &[Occurrence] = &[
    ("succeeded", 75, |r| r.total.count(Outcome::Ok) > 0),
    ("timed out", 10, |r| r.total.count(Outcome::TimedOut) > 0),
    ("no server", 5, |r| r.total.count(Outcome::Rejected) > 0),
    ("lost", 5, |r| r.total.count(Outcome::Lost) > 0),
    ("retried", 10, |r| r.nodes.iter().any(|node| node.retried > 0)),
    ("cancelled", 3, |r| r.servers.iter().any(|server| server.cancelled > 0)),
    ("still in flight at the end", 5, |r| r.total.count(Outcome::InFlight) > 0),
];

/// Compares the engines on one scenario. Returns which of [`OCCURRENCES`] occurred in it.
fn compare(seed: u64) -> Vec<bool> {
    let mut rng = stream(seed, 0, Purpose::Policy, 0);
    let (text, scenario) = random_fleets(seed, &mut rng);
    let expected = assert_engines_agree(seed, &text, &scenario, &mut rng);
    OCCURRENCES
        .iter()
        .map(|(.., occurs)| expected.dependencies.iter().any(|run| occurs(run)))
        .collect()
}

#[test]
fn random_multi_tier_scenarios_agree_with_the_reference() {
    let scale = if is_campaign() { 10 } else { 1 };
    let seeds = (0..100 * scale as u64).into_par_iter();
    let occurred: Vec<Vec<bool>> = seeds
        .filter(|seed| is_chosen(&seed.to_string()))
        .map(compare)
        .collect();
    if std::env::var_os("LBSIM_CASE").is_some() {
        return;
    }
    for (kind, (name, min_count, _)) in OCCURRENCES.iter().enumerate() {
        let count = occurred.iter().filter(|kinds| kinds[kind]).count();
        assert!(
            count >= min_count * scale,
            "{name}: in {count} of {} scenarios",
            occurred.len()
        );
    }
}
