//! What a scenario simulates, in words.

use sim_core::base::time::{Nanos, seconds};
use sim_core::config::{
    Avoid, EjectionCap, HealthConfig, PolicyConfig, RequestKind, Scenario, ServerGroup, StickyBy,
};
use sim_core::document::one_of::Alternatives;
use sim_core::model::distribution::ServiceDistribution;
use sim_core::report::memory;

use super::tiers;
use crate::format::number::{counted, duration, rounded};

/// A peak that exceeds the mean by so much of the capacity is worth a word.
const PEAK_LEAST: f64 = 0.01;
/// Most lines about server groups, and about faults.
const LINES_MAX: usize = 12;

/// What a scenario simulates: how much of the capacity its load takes, what its faults hit, and the limits that decide
/// results, set or by default.
pub fn summary(scenario: &Scenario) -> String {
    let Scenario {
        name,
        seed,
        replications,
        replications_max,
        engine,
        heartbeat,
        ..
    } = scenario;
    let targets = scenario
        .target
        .iter()
        .map(|t| format!("{} ± {}", t.metric, t.half_width));
    let targets = targets.collect::<Vec<_>>().join(", ");
    let repeated = match scenario.target[..] {
        [] => counted((*replications).into(), "replication"),
        _ => format!("{replications} to {replications_max} replications, until {targets}"),
    };
    let found = scenario
        .warmup_auto
        .then(|| "found by a pilot run".to_owned());
    let warmup = found.unwrap_or_else(|| duration(scenario.warmup_ns));
    let capacity = scenario.capacity_per_s();
    let share = |rate: f64| {
        let note = match rate >= capacity {
            _ if scenario.is_scaled() => " at the start",
            true if scenario.has_memory() => " (overload, unless each goes where it is remembered)",
            true => " (overload)",
            false => "",
        };
        format!("{:.1} % of the capacity{note}", 100.0 * rate / capacity)
    };
    let load = scenario
        .offered_per_s()
        .map_or("as recorded in the trace".to_owned(), |rate| {
            let peak = scenario
                .peak_per_s()
                .filter(|(peak, _)| peak - rate > PEAK_LEAST * capacity);
            let peak = peak.map(|(peak, when)| format!("; at its peak {when}: {}", share(peak)));
            let (requests, peak) = (
                rate * seconds(scenario.duration_ns),
                peak.unwrap_or_default(),
            );
            let of_zone = |(zone, own, part): (&str, f64, f64)| {
                let load = own * rate / (part * capacity);
                (load >= 1.0).then(|| format!("; in zone {zone} {:.0} % (overload)", 100.0 * load))
            };
            let zones: String = scenario
                .zone_shares()
                .into_iter()
                .filter_map(of_zone)
                .collect();
            format!(
                "{rate:.0} requests/s, {}, {requests:.0} per run{peak}{zones}",
                share(rate)
            )
        });
    let has_own = scenario
        .policies
        .iter()
        .any(|policy| policy.system().is_none());
    let heartbeats = if !has_own {
        "none: servers send none to real systems".to_owned()
    } else if heartbeat.is_on {
        let late = scenario.too_old_ns(&scenario.network.server_node).map(|oldest_ns| {
            let oldest = duration(oldest_ns);
            format!(
                "\n           healthy servers look failed, for heartbeats are {oldest} old when the next ones come: \
                 set `heartbeat.failure_timeout` above that"
            )
        });
        format!(
            "every {} ({:.2} mean service times), failure timeout {}{}",
            duration(heartbeat.interval_ns),
            heartbeat.interval_ns as f64 / scenario.service_ns_mean(),
            duration(heartbeat.failure_timeout_ns),
            late.unwrap_or_default(),
        )
    } else {
        "off".to_owned()
    };
    let bounds = scenario.expect.len() as u64;
    let run = memory::estimate(scenario);
    let [all, views, queues] = [run.bytes, run.views_bytes, run.queues_bytes].map(memory::show);
    format!(
        "scenario   {name}, seed {seed}, {repeated}\n\
         duration   {}, warm-up {warmup}\n\
         engine     time step {}, control interval {}\n\
         fleet      {}, {}, {} slots, capacity {capacity:.0} requests/s\n\
         network    {} from a load balancer to a server and back (network.node_server)\n\
         {}{}\
         load       {load}\n\
         {}\
         heartbeat  {heartbeats}\n\
         policies   {}\n\
         {}\
         memory     about {all} per run ({views} for views, {queues} for queues)\n\
         {}{}{}{}{}",
        duration(scenario.duration_ns),
        duration(engine.tick_ns),
        duration(engine.quantum_ns),
        counted(scenario.nodes.count.into(), "load balancer"),
        counted(scenario.configured_count().into(), "server"),
        scenario.slots(),
        duration(scenario.network.round_trip_ns().round() as Nanos),
        block(
            "servers",
            scenario
                .servers
                .iter()
                .enumerate()
                .flat_map(|(i, g)| group(scenario, i, g))
        ),
        block("zones", zones(scenario)) + &block("behind", tiers::describe_loads(scenario)),
        block("requests", scenario.requests.iter().map(kind))
            + &if has_own {
                attempts(scenario)
            } else {
                String::new()
            },
        scenario
            .policies
            .iter()
            .map(PolicyConfig::name)
            .collect::<Vec<_>>()
            .join(", "),
        (0..scenario.policies.len())
            .filter_map(|policy| system(scenario, policy))
            .collect::<String>(),
        block("faults", tiers::describe_faults(scenario)),
        block("", without_effect(scenario)),
        block("sessions", sessions(scenario)),
        block(
            "detection",
            if has_own {
                detection(scenario)
            } else {
                Vec::new()
            }
        ),
        block("expected", (bounds > 0).then(|| counted(bounds, "bound"))),
    )
}

