//! Estimate of the memory that a run needs, made before it starts: views and queues.
//!
//! The estimate is high rather than low. It does not cover what is unknown before the run: queues that grow while servers are
//! down, or where a policy sends one server too much. `bench_harness` watches the memory for that.

use crate::base::time::seconds;
use crate::config::{ConfigError, PolicyConfig, Scenario, SubsetConfig};
use crate::model::result::{Bin, NodeResult, ServerResult};

/// Tables and buffers of the engine, whatever the size of the fleet.
const ENGINE_BYTES: f64 = 1.5e6;
/// A place in Maglev's table, and a point on a ring while it is sorted.
const PLACE_BYTES: f64 = 4.0;
const POINT_BYTES: f64 = 28.0;
/// A load balancer without its view.
const NODE_BYTES: f64 = 6_000.0;
/// A server with its streams and heartbeats,
const SERVER_BYTES: f64 = 770.0;
/// and what each has besides if any of them has events.
const EVENTS_BYTES: f64 = 800.0;
/// What a load balancer knows of a server.
const VIEW_BYTES: f64 = 24.0;
/// What most policies remember of a server besides.
const POLICY_BYTES: f64 = 46.0;
/// The values of an expression that it remembers.
const VALUES_BYTES: f64 = 64.0;
/// What gossip, and each way to judge a server, keeps of it besides.
const HEALTH_BYTES: f64 = 140.0;
/// What a load balancer knows of another one.
const PEER_BYTES: f64 = 120.0;
/// What a load balancer knows of a connection that lasts.
const CONNECTION_BYTES: f64 = 24.0;
/// The last server of a session, as clients know it or a load balancer.
const SESSION_BYTES: f64 = 110.0;
/// A key that a server remembers.
const KEY_BYTES: f64 = 80.0;
/// A request in service.
const REQUEST_BYTES: f64 = 40.0;
/// A request that waits for long: its response is planned far ahead.
const WAITING_BYTES: f64 = 140.0;
/// What its load balancer remembers of a request in the general request loop.
const ATTEMPT_BYTES: f64 = 260.0;
/// The timer of a request, which stays until it is due.
const TIMER_BYTES: f64 = 30.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryEstimate {
    pub views_bytes: u64,
    /// Requests that wait or are served [bytes].
    pub queues_bytes: u64,
    /// What stays after the run [bytes].
    pub result_bytes: u64,
    pub bytes: u64,
}

/// The memory that a run of `scenario` needs under its most demanding policy, with the fleets behind.
pub fn estimate(scenario: &Scenario) -> MemoryEstimate {
    let policies = 0..scenario.policies.len();
    let estimates = policies.map(|policy| of_one_kind(&scenario.under(policy)));
    let front = estimates
        .max_by_key(|estimate| estimate.bytes)
        .expect("a policy");
    scenario
        .behind
        .iter()
        .map(|fleet| estimate(&fleet.scenario))
        .fold(front, |all, fleet| MemoryEstimate {
            views_bytes: all.views_bytes + fleet.views_bytes,
            queues_bytes: all.queues_bytes + fleet.queues_bytes,
            result_bytes: all.result_bytes + fleet.result_bytes,
            bytes: all.bytes + fleet.bytes,
        })
}

