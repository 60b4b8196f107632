//! Tests of how call graphs are read, and of the estimates that are derived from them.

use crate::config::{ConfigError, Scenario};
use crate::tests::assert_round_trips;

/// A front tier that calls `db` directly and through `a` and `b`: 3.5 times per request.
const DIAMOND: &str = "
name = 'diamond'
duration = '10s'
policy = 'round_robin'
workload.arrivals.poisson.rate = '50/s'
servers = [{ concurrency = 1000, service_time.constant.mean = '1ms', calls = ['db', 'a', 'b'] }]
[dependency]
db.servers = [{ concurrency = 1, service_time.exponential.mean = '4ms' }]
a.servers = [{ count = 2, concurrency = 1000, service_time.constant.mean = '3ms', calls = 'db' }]
b.servers = [{ count = 3, concurrency = 1000, service_time.constant.mean = '6ms', calls = [{ to = 'db', each = 1.5 }] }]
";

/// Gives `b` a cache that holds a quarter of the keys, and makes only its misses call `db`.
const CACHED: &str = "dependency.b.workload.keys.uniform.count = 400
    dependency.b.servers.0.cache.size = 100
    dependency.b.servers.0.calls.on_miss = true";

/// Parses [`DIAMOND`] with overrides, given as one `key = value` per line.
fn parse(changes: &str) -> Result<Scenario, Vec<ConfigError>> {
    let changes = changes
        .lines()
        .filter_map(|line| line.trim().split_once(" = "));
    let changes: Vec<_> = changes
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    Scenario::parse(DIAMOND, &changes, &|_| Err(String::new()))
}

fn diamond(changes: &str) -> Scenario {
    let scenario = parse(changes).unwrap_or_else(|errors| panic!("{errors:#?}"));
    assert_round_trips(&scenario);
    scenario
}

#[track_caller]
fn assert_near(actual: f64, expected: f64, tolerance: f64) {
    assert!(
        (actual / expected - 1.0).abs() <= tolerance,
        "{actual}, not {expected}"
    );
}

#[test]
fn a_shared_dependency_follows_all_its_callers() {
    let scenario = diamond("");
    let edges = scenario.edges().into_iter().map(|edge| {
        let [caller, callee] = [edge.caller, edge.callee].map(|end| scenario.service_name(end));
        format!(
            "{caller}>{callee} {} {}",
            edge.calls_per_request, edge.entries[0].key
        )
    });
    assert_eq!(
        edges.collect::<Vec<_>>(),
        [
            "front>db 1 servers.0.calls.0",
            "front>a 1 servers.0.calls.1",
            "front>b 1 servers.0.calls.2",
            "a>db 1 dependency.a.servers.0.calls",
            "b>db 1.5 dependency.b.servers.0.calls",
        ]
    );
    assert_eq!(
        (scenario.service_name(3), scenario.callers(3)),
        ("db", &[0, 1, 2][..])
    );
    assert_eq!(scenario.visit_ratios(), [1.0, 1.0, 1.0, 3.5]);
    assert_eq!(scenario.service(3).nodes.count, 6);
    assert_near(scenario.service(3).arrivals_per_s(), 175.0, 1e-9);
}

#[test]
fn overrides_reach_a_single_entry_with_or_without_its_index() {
    for key in [
        "a.servers.0.calls",
        "a.servers.0.calls.0",
        "b.servers.0.calls",
        "b.servers.0.calls.0",
    ] {
        let edges = diamond(&format!("dependency.{key}.limit = 7")).edges();
        let limited = edges
            .iter()
            .filter(|edge| edge.entries[0].config.limit == Some(7));
        assert_eq!(limited.count(), 1, "{key}");
    }
    let edges = diamond("servers.0.calls.1.optional = true").edges();
    assert_eq!(
        [0, 1, 2].map(|edge| edges[edge].is_required()),
        [true, false, true]
    );
}

