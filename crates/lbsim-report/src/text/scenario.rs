//! Describes what a scenario simulates, as `lbsim check` and `lbsim run` print it.

use std::iter::once;

use lbsim_runner::results::Point;
use lbsim_runner::study::Study;
use sim_core::config::{
    Arrivals, Avoid, Bottleneck, EjectionCap, FaultKind, HealthConfig, OutlierAction, PolicyConfig,
    RequestKind, Scenario, ServerGroup, StickyBy,
};
use sim_core::metrics::{MetricId, memory};
use sim_core::settings::one_of::SettingsEnum;
use sim_core::util::format::unique;
use sim_core::util::time::{Nanos, seconds};

use crate::format::facts::Facts;
use crate::format::join_truncated;
use crate::format::number::{
    self, duration, format_rounded_duration, group_digits, percentage, pluralize,
};

/// A peak is mentioned if it exceeds the mean load by more than this share of the capacity.
const MIN_NOTABLE_PEAK: f64 = 0.01;
/// Maximum number of lines under one label.
const MAX_LINES: usize = 12;

/// Describes a simulated scenario in a few rows. `size` is its [`common_setup`].
pub fn overview(study: &Study, size: &str) -> Facts {
    Facts::new()
        .row("Scenario", format!("{}: {size}", study.name))
        .rows("Load", describe_load_peaks(study))
        .rows("Warning", describe_mistakes(study))
}

/// Describes in one line what `points` have in common: the fleet, the load and the runs.
pub fn common_setup(points: &[&Point]) -> String {
    let scenarios: Vec<_> = points.iter().map(|point| &point.study.scenario).collect();
    let scenarios = &scenarios[..];
    let mut parts = describe_size(scenarios);
    parts.extend(describe_measured_rate(points));
    let counts = || points.iter().map(|point| point.runs.len() as u64);
    let mut runs = match (counts().min().unwrap_or(0), counts().max().unwrap_or(0)) {
        (min, max) if min == max => pluralize(max, "run"),
        (min, max) => format!("{min} to {max} runs"),
    };
    let durations_ns = || scenarios.iter().map(|scenario| scenario.duration_ns);
    runs.extend(match durations_ns().min().zip(durations_ns().max()) {
        Some((min, max)) if min < max => {
            Some(format!(" of {} to {}", duration(min), duration(max)))
        }
        equal => equal.map(|(ns, _)| format!(" of {}", duration(ns))),
    });
    parts.push(runs);
    parts.join(", ")
}

/// Describes the request rate that closed-loop clients reached. Returns `None` if there are none.
pub(super) fn describe_measured_rate(points: &[&Point]) -> Option<String> {
    if points.iter().any(|it| count_clients(&it.study) == 0) {
        return None;
    }
    let rates = points.iter().filter_map(|point| {
        let window = point.study.window();
        Some(point.mean(MetricId::Arrived)? / seconds(window.end - window.start))
    });
    let low = number::count(rates.clone().reduce(f64::min)?);
    let high = number::count(rates.reduce(f64::max)?);
    Some(format!(
        "{} req/s measured",
        unique([low, high].into_iter()).join(" to ")
    ))
}

/// Returns the number of closed-loop clients. Their rate depends on the latency, so only a run tells it.
fn count_clients(scenario: &Scenario) -> u64 {
    let loops = scenario.closed_loops().flatten();
    loops.map(|it| u64::from(it.clients)).sum()
}

/// Describes the speed of each server group of a sweep. Returns `None` unless all its scenarios
/// have the same groups and their service times are known.
pub(super) fn common_groups(scenarios: &[&Scenario]) -> Option<String> {
    let groups = common(scenarios, |scenario| {
        let groups = scenario.servers.iter();
        let groups = groups.map(|group| (group.count, group.service_time.mean_ns() / group.speed));
        let is_known = !matches!(scenario.workload.arrivals, Arrivals::Trace(_));
        is_known.then(|| groups.collect::<Vec<_>>())
    })??;
    let describe = |(count, mean_ns): &(u32, f64)| {
        let servers = pluralize((*count).into(), "server");
        format!("{} on {servers}", format_rounded_duration(*mean_ns))
    };
    let groups: Vec<String> = groups.iter().map(describe).collect();
    Some(format!("mean service time {}", join_truncated(&groups)))
}