/// The same if all policies are used in the same way.
fn of_one_kind(scenario: &Scenario) -> MemoryEstimate {
    let servers = f64::from(scenario.server_count());
    let nodes = f64::from(scenario.nodes.count);
    let bins = scenario.duration_ns / scenario.engine.sample_interval_ns.max(1) + 1;
    let result = servers * size_of::<ServerResult>() as f64
        + nodes * size_of::<NodeResult>() as f64
        + bins as f64 * size_of::<Bin>() as f64;
    let peers = if scenario.nodes_talk() {
        nodes * PEER_BYTES
    } else {
        0.0
    };
    let connections = scenario
        .workload
        .attempts
        .connections
        .map_or(0, |config| config.per_node);
    let connections = f64::from(connections) * CONNECTION_BYTES;
    let sessions = scenario.session_count() * SESSION_BYTES;
    // Some load balancers keep a list of what each server remembers.
    let knows = |policy: &PolicyConfig| policy.needs().prompts;
    let lists = if scenario.policies.iter().any(knows) {
        1.0 + nodes
    } else {
        1.0
    };
    let remembered = lists * scenario.keys_remembered() * KEY_BYTES;
    let views =
        sessions + remembered + nodes * (servers * view_bytes(scenario) + peers + connections);
    let queues = queues_bytes(scenario);
    let tables = scenario.policies.iter().map(|policy| match policy.plain() {
        PolicyConfig::Maglev(maglev) => PLACE_BYTES * f64::from(maglev.table_size),
        PolicyConfig::RingHash(ring) => POINT_BYTES * f64::from(ring.size(servers)),
        _ => 0.0,
    });
    let has_events = scenario
        .policies
        .iter()
        .any(|policy| scenario.needs_events(policy));
    let server = SERVER_BYTES + if has_events { EVENTS_BYTES } else { 0.0 };
    let rest = tables.fold(ENGINE_BYTES, f64::max) + nodes * NODE_BYTES + servers * server;
    MemoryEstimate {
        views_bytes: views as u64,
        queues_bytes: queues as u64,
        result_bytes: result as u64,
        bytes: (views + queues + result + rest) as u64,
    }
}

/// What one load balancer keeps of one server.
fn view_bytes(scenario: &Scenario) -> f64 {
    let is_plain = |policy: &PolicyConfig| {
        use PolicyConfig::{Random, RoundRobin, TwoChoices};
        matches!(policy.plain(), Random(_) | RoundRobin(_) | TwoChoices(_))
    };
    let has_values = |policy: &PolicyConfig| matches!(policy.plain(), PolicyConfig::Expression(_));
    let health = &scenario.health;
    let judges = [
        scenario.gossip.is_some(),
        health.health_checks.is_some(),
        health.outlier_ejection.is_some(),
        scenario.reports.trust.is_some(),
    ];
    let judges = judges.iter().filter(|&&used| used).count();
    VIEW_BYTES
        + if scenario.policies.iter().all(is_plain) {
            0.0
        } else {
            POLICY_BYTES
        }
        + if scenario.policies.iter().any(has_values) {
            VALUES_BYTES
        } else {
            0.0
        }
        + judges as f64 * HEALTH_BYTES
}

/// Most that requests take at once: every slot is busy, and an overload queues to the end.
fn queues_bytes(scenario: &Scenario) -> f64 {
    let capacity = scenario.capacity_per_s();
    let rate = Some(scenario.arrivals_per_s())
        .filter(|rate| !rate.is_nan())
        .unwrap_or(capacity);
    let workload = &scenario.workload;
    let clients = scenario
        .closed_loops()
        .flatten()
        .map(|all| f64::from(all.clients))
        .sum::<f64>();
    let duration_s = seconds(scenario.duration_ns);
    // Clients in a closed loop send nothing more while they wait.
    let open = workload.arrivals.mean_rate(scenario.duration_ns);
    let waiting = waiting(scenario, if open.is_nan() { capacity } else { open });
    let served = (scenario.slots() as f64).min(rate * duration_s) + clients;
    let timers = workload
        .attempts
        .deadline_ns()
        .map_or(0.0, |ns| rate * seconds(ns).min(duration_s));
    let is_general = scenario
        .policies
        .iter()
        .any(|policy| scenario.needs_general_loop(policy));
    served * REQUEST_BYTES
        + waiting * WAITING_BYTES
        + if is_general {
            (served + waiting) * ATTEMPT_BYTES
        } else {
            0.0
        }
        + timers * TIMER_BYTES
}

/// Requests that have piled up at the end, because too many come for all servers, or for a few of them by their keys.
fn waiting(scenario: &Scenario, rate: f64) -> f64 {
    let (capacity, servers) = (
        scenario.capacity_per_s(),
        f64::from(scenario.configured_count()),
    );
    // At so many servers, which get this share of the requests.
    let at = |count: f64, share: f64| {
        let (rate, part) = (rate * share, count / servers);
        let piled_up = (rate - capacity * part).max(0.0) * scenario.lasts_s(rate, part);
        piled_up.min(scenario.room() * part)
    };
    let keys = scenario
        .workload
        .keys
        .as_ref()
        .filter(|_| scenario.policies.iter().any(follows_keys));
    // The n most popular keys go to n servers at most.
    let counts = (0..32)
        .map(|power| f64::from(1_u32 << power))
        .take_while(|n| *n < servers);
    let hot = counts.filter_map(|n| Some(at(n, keys?.popularity.share_of(n))));
    let zones = scenario
        .zone_shares()
        .into_iter()
        .map(|(_, share, part)| at(servers * part, share));
    hot.chain([zones.sum()])
        .fold(at(reached(scenario).min(servers), 1.0), f64::max)
}

