//! Describes what a scenario simulates, as `lbsim check` and `lbsim run` print it.

use std::fmt::Write;

use sim_core::config::{
    Avoid, EjectionCap, HealthConfig, PolicyConfig, RequestKind, Scenario, ServerGroup, StickyBy,
};
use sim_core::metrics::memory;
use sim_core::model::distribution::ServiceDistribution;
use sim_core::settings::one_of::SettingsEnum;
use sim_core::util::time::{Nanos, seconds};

use super::tiers;
use crate::format::number::{duration, format_rounded_duration, pluralize};

/// A peak is mentioned if it exceeds the mean load by more than this share of the capacity.
const MIN_NOTABLE_PEAK: f64 = 0.01;
/// Maximum number of lines under one label.
const MAX_BLOCK_LINES: usize = 12;

/// Describes a scenario in labeled lines. They include the load relative to the capacity, the
/// targets of the faults, and the limits that affect results even if they are defaults.
pub fn summary(scenario: &Scenario) -> String {
    let Scenario {
        name,
        seed,
        engine,
        policies,
        ..
    } = scenario;
    // Real proxies bring their own retry and health settings, and ignore the scenario's.
    let uses_general_settings = has_plain_policy(scenario);
    let warmup = if scenario.warmup_auto {
        "found by a pilot run".to_owned()
    } else {
        duration(scenario.warmup_ns)
    };
    let round_trip = duration(scenario.network.round_trip_ns().round() as Nanos);
    let groups = scenario.servers.iter().enumerate();
    let policy_names: Vec<&str> = policies.iter().map(PolicyConfig::name).collect();
    let bounds = scenario.expect.len() as u64;

    let mut text = line(
        "scenario",
        &format!("{name}, seed {seed}, {}", describe_replications(scenario)),
    );
    text += &line(
        "duration",
        &format!("{}, warm-up {warmup}", duration(scenario.duration_ns)),
    );
    let [tick, quantum] = [engine.tick_ns, engine.quantum_ns].map(duration);
    text += &line(
        "engine",
        &format!("time step {tick}, control interval {quantum}"),
    );
    text += &line("fleet", &describe_fleet(scenario));
    text += &line(
        "network",
        &format!("{round_trip} from a load balancer to a server and back (network.node_server)"),
    );
    text += &block(
        "servers",
        groups.flat_map(|(index, group)| describe_group(scenario, index, group)),
    );
    text += &block("zones", describe_zones(scenario));
    text += &block("behind", tiers::describe_loads(scenario));
    text += &line("load", &describe_load(scenario));
    text += &block(
        "requests",
        scenario.requests.iter().map(describe_request_kind),
    );
    if uses_general_settings {
        text += &describe_attempts(scenario);
    }
    text += &line("heartbeat", &describe_heartbeats(scenario));
    text += &line("policies", &policy_names.join(", "));
    text.extend((0..policies.len()).filter_map(|policy| describe_proxy(scenario, policy)));
    text += &line("memory", &describe_memory_use(scenario));
    text += &block("faults", tiers::describe_faults(scenario));
    text += &block("", describe_ineffective_faults(scenario));
    text += &block("sessions", describe_sessions(scenario));
    if uses_general_settings {
        text += &block("detection", describe_failure_handling(scenario));
    }
    text + &block("expected", (bounds > 0).then(|| pluralize(bounds, "bound")))
}

/// Returns whether any policy is a plain algorithm rather than a real proxy.
fn has_plain_policy(scenario: &Scenario) -> bool {
    scenario
        .policies
        .iter()
        .any(|policy| policy.system().is_none())
}

fn describe_replications(scenario: &Scenario) -> String {
    let Scenario {
        replications,
        replications_max,
        target: targets,
        ..
    } = scenario;
    if targets.is_empty() {
        return pluralize((*replications).into(), "replication");
    }
    let targets: Vec<String> = (targets.iter())
        .map(|target| format!("{} ± {}", target.metric, target.half_width))
        .collect();
    format!(
        "{replications} to {replications_max} replications, until {}",
        targets.join(", ")
    )
}

