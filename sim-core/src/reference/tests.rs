//! Checks that the engine and the reference engine produce identical results, bit for bit.
//!
//! Scenarios are composed at random from the TOML fragments below, and the engine runs each with
//! two sets of options. The test also counts how often each situation occurs, because a situation
//! that never occurs is never compared. It fails if a scenario key is used neither here nor in
//! `behavior.toml`.
//!
//! `LBSIM_CAMPAIGN=1` runs ten times as many scenarios.

use std::borrow::Cow;

use rayon::prelude::*;

use super::simulate as simulate_reference;
use crate::config::POLICIES;
use crate::config::params::RunParams;
use crate::config::params::engine_choice::{LoopNeeds, TierSetup, choose_request_loops};
use crate::config::{Arrivals, PolicyConfig, Scenario};
use crate::engine::simulation::{Options, simulate};
use crate::metrics::results::RunMetrics;
use crate::model::arrivals::TraceRecord;
use crate::model::result::{NodeResult, RunResult};
use crate::tests::keys::check_keys;
use crate::tests::{InMemoryTrace, assert_round_trips, is_campaign};
use crate::util::rng::{Purpose, RngExt, SimRng, stream};

/// Optional settings. A scenario takes at most one fragment from each row, and skips a fragment
/// that conflicts with earlier ones.
///
/// Many durations are multiples of each other, so that events of every kind coincide.
#[rustfmt::skip] // One key per line.
const OPTIONAL_SETTINGS: &[&[&str]] = &[
    &["nodes.count = 1", "nodes.count = 2", "nodes.count = 3", "nodes = { count = 5, failover_delay = '7ms' }", "nodes = { count = 30, failover_delay = '0s' }"],
    &["", "network.node_server.constant.mean = '77777ns'", "network.node_server.uniform = { min = '100us', max = '2ms' }", "network.node_server.exponential = { mean = '1ms', min = '250us' }", "network.node_server.lognormal = { mean = '1ms', cv = 2.0, min = '300us' }"],
    &["", "", "network.server_node.lognormal = { mean = '1ms', cv = 1.0, min = '200us' }", "network.server_node.constant.mean = '1500us'", "network.server_node.exponential = { mean = '1ms', min = '500us' }"],
    &["", "", "network.node_node.constant.mean = '700us'", "network.node_node.uniform = { min = '100us', max = '5ms' }", "network.node_node.exponential = { mean = '2ms', min = '100us' }", "network.node_node.lognormal = { mean = '2ms', cv = 1.0, min = '500us' }"],
    &["", "engine.quantum = '1ms'", "engine.quantum = '1500us'"],
    &["drain = '0s'", "drain = '100ms'", "drain = '1s'"],
    &["", "workload.timeout = '8ms'", "workload.timeout = '20ms'", "workload.timeout = '60ms'"],
    &["", "", "workload.proxy_timeout = 'off'", "workload.proxy_timeout = '15ms'"],
    &["", "", "workload.retries.max = 1", "workload.retries = { max = 3, budget = 3, connect_timeout = '3ms' }", "workload.retries = { max = 2, attempt_timeout = '9ms', connect_timeout = '12ms', connects_in_pools = true, on = ['timed_out', 'failed', 'refused'], avoid = 'none', budget = 0.2 }", "workload.retries = { max = 4, attempt_timeout = '12ms', avoid = 'tried', budget = 0.2, backoff = { base = '2ms', max = '3ms', jitter = 0.2 } }", "workload.retries = { max = 3, concurrency = { share = 0, min = 1 }, backoff = { base = '500us', jitter = 0 } }", "workload.retries = { max = 3, avoid = 'others', on = ['refused', 'full', 'lost'], backoff = { base = '3ms', growth = 1, jitter = 0 } }", "workload.retries = { max = 5, avoid = { redraw = 2 }, connect_timeout = '2s' }", "workload.retries = { max = 3, attempt_timeout = '6ms', non_idempotent = ['refused', 'full'], deadline = '12ms', backoff = { base = '1ms' } }\nworkload.idempotent = 0.5"],
    &["", "", "workload.hedge = { after = '6ms', max = 2, budget = 1 }", "workload.hedge = { after = 'p90', cancel = false }"],
    &["", "", "workload.cancel_on_timeout = true"],
    &["", "workload.fixed_service = 0.5", "workload.fixed_service = 1"],
    &["", "", "", "", "", "", "heartbeat = 'off'", "heartbeat = 'off'\ndiscovery = { delay = '12ms', crashes = true }"],
    &["heartbeat.interval = '2ms'", "heartbeat.interval = '10ms'", "heartbeat.interval = '33ms'", "heartbeat.interval = '100ms'"],
    &["", "", "heartbeat.jitter = 0.3", "heartbeat.synchronized = true"],
    &["", "", "heartbeat.loss = 0.2"],
    &["", "", "heartbeat.fanout.random = 1", "heartbeat.fanout.home = 2", "heartbeat.fanout.monitors = 1", "heartbeat.fanout = 'registry'\ndiscovery.delay = '3ms'", "heartbeat.fanout = 'poll'", "heartbeat.fanout = 'registry'\ndiscovery = { delay = '1ms', poll = '9ms' }", "heartbeat.fanout.monitors = 2\ngossip = { interval = '4ms', payload = 'status', loss = 0.1 }", "heartbeat.fanout.monitors = 3\ngossip = { interval = '9ms', payload = 'status', mtu_bytes = 200 }"],
    &["", "heartbeat.latency_decay = '20ms'"],
    &["", "", "gossip = { interval = '5ms' }", "gossip = { interval = '7ms', jitter = 0.4, mode = 'push', loss = 0.2 }", "gossip = { interval = '3ms', rounds = 'poisson', fanout = 2, mode = 'pull' }", "gossip = { interval = '20ms', payload = 'full', mtu_bytes = 200 }"],
    &["", "", "", "discovery = { initial = 'empty', slow_start = { window = '50ms' } }", "discovery = { tombstone_ttl = '20ms', slow_start = { window = '30ms' } }"],
    &["", "", "", "health_checks = { interval = '10ms', timeout = '5ms', fall = 1, rise = 2, together = true }", "health_checks = { kind = 'request', interval = '5ms', timeout = '15ms', limit_connect = true, fall = 2, rise = 1, new_servers = 'out' }", "health_checks = { kind = 'request', next = 'beat', interval = '12ms', fall_on_errors = 1 }", "health_checks = { kind = 'request', next = 'beat', interval = '4ms', timeout = '10ms' }", "health_checks = { kind = 'request', next = 'rounds', interval = '20ms', timeout = '3ms', fall = 1, rise = 1, end_ejections = false }", "health_checks = { kind = 'request', interval = '20ms', timeout = '5ms', fast_interval = '4ms', down_interval = '9ms' }", "health_checks = { next = { reconnect = { base = '3ms', growth = 1.5 } }, timeout = '4ms' }"],
    &["", "", "", "outlier_detection = { consecutive_failures = 2, success_rate = { factor = 0.5, min_hosts = 2, min_requests = 3 }, interval = '10ms', base_time = '20ms', max_ejected = 0.5 }", "outlier_detection = { consecutive_failures = 2, success_rate = 'off', base_time = '7ms', max_ejected = 1, ends = 'trial', growth = 'double' }", "outlier_detection = { consecutive_failures = 1, success_rate = { factor = 0.3, min_hosts = 2, min_requests = 2 }, interval = '15ms', base_time = '10ms', cap = 'but_one' }", "outlier_detection = { consecutive_failures = 2, success_rate = 'off', max_ejected = 0.7, ends = 'checks', interval = '11ms', base_time = '13ms' }", "outlier_detection = { consecutive_failures = 3, on = ['failed', 'full'], window = '20ms', consecutive_gateway_failures = 2, interval = '5ms', base_time = '20ms', max_ejected = 1 }", "outlier_detection = { consecutive_failures = 1, on = ['full', 'refused', 'gateway_error'], ends = 'checks', action = 'fail_check', max_ejected = 1 }"],
    &["", "", "discovery.merge_window = '12ms'"],
    &["", "", "", "trust = { factor = 1.1, min_responses = 2, strikes = 1 }"],
    &["", "panic_threshold = 0", "panic_threshold = 0.9"],
    &["", "", "", "", "", "max_requests = 9", "max_connections = 6", "max_connections = 4\nmax_pending = 3\nmax_requests = 5"],
    &["", "on_no_server = 'least_bad'", "on_no_server.queue = { limit = 20, timeout = '15ms' }", "on_no_server.queue = { paced = false, only_full = true }", "on_no_server.queue = { per_server = true, limit = 30, timeout = '25ms' }", "on_no_server.queue = { per_server = true, paced = false, only_full = true }"],
    &["", "", "", "", "", "", "", "faults = [{ at = '40ms', for = '30ms', pause.servers = '50%' }, { at = '72ms', pause.servers = '0..1' }, { at = '50ms', bad_requests = { response = 'server_error', nodes = '0..1', count = 6, every = '20ms' } }]", "faults = [{ at = '40ms', for = '120ms', bad_requests = { response.slow = '25ms', count = 2, every = '30ms' } }, { at = '60ms', for = '20ms', pause.servers = '100%' }]", "faults = [{ at = '40ms', for = '15ms', pause.nodes = '0..1' }, { at = '55ms', for = '30ms', pause.nodes = '100%' }, { at = '190ms', pause.nodes = '0..1' }]"],
    &["", "", "chaos = { rate = '30/s', for = '30ms', kinds = ['crash', 'slow', 'fail_fast', 'flap', 'concurrency', 'drain'] }", "chaos = { rate = '50/s', for = '40ms', kinds = ['heartbeat_loss', 'heartbeat_delay', 'lie', 'inconsistent', 'registry_crash'] }", "chaos = { rate = '20/s', for = '25ms', seed = 7, kinds = ['node_crash', 'node_leave', 'partition', 'crash'] }"],
    &["", "", "faults = [{ at = '40ms', partition = { a = { nodes = '0..1' }, b = { servers = '50%' } }, for = '50ms' }]", "faults = [{ at = '50ms', crash = { servers = '100%', mode = 'hang' }, for = '30ms' }]", "faults = [{ at = '50ms', crash = { servers = '50%', mode = 'unreachable' }, for = '40ms' }]", "faults = [{ at = '40ms', add = { group = 'a', count = 2 } }, { at = '90ms', remove = { servers = '0..1' } }, { at = '60ms', node_join = { nodes = '1..2' } }]", "faults = [{ at = '40ms', restart = { servers = '0..2', every = '15ms', down = '10ms' } }]", "faults = [{ at = '40ms', restart = { servers = '50%', every = '9ms', batch = 2, grace = '0s', down = '33ms' } }]", "faults = [{ at = '30ms', flap = { servers = '0..1', period = '20ms', up = 0.3, mode = 'hang' } , for = '90ms' }, { at = '70ms', slow = { servers = '1..2', service_time = '11ms' } }]", "faults = [{ at = '50ms', add = { name = 'c', concurrency = 2, speed = 2.0, weight = 2.0, service_time.constant.mean = '4ms' } }, { at = '90ms', remove = { servers = '0..1', grace = '2ms' } }, { at = '100ms', node_leave = { nodes = '0..1' } }]", "faults = [{ at = '40ms', heartbeat_loss = { servers = '50%', share = 0.5 } }, { at = '60ms', lie = { servers = '0..1', load = 0.5 } }]", "faults = [{ at = '40ms', fail_fast = { servers = '100%', checks = 'pass' }, for = '40ms' }]", "faults = [{ at = '40ms', fail_fast = { servers = '50%', share = 0.5, error = 'gateway' } }]"],
    &["", "", "", "workload.sessions = { count = 8 }", "workload.sessions = { count = 30, requests = 5 }"],
    &["", "sticky.by = 'cookie'", "sticky = { by = 'table', idle = '30ms' }", "sticky = { by = 'cookie', life = '40ms', when_full = 'move', draining = 'move' }"],
    &["", "", "", "workload.connections = { per_node = 1 }", "workload.connections = { per_node = 4, max_age = '40ms' }"],
    &["", "", "faults = [{ at = '60ms', reconnect = { clients = 40, within = '10ms' } }, { at = '120ms', reconnect.clients = 0 }]"],
    &["", "", "", "requests = [{ name = 'slow', share = 0.1, service_time.exponential.mean = '20ms' }, { name = 'quick', share = 0.5, service_time.constant.mean = '1ms' }]"],
    &["", "", "", "", "heartbeat.piggyback = true", "heartbeat.piggyback = true", "heartbeat.piggyback = true\nheartbeat.periodic = false"],
];

