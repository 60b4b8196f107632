//! Describes the services of a system with dependencies: their settings, their expected load, and
//! settings that conflict.

use std::iter::once;

use crate::analysis::dependencies::{
    CallWarning, CapacityLimit, PoolOversubscription, ServiceLoad, TimeoutInversion, is_optional,
    is_unlimited_proxy, max_retries,
};
use sim_core::config::{CallsConfig, Edge, Scenario, WhenBusy};
use sim_core::settings::toml_tree::format_key as quote_key;
use sim_core::util::format::unique;
use sim_core::util::histogram::LatencyHistogram;
use sim_core::util::time::Nanos;

use crate::format::join_truncated;
use crate::format::number::{
    self, duration, format_rounded_duration, group_digits, percentage, pluralize,
};

/// Describes each service with its policy, timeouts, retries and pools. Returns no lines if there
/// are no dependencies.
pub(super) fn overview(front: &Scenario) -> Vec<String> {
    let edges = front.edges();
    let describe = |service: usize| {
        let scenario = front.service(service);
        let mut settings = describe_policies(scenario);
        if scenario.network != front.network {
            settings.push(describe_network(scenario));
        }
        let (name, size) = (front.service_name(service), describe_size(scenario));
        let pooled = calls_of(&edges, service).filter(|calls| calls.limit.is_some());
        let pools = unique(pooled.map(describe_calls));
        with_details(format!("{name} ({size}): {}", settings.join("; ")), pools)
    };
    services(front).map(describe).collect()
}

/// Describes each service in full, including its expected load and all its calls. Returns no lines
/// if there are no dependencies.
pub(super) fn summary(front: &Scenario) -> Vec<String> {
    if front.dependencies.is_empty() {
        return Vec::new();
    }
    let (edges, loads) = (front.edges(), ServiceLoad::all(front));
    let latencies = front.idle_latencies().unwrap_or_default();
    let describe = |service: usize| {
        let (scenario, load) = (front.service(service), &loads[service]);
        let mut headline = vec![describe_size(scenario)];
        let mut details = describe_policies(scenario);
        if !is_unlimited_proxy(scenario) {
            let concurrency = group_digits(scenario.slots());
            headline.push(format!("total concurrency {concurrency}"));
            headline.push(format!("capacity {}", number::rate(load.capacity_per_s)));
        }
        if service > 0 {
            let heartbeats = scenario.balancer(0).has_heartbeats;
            let interval = heartbeats.then(|| duration(scenario.heartbeat.interval_ns));
            details.extend(interval.map(|interval| format!("heartbeats every {interval}")));
        }
        if scenario.network != front.network {
            details.push(describe_network(scenario));
        }
        details.extend(unique(calls_of(&edges, service).map(describe_calls)));
        details.extend(latencies.get(service).and_then(describe_idle_latency));
        if !is_unlimited_proxy(scenario) {
            details.extend(describe_load(front, service, load));
        }
        let name = front.service_name(service);
        with_details(format!("{name}: {}", headline.join(", ")), details)
    };
    services(front).map(describe).collect()
}

/// Returns the numbers of all services, or none if there are no dependencies.
fn services(front: &Scenario) -> impl Iterator<Item = usize> {
    (0..front.service_count()).filter(|_| !front.dependencies.is_empty())
}

fn calls_of(edges: &[Edge], service: usize) -> impl Iterator<Item = &CallsConfig> {
    let outgoing = edges.iter().filter(move |edge| edge.caller == service);
    outgoing.flat_map(|edge| edge.entries.iter().map(|entry| &entry.config))
}

fn with_details(headline: String, details: Vec<String>) -> String {
    let lines: Vec<String> = once(headline).chain(details).collect();
    lines.join("\n  ")
}

/// Counts the servers of a service: `10 servers`, or `2 proxies`.
pub(super) fn describe_size(scenario: &Scenario) -> String {
    match scenario.configured_count() {
        count if !is_unlimited_proxy(scenario) => pluralize(count.into(), "server"),
        1 => "1 proxy".to_owned(),
        count => format!("{} proxies", group_digits(count.into())),
    }
}