fn describe_fleet(scenario: &Scenario) -> String {
    format!(
        "{}, {}, {} slots, capacity {:.0} requests/s",
        pluralize(scenario.nodes.count.into(), "load balancer"),
        pluralize(scenario.configured_count().into(), "server"),
        scenario.slots(),
        scenario.capacity_per_s()
    )
}

/// Describes the mean load, a notable peak, and any zone that is overloaded.
fn describe_load(scenario: &Scenario) -> String {
    let Some(rate) = scenario.offered_per_s() else {
        return "as recorded in the trace".to_owned();
    };
    let capacity = scenario.capacity_per_s();
    let relative = |rate: f64| {
        let note = match rate >= capacity {
            _ if scenario.is_autoscaled() => " at the start",
            true if scenario.has_cache() => " (overload, unless each goes where it is remembered)",
            true => " (overload)",
            false => "",
        };
        format!("{:.1} % of the capacity{note}", 100.0 * rate / capacity)
    };
    let requests = rate * seconds(scenario.duration_ns);
    let mut text = format!(
        "{rate:.0} requests/s, {}, {requests:.0} per run",
        relative(rate)
    );
    if let Some((peak, when)) = scenario.peak_per_s()
        && peak - rate > MIN_NOTABLE_PEAK * capacity
    {
        let _ = write!(text, "; at its peak {when}: {}", relative(peak));
    }
    for (zone, traffic_share, capacity_share) in scenario.zone_shares() {
        let load = traffic_share * rate / (capacity_share * capacity);
        if load >= 1.0 {
            let _ = write!(text, "; in zone {zone} {:.0} % (overload)", 100.0 * load);
        }
    }
    text
}

fn describe_heartbeats(scenario: &Scenario) -> String {
    let heartbeat = &scenario.heartbeat;
    if !has_plain_policy(scenario) {
        return "none: servers send none to real systems".to_owned();
    }
    if !heartbeat.is_on {
        return "off".to_owned();
    }
    let mut text = format!(
        "every {} ({:.2} mean service times), failure timeout {}",
        duration(heartbeat.interval_ns),
        heartbeat.interval_ns as f64 / scenario.mean_service_ns(),
        duration(heartbeat.failure_timeout_ns),
    );
    if let Some(age_ns) = scenario.stale_heartbeat_age_ns(&scenario.network.server_node) {
        let _ = write!(
            text,
            "\n           healthy servers look failed, for heartbeats are {} old when the next \
             ones come: set `heartbeat.failure_timeout` above that",
            duration(age_ns)
        );
    }
    text
}

fn describe_memory_use(scenario: &Scenario) -> String {
    let estimate = memory::estimate(scenario);
    let [total, views, queues] = [
        estimate.total_bytes,
        estimate.views_bytes,
        estimate.queues_bytes,
    ]
    .map(memory::format_bytes);
    format!("about {total} per run ({views} for views, {queues} for queues)")
}

/// Formats a line with its label in the left column.
fn line(label: &str, text: &str) -> String {
    format!("{label:<10} {text}\n")
}

/// Formats up to [`MAX_BLOCK_LINES`] lines, of which only the first has the label.
fn block(label: &str, lines: impl IntoIterator<Item = String>) -> String {
    let mut block = String::new();
    for (index, text) in lines.into_iter().enumerate() {
        if index == MAX_BLOCK_LINES {
            return block + &line("", "...");
        }
        block += &line(if index == 0 { label } else { "" }, &text);
    }
    block
}

/// Describes a request kind: its source and the work that it takes.
fn describe_request_kind(kind: &RequestKind) -> String {
    let RequestKind {
        name,
        share_ppm,
        closed_loop,
        service_time,
        tokens,
        priority,
    } = kind;
    let share = (*share_ppm > 0).then(|| format!("{} % of the load", f64::from(*share_ppm) / 1e4));
    let clients = closed_loop
        .as_ref()
        .map(|closed_loop| pluralize(closed_loop.clients.into(), "client") + " beside the load");
    let sources = share
        .into_iter()
        .chain(clients)
        .collect::<Vec<_>>()
        .join(" and ");
    let work = match tokens {
        Some(tokens) => format!(
            "prompts of {} tokens, answers of {}, priority {priority}",
            tokens.prompt, tokens.output
        ),
        None => format!(
            "service {} on average",
            format_rounded_duration(
                service_time
                    .as_ref()
                    .map_or(0.0, ServiceDistribution::mean_ns)
            )
        ),
    };
    format!("{name}: {sources}, {work}")
}