/// Lines with a label before the first; at most [`LINES_MAX`] are shown.
fn block(label: &str, lines: impl IntoIterator<Item = String>) -> String {
    let mut lines = lines.into_iter();
    let shown: Vec<String> = lines.by_ref().take(LINES_MAX).collect();
    let rest = if lines.next().is_some() {
        "           ...\n"
    } else {
        ""
    };
    let lines = shown
        .iter()
        .enumerate()
        .map(|(i, line)| format!("{:<10} {line}\n", if i == 0 { label } else { "" }));
    lines.collect::<String>() + rest
}

/// A kind of requests, and who sends them.
fn kind(
    RequestKind {
        name,
        share_ppm,
        closed_loop,
        service,
        tokens,
        priority,
    }: &RequestKind,
) -> String {
    let share = (*share_ppm > 0).then(|| format!("{} % of the load", f64::from(*share_ppm) / 1e4));
    let clients = closed_loop
        .as_ref()
        .map(|own| counted(own.clients.into(), "client") + " beside the load");
    let whose = share
        .into_iter()
        .chain(clients)
        .collect::<Vec<_>>()
        .join(" and ");
    let takes = match tokens {
        Some(own) => format!(
            "prompts of {} tokens, answers of {}, priority {priority}",
            own.prompt, own.output
        ),
        None => format!(
            "service {} on average",
            rounded(service.as_ref().map_or(0.0, ServiceDistribution::mean_ns))
        ),
    };
    format!("{name}: {whose}, {takes}")
}

/// What a server remembers, and what it takes longer if it does not.
fn remembered(group: &ServerGroup) -> String {
    let Some(memory) = &group.conduct.memory else {
        return String::new();
    };
    let miss = memory.miss.as_ref().map_or_else(String::new, |miss| {
        let longer = rounded(miss.mean_ns());
        format!(", and takes {longer} longer for others")
    });
    format!(
        "; remembers {}{miss} (capacity: if any server gets any request)",
        memory.size
    )
}