/// Zone settings, used in one quarter of the scenarios.
const ZONES: &[&str] = &[
    "nodes.count = { east = 1, west = 2 }\nnetwork.between_zones.constant.mean = '900us'",
    "nodes.count = { west = 1, edge = 1 }\nzones = 'own'\nnetwork.between_zones.exponential = { mean = '2ms', min = '500us' }",
    "nodes = { count = { east = 2, west = 1 }, traffic = { east = 1, west = 3 } }\nzones = 'proportional'",
    "nodes.count = { east = 2, edge = 2 }\nzones = 'failover'\nnetwork.between_zones.uniform = { min = '500us', max = '3ms' }",
    "nodes = { count = { west = 3 }, traffic = [1, 2, 3], shift = { at = '90ms', traffic = [0, 1, 0] } }\nzones = 'load_band'",
    "nodes.count = { east = 2 }\nzones.shares.east = { east = 1, west = 2 }\nnetwork.between_zones.lognormal = { mean = '2ms', cv = 1.0, min = '500us' }",
    "nodes.count = { east = 1, west = 2 }\nzones.proportional.min_servers = 2",
    "nodes.count = { east = 2, edge = 1 }\nzones.failover.overprovisioning = 1",
    "nodes.count = { east = 1, west = 1 }\nzones.load_band = { low = 0.2, high = 0.5 }",
];