/// Describes a server's cache and its miss penalty. Returns an empty string if it has no cache.
fn describe_cache(group: &ServerGroup) -> String {
    let Some(memory) = &group.behavior.cache else {
        return String::new();
    };
    let miss = memory
        .miss_penalty
        .as_ref()
        .map_or_else(String::new, |miss| {
            let longer = format_rounded_duration(miss.mean_ns());
            format!(", and takes {longer} longer for others")
        });
    format!(
        "; remembers {}{miss} (capacity: if any server gets any request)",
        memory.size
    )
}

/// Describes a server group in two lines: its size, and the lowest latency that it can achieve.
fn describe_group(scenario: &Scenario, index: usize, group: &ServerGroup) -> [String; 2] {
    let ServerGroup {
        name,
        count,
        concurrency,
        backlog,
        service_time,
        speed,
        ..
    } = group;
    let name = name
        .as_ref()
        .map_or_else(String::new, |name| format!("{name}: "));
    let queue = backlog.map_or("any number of requests may wait".to_owned(), |backlog| {
        format!("more than {backlog} waiting are refused (servers.{index}.backlog = {backlog})")
    });
    let latencies = scenario.unqueued_latencies(group);
    let quantile = |q| {
        latencies
            .as_ref()
            .and_then(|table| table.quantile_ns(q))
            .map(|ns| format_rounded_duration(ns as f64))
    };
    let times = match (quantile(0.5), quantile(0.99)) {
        _ if let Some(tokens) = &group.behavior.tokens => format!(
            "reads {:.0} prompt tokens/s, and writes one every {} to each request{}{}",
            tokens.prefill_per_s * speed,
            format_rounded_duration(tokens.step_ns / speed),
            match scenario.prefill_servers {
                0 => String::new(),
                readers => format!("; the first {readers} only read, the others only write"),
            },
            tokens.offload.map_or_else(String::new, |offload| format!(
                "; {} in main memory",
                offload.size
            ))
        ),
        (Some(p50), Some(p99)) => {
            let mean = format_rounded_duration(service_time.mean_ns() / speed);
            format!("service {mean} on average; latency without any queue p50 {p50}, p99 {p99}")
        }
        _ => "service times as recorded in the trace".to_owned(),
    };
    let (servers, slots) = (
        pluralize((*count).into(), "server"),
        pluralize((*concurrency).into(), "slot"),
    );
    let autoscaling = group.autoscale.map_or_else(String::new, |autoscale| {
        let what = if group.behavior.tokens.is_some() {
            "of the memory in use"
        } else {
            "busy slots"
        };
        format!(
            " (at most {}, for {} % {what})",
            autoscale.max, autoscale.target_percent
        )
    });
    let cache = describe_cache(group);
    let handshake = group
        .handshake_ns
        .map(|ns| format!("; {} for a new connection", duration(ns)))
        .unwrap_or_default();
    [
        format!("{name}{servers}{autoscaling} with {slots}; {queue}"),
        format!("  {times}{cache}{handshake}"),
    ]
}

/// Describes the load balancers and servers in each zone, and the rule for routing between zones.
fn describe_zones(scenario: &Scenario) -> impl Iterator<Item = String> {
    let (mut servers, nodes) = (scenario.server_zones(), scenario.node_zones());
    servers.truncate(scenario.configured_count() as usize);
    let names = scenario.zone_names();
    let rule = format!(
        "zones = \"{}\" says where requests go",
        scenario.zones.word()
    );
    // Real proxies have their own zone rules.
    let rule = (has_plain_policy(scenario) && !names.is_empty()).then_some(rule);
    let count = |zones: &[&str], name| zones.iter().filter(|zone| **zone == name).count() as u64;
    let zone = |name| {
        let (nodes, servers) = (count(&nodes, name), count(&servers, name));
        format!(
            "{name}: {}, {}",
            pluralize(nodes, "load balancer"),
            pluralize(servers, "server")
        )
    };
    let zones: Vec<String> = names.into_iter().map(zone).collect();
    zones.into_iter().chain(rule)
}