/// Describes the policies of a service. Those with the same timeouts and retries share a line.
fn describe_policies(scenario: &Scenario) -> Vec<String> {
    let policies = 0..scenario.policies.len();
    let settings: Vec<String> = policies
        .map(|index| describe_attempts(scenario, index))
        .collect();
    let line = |shared: &String| {
        let policies = scenario.policies.iter().zip(&settings);
        let policies = policies.filter(|(_, settings)| *settings == shared);
        let names: Vec<&str> = policies.map(|(policy, _)| policy.name()).collect();
        format!("{} with {shared}", names.join(", "))
    };
    unique(settings.iter()).into_iter().map(line).collect()
}

/// Describes the timeouts and retries of a policy: `timeout 2 s, up to 2 retries (budget 10%)`.
fn describe_attempts(scenario: &Scenario, policy: usize) -> String {
    let attempts = scenario.balancer(policy).attempts;
    let total = attempts
        .deadline_ns()
        .map(|ns| format!("timeout {}", duration(ns)));
    let attempt_ns = attempts.retries.attempt_timeout_ns;
    let per_attempt = attempt_ns.map(|ns| format!("timeout {} per attempt", duration(ns)));
    let mut parts: Vec<String> = total.into_iter().chain(per_attempt).collect();
    if parts.is_empty() {
        parts.push("no timeout".to_owned());
    }
    let budget = attempts.retries.budget_ppm.map_or_else(String::new, |ppm| {
        format!(" (budget {})", percentage(f64::from(ppm) / 1e6))
    });
    parts.push(match max_retries(scenario, policy, None) {
        0 => "no retries".to_owned(),
        1 => format!("1 retry{budget}"),
        max => format!("up to {max} retries{budget}"),
    });
    parts.extend(attempts.hedge.map(|_| "hedging".to_owned()));
    parts.join(", ")
}

fn describe_network(scenario: &Scenario) -> String {
    let round_trip = duration(scenario.network.round_trip_ns().round() as Nanos);
    format!("network round trip {round_trip}")
}

/// Describes an entry of `calls`: `calls db: 3 per request, pool of 10 per server, waits if full`.
fn describe_calls(calls: &CallsConfig) -> String {
    let unit = if calls.on_miss {
        "cache miss"
    } else {
        "request"
    };
    let mut parts = vec![format!("{} per {unit}", calls.each)];
    parts.extend(calls.parallel.then(|| "in parallel".to_owned()));
    parts.extend(calls.optional.then(|| "optional".to_owned()));
    parts.extend(calls.limit.map(|limit| {
        let action = match calls.when_full {
            WhenBusy::Wait => "waits",
            WhenBusy::Fail => "fails",
        };
        format!("pool of {limit} per server ({action} when full)")
    }));
    format!("calls {}: {}", calls.to, parts.join(", "))
}

fn describe_idle_latency(latencies: &LatencyHistogram) -> Option<String> {
    let quantile = |q| Some(format_rounded_duration(latencies.quantile_ns(q)? as f64));
    let (p50, p99) = (quantile(0.5)?, quantile(0.99)?);
    Some(format!("latency without queueing: p50 {p50}, p99 {p99}"))
}

/// Describes the usual load of a service, and its load with empty caches and with retries. Returns
/// no lines if the request rate is unknown.
fn describe_load(front: &Scenario, service: usize, load: &ServiceLoad) -> Vec<String> {
    let Some(client_per_s) = front.offered_per_s() else {
        return Vec::new();
    };
    let describe = |visits: f64| {
        let share = visits * client_per_s / load.capacity_per_s;
        let overload = if share >= 1.0 { ": overload" } else { "" };
        let rate = number::rate(visits * client_per_s);
        format!("{rate} ({} of capacity{overload})", percentage(share))
    };
    let mut lines = vec![format!("load {}", describe(load.visits))];
    if load.cold_visits > load.visits {
        lines.push(format!("with empty caches {}", describe(load.cold_visits)));
    }
    if service > 0 && load.max_amplification > 1.0 {
        let retried = describe(load.visits * load.max_amplification);
        lines.push(format!("with retries of its errors up to {retried}"));
    }
    lines
}

