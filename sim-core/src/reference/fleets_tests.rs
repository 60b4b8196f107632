//! As `tests.rs`, with one or two fleets behind the random one. They are random too.

use rayon::prelude::*;

use super::tests::{agreed, random_scenario};
use crate::base::rng::{Purpose, RngExt, Stream, stream};
use crate::config::Scenario;
use crate::model::result::{Outcome, RunResult};
use crate::tests::{is_campaign, is_chosen};

const CALLS: &[&str] = &[
    "calls = 'FLEET'",
    "calls = { fleet = 'FLEET', each = 0.5 }",
    "calls = { fleet = 'FLEET', each = 2, passes_errors = true }",
    "calls = { fleet = 'FLEET', limit = 2, passes_errors = true }",
    "calls = { fleet = 'FLEET', each = 1.5, limit = 1 }",
    "calls = { fleet = 'FLEET', limit = 3, when_full = 'fail' }",
];

/// Lets one or both groups of a random fleet call another one.
fn with_calls(text: &str, fleet: &str, rng: &mut Stream) -> String {
    let calls = CALLS[rng.random_range(0..CALLS.len())].replace("FLEET", fleet);
    let both = text.replace("{ name = '", &format!("{{ {calls}, name = '"));
    if rng.random_bool(0.5) {
        both
    } else {
        both.replacen(&format!("{calls}, "), "", 1)
    }
}

fn parse(text: &str) -> Result<Scenario, Vec<String>> {
    let errors = match Scenario::parse(text, &[], &|file| Err(format!("no file {file}"))) {
        Ok(scenario) => return Ok(scenario),
        Err(errors) => errors,
    };
    Err(errors.into_iter().map(|error| error.key).collect())
}

/// A random fleet before one or two others. What is not possible behind another fleet is left out.
fn random_fleets(seed: u64, rng: &mut Stream) -> (String, Scenario) {
    let names = ["back", "last"];
    let count = rng.random_range(1..=2);
    let mut text = with_calls(&random_scenario(seed, rng).0, names[0], rng);
    for place in 0..count {
        let mut behind = random_scenario(seed + 1_000 * (place as u64 + 1), rng).0;
        if place + 1 < count {
            behind = with_calls(&behind, names[place + 1], rng);
        }
        // Without a number of load balancers, each caller has its own.
        let has_own = rng.random_bool(0.5);
        let lines = behind
            .lines()
            .filter(|line| !(line.is_empty() || has_own && line.starts_with("nodes")));
        text.extend(lines.map(|line| format!("fleet.{}.{line}\n", names[place])));
    }
    loop {
        let keys = match parse(&text) {
            Ok(scenario) => return (text, scenario),
            Err(keys) => keys,
        };
        assert!(
            !keys.iter().any(String::is_empty),
            "seed {seed} is no TOML:\n{text}"
        );
        let is_wrong = |line: &&str| {
            let key = line.split(" = ").next().unwrap_or_default();
            keys.iter()
                .any(|wrong| wrong.starts_with(key) || key.starts_with(wrong.as_str()))
        };
        let left: Vec<&str> = text.lines().filter(|line| !is_wrong(line)).collect();
        assert!(
            left.len() < text.lines().count(),
            "seed {seed}: {keys:?}\n{text}"
        );
        text = left.join("\n") + "\n";
    }
}

/// What must occur: a name, the least number of scenarios in 100, and how it shows in a fleet behind.
type Occurrence = (&'static str, usize, fn(&RunResult) -> bool);

#[rustfmt::skip] // One a row.
const OCCURRENCES: &[Occurrence] = &[
    ("answered", 75, |r| r.total.of(Outcome::Ok) > 0),
    ("given up", 10, |r| r.total.of(Outcome::TimedOut) > 0),
    ("no server", 5, |r| r.total.of(Outcome::Rejected) > 0),
    ("lost", 5, |r| r.total.of(Outcome::Lost) > 0),
    ("retried", 10, |r| r.nodes.iter().any(|node| node.retried > 0)),
    ("cancelled", 3, |r| r.servers.iter().any(|server| server.cancelled > 0)),
    ("still under way at the end", 5, |r| r.total.of(Outcome::InFlight) > 0),
];

fn compare(seed: u64) -> Vec<bool> {
    let mut rng = stream(seed, 0, Purpose::Policy, 0);
    let (text, scenario) = random_fleets(seed, &mut rng);
    let expected = agreed(seed, &text, &scenario, &mut rng);
    OCCURRENCES
        .iter()
        .map(|(.., shows)| expected.behind.iter().any(|run| shows(run)))
        .collect()
}

#[test]
fn random_fleets_behind_fleets_agree_with_the_reference() {
    let times = if is_campaign() { 10 } else { 1 };
    let seeds = (0..100 * times as u64).into_par_iter();
    let found: Vec<Vec<bool>> = seeds
        .filter(|seed| is_chosen(&seed.to_string()))
        .map(compare)
        .collect();
    if std::env::var_os("LBSIM_CASE").is_some() {
        return;
    }
    for (kind, (name, least, _)) in OCCURRENCES.iter().enumerate() {
        let count = found.iter().filter(|kinds| kinds[kind]).count();
        assert!(
            count >= least * times,
            "{name}: in {count} of {} scenarios",
            found.len()
        );
    }
}
