//! Compares the engine with the reference engine on random service graphs.
//!
//! A random front fleet has up to four random dependencies. Each service may call any later one.
//! See `tests.rs` for how each fleet is generated.

use rayon::prelude::*;

use super::tests::{assert_engines_agree, random_scenario};
use crate::config::{CallsConfig, Scenario};
use crate::model::result::{CallResult, RequestOutcome, RunResult};
use crate::tests::{is_campaign, is_chosen};
use crate::util::rng::{Purpose, RngExt, SimRng, stream};

/// Number of graphs outside a campaign.
const GRAPHS: usize = 50;
/// A seed in whose graph a call and a bad request reach a load balancer simultaneously.
const TIED_BAD_REQUEST: u64 = 117;
/// Number of graphs that a seed may draw until one is valid.
const MAX_DRAWS: u32 = 20;

/// The names of the dependencies.
const NAMES: [&str; 4] = ["first", "second", "third", "fourth"];

/// The keys of an entry of `calls`. An entry takes one fragment from each row.
#[rustfmt::skip] // One key per line.
const ENTRY_KEYS: &[&[&str]] = &[
    &["", "", ", each = 0.5", ", each = 1.5", ", each = 2"],
    &["", ", parallel = true"],
    &["", "", ", optional = true"],
    &["", "", "", ", limit = 1", ", limit = 2", ", limit = 3, when_full = 'fail'"],
    &["", "", ", passes_errors = true"],
];

const CACHES: &[&str] = &[
    "size = 5",
    "size = 30, ttl = '20ms'",
    "size = 8, initial = 'warm'",
    "size = 15, ttl = '60ms', initial = 'warm'",
];

fn pick<'a>(choices: &[&'a str], rng: &mut SimRng) -> &'a str {
    choices[rng.random_range(0..choices.len())]
}

/// Adds `keys` to the server groups of a random scenario: to both, or only to the second.
fn with_group_keys(text: &str, keys: &str, in_both: bool) -> String {
    let text = text.replace("name = 'b',", &format!("name = 'b', {keys},"));
    if in_both {
        text.replace("name = 'a',", &format!("name = 'a', {keys},"))
    } else {
        text
    }
}

/// Replaces the percentages in the arrival rate, which caches do not allow: 70% becomes 700/s.
fn with_absolute_rate(text: &str) -> String {
    let lines = text.lines().map(|line| {
        let is_rate = line.starts_with("workload.arrivals");
        line.replace("%'", if is_rate { "0/s'" } else { "%'" }) + "\n"
    });
    lines.collect()
}

/// Gives the servers of a random scenario a cache. Returns `None` if its other keys forbid that.
fn with_cache(text: &str, rng: &mut SimRng) -> Option<String> {
    let cache = pick(CACHES, rng);
    let cache = format!("cache = {{ {cache}, miss_penalty.constant.mean = '1ms' }}");
    let mut text = with_group_keys(&with_absolute_rate(text), &cache, true);
    text += "workload.keys.zipf = { count = 20, exponent = 0.8 }\n";
    if !text.contains("faults") {
        text += "faults = [{ at = '90ms', flush_cache.servers = '50%' }]\n";
    }
    parse(&text).is_ok().then_some(text)
}

/// Generates a fleet that calls each of `callees` at least once.
fn random_service(seed: u64, callees: &[&str], rng: &mut SimRng) -> String {
    let text = random_scenario(seed, rng).0;
    if callees.is_empty() {
        return text;
    }
    let cached = rng
        .random_bool(0.5)
        .then(|| with_cache(&text, rng))
        .flatten();
    let mut callees = callees.to_vec();
    if rng.random_bool(0.3) {
        callees.insert(0, pick(&callees, rng));
    }
    let entry = |name: &&str| {
        let keys: String = ENTRY_KEYS.iter().map(|row| pick(row, rng)).collect();
        let on_miss = cached.is_some() && rng.random_bool(0.6);
        format!("{{ to = '{name}', on_miss = {on_miss}{keys} }}")
    };
    let calls = format!(
        "calls = [{}]",
        callees.iter().map(entry).collect::<Vec<_>>().join(", ")
    );
    with_group_keys(&cached.unwrap_or(text), &calls, rng.random_bool(0.6))
}

/// Parses a scenario. On failure, returns the keys that have errors.
fn parse(text: &str) -> Result<Scenario, Vec<String>> {
    let errors = match Scenario::parse(text, &[], &|file| Err(format!("no file {file}"))) {
        Ok(scenario) => return Ok(scenario),
        Err(errors) => errors,
    };
    Err(errors.into_iter().map(|error| error.key).collect())
}