/// Describes the failure detection, retries and connections of a real proxy. Returns `None` if the
/// policy is a plain algorithm.
fn describe_proxy(scenario: &Scenario, policy: usize) -> Option<String> {
    let name = scenario.policies[policy].name();
    let (system, variant) = scenario.policies[policy].system()?;
    let general_zones = &scenario.zones;
    let scenario = &*scenario.resolved_for(policy);
    let title = system.describe(variant);
    let detection = describe_detection(scenario, "only the policy notices a failed server");
    let retries = &scenario.workload.attempts.retries;
    let kinds: Vec<&str> = retries.on.iter().map(SettingsEnum::word).collect();
    let kinds = kinds.join(", ");
    let others = scenario.server_count() - 1;
    let retries = match retries.max {
        0 => "no retries".to_owned(),
        1 => format!("1 retry when {kinds}"),
        max if retries.avoid == Avoid::Tried && max >= others => {
            format!("a retry on each other server when {kinds}")
        }
        max => format!("{max} retries when {kinds}"),
    };
    let connections =
        scenario
            .workload
            .attempts
            .connections
            .map_or_else(String::new, |connections| {
                format!(
                    "; clients keep {} connections a load balancer",
                    connections.per_node
                )
            });
    let zones = match &scenario.zones {
        zones if zones == general_zones => String::new(),
        zones => format!("; zones = \"{}\"", zones.word()),
    };
    Some(format!(
        "{name:<10} {title}:\n           {detection}; {retries}{connections}{zones}\n"
    ))
}

/// Describes how sessions stick to servers, or warns that a hashing policy has no sessions to use.
fn describe_sessions(scenario: &Scenario) -> Vec<String> {
    let Scenario {
        workload,
        policies,
        sticky,
        ..
    } = scenario;
    let mut lines = Vec::new();
    if let Some(sticky) = sticky {
        let by = match sticky.by {
            StickyBy::Cookie => "a cookie",
            StickyBy::Table => "a table in each load balancer",
        };
        lines.push(format!("stay at their server by {by} (sticky.by)"));
    }
    let by_key: Vec<&str> = policies
        .iter()
        .filter(|policy| policy.requirements().keys)
        .map(PolicyConfig::name)
        .collect();
    if workload.closed_loop.is_some() && workload.sessions.is_none() && !by_key.is_empty() {
        lines.push(format!(
            "none: clients ask for something else each time, and {} sends them elsewhere; \
             workload.sessions = {{}} keeps them at their server",
            by_key.join(", ")
        ));
    }
    lines
}

/// Warns that heartbeat faults do not affect real proxies, if the scenario has both.
fn describe_ineffective_faults(scenario: &Scenario) -> Option<String> {
    let faults = scenario
        .faults
        .iter()
        .filter(|fault| fault.kind.affects_only_heartbeats())
        .count();
    let systems = scenario
        .policies
        .iter()
        .filter(|policy| policy.system().is_some());
    let systems: Vec<&str> = systems.map(PolicyConfig::name).collect();
    (faults > 0 && !systems.is_empty()).then(|| {
        let faults = pluralize(faults as u64, "fault");
        format!(
            "{faults} of heartbeats: no effect under {}, which gets none",
            systems.join(", ")
        )
    })
}

/// Describes the limits on retries and hedges, as complete labeled lines.
fn describe_attempts(scenario: &Scenario) -> String {
    let line = |what: &str, max: u32, budget_ppm: Option<u32>| {
        let budget = budget_ppm.map_or("no budget".to_owned(), |ppm| {
            let (percent, share) = (f64::from(ppm) / 1e4, f64::from(ppm) / 1e6);
            format!("in all for {percent} % of the requests (workload.{what}.budget = {share})")
        });
        format!("{what:<10} at most {max} a request, {budget}\n")
    };
    let (retries, hedge) = (
        &scenario.workload.attempts.retries,
        &scenario.workload.attempts.hedge,
    );
    let hedges = hedge
        .iter()
        .map(|hedge| line("hedge", hedge.max, Some(hedge.budget_ppm)));
    let retries = (retries.max > 0).then(|| line("retries", retries.max, retries.budget_ppm));
    retries.into_iter().chain(hedges).collect()
}