/// Describes the faults of a sweep. Returns no lines unless all its scenarios have the same.
pub(crate) fn common_faults(scenarios: &[&Scenario]) -> Vec<String> {
    truncate(common(scenarios, Scenario::describe_faults).unwrap_or_default())
}

/// Returns a property of the scenarios if it is the same in all of them.
fn common<T: PartialEq>(scenarios: &[&Scenario], property: fn(&Scenario) -> T) -> Option<T> {
    let mut values = scenarios.iter().map(|scenario| property(scenario));
    let first = values.next()?;
    values.all(|value| value == first).then_some(first)
}

/// Lists the load balancers, the servers and the load, as far as the scenarios agree on them.
fn describe_size(scenarios: &[&Scenario]) -> Vec<String> {
    let nodes = common(scenarios, |scenario| scenario.nodes.count);
    let servers = common(scenarios, Scenario::configured_count);
    let load = common(scenarios, |scenario| {
        (scenario.offered_per_s(), scenario.capacity_per_s())
    });
    let parts = [
        nodes.map(|nodes| pluralize(nodes.into(), "load balancer")),
        servers.map(|servers| pluralize(servers.into(), "server")),
        match load {
            _ if scenarios.iter().any(|it| count_clients(it) > 0) => {
                common(scenarios, describe_mean_load)
            }
            Some(_) => Some(describe_mean_load(scenarios[0])),
            None => common(scenarios, Scenario::offered_per_s)
                .flatten()
                .map(number::rate),
        },
    ];
    parts.into_iter().flatten().collect()
}

/// Describes a scenario in full. The rows include the load relative to the capacity, the targets of
/// the faults, and the limits that affect results even if they are defaults.
pub fn summary(study: &Study) -> Facts {
    let Scenario {
        seed,
        engine,
        policies,
        ..
    } = &study.scenario;
    let replications = pluralize(study.replications.into(), "replication");
    let [length, warmup] = [study.duration_ns, study.warmup_ns].map(duration);
    let runs = [
        format!("{replications}, seed {seed}"),
        format!("{length} each, including a warm-up of {warmup}"),
    ];
    let round_trip = duration(study.network.round_trip_ns().round() as Nanos);
    let network =
        format!("{round_trip} round trip between load balancer and server (`network.node_server`)");
    let groups = study.servers.iter().enumerate();
    let groups = groups.flat_map(|(index, group)| describe_group(study, index, group));
    let load = once(describe_mean_load(study)).chain(describe_load_peaks(study));
    let policy_names: Vec<&str> = policies.iter().map(PolicyConfig::name).collect();
    let proxies = (0..policies.len()).filter_map(|policy| describe_proxy(study, policy));
    let mut facts = Facts::new()
        .row("Scenario", &study.name)
        .row("Fleet", describe_fleet(study))
        .rows("Servers", truncate(groups))
        .rows("Zones", truncate(describe_zones(study)))
        .row("Network", network)
        .rows("Load", load)
        .rows(
            "Requests",
            truncate(study.requests.iter().map(describe_request_kind)),
        )
        .rows("Sessions", describe_stickiness(study))
        .row("Policies", policy_names.join(", "))
        .rows("Proxies", proxies)
        .row("Heartbeats", describe_heartbeats(study));
    // Real proxies bring their own retry and health settings, and ignore the scenario's.
    if has_plain_policy(study) {
        facts = facts
            .append(describe_attempts(study))
            .rows("Detection", describe_failure_handling(study));
    }
    let [tick, quantum] = [engine.tick_ns, engine.quantum_ns].map(duration);
    let bounds = study.expect.len() as u64;
    facts
        .rows("Faults", truncate(study.describe_faults()))
        .rows("Warning", describe_mistakes(study))
        .rows("Runs", runs)
        .rows(
            "Checks",
            (bounds > 0).then(|| pluralize(bounds, "bound") + " in `[expect]`"),
        )
        .row(
            "Engine",
            format!("time step {tick}, control interval {quantum}"),
        )
        .row("Memory", describe_memory_use(study))
}