#[test]
fn errors_name_the_entry() {
    for (changes, key, problem) in [
        (
            "faults = [{ at = '1s', hang.servers = '0..1' }]",
            "faults.0.hang",
            "unknown key",
        ),
        (
            "servers.0.calls.1.each = 0",
            "servers.0.calls.1.each",
            "is out of range",
        ),
        (
            "dependency.b.servers.0.calls.each = 1e300",
            "dependency.b.servers.0.calls.each",
            "is out of range",
        ),
        (
            "servers.0.calls.0 = dv",
            "servers.0.calls.0.to",
            "unknown dependency",
        ),
        (
            "servers.0.calls.0 = 5",
            "servers.0.calls.0",
            "must be the name of a dependency",
        ),
        (
            "dependency.a.servers.0.calls.2.limit = 5",
            "dependency.a.servers.0.calls.2.limit",
            "has no element `2`",
        ),
        (
            "servers.0.calls.limit = 5",
            "servers.0.calls.limit",
            "has no element `limit`",
        ),
        (
            "servers.0.calls.4.limit = 5",
            "servers.0.calls.4.limit",
            "has no element `4`",
        ),
        (
            "servers.0.calls.2.on_miss = true",
            "servers.0.calls.2.on_miss",
            "needs a cache",
        ),
        (
            "dependency.db.servers.0.calls = front",
            "dependency.db.servers.0.calls.to",
            "cycle",
        ),
        (
            "dependency.db.servers.0.calls = a\ndependency.a.servers.0.calls = b",
            "dependency.b.servers.0.calls.to",
            "cycle: db -> a -> b -> db",
        ),
        (
            "dependency.a.servers.0.calls = ['db', 'b']\ndependency.b.servers.0.calls = ['db', 'a']",
            "dependency.b.servers.0.calls.1.to",
            "cycle: a -> b -> a",
        ),
        (
            "engine.tick = 100us\ndependency.db.network.node_server.constant.mean = 99us",
            "engine.tick",
            "delay of [dependency.db]",
        ),
        (
            "dependency.db.network.node_server.constant.mean = 0s",
            "dependency.db.network.node_server.constant.mean",
            "",
        ),
        (
            "faults = [{ at = '1s', flush_cache.servers = '100%' }]",
            "faults.0.flush_cache",
            "no server has a cache",
        ),
        (
            &format!(
                "{CACHED}\ndependency.b.servers.0.cache.ttl = 1s\nworkload.arrivals.poisson.rate = 50%"
            ),
            "workload.arrivals.poisson.rate",
            "depends on the cache hit ratio",
        ),
    ] {
        let errors = parse(changes).expect_err(changes);
        let is_expected = |error: &ConfigError| error.key == key && error.problem.contains(problem);
        assert!(
            errors.len() == 1 && is_expected(&errors[0]),
            "{changes}: {errors:#?}"
        );
    }
}

#[test]
fn a_group_that_a_fault_adds_can_call_a_dependency_of_its_own() {
    let edges = diamond(
        "faults = [{ at = '1s', add = { count = 1, calls = 'new' } }]
         dependency.new.servers = [{ concurrency = 1, service_time.constant.mean = '1ms' }]",
    )
    .edges();
    let entry = &edges[3].entries[0];
    assert_eq!((entry.group, &*entry.key), (None, "faults.0.add.calls"));
}

#[test]
fn each_entry_of_a_proxy_passes_errors_unless_it_says_otherwise() {
    let scenario = diamond("servers.0 = { calls = ['a', { to = 'b', passes_errors = false }] }");
    let calls = &scenario.servers[0].behavior.calls;
    assert_eq!(
        [calls[0].passes_errors, calls[1].passes_errors],
        [true, false]
    );
}