/// Generates a front fleet and its dependencies. Keys that are invalid there are dropped.
///
/// Returns `None` if that is not enough, as when a dependency has zones and a caller has none.
fn random_fleets(seed: u64, rng: &mut SimRng) -> Option<(String, Scenario)> {
    let names = &NAMES[..rng.random_range(1..=NAMES.len())];
    let mut callees = vec![Vec::new(); names.len() + 1];
    for (index, name) in names.iter().enumerate() {
        let required = rng.random_range(0..=index);
        for (caller, callees) in callees[..=index].iter_mut().enumerate() {
            if caller == required || rng.random_bool(0.4) {
                callees.push(*name);
            }
        }
    }
    // Services with seeds that differ by a multiple of 4 either all have zones or have none.
    let step = if rng.random_bool(0.7) { 1_000 } else { 1_001 };
    let mut text = random_service(seed, &callees[0], rng);
    // A long drain would take most of the time, because some requests never end.
    text = text.replace("drain = '1s'\n", "");
    if !text.contains("drain = ") {
        text += "drain = '100ms'\n";
    }
    for (index, name) in names.iter().enumerate() {
        let dependency = random_service(seed + step * (index as u64 + 1), &callees[index + 1], rng);
        // Without a `nodes` key, each calling server gets its own load balancer.
        let omitted = [("nodes", 0.5), ("network", 0.5), ("heartbeat", 0.3)];
        let omitted = omitted.map(|(key, probability)| rng.random_bool(probability).then_some(key));
        let lines = dependency.lines().filter(|line| {
            !line.is_empty() && !omitted.iter().flatten().any(|key| line.starts_with(key))
        });
        text.extend(lines.map(|line| format!("dependency.{name}.{line}\n")));
    }
    if text.contains("ttl = '") {
        text = with_absolute_rate(&text);
    }
    loop {
        let keys = match parse(&text) {
            Ok(scenario) => return Some((text, scenario)),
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
        if valid_lines.len() == text.lines().count() {
            return None;
        }
        text = valid_lines.join("\n") + "\n";
    }
}

/// A situation that the scenarios must cover: its name, the minimum number of scenarios per 100,
/// and a predicate on a service and its result.
type Occurrence = (&'static str, usize, fn(&Scenario, &RunResult) -> bool);

/// Returns whether the service is a dependency, and some calls to it ended with `outcome`.
fn has_outcome(result: &RunResult, outcome: RequestOutcome) -> bool {
    !result.callers.is_empty() && result.total.count(outcome) > 0
}

/// Returns whether an entry of `calls` and the calls to its dependency both satisfy `predicate`.
fn has_calls(
    service: &Scenario,
    result: &RunResult,
    predicate: fn(&CallsConfig, &CallResult) -> bool,
) -> bool {
    let mut callees = service.callee_names().into_iter().zip(&result.callees);
    callees.any(|(name, calls)| {
        let mut entries = service
            .servers
            .iter()
            .flat_map(|group| &group.behavior.calls);
        entries.any(|entry| entry.to == name && predicate(entry, calls))
    })
}

fn is_shared(result: &RunResult) -> bool {
    result
        .callers
        .iter()
        .filter(|caller| caller.attempts > 0)
        .count()
        > 1
}

#[rustfmt::skip] // One entry per line.
const OCCURRENCES: &[Occurrence] = &[
    ("succeeded", 75, |_, r| has_outcome(r, RequestOutcome::Ok)),
    ("timed out", 10, |_, r| has_outcome(r, RequestOutcome::TimedOut)),
    ("no server", 5, |_, r| has_outcome(r, RequestOutcome::Rejected)),
    ("lost", 5, |_, r| has_outcome(r, RequestOutcome::Lost)),
    ("still in flight at the end", 5, |_, r| has_outcome(r, RequestOutcome::InFlight)),
    ("retried", 10, |_, r| r.callers.iter().any(|caller| caller.attempts > caller.first_attempts)),
    ("canceled at a server", 3, |_, r| !r.callers.is_empty() && r.servers.iter().any(|server| server.cancelled > 0)),
    ("shared", 25, |_, r| is_shared(r)),
    ("shared, with zones", 3, |s, r| is_shared(r) && !s.zone_names().is_empty()),
    ("a tick shorter than the hop", 10, |s, r| !r.callers.is_empty() && s.engine.tick_ns < s.hop_ns() / 2),
    ("parallel call failed", 10, |s, r| has_calls(s, r, |entry, calls| entry.parallel && !entry.optional && calls.succeeded < calls.calls)),
    ("parallel call canceled", 10, |s, r| has_calls(s, r, |entry, calls| entry.parallel && calls.canceled > 0)),
    ("parallel call waited for the pool", 10, |s, r| has_calls(s, r, |entry, calls| entry.parallel && calls.pool_wait_sum_ns > 0)),
    ("optional call failed", 10, |s, r| has_calls(s, r, |entry, calls| entry.optional && calls.succeeded < calls.calls)),
    ("rejected by the pool", 5, |s, r| has_calls(s, r, |_, calls| calls.rejected > 0)),
    ("failed fetch", 5, |s, r| has_calls(s, r, |entry, calls| entry.on_miss && calls.succeeded < calls.calls)),
    ("cache hit", 10, |_, r| r.servers.iter().any(|server| server.cache_hits > 0)),
];

/// Compares the engines on one scenario. Returns which of [`OCCURRENCES`] occurred in it.
fn compare(seed: u64) -> Vec<bool> {
    let mut rng = stream(seed, 0, Purpose::Policy, 0);
    let valid = (0..MAX_DRAWS).find_map(|_| random_fleets(seed, &mut rng));
    let (text, scenario) = valid.unwrap_or_else(|| panic!("seed {seed} has no valid graph"));
    let front = assert_engines_agree(seed, &text, &scenario, &mut rng);
    let occurred = |(.., occurs): &Occurrence| {
        let mut dependencies = scenario.dependencies.iter().zip(&front.dependencies);
        occurs(&scenario, &front)
            || dependencies.any(|(dependency, result)| occurs(&dependency.scenario, result))
    };
    OCCURRENCES.iter().map(occurred).collect()
}

#[test]
fn random_multi_tier_scenarios_agree_with_the_reference() {
    let graphs = if is_campaign() { 20 * GRAPHS } else { GRAPHS };
    let seeds = (1..graphs as u64).into_par_iter().chain([TIED_BAD_REQUEST]);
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
            100 * count >= min_count * graphs,
            "{name}: in {count} of {} scenarios",
            occurred.len()
        );
    }
}