/// A group of servers, with the least latency that can be expected of it.
fn group(scenario: &Scenario, index: usize, group: &ServerGroup) -> [String; 2] {
    let ServerGroup {
        name,
        count,
        capacity,
        backlog,
        service,
        speed,
        ..
    } = group;
    let name = name
        .as_ref()
        .map_or_else(String::new, |name| format!("{name}: "));
    let queue = backlog.map_or("any number of requests may wait".to_owned(), |backlog| {
        format!("more than {backlog} waiting are refused (servers.{index}.backlog = {backlog})")
    });
    let latencies = scenario.unqueued(group);
    let quantile = |q| {
        latencies
            .as_ref()
            .and_then(|all| all.quantile_ns(q))
            .map(|ns| rounded(ns as f64))
    };
    let times = match (quantile(0.5), quantile(0.99)) {
        _ if let Some(tokens) = &group.conduct.tokens => format!(
            "reads {:.0} prompt tokens/s, and writes one every {} to each request{}{}",
            tokens.prefill_per_s * speed,
            rounded(tokens.step_ns / speed),
            match scenario.prefill_servers {
                0 => String::new(),
                readers => format!("; the first {readers} only read, the others only write"),
            },
            tokens
                .offload
                .map_or_else(String::new, |own| format!("; {} in main memory", own.size))
        ),
        (Some(p50), Some(p99)) => {
            let mean = rounded(service.mean_ns() / speed);
            format!("service {mean} on average; latency without any queue p50 {p50}, p99 {p99}")
        }
        _ => "service times as recorded in the trace".to_owned(),
    };
    let (servers, slots) = (
        counted((*count).into(), "server"),
        counted((*capacity).into(), "slot"),
    );
    let most = group.autoscale.map_or_else(String::new, |autoscale| {
        let what = if group.conduct.tokens.is_some() {
            "of the memory in use"
        } else {
            "busy slots"
        };
        format!(
            " (at most {}, for {} % {what})",
            autoscale.max, autoscale.target_percent
        )
    });
    let remembered = remembered(group);
    let handshake = group
        .handshake_ns
        .map(|ns| format!("; {} for a new connection", duration(ns)))
        .unwrap_or_default();
    [
        format!("{name}{servers}{most} with {slots}; {queue}"),
        format!("  {times}{remembered}{handshake}"),
    ]
}

/// Who is in each zone, and the rule between them.
fn zones(scenario: &Scenario) -> impl Iterator<Item = String> {
    let (mut servers, nodes) = (scenario.server_zones(), scenario.node_zones());
    servers.truncate(scenario.configured_count() as usize);
    let names = scenario.zone_names();
    let rule = format!(
        "zones = \"{}\" says where requests go",
        scenario.zones.word()
    );
    // Systems have rules of their own.
    let is_used = scenario
        .policies
        .iter()
        .any(|policy| policy.system().is_none());
    let rule = (is_used && !names.is_empty()).then_some(rule);
    let count = |zones: &[&str], name| zones.iter().filter(|zone| **zone == name).count() as u64;
    let zone = |name| {
        let (nodes, servers) = (count(&nodes, name), count(&servers, name));
        format!(
            "{name}: {}, {}",
            counted(nodes, "load balancer"),
            counted(servers, "server")
        )
    };
    let zones: Vec<String> = names.into_iter().map(zone).collect();
    zones.into_iter().chain(rule)
}

/// What a real system does besides the selection of a server; nothing of another policy.
fn system(scenario: &Scenario, policy: usize) -> Option<String> {
    let name = scenario.policies[policy].name();
    let (system, variant) = scenario.policies[policy].system()?;
    let general = &scenario.zones;
    let scenario = &*scenario.under(policy);
    let title = system.describe(variant);
    let out = noticed(scenario, "only the policy notices a failed server");
    let retries = &scenario.workload.attempts.retries;
    let kinds: Vec<&str> = retries.on.iter().map(Alternatives::word).collect();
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
        zones if zones == general => String::new(),
        zones => format!("; zones = \"{}\"", zones.word()),
    };
    Some(format!(
        "{name:<10} {title}:\n           {out}; {retries}{connections}{zones}\n"
    ))
}