/// How many servers all load balancers together have connections to.
fn reached(scenario: &Scenario) -> f64 {
    let kept = scenario
        .workload
        .attempts
        .connections
        .map(|connections| connections.per_node);
    let known = scenario.subset.map(SubsetConfig::size);
    let most = kept.into_iter().chain(known).min();
    most.map_or(f64::INFINITY, |most| {
        f64::from(most) * f64::from(scenario.nodes.count)
    })
}

/// Whether a policy sends a key to its server however busy that is.
fn follows_keys(policy: &PolicyConfig) -> bool {
    let bound = match policy.plain() {
        PolicyConfig::RingHash(hash) => hash.keyed.hash_balance_factor,
        PolicyConfig::Maglev(hash) => hash.keyed.hash_balance_factor,
        _ => None,
    };
    policy.needs().keys && bound.is_none()
}

/// The error of a scenario whose runs do not fit into `memory_bytes`.
pub fn error(scenario: &Scenario, memory_bytes: u64) -> Option<ConfigError> {
    let run = estimate(scenario);
    let policies = scenario.policies.len() as u64;
    let spare = memory_bytes.checked_sub(run.bytes);
    let runs = spare.map_or(0, |spare| spare / run.result_bytes.max(1) + 1);
    let (key, most) = if scenario.target.is_empty() {
        ("replications", scenario.replications)
    } else {
        ("replications_max", scenario.replications_max)
    };
    if runs >= u64::from(most) * policies {
        return None;
    }
    let allowed = format!("at most {} of memory", show(memory_bytes));
    if runs > 0 {
        let problem = format!(
            "the results of all runs need {} each",
            show(run.result_bytes)
        );
        let fault = ConfigError::new(key, problem).found(most);
        let most = (runs / policies).max(1);
        return Some(fault.allowed(allowed).fix(format!("write at most {most}")));
    }
    let servers = scenario.server_count();
    let largest = (0..)
        .zip(&scenario.servers)
        .max_by_key(|(_, group)| group.count);
    let endless = scenario
        .servers
        .iter()
        .position(|group| group.backlog.is_none());
    let sessions = scenario.session_count();
    let (key, found, fix) = if sessions * SESSION_BYTES > run.bytes as f64 / 2.0 {
        let found = format!("{sessions} sessions");
        (
            "workload.sessions.count".to_owned(),
            found,
            "simulate fewer sessions",
        )
    } else if let Some(index) = endless.filter(|_| run.queues_bytes > run.bytes / 2) {
        let fix =
            "write a number of requests that may wait, or lower workload.arrivals or the duration";
        (
            format!("servers.{index}.backlog"),
            "unbounded".to_owned(),
            fix,
        )
    } else if run.views_bytes > run.bytes / 2 && scenario.nodes.count > 1 {
        let found = format!(
            "{} load balancers x {servers} servers",
            scenario.nodes.count
        );
        (
            "nodes.count".to_owned(),
            found,
            "simulate fewer load balancers, or fewer servers",
        )
    } else {
        let key = largest.map_or_else(String::new, |(index, _)| format!("servers.{index}.count"));
        (
            key,
            format!("{servers} servers"),
            "simulate fewer servers, or a shorter duration",
        )
    };
    let problem = format!(
        "a run needs about {} of memory ({} for views, {} for queues)",
        show(run.bytes),
        show(run.views_bytes),
        show(run.queues_bytes)
    );
    Some(
        ConfigError::new(key, problem)
            .found(found)
            .allowed(allowed)
            .fix(fix),
    )
}

pub fn show(bytes: u64) -> String {
    let units = ["bytes", "KiB", "MiB", "GiB", "TiB"];
    let power = (bytes.max(1).ilog2() / 10).min(4) as usize;
    let amount = bytes as f64 / (1_u64 << (10 * power)) as f64;
    let digits = usize::from(power > 0 && amount < 100.0);
    format!("{amount:.digits$} {}", units[power])
}