/// Policies with non-default parameters.
const TUNED_POLICIES: &[&str] = &[
    "lowest_latency = { own_sends = false, ties = 'id', capacity_gate = false }",
    "two_choices = { choices = 'all', replacement = true, signal = 'reported', ties = 'first' }",
    "smooth_weighted_round_robin = { max_fails = 2, fail_timeout = '20ms', count_errors = 'retried' }",
    "edf_weighted_round_robin.random_start = false",
    "edf_weighted_round_robin.ties = 'heap'",
    "static_stride.random_start = false",
    "least_request = { choices = 3, selection = 'full_scan', bias = 0.5 }",
    "ring_random = { draws = 3, ties = 'later' }",
    "weighted_two_choices = { max_fails = 2, fail_timeout = '20ms', count_errors = 'retried' }",
    "least_connections_in_turns = { max_fails = 2, fail_timeout = '20ms', count_errors = 'retried' }",
    "least_time = { inflight = true, max_fails = 2, fail_timeout = '20ms', count_errors = 'retried' }",
    "peak_ewma = { tau = '30ms', default_rtt = '5ms', failure_penalty = '50ms' }",
    "least_connections.ties = 'oldest'",
    "pick_first.shuffle = false",
    "adaptive = { capacity_gate = true }",
    "expression.lowest = '(load + 1) * latency_ms / weight - same_zone'",
    "expression = { lowest = 'active + age_ms / k', constants.k = 10, choices = 2 }",
    "expression = { lowest = '-ln(random) * response_ms / (1.1 - error_rate)', tau = '20ms' }",
];