/// Returns whether any policy is a plain algorithm rather than a real proxy.
fn has_plain_policy(scenario: &Scenario) -> bool {
    scenario
        .policies
        .iter()
        .any(|policy| policy.system().is_none())
}

fn describe_fleet(scenario: &Scenario) -> String {
    format!(
        "{}, {}, capacity {}",
        pluralize(scenario.nodes.count.into(), "load balancer"),
        pluralize(scenario.configured_count().into(), "server"),
        number::rate(scenario.capacity_per_s())
    )
}

/// Describes the mean request rate: `28,000 req/s (70% of capacity)`, or `50 closed-loop clients`.
fn describe_mean_load(scenario: &Scenario) -> String {
    if let clients @ 1.. = count_clients(scenario) {
        let clients = pluralize(clients, "closed-loop client");
        return match scenario.open_loop_per_s() {
            Some(rate) if rate > 0.0 => format!("{} and {clients}", number::rate(rate)),
            Some(_) => clients,
            None => format!("load from a trace and {clients}"),
        };
    }
    let rate = scenario.offered_per_s();
    rate.map_or("load from a trace".to_owned(), |rate| {
        describe_rate(scenario, rate)
    })
}

fn describe_rate(scenario: &Scenario, rate: f64) -> String {
    let share = rate / scenario.capacity_per_s();
    let capacity = if share >= 1.0 && scenario.has_cache() {
        "capacity without cache-aware routing"
    } else {
        "capacity"
    };
    format!(
        "{} ({} of {capacity})",
        number::rate(rate),
        percentage(share)
    )
}

/// Describes a notable peak of the load, and any zone that is overloaded.
fn describe_load_peaks(scenario: &Scenario) -> Vec<String> {
    let (Some(rate), 0) = (scenario.offered_per_s(), count_clients(scenario)) else {
        return Vec::new();
    };
    let capacity = scenario.capacity_per_s();
    let mut lines = Vec::new();
    if let Some((peak, when)) = scenario.peak_per_s()
        && peak - rate > MIN_NOTABLE_PEAK * capacity
    {
        lines.push(format!("peak of {} {when}", describe_rate(scenario, peak)));
    }
    for (zone, traffic_share, capacity_share) in scenario.zone_shares() {
        let load = traffic_share * rate / (capacity_share * capacity);
        if load >= 1.0 {
            let load = percentage(load);
            lines.push(format!(
                "traffic in zone {zone} is {load} of that zone's capacity"
            ));
        }
    }
    lines
}

fn describe_heartbeats(scenario: &Scenario) -> String {
    let heartbeat = &scenario.heartbeat;
    if !has_plain_policy(scenario) {
        return "none (real proxies do not use them)".to_owned();
    }
    let in_responses = if heartbeat.piggyback {
        "; responses report the load"
    } else {
        ""
    };
    if !heartbeat.is_on {
        return format!("off{in_responses}");
    }
    format!(
        "every {} ({}x the mean service time), failure timeout {}{in_responses}",
        duration(heartbeat.interval_ns),
        number::plain(heartbeat.interval_ns as f64 / scenario.mean_service_ns()),
        heartbeat
            .failure_timeout_ns
            .map_or("off".to_owned(), duration),
    )
}

fn describe_memory_use(scenario: &Scenario) -> String {
    let estimate = memory::estimate(scenario);
    let [total, views, queues] = [
        estimate.total_bytes,
        estimate.views_bytes,
        estimate.queues_bytes,
    ]
    .map(memory::format_bytes);
    format!("about {total} per run ({views} for load balancer views, {queues} for queues)")
}

/// Keeps the first [`MAX_LINES`] lines, and counts the rest.
fn truncate(lines: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut lines: Vec<String> = lines.into_iter().collect();
    if let omitted @ 2.. = lines.len().saturating_sub(MAX_LINES) {
        lines.truncate(MAX_LINES);
        lines.push(format!("({omitted} more lines)"));
    }
    lines
}