/// States the capacity and what limits it. Returns `None` if there are no dependencies.
pub(super) fn describe_capacity(front: &Scenario) -> Option<String> {
    let capacity = number::rate(front.capacity_per_s());
    Some(format!("{capacity}, limited by {}", describe_limit(front)?))
}

/// Names the service or the pools that saturate first. Returns `None` if there are no dependencies.
pub fn describe_limit(front: &Scenario) -> Option<String> {
    let CapacityLimit { service, pool_to } = CapacityLimit::find(front)?;
    let index = front.dependency_index(&service);
    Some(match pool_to {
        Some(dependency) => format!("the pools from `{service}` to `{dependency}`"),
        None if index.is_some_and(|index| is_optional(front, index + 1)) => {
            format!("`{service}`, which is optional; beyond that, calls to it wait or fail")
        }
        None => format!("`{service}`"),
    })
}

/// Returns a sentence that explains a warning, and one that says how to remove it.
pub(super) fn explain_warning(warning: &CallWarning) -> [String; 2] {
    match warning {
        CallWarning::TimeoutInversion(inversion) => explain_inversion(inversion),
        CallWarning::PoolOversubscription(pools) => explain_oversubscription(pools),
        CallWarning::CallsOnCacheHit { service, key } => [
            format!("`{service}` has a cache, but makes all its calls on a hit too."),
            format!("Set `on_miss = true` in the calls that a hit saves, such as `{key}`."),
        ],
        CallWarning::OptionalCallWithoutTimeout { dependency } => [
            format!(
                "Calls to `{dependency}` are optional, but have no timeout. If it hangs, requests \
                 still wait for it."
            ),
            format!(
                "Set `dependency.{}.workload.timeout`.",
                quote_key(dependency)
            ),
        ],
        CallWarning::PoolSmallerThanFanOut { key, calls } => [
            format!(
                "One request starts up to {calls} parallel calls at `{key}`, and the pool rejects \
                 some of them even on an idle server."
            ),
            format!("Raise `{key}.limit` to a multiple of {calls}, or set `when_full = \"wait\"`."),
        ],
    }
}

fn explain_inversion(inversion: &TimeoutInversion) -> [String; 2] {
    let TimeoutInversion { outer, inner, .. } = inversion;
    let (attempts, settings) = match inversion.inner_attempts {
        1 => (String::new(), "timeout"),
        attempts => (
            format!(" with its {attempts} attempts"),
            "timeout or the retries",
        ),
    };
    [
        format!(
            "Requests to `{outer}` time out after {}, but a call to `{inner}` can take {}{attempts}.",
            duration(inversion.outer_ns),
            duration(inversion.inner_ns),
        ),
        format!("Lower the {settings} of `{inner}`, so that the call ends first."),
    ]
}

fn explain_oversubscription(pools: &PoolOversubscription) -> [String; 2] {
    let PoolOversubscription {
        dependency,
        entry_keys,
        max_open,
        accepted,
        safe_pool_size,
    } = pools;
    let limit_keys = entry_keys.iter().map(|key| format!("`{key}.limit`"));
    [
        format!(
            "The callers of `{dependency}` can open {max_open} connections in total, but it \
             accepts only {accepted} and refuses the rest."
        ),
        format!(
            "Lower {} to {safe_pool_size}, or raise `dependency.{}.servers.0.backlog` (the \
             dependency's `max_connections`). Requests then wait instead.",
            join_truncated(&limit_keys.collect::<Vec<_>>()),
            quote_key(dependency),
        ),
    ]
}