const SERVICES: &[&str] = &[
    "constant = { mean = '2ms' }",
    "constant = { mean = '5ms' }",
    "exponential = { mean = '4ms' }",
    "lognormal = { mean = '3ms', cv = 1.5 }",
    "hyperexponential = { mean = '5ms', cv = 3 }",
    "uniform = { min = '1ms', max = '8ms' }",
    "erlang = { mean = '4ms', shape = 3 }",
    "lognormal = { median = '3ms', sd = '2ms' }",
    "quantiles = { p50 = '3ms', p99 = '20ms' }",
    "bounded_pareto = { min = '1ms', max = '50ms', alpha = 1.2 }",
];

/// CPU settings, used in two of seven scenarios. The shortest mean in [`SERVICES`] is 2 ms.
const CPUS: &[&str] = &[
    "cores = 1, cpu_time = '2ms'",
    "cores = 2, cpu_time = '1ms'",
    "cores = 0.25, cpu_time = '500us'",
    "cores = 1.5, cpu_time = '2ms'",
    "cores = 0.05, cpu_time = '1ms'",
];

/// The arrivals that get a spike in addition to any other faults.
const BEFORE_SPIKE: &str = "poisson.rate = '40%'";

const ARRIVALS: &[&str] = &[
    "trace.file = 'memory'",
    "trace = { file = 'memory', service_time = 'service' }",
    "constant.rate = '2000/s'",
    BEFORE_SPIKE,
    "ramp = { from = '30%', to = '150%', over = '100ms' }",
    "diurnal = { mean = '80%', amplitude = 0.8, period = '70ms' }",
    "poisson.rate = '20/s'",
    "poisson.rate = '70%'",
    "poisson.rate = '110%'",
];