/// The database serves 250 calls per second.
#[test]
fn capacity_counts_every_path_and_cache_hits() {
    let by_key = format!("{CACHED}\ndependency.b.policy = ring_hash");
    // Each of the three servers gets 1/24 requests per second for a key.
    let expiring =
        format!("{CACHED}\ndependency.b.servers.0.cache = {{ size = 400, ttl = '24s' }}");
    let complete = format!("{CACHED}\ndependency.b.servers.0.cache.size = 400");
    for (changes, miss_ratio) in [
        ("", 1.0),
        (CACHED, 0.75),
        (&by_key, 0.25),
        (&expiring, 0.5),
        (&complete, 0.0),
    ] {
        let (scenario, visits) = (diamond(changes), 2.0 + 1.5 * miss_ratio);
        assert_near(scenario.visit_ratios()[3], visits, 1e-4);
        assert_near(scenario.cold_visit_ratios()[3], 3.5, 1e-9);
        let tolerance = if changes == expiring { 1e-3 } else { 1e-4 };
        assert_near(scenario.capacity_per_s(), 250.0 / visits, tolerance);
    }
    let scenario = diamond(&format!("{CACHED}\nworkload.arrivals.poisson.rate = 100%"));
    assert_near(scenario.arrivals_per_s(), 80.0, 1e-4);
}

/// One connection allows a call to `a` every 10 ms.
#[test]
fn a_pool_limits_the_capacity_unless_requests_continue_without_it() {
    for (keys, capacity_per_s) in [
        ("when_full = 'fail'", 100.0),
        ("optional = true", 100.0),
        ("optional = true, when_full = 'fail'", 250.0),
    ] {
        let scenario = diamond(&format!(
            "servers.0.calls = [{{ to = 'a', limit = 1, {keys} }}, {{ to = 'b' }}]
             dependency.b.servers.0.calls = []"
        ));
        assert_near(scenario.capacity_per_s(), capacity_per_s, 1e-9);
    }
}

/// In a simulation, this system collapses at about 270 req/s, although its database has room for the
/// 100 keys that expire each second.
#[test]
fn capacity_counts_the_misses_during_a_slow_fetch() {
    for (rate, is_overloaded) in [(250, false), (290, true)] {
        let scenario = diamond(&format!(
            "workload.arrivals.poisson.rate = {rate}/s
             servers.0.calls = ['db', {{ to = 'a', on_miss = true }}, 'b']
             servers.0.cache = {{ size = 100, ttl = '1s' }}
             workload.keys.uniform.count = 100
             dependency.a.servers.0 = {{ concurrency = 2, service_time.exponential.mean = '20ms' }}
             dependency.db.servers.0.concurrency = 100"
        ));
        assert_eq!(
            scenario.capacity_per_s() < f64::from(rate),
            is_overloaded,
            "{rate}"
        );
    }
}

/// Two database servers finish 500 attempts per second, and a request makes 3.5 calls.
#[test]
fn capacity_counts_hedges_that_are_not_canceled() {
    for (hedge, attempts) in [
        ("after = '1ms', budget = 5, max = 3, cancel = false", 2.0),
        ("after = '1ms', budget = 0.5, cancel = false", 1.5),
        ("after = 'p80', budget = 1, cancel = false", 1.2),
        ("after = '1ms', budget = 1", 1.0),
    ] {
        let scenario = diamond(&format!(
            "dependency.db.servers.0.count = 2\ndependency.db.workload.hedge = {{ {hedge} }}"
        ));
        assert_near(scenario.capacity_per_s(), 500.0 / 3.5 / attempts, 1e-9);
    }
}

#[test]
fn a_timeout_limits_the_latency_of_a_call() {
    for (workload, latency_ms) in [
        ("timeout = '2ms'", 2.5),
        ("retries = { max = 0, attempt_timeout = '3ms' }", 3.5),
        ("timeout = '1s'", 10.0),
    ] {
        let scenario = diamond(&format!("dependency.a.workload = {{ {workload} }}"));
        assert_near(
            scenario.servers[0].behavior.calls[1].latency_ns / 1e6,
            latency_ms,
            0.01,
        );
    }
}

