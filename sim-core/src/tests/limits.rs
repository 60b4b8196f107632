//! Checks that a limit out of reach changes nothing. The check needs no expected value, so it shares no
//! assumption with the engine. The runs are generated from `healing.toml`, and `LBSIM_CASE` selects seeds.

use rayon::prelude::*;

use super::healing::{generate, parse, seeds};
use super::{is_campaign, is_sampled, run};
use crate::config::fault_schedule::CrashMode;
use crate::config::{Fault, FaultKind, Scenario};

/// The window includes the faults. The cooldown is fixed, because its default follows the timeouts.
const TIMES: &str = "warmup = 0s\nduration = 40s\ncooldown = 20s";
/// `cargo test` runs this many seeds, which are those of the crashes and the hangs.
const SAMPLED_SEEDS: usize = 6;

/// Returns whether `fault` leaves connections open after it has ended.
fn abandons_connections(fault: &Fault) -> bool {
    let (FaultKind::Crash { mode, .. } | FaultKind::Flap { mode, .. }) = fault.kind else {
        return false;
    };
    mode == CrashMode::Leak || mode == CrashMode::Unreachable
}

/// Lists the limits that `scenario` lacks, each with a value that no run reaches.
///
/// `servers.N.limit` is missing because it replaces the reported capacity and adds a queue, and `sticky.life` and
/// `sticky.idle` because they draw the ages of the initial sessions.
fn list_limits(scenario: &Scenario) -> Vec<&'static str> {
    let health = &scenario.health;
    let handling = &scenario.handling;
    let timeouts = &handling.timeouts;
    // An abandoned connection waits for any timeout, however long, and is reset only if there is none.
    let can_add_timeout =
        handling.has_timeout() || !scenario.faults.iter().any(abandons_connections);
    #[rustfmt::skip]
    let limits = [
        ("max_requests = 1000000", health.max_requests.is_none()),
        ("max_connections = 1000000", health.max_connections.is_none()),
        ("clients.timeout = 1h", can_add_timeout && handling.clients.timeout_ns.is_none()),
        ("timeouts.attempt = 1h", can_add_timeout && timeouts.attempt_ns.is_none()),
        ("timeouts.connect = 1h", timeouts.connect_ns.is_none()),
        ("hedge.after = 1h", handling.hedge.is_none()),
        ("servers.0.liveness = { interval = '1s', fall = 1000 }", scenario.servers[0].behavior.liveness.is_none()),
        ("servers.0.crash.above = 1000000", true),
        ("servers.0.shed.queue_timeout = 1h", true),
        // No message is delayed for this long. Unlike the default, it expires within the run.
        ("discovery.tombstone_ttl = 10s", true),
    ];
    let lacking = limits.into_iter().filter(|(_, is_lacking)| *is_lacking);
    lacking.map(|(limit, _)| limit).collect()
}

/// Returns a message if the limits change the requests of the run with this `seed`.
fn find_effect(seed: u64) -> Option<String> {
    let (keys, [scenario, _]) = generate(seed, |_| false);
    let with_limits = |limits: &str| parse(&format!("{keys}\n{TIMES}\n{limits}"));
    let observe = |limits: &str| {
        let result = run(&with_limits(limits).expect(limits));
        let picks: Vec<u64> = result.servers.iter().map(|server| server.picks).collect();
        (result.measured, result.latency_sum_ns, picks)
    };

    let mut limits = list_limits(&scenario);
    limits.retain(|limit| with_limits(limit).is_some());
    assert!(!limits.is_empty(), "no limit is valid with {keys}");

    let expected = observe("");
    let actual = observe(&limits.join("\n"));
    if actual == expected {
        return None;
    }
    limits.retain(|limit| observe(limit) != expected);
    Some(format!(
        "seed {seed}: {limits:?} give {actual:?}, not {expected:?}\n{keys}"
    ))
}

#[test]
fn a_limit_out_of_reach_changes_nothing() {
    let mut seeds = seeds(if is_campaign() { 20 } else { 1 });
    if is_sampled() {
        seeds.truncate(SAMPLED_SEEDS);
    }
    let messages: Vec<String> = seeds.into_par_iter().filter_map(find_effect).collect();
    assert!(messages.is_empty(), "{}", messages.join("\n\n"));
}

/// The requests of a pause overfill the queue. A limit on the connections once rejected the excess.
#[test]
fn unused_connections_change_nothing_after_a_pause() {
    let count_outcomes = |limit: &str| {
        let keys = format!(
            "policy = lowest_latency\nworkload.arrivals.poisson.rate = 250/s\n\
             faults = [{{ at = '10s', for = '10s', pause.balancers = '0..2' }}]\n{TIMES}\n{limit}"
        );
        run(&parse(&keys).expect("a valid scenario")).measured
    };
    assert_eq!(
        count_outcomes("max_connections = 1000000"),
        count_outcomes("")
    );
}