/// Describes a request kind: its source and the work that it takes.
fn describe_request_kind(kind: &RequestKind) -> String {
    let RequestKind {
        name,
        share_ppm,
        closed_loop,
        service_time,
    } = kind;
    let share = percentage(f64::from(*share_ppm) / 1e6);
    let share = (*share_ppm > 0).then(|| format!("{share} of the load"));
    let clients = closed_loop
        .as_ref()
        .map(|closed_loop| pluralize(closed_loop.clients.into(), "additional client"));
    let sources: Vec<String> = share.into_iter().chain(clients).collect();
    let mean = format_rounded_duration(service_time.mean_ns());
    format!(
        "{name}: {}, mean service time {mean}",
        sources.join(" and ")
    )
}

/// Describes a server group: a line with its size, and indented lines with its behavior.
fn describe_group(scenario: &Scenario, index: usize, group: &ServerGroup) -> Vec<String> {
    let name = group
        .name
        .as_ref()
        .map_or_else(String::new, |name| format!("{name}: "));
    let queue = group
        .backlog
        .map_or("unbounded queue".to_owned(), |backlog| {
            format!("queue limit {backlog} (`servers.{index}.backlog`)")
        });
    let size = format!(
        "{name}{}, each with concurrency {} and {queue}",
        pluralize(group.count.into(), "server"),
        group_digits(group.concurrency.into())
    );
    let cache = group.behavior.cache.as_ref().map(|cache| {
        format!(
            "cache size {}, miss penalty {}; the capacity above assumes random routing",
            cache.size,
            format_rounded_duration(cache.miss_penalty.mean_ns())
        )
    });
    let handshake = group
        .handshake_ns
        .map(|ns| format!("connection handshake {}", duration(ns)));
    let details = describe_speed(scenario, group).into_iter();
    let details = details.chain(describe_cpu(scenario, group));
    let details = details.chain(cache).chain(handshake);
    once(size)
        .chain(details.map(|line| format!("  {line}")))
        .collect()
}

/// Describes the cores of a group's servers, and which resource limits their throughput.
fn describe_cpu(scenario: &Scenario, group: &ServerGroup) -> Option<String> {
    let (cores, cpu_ns) = group.behavior.cores.zip(group.behavior.cpu_time_ns)?;
    let unit = if cores > 1.0 { "cores" } else { "core" };
    let bottleneck = match scenario.server_capacity(group).bottleneck() {
        Bottleneck::Cpu => "the CPU",
        Bottleneck::Workers => "the concurrency",
    };
    Some(format!(
        "{} {unit}, CPU time {} per request; {bottleneck} limits the capacity",
        (cores * 1e3).round() / 1e3,
        format_rounded_duration(cpu_ns as f64 / group.speed),
    ))
}

/// Describes how fast the servers of a group work.
fn describe_speed(scenario: &Scenario, group: &ServerGroup) -> Vec<String> {
    let mean = format_rounded_duration(group.service_time.mean_ns() / group.speed);
    let latencies = scenario.unqueued_latencies(group);
    let quantile = |q| {
        Some(format_rounded_duration(
            latencies.as_ref()?.quantile_ns(q)? as f64
        ))
    };
    let (Some(p50), Some(p99)) = (quantile(0.5), quantile(0.99)) else {
        return vec!["service times from the trace".to_owned()];
    };
    vec![format!(
        "mean service time {mean}; latency without queueing: p50 {p50}, p99 {p99}"
    )]
}