fn parse(text: &str) -> Option<Scenario> {
    Scenario::parse(text, &[], &|file| Err(format!("no file {file}"))).ok()
}

/// Generates a random valid scenario, and returns its TOML text and its parsed form.
pub(crate) fn random_scenario(seed: u64, rng: &mut SimRng) -> (String, Scenario) {
    let mut pick = |choices: &[&str]| choices[rng.random_range(0..choices.len())].to_owned();
    // The reference engine supports neither load signals nor request keys.
    let is_supported = |name: &&str| {
        let needs = PolicyConfig::named(name).expect("a policy").requirements();
        !needs.uses_load_signals() && !needs.counters && !needs.keys
    };
    let defaults: Vec<&str> = POLICIES
        .iter()
        .map(|&(name, _)| name)
        .filter(is_supported)
        .collect();
    let policy = match seed % 4 {
        0 => pick(&defaults),
        2 => pick(TUNED_POLICIES),
        _ => pick(&["two_choices", "lowest_latency"]),
    };
    let policy = if policy.contains('=') {
        policy
    } else {
        format!("{policy} = {{}}")
    };
    let mut group = |name| {
        let (count, capacity) = (pick(&["1", "3", "10"]), pick(&["1", "4", "13"]));
        let (backlog, speed) = (pick(&["0", "2", "'off'"]), pick(&["1", "0.5"]));
        format!(
            "{{ name = '{name}', count = {count}, concurrency = {capacity}, backlog = {backlog}, \
             speed = {speed}, weight = {speed}, service_time.{} }}",
            pick(SERVICES)
        )
    };
    let mut servers = [group("a"), group("b")].join(", ");
    if seed % 8 == 3 {
        let scaled = "{ autoscale = { target = '40%', min = 1, max = 12, start = '8ms', every = '10ms', \
                      tolerance = 0.3, down_after = '25ms' },";
        servers = servers.replacen('{', scaled, 1);
    }
    if seed % 5 == 2 {
        servers = servers.replace("backlog", "handshake = '3ms', backlog");
    }
    if seed % 3 == 1 {
        // The limit is above or below the concurrency, in one group or in both.
        servers = servers.replacen("backlog", "limit = 2, backlog", 1 + (seed % 2) as usize);
    }
    if seed % 7 < 2 {
        let cpu = CPUS[(seed / 7) as usize % CPUS.len()];
        // Every other such scenario also has a group without cores.
        let groups = 1 + (seed % 7) as usize;
        servers = servers.replacen("backlog", &format!("{cpu}, backlog"), groups);
    }
    let mut zones = "";
    if seed % 4 == 1 {
        // Spread each group over zones, keeping its size about the same.
        servers = servers.replace("count = 1,", "count = { east = 1, west = 1 },");
        servers = servers.replace("count = 3,", "count = { west = 3, east = 1 },");
        servers = servers.replace("count = 10,", "count = { north = 7, west = 3, east = 1 },");
        zones = ZONES[seed as usize / 4 % ZONES.len()];
    }
    let mut text = format!(
        "name = 'random'\nseed = {seed}\nduration = '200ms'\nwarmup = '30ms'\nservers = [{servers}]\n\
         policy.{policy}\nworkload.arrivals.{}\n{zones}\n",
        pick(ARRIVALS)
    );
    let mut scenario = parse(&text).unwrap_or_else(|| panic!("seed {seed} is invalid:\n{text}"));
    for row in OPTIONAL_SETTINGS {
        // A third of the scenarios use few features, so that the fast path is covered
        // too.
        if seed.is_multiple_of(3) && pick(&["add", "skip", "skip", "skip"]) == "skip" {
            continue;
        }
        let extended = format!("{text}{}\n", pick(row));
        if let Some(parsed) = parse(&extended) {
            (text, scenario) = (extended, parsed);
        }
    }
    if text.contains(BEFORE_SPIKE) {
        let spike = "{ at = '50ms', for = '30ms', spike.factor = 5 }";
        text = match text.split_once("faults = [") {
            Some((before, after)) => format!("{before}faults = [{spike}, {after}"),
            None => format!("{text}faults = [{spike}]\n"),
        };
        scenario = parse(&text).unwrap_or_else(|| panic!("seed {seed} is invalid:\n{text}"));
    }
    (text, scenario)
}