/// The expected values are those that `behavior.toml` checks against the simulated cache.
#[test]
fn the_miss_ratio_follows_lru_eviction_and_expiry() {
    for (exponent, cache, hit_ratio) in [
        (1.0, "size = 200", 0.612),
        (0.8, "size = 500", 0.591),
        (1.0, "size = 2000, ttl = '300s'", 0.822),
    ] {
        let edges = diamond(&format!(
            "{CACHED}
             dependency.b.workload.keys = {{ zipf = {{ count = 2000, exponent = {exponent:?} }} }}
             dependency.b.servers.0.cache = {{ {cache} }}"
        ))
        .edges();
        assert_near(1.0 - edges[4].calls_per_request / 1.5, hit_ratio, 0.01);
    }
}

/// A call to `db` takes 5.5 ms, one to `a` 10 ms and one to `b` 15.75 ms.
#[test]
fn idle_latency_overlaps_parallel_calls() {
    let constant = "dependency.db.servers.0.service_time = { constant.mean = '4ms' }";
    let calls = |entry: &str| format!("servers.0.calls.0 = {{ to = 'db', {entry} }}");
    for (changes, calls_ms) in [
        (String::new(), 31.25),
        // A pool lowers the capacity of `a`, but not the latency of a single call to it.
        ("dependency.a.servers.0.calls.limit = 1".to_owned(), 31.25),
        (
            format!(
                "{constant}\nservers.0.calls.1.parallel = true\nservers.0.calls.2.parallel = true"
            ),
            21.25,
        ),
        (
            format!(
                "{constant}\nservers.0.calls.0.parallel = true\nservers.0.calls.2.parallel = true"
            ),
            31.25,
        ),
        // The longest of four exponential times is 25/12 of their mean.
        (
            calls("each = 4, parallel = true"),
            25.75 + 1.5 + 4.0 * 25.0 / 12.0,
        ),
        (
            format!(
                "{constant}\n{}",
                calls("each = 10, parallel = true, limit = 3")
            ),
            25.75 + 22.0,
        ),
    ] {
        let scenario = diamond(&changes);
        assert_near(scenario.mean_service_ns() / 1e6, 1.0 + calls_ms, 0.01);
        let latencies = &scenario.idle_latencies().expect("no trace")[0];
        assert_near(latencies.to_hdr().mean() / 1e6, 2.0 + calls_ms, 0.01);
    }
}

#[test]
fn a_dependency_has_heartbeats_only_if_it_needs_them() {
    for (changes, has_heartbeats) in [
        ("", false),
        (
            "dependency.db.policy = two_choices\ndependency.db.servers.0.count = 2",
            false,
        ),
        ("dependency.db.policy = lowest_latency", true),
        (
            "dependency.db.policy.two_choices = { signal = 'reported', choices = 1 }",
            true,
        ),
        ("dependency.db.heartbeat.interval = 1s", true),
        ("dependency.db.gossip.interval = 1s", true),
        ("dependency.db.discovery.initial = empty", true),
        (
            "dependency.db.faults = [{ at = '1s', heartbeat_loss.servers = '100%' }]",
            true,
        ),
    ] {
        assert_eq!(
            diamond(changes).service(3).heartbeat.is_on,
            has_heartbeats,
            "{changes}"
        );
    }
}

#[test]
fn a_faster_network_shortens_the_tick_but_not_the_quantum() {
    let scenario = diamond(
        "network.server_node.uniform = { min = '1ms', max = '3ms' }
         dependency.a.network.server_node.constant.mean = 4ms
         dependency.db.network.node_server.constant.mean = 30us",
    );
    let round_trips_ns = [0, 1, 2, 3].map(|n| scenario.service(n).network.round_trip_ns() as u64);
    assert_eq!(round_trips_ns, [2_500_000, 4_500_000, 2_500_000, 60_000]);
    assert_eq!(
        (scenario.engine.tick_ns, scenario.engine.quantum_ns),
        (25_000, 500_000)
    );
}