/// Describes the load balancers and servers in each zone, and the rule for routing between zones.
fn describe_zones(scenario: &Scenario) -> impl Iterator<Item = String> {
    let (mut servers, nodes) = (scenario.server_zones(), scenario.node_zones());
    servers.truncate(scenario.configured_count() as usize);
    let names = scenario.zone_names();
    let rule = format!("routing rule `zones = \"{}\"`", scenario.zones.word());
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

/// Describes the failure detection, retries and connections of a real proxy, in several lines.
/// Returns `None` if the policy is a plain algorithm.
fn describe_proxy(scenario: &Scenario, policy: usize) -> Option<String> {
    let name = scenario.policies[policy].name();
    let (system, variant) = scenario.policies[policy].system()?;
    let general_zones = &scenario.zones;
    let scenario = &*scenario.resolved_for(policy);
    let attempts = &scenario.workload.attempts;
    let outcomes: Vec<&str> = attempts.retries.on.iter().map(SettingsEnum::word).collect();
    let outcomes = outcomes.join(", ");
    let others = scenario.server_count() - 1;
    let mut lines = vec![
        format!("{name}: {}", system.describe(variant)),
        describe_detection(scenario).unwrap_or("no health checks or outlier detection".to_owned()),
        match attempts.retries.max {
            0 => "no retries".to_owned(),
            1 => format!("1 retry on: {outcomes}"),
            max if attempts.retries.avoid == Avoid::Tried && max >= others => {
                format!("tries every other server on: {outcomes}")
            }
            max => format!("{max} retries on: {outcomes}"),
        },
    ];
    lines.extend(attempts.connections.map(|connections| {
        pluralize(connections.per_node.into(), "client connection") + " per load balancer"
    }));
    if scenario.zones != *general_zones {
        lines.push(format!(
            "routing rule `zones = \"{}\"`",
            scenario.zones.word()
        ));
    }
    Some(lines.join("\n  "))
}

fn describe_stickiness(scenario: &Scenario) -> Option<&'static str> {
    Some(match scenario.sticky.as_ref()?.by {
        StickyBy::Cookie => "sticky by cookie (`sticky.by`)",
        StickyBy::Table => "sticky by a table in each load balancer (`sticky.by`)",
    })
}