/// Generates a trace if the scenario replays one. Requests arrive in bursts on tick boundaries,
/// except for 10% that arrive between ticks.
pub(crate) fn random_trace(scenario: &Scenario, rng: &mut SimRng) -> Vec<TraceRecord> {
    let Arrivals::Trace(config) = &scenario.workload.arrivals else {
        return Vec::new();
    };
    let mut burst_ns = 0;
    let mut record = |_| {
        if rng.random_bool(0.2) {
            burst_ns += 500_000 * rng.random_range(1..5);
        }
        let offset_ns = if rng.random_bool(0.1) {
            rng.random_range(0..500_000)
        } else {
            0
        };
        let service_ns = config
            .has_service_times()
            .then(|| 500_000 * rng.random_range(1..12));
        TraceRecord {
            at_ns: burst_ns + offset_ns,
            service_ns,
            ..TraceRecord::default()
        }
    };
    let mut trace: Vec<TraceRecord> = (0..700).map(&mut record).collect();
    trace.sort_by_key(|record| record.at_ns);
    trace
}

/// Returns one of four sets of engine options, none of which may change the result.
pub(crate) fn options(variant: u64) -> Options {
    match variant {
        0 => Options::default(),
        1 => Options {
            threads: 3,
            always_parallel: true,
            ..Options::default()
        },
        2 => Options {
            force_server_events: true,
            ..Options::default()
        },
        _ => Options {
            always_parallel: true,
            ..Options::default()
        },
    }
}

/// Describes the first line in which the debug output of two results differs. The description
/// starts with the enclosing lines, each with its index within its parent.
pub(crate) fn first_difference(expected: &RunResult, actual: &RunResult) -> String {
    let [expected, actual] = [expected, actual].map(|result| format!("{result:#?}"));
    let mut path: Vec<(&str, u32)> = Vec::new();
    for (expected, actual) in expected.lines().zip(actual.lines()) {
        let line = expected.trim_start();
        let depth = (expected.len() - line.len()) / 4;
        let is_end = line.starts_with(['}', ']', ')']);
        let number = path
            .get(depth)
            .map_or(0, |before| before.1 + u32::from(!is_end));
        path.truncate(depth);
        if expected != actual {
            return format!("{path:?} {}, expected {line}", actual.trim_start());
        }
        path.push((line, number));
    }
    "the lengths of two lists".to_owned()
}