/// Describes failure detection and the panic threshold. Returns no lines if nothing fails.
fn describe_failure_handling(scenario: &Scenario) -> Vec<String> {
    if scenario.is_fault_free() {
        return Vec::new();
    }
    let mut lines = vec![describe_detection(
        scenario,
        "a failed server is never noticed",
    )];
    let HealthConfig {
        health_checks,
        outlier_detection,
        ..
    } = &scenario.health;
    // Missing heartbeats alone never trigger panic mode.
    let can_panic = health_checks.is_some() || outlier_detection.is_some();
    let panic = scenario.health.panic_threshold;
    if panic > 0.0 && can_panic {
        let percent = 100.0 * panic;
        lines.push(format!(
            "if fewer than {percent} % are available, all are used (panic_threshold = {panic})"
        ));
    }
    lines
}

/// Describes how load balancers detect a failed server, and how soon. Returns `fallback` if they
/// have no means of detection.
fn describe_detection(scenario: &Scenario, fallback: &str) -> String {
    let Scenario {
        health, heartbeat, ..
    } = scenario;
    if scenario.reports.oracle {
        return "a failed server is noticed at once (view.oracle)".to_owned();
    }
    let silence_ns = heartbeat.failure_timeout_ns;
    let silence = (heartbeat.is_on && silence_ns < scenario.duration_ns)
        .then(|| format!("after about {} of silence", duration(silence_ns)));
    let checks = health
        .health_checks
        .map(|checks| match checks.max_detection_ns() {
            None => "when a connection breaks".to_owned(),
            Some(ns) => format!(
                "by {}, within {}",
                pluralize(checks.fall.into(), "failed health check"),
                duration(ns)
            ),
        });
    let ejection = health.outlier_detection.filter(|ejection| {
        let max_ejected = ejection.max_ejected * f64::from(scenario.server_count());
        ejection.cap != EjectionCap::Never || max_ejected >= 1.0
    });
    let ejection = ejection.map(|ejection| ejection.consecutive_failures);
    let ejection = ejection.filter(|failures| *failures > 0);
    let ejection = ejection.map(|failures| format!("by {failures} failures in a row"));
    match &[silence, checks, ejection]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()[..]
    {
        [] => fallback.to_owned(),
        ways => format!("a failed server is noticed {}", ways.join(", or ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summarize(overrides: &[(&str, &str)]) -> String {
        let overrides = overrides
            .iter()
            .map(|(key, value)| (key.to_string(), value.to_string()));
        let text = include_str!("../../../tests/small.toml");
        let scenario =
            Scenario::parse(
                text,
                &overrides.collect::<Vec<_>>(),
                &|_| Err(String::new()),
            );
        summary(&scenario.expect("valid"))
    }

    #[test]
    fn the_retries_of_real_proxies_are_described() {
        for (policy, expected) in [
            (
                "nginx",
                "a retry on each other server when refused, lost, timed_out",
            ),
            ("haproxy", "3 retries when refused"),
            ("envoy", "1 retry when refused, lost"),
            ("linkerd", "no retries"),
        ] {
            let text = summarize(&[("policy", policy)]);
            assert!(text.contains(&format!("; {expected}\n")), "{text}");
        }
    }

    /// The mean load hides a peak. This fleet can serve 2,000 req/s, and the run lasts 2 s.
    #[test]
    fn an_overload_at_the_peak_is_mentioned() {
        for (arrivals, expected) in [
            (
                "{ burst = { rate = '50%', peak = '150%', at = '1s', for = '200ms' } }",
                "1200 requests/s, 60.0 % of the capacity, 2400 per run; \
                 at its peak from 1 s to 1.2 s: 150.0 % of the capacity (overload)\n",
            ),
            (
                "{ ramp = { from = '20%', to = '90%', over = '2s' } }",
                "1100 requests/s, 55.0 % of the capacity, 2200 per run; \
                 at its peak at 2 s: 90.0 % of the capacity\n",
            ),
            (
                "{ ramp = { from = '70%', to = '71%', over = '2s' } }",
                "1410 requests/s, 70.5 % of the capacity, 2820 per run\n",
            ),
        ] {
            let summary = summarize(&[("workload.arrivals", arrivals)]);
            assert!(
                summary.contains(&format!("load       {expected}")),
                "{summary}"
            );
        }
    }
}