/// Which servers clients go to, and whether these remember them.
fn sessions(scenario: &Scenario) -> Vec<String> {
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
        .filter(|policy| policy.needs().keys)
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

/// Faults that some policies never notice.
fn without_effect(scenario: &Scenario) -> Option<String> {
    let faults = scenario
        .faults
        .iter()
        .filter(|fault| fault.kind.is_of_heartbeats())
        .count();
    let systems = scenario
        .policies
        .iter()
        .filter(|policy| policy.system().is_some());
    let systems: Vec<&str> = systems.map(PolicyConfig::name).collect();
    (faults > 0 && !systems.is_empty()).then(|| {
        let faults = counted(faults as u64, "fault");
        format!(
            "{faults} of heartbeats: no effect under {}, which gets none",
            systems.join(", ")
        )
    })
}

/// How many further attempts requests may make.
fn attempts(scenario: &Scenario) -> String {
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

/// What load balancers do when servers fail, if any does.
fn detection(scenario: &Scenario) -> Vec<String> {
    if scenario.is_calm() {
        return Vec::new();
    }
    let mut lines = vec![noticed(scenario, "a failed server is never noticed")];
    let HealthConfig {
        health_checks,
        outlier_ejection,
        ..
    } = &scenario.health;
    // Nobody panics because of silence.
    let judges = health_checks.is_some() || outlier_ejection.is_some();
    let panic = scenario.health.panic_threshold;
    if panic > 0.0 && judges {
        let percent = 100.0 * panic;
        lines.push(format!(
            "if fewer than {percent} % are available, all are used (panic_threshold = {panic})"
        ));
    }
    lines
}

/// How load balancers notice that a server has failed, and how soon.
fn noticed(scenario: &Scenario, otherwise: &str) -> String {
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
        .map(|checks| match checks.noticed_within_ns() {
            None => "when a connection breaks".to_owned(),
            Some(ns) => format!(
                "by {}, within {}",
                counted(checks.fall.into(), "failed health check"),
                duration(ns)
            ),
        });
    let ejection = health.outlier_ejection.filter(|ejection| {
        let most = ejection.max_ejected * f64::from(scenario.server_count());
        ejection.cap != EjectionCap::Never || most >= 1.0
    });
    let ejection = ejection.map(|ejection| ejection.consecutive_failures);
    let ejection = ejection.filter(|failures| *failures > 0);
    let ejection = ejection.map(|failures| format!("by {failures} failures in a row"));
    match &[silence, checks, ejection]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()[..]
    {
        [] => otherwise.to_owned(),
        ways => format!("a failed server is noticed {}", ways.join(", or ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(overrides: &[(&str, &str)]) -> String {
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
    fn retries_of_systems_are_told_as_they_are() {
        for (policy, expected) in [
            (
                "nginx",
                "a retry on each other server when refused, lost, timed_out",
            ),
            ("haproxy", "3 retries when refused"),
            ("envoy", "1 retry when refused, lost"),
            ("linkerd", "no retries"),
        ] {
            let text = told(&[("policy", policy)]);
            assert!(text.contains(&format!("; {expected}\n")), "{text}");
        }
    }

    /// The mean load of a run hides its peak. This fleet can serve 2 000 requests a second, for 2 s.
    #[test]
    fn an_overload_at_the_peak_is_told() {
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
            let summary = told(&[("workload.arrivals", arrivals)]);
            assert!(
                summary.contains(&format!("load       {expected}")),
                "{summary}"
            );
        }
    }
}