/// A situation that the scenarios must cover: its name, the minimum number of scenarios per 300,
/// and a predicate that detects it.
type Occurrence = (&'static str, usize, fn(&RunParams, &RunResult) -> bool);

fn any_node(result: &RunResult, occurs: fn(&NodeResult) -> bool) -> bool {
    result.nodes.iter().any(occurs)
}

#[rustfmt::skip] // One entry per line.
const OCCURRENCES: &[Occurrence] = &[
    ("fast path", 10, |s, _| s.request_loop.is_fast_path),
    ("general request loop", 30, |s, _| !s.request_loop.is_fast_path),
    ("first-in first-out servers", 30, |s, _| !s.all_servers_need_event_model),
    ("servers in the order of heartbeats", 10, |s, _| s.orders_servers_by_phase()),
    ("queue at a server", 30, |_, r| r.waited > 0),
    ("full", 30, |_, r| r.servers.iter().any(|server| server.full > 0)),
    ("lost at a server", 10, |_, r| r.servers.iter().any(|server| server.lost > 0)),
    ("cancelled", 10, |_, r| r.servers.iter().any(|server| server.cancelled > 0)),
    ("busy cores", 10, |_, r| r.servers.iter().any(|server| 10 * server.cpu_busy_ns > 9 * server.core_ns)),
    ("canceled on a server with cores", 3, |_, r| r.servers.iter().any(|server| server.cancelled > 0 && server.core_ns > 0)),
    ("cut off", 3, |_, r| r.cut_off > 0),
    ("retried", 30, |_, r| any_node(r, |node| node.retried > 0)),
    ("retry denied", 10, |_, r| any_node(r, |node| node.retries_denied > 0)),
    ("attempt timed out", 10, |_, r| any_node(r, |node| node.extra_attempts.attempts_timed_out > 0)),
    ("duplicate", 10, |_, r| any_node(r, |node| node.extra_attempts.duplicates > 0)),
    ("hedge won", 10, |_, r| any_node(r, |node| node.extra_attempts.hedges_won > 0)),
    ("hedge denied", 3, |_, r| any_node(r, |node| node.extra_attempts.hedges_denied > 0)),
    ("late response", 10, |_, r| any_node(r, |node| node.extra_attempts.late_responses > 0)),
    ("gossip", 30, |_, r| any_node(r, |node| node.peer_messages > 0)),
    ("load reports in responses", 30, |_, r| any_node(r, |node| node.response_reports > 0)),
    ("failure reported by a monitor", 3, |s, r| s.has_status_reports && !s.has_registry && any_node(r, |node| !node.detection.detection_ns.is_empty())),
    ("failure reported by the registry", 1, |s, r| s.has_registry && any_node(r, |node| !node.detection.detection_ns.is_empty())),
    ("polls of servers", 10, |s, _| s.heartbeat.is_polled()),
    ("polls of the registry", 3, |s, _| s.health.discovery.poll_ns.is_some()),
    ("failure detected", 10, |_, r| any_node(r, |node| !node.detection.detection_ns.is_empty())),
    ("false failure", 10, |_, r| any_node(r, |node| node.detection.false_failures > 0)),
    ("paused node", 3, |s, _| !s.plan.node_pauses.is_empty()),
    ("health check", 10, |_, r| any_node(r, |node| node.detection.checks > 0)),
    ("ejection", 5, |_, r| any_node(r, |node| node.detection.ejections > 0)),
    ("panic", 5, |_, r| any_node(r, |node| node.detection.panics > 0)),
    ("ignored reports", 3, |_, r| any_node(r, |node| node.detection.quarantines > 0)),
    ("still in flight at the end", 10, |_, r| r.unfinished_ns.is_some()),
    ("queue at a load balancer", 10, |_, r| any_node(r, |node| node.detection.queued > 0)),
    ("queues per server", 10, |s, r| s.health.has_server_queues() && any_node(r, |node| node.detection.queued > 0)),
    ("connection opened anew", 30, |s, r| {
        let opened: u64 = r.nodes.iter().map(|node| node.connections).sum();
        s.workload.attempts.connections.is_some_and(|c| opened > u64::from(c.per_node * s.nodes))
    }),
    ("another number of servers", 20, |s, r| {
        let sizes = r.series.iter().map(|bin| bin.servers);
        !s.scaled.is_empty() && sizes.clone().min() < sizes.max()
    }),
    ("across zones", 30, |_, r| any_node(r, |node| node.cross_zone > 0)),
    ("concurrency limit reached", 10, |_, r| any_node(r, |node| node.over_limit > 0)),
    ("waits for a connection", 10, |s, r| s.health.max_connections.is_some() && any_node(r, |node| node.detection.queued > 0)),
    ("kinds of requests", 20, |_, r| r.kinds.iter().filter(|kind| kind.measured.arrived > 0).count() == 3),
    ("handshakes of clients that come back", 2, |s, _| s.has_handshakes() && !s.plan.reconnects.is_empty()),
    ("fallback server", 5, |_, r| any_node(r, |node| node.least_bad > 0)),
];

/// Asserts that both engines produce the same result for `scenario`, and returns that result.
pub(super) fn assert_engines_agree(
    seed: u64,
    text: &str,
    scenario: &Scenario,
    rng: &mut SimRng,
) -> RunResult {
    // A mean derived from a median is not a whole number of nanoseconds, so it does not round-trip.
    if !text.contains("median") {
        assert_round_trips(scenario);
    }
    let trace = random_trace(scenario, rng);
    let expected = simulate_reference(scenario, &trace);
    for variant in [0, 1 + seed % 3] {
        let records: Vec<_> = trace.iter().copied().map(Ok).collect();
        let recorded = Box::new(InMemoryTrace(records.into_iter()));
        let options = Options {
            trace: Some(recorded),
            ..options(variant)
        };
        let actual = simulate(scenario, 0, 0, options, &|_| ()).expect("the trace is readable");
        assert!(
            actual == expected,
            "seed {seed}, options {variant}: {}\n{text}",
            first_difference(&expected, &actual)
        );
    }
    expected
}

/// Compares the engines on one scenario. Returns its text and which of [`OCCURRENCES`] occurred.
fn compare(seed: u64) -> (String, Vec<bool>) {
    let mut rng = stream(seed, 0, Purpose::Policy, 0);
    let (text, scenario) = random_scenario(seed, &mut rng);
    let expected = assert_engines_agree(seed, &text, &scenario, &mut rng);
    let mut tiers = [TierSetup {
        params: RunParams::new(&scenario, 0, 0),
        scenario: Cow::Owned(scenario),
    }];
    let needs = LoopNeeds {
        batches: true,
        general_loop: false,
    };
    choose_request_loops(&mut tiers, needs);
    (
        text,
        OCCURRENCES
            .iter()
            .map(|(.., occurs)| occurs(&tiers[0].params, &expected))
            .collect(),
    )
}

/// The key of a stored run is a digest of [`Scenario::without_inert_settings`]. Equal keys therefore
/// give equal results if that function never changes a result.
#[test]
fn random_scenarios_with_equal_run_keys_have_equal_results() {
    let count = if is_campaign() { 3_000 } else { 100 };
    (0..count).into_par_iter().for_each(|seed| {
        let mut rng = stream(seed, 0, Purpose::Policy, 0);
        let text = random_scenario(seed, &mut rng).0;
        let scenario = parse(&text).expect("a valid scenario");
        let trace = random_trace(&scenario, &mut rng);
        let [expected, actual] = [&scenario, &scenario.without_inert_settings()].map(|scenario| {
            let records: Vec<_> = trace.iter().copied().map(Ok).collect();
            let options = Options {
                trace: Some(Box::new(InMemoryTrace(records.into_iter()))),
                ..Options::default()
            };
            let result = simulate(scenario, 0, 0, options, &|_| ()).expect("the trace is readable");
            // Unknown metrics are NaN, which is not equal to itself.
            (
                format!("{:?}", RunMetrics::from_result(scenario, &result)),
                result,
            )
        });
        assert!(actual == expected, "seed {seed}:\n{text}");
    });
}

#[test]
fn random_scenarios_agree_with_the_reference() {
    if let Ok(case) = std::env::var("LBSIM_CASE") {
        compare(case.parse().expect("a seed"));
        return;
    }
    let scenarios: u64 = if is_campaign() { 3_000 } else { 300 };
    let (texts, occurred): (Vec<String>, Vec<Vec<bool>>) =
        (0..scenarios).into_par_iter().map(compare).unzip();
    for (kind, (name, min_count, _)) in OCCURRENCES.iter().enumerate() {
        let count = occurred.iter().filter(|kinds| kinds[kind]).count();
        assert!(
            count >= *min_count,
            "{name}: in {count} of {} scenarios",
            occurred.len()
        );
    }
    let is_used = |line: &&&str| texts.iter().any(|text| text.contains(**line));
    let unused: Vec<&&str> = OPTIONAL_SETTINGS
        .iter()
        .copied()
        .flatten()
        .filter(|line| !is_used(line))
        .collect();
    assert!(unused.is_empty(), "in no scenario: {unused:#?}");
    check_keys(&texts);
}