/// Warns of settings that are valid but probably do not do what the user wants.
pub fn describe_mistakes(scenario: &Scenario) -> Vec<String> {
    let names = |include: fn(&PolicyConfig) -> bool| {
        let policies = scenario.policies.iter().filter(|policy| include(policy));
        policies
            .map(PolicyConfig::name)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let mut lines = Vec::new();
    if let Some(age_ns) = scenario.required_failure_timeout_ns() {
        lines.push(format!(
            "Healthy servers will be marked as down, because a heartbeat can be {} old when the \
             next one arrives. Set `heartbeat.failure_timeout` above that.",
            duration(age_ns)
        ));
    }
    let loses_nodes = scenario.faults.iter().any(|fault| {
        matches!(
            fault.kind,
            FaultKind::NodeCrash { .. } | FaultKind::NodeLeave { .. }
        )
    });
    if loses_nodes && scenario.has_status_gossip() && scenario.membership.is_none() {
        lines.push(
            "Nothing replaces a monitor that is down, so a server without monitors can fail \
             unnoticed. Add `[membership]`."
                .to_owned(),
        );
    }
    let (workload, hashing) = (
        &scenario.workload,
        names(|policy| policy.requirements().keys),
    );
    if workload.closed_loop.is_some() && workload.sessions.is_none() && !hashing.is_empty() {
        lines.push(format!(
            "Each request of a client has a different key, so clients do not stay on one server \
             with {hashing}. Set `workload.sessions = {{}}` to give each client one key."
        ));
    }
    let (mut faults, proxies) = (
        scenario.faults.iter(),
        names(|policy| policy.system().is_some()),
    );
    if faults.any(|fault| fault.kind.affects_only_heartbeats()) && !proxies.is_empty() {
        lines.push(format!(
            "Heartbeat faults have no effect on {proxies}, because real proxies use no heartbeats."
        ));
    }
    lines
}

/// Describes the limits on retries and hedges.
fn describe_attempts(scenario: &Scenario) -> Facts {
    let describe = |key: &str, max: u32, budget_ppm: Option<u32>| {
        let budget = budget_ppm.map_or("no budget".to_owned(), |ppm| {
            let share = percentage(f64::from(ppm) / 1e6);
            format!("with a budget of {share} of requests (`workload.{key}.budget`)")
        });
        format!("up to {max} per request, {budget}")
    };
    let attempts = &scenario.workload.attempts;
    let retries = Some(&attempts.retries).filter(|retries| retries.max > 0);
    let retries = retries.map(|retries| describe("retries", retries.max, retries.budget_ppm));
    let hedges = attempts.hedge.iter();
    let hedges = hedges.map(|hedge| describe("hedge", hedge.max, Some(hedge.budget_ppm)));
    Facts::new()
        .rows("Retries", retries)
        .rows("Hedging", hedges)
}

/// Describes failure detection and the panic threshold. Returns no lines if nothing fails.
fn describe_failure_handling(scenario: &Scenario) -> Vec<String> {
    if scenario.faults.is_empty() {
        return Vec::new();
    }
    let detection = describe_detection(scenario);
    let mut lines = vec![detection.unwrap_or("a failed server is never detected".to_owned())];
    let HealthConfig {
        health_checks,
        outlier_detection,
        ..
    } = &scenario.health;
    let can_panic = health_checks.is_some()
        || outlier_detection.is_some()
        || scenario.silence_can_cause_panic();
    let panic = scenario.health.panic_threshold();
    if panic > 0.0 && can_panic {
        lines.push(format!(
            "if fewer than {} of servers are healthy, all get traffic (`panic_threshold`)",
            percentage(panic)
        ));
    }
    lines
}

/// Describes how load balancers detect a failed server, and how soon. Returns `None` if they have
/// no means of detection.
fn describe_detection(scenario: &Scenario) -> Option<String> {
    let Scenario {
        health, heartbeat, ..
    } = scenario;
    if scenario.reports.oracle {
        return Some("a failed server is marked as down immediately (`view.oracle`)".to_owned());
    }
    let silence = match heartbeat.failure_timeout_ns {
        Some(ns) if heartbeat.is_on && ns < scenario.duration_ns => {
            Some(format!("after about {} without a heartbeat", duration(ns)))
        }
        _ => None,
    };
    let silence = match (silence, health.discovery.delay_ns) {
        (Some(text), Some(ns @ 1..)) if scenario.has_registry() => Some(format!(
            "{text}, plus {} for the registry (`discovery.delay`)",
            duration(ns)
        )),
        (silence, _) => silence,
    };
    let checks = health
        .health_checks
        .map(|checks| match checks.max_detection_ns() {
            None => "when a connection breaks".to_owned(),
            Some(ns) => format!(
                "after {} (within {})",
                pluralize(checks.fall.into(), "failed health check"),
                duration(ns)
            ),
        });
    let ejection = health.outlier_detection.filter(|ejection| {
        let max_ejected = ejection.max_ejected * f64::from(scenario.server_count());
        ejection.cap != EjectionCap::Never || max_ejected >= 1.0
    });
    let ejection = ejection.filter(|ejection| ejection.action == OutlierAction::Eject);
    let after = |limit: u32, noun: &str| {
        (limit > 0).then(|| format!("after {}", pluralize(limit.into(), noun)))
    };
    let errors = ejection.and_then(|ejection| match ejection.window_ns {
        Some(ns) => after(ejection.consecutive_failures, "error")
            .map(|errors| format!("{errors} within {}", duration(ns))),
        None => after(ejection.consecutive_failures, "consecutive error"),
    });
    let gateway_errors = ejection.and_then(|ejection| {
        after(
            ejection.consecutive_gateway_failures,
            "consecutive gateway error",
        )
    });
    let ways = [silence, checks, errors, gateway_errors];
    let ways: Vec<String> = ways.into_iter().flatten().collect();
    (!ways.is_empty()).then(|| format!("a server is marked as down {}", ways.join(", or ")))
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::format::style;

    fn small_study(key: &str, value: &str) -> Study {
        let text = include_str!("../../../../sim-cli/tests/small.toml");
        let overrides = [(key.to_owned(), value.to_owned())];
        Study::parse(text, &overrides, &|_| Err(String::new())).expect("valid")
    }

    #[test]
    fn real_proxies_are_described_with_their_own_settings() {
        let scenario = small_study("policy", "['nginx', 'haproxy', 'envoy', 'linkerd']");
        insta::assert_snapshot!("proxies", style::plain(&summary(&scenario).to_string()));
    }

    /// The mean load hides a peak. This fleet can serve 2,000 req/s, and the run lasts 2 s.
    #[test]
    fn only_a_notable_peak_is_mentioned() {
        let overviews = [
            "{ diurnal = { mean = '60%', amplitude = 0.9, period = '2s' } }",
            "{ ramp = { from = '20%', to = '90%', over = '2s' } }",
            "{ ramp = { from = '70%', to = '71%', over = '2s' } }",
        ]
        .map(|arrivals| {
            let scenario = small_study("workload.arrivals", arrivals);
            overview(&scenario, &describe_size(&[&scenario]).join(", ")).to_string()
        });
        insta::assert_snapshot!("peaks", style::plain(&overviews.join("\n")));
    }
}
