//! Flattens each `reverse_proxy` into the directives that take effect.

use lbsim_redact::UserText;
use lbsim_redact::host;
use sim_core::config::SystemId;
use sim_core::settings::units::format_duration;
use sim_core::util::time::{MILLISECOND, Nanos};

use super::model::{Caddyfile, RetriedMethods, ReverseProxy};
use crate::proxy::directives::time_ns;
use crate::proxy::{Directive, Include, NotHttp, ServerEntry, Upstream};
use crate::syntax::statement::Statement;
use crate::{Diagnostic, DiagnosticKind, Mechanism};

/// With this many sweeps, an ejection lasts at most 10% longer than `fail_duration`.
const SWEEPS_PER_EJECTION: u64 = 10;
/// The time between sweeps for a `fail_duration` of 1 s or more.
const MAX_SWEEP_NS: Nanos = 100 * MILLISECOND;

/// The arguments of `unhealthy_status` that match a response of a simulated server.
const SIMULATED_STATUSES: [&str; 5] = ["5xx", "500", "502", "503", "504"];
/// The subdirectives whose values are simulated start with one of these.
const SIMULATED_PREFIXES: [&str; 5] = ["lb_", "health_", "fail_", "max_fails", "unhealthy_"];
/// The highest priority number that a scenario allows for a server.
const MAX_PRIORITY: usize = 127;

/// Returns an upstream for each proxy directive. One that several sites import with the same
/// arguments is returned once.
pub(super) fn upstreams(caddyfile: &Caddyfile) -> Vec<Upstream> {
    let mut proxies = caddyfile.proxies();
    proxies.sort_by_key(|proxy| !proxy.is_default);
    let mut upstreams: Vec<Upstream> = Vec::new();
    for proxy in &proxies {
        let mut upstream = to_upstream(caddyfile, proxy);
        let mut fallbacks = proxies
            .iter()
            .filter(|it| it.is_fallback && !proxy.is_fallback);
        if let Some(fallback) = fallbacks.find(|it| it.site == proxy.site) {
            let message =
                "this fallback is not simulated; errors that it would hide count as errors";
            let kind = DiagnosticKind::DifferentSystem;
            warn(&mut upstream, kind, fallback.statement, message);
        }
        let is_same = |other: &Upstream| {
            let names = |it: &Upstream| {
                it.servers
                    .iter()
                    .map(|it| it.name.clone())
                    .collect::<Vec<_>>()
            };
            other.location == upstream.location
                && other.directives == upstream.directives
                && names(other) == names(&upstream)
        };
        if !upstreams.iter().any(is_same) {
            upstreams.push(upstream);
        }
    }
    upstreams
}

fn to_upstream(caddyfile: &Caddyfile, proxy: &ReverseProxy<'_>) -> Upstream {
    let missing = Include::missing_warning(&caddyfile.missing, "import");
    let mut upstream = Upstream {
        system: SystemId::Caddy,
        kind: proxy.statement.name().to_owned(),
        name: proxy.name.clone(),
        location: proxy.statement.location(),
        is_default: proxy.is_default,
        is_standby: proxy.is_fallback,
        not_http: (!proxy.is_http()).then_some(NotHttp::OtherProtocol),
        servers: servers(proxy),
        warnings: missing.into_iter().collect(),
        ..Upstream::default()
    };
    add_block(proxy, proxy.statement, "", &mut upstream);
    if upstream.arguments_of("lb_policy") == Some("first") && has_request_limit(proxy) {
        upstream.set_default("policy", "caddy_first");
    }
    shorten_sweep_interval(&mut upstream);
    add_weights(proxy, &mut upstream);
    add_unhealthy_statuses(proxy, &mut upstream);
    add_health_status(proxy, &mut upstream);
    add_retry_match(proxy, &mut upstream);
    warn_about_waiting(proxy, &mut upstream);
    if let Some(idle) = caddyfile.global_option(&["servers", "timeouts", "idle"]) {
        let text = format!("idle_timeout {}", idle.argument(0).unwrap_or_default());
        upstream.directives.push(directive_at(idle, text));
    }
    upstream
}

/// A simulated ejection ends at the next sweep, so a short `fail_duration` needs frequent sweeps.
fn shorten_sweep_interval(upstream: &mut Upstream) {
    let duration = upstream.arguments_of("fail_duration");
    if let Some(duration_ns) = duration.and_then(|it| time_ns(it, SystemId::Caddy)) {
        let interval_ns = (duration_ns / SWEEPS_PER_EJECTION).clamp(MILLISECOND, MAX_SWEEP_NS);
        upstream.set_default("outlier_detection.interval", format_duration(interval_ns));
    }
}

fn directive_at(statement: &Statement, text: impl Into<UserText>) -> Directive {
    Directive::new(statement.location(), text)
}

fn warn(upstream: &mut Upstream, kind: DiagnosticKind, statement: &Statement, message: &str) {
    let warning = Diagnostic::at(kind, &statement.location(), message);
    upstream.warnings.push(warning);
}

/// Returns whether the value is `0` or `0s`, which Caddy treats as not set.
pub(super) fn is_unset(statement: &Statement) -> bool {
    statement
        .argument(0)
        .is_some_and(|it| time_ns(it, SystemId::Caddy) == Some(0))
}

fn has_request_limit(proxy: &ReverseProxy<'_>) -> bool {
    let limit = proxy.get("unhealthy_request_count");
    limit.is_some_and(|it| !is_unset(it))
}

/// Adds the subdirectives in the block of `outer`, each starting with `prefix`.
fn add_block(proxy: &ReverseProxy<'_>, outer: &Statement, prefix: &str, upstream: &mut Upstream) {
    for (position, statement) in outer.children().iter().enumerate() {
        let name = statement.name();
        let is_overridden = outer.children()[position + 1..]
            .iter()
            .any(|it| it.name() == name);
        let is_read = matches!(name, "import" | "unhealthy_status" | "lb_retry_match");
        upstream.stated_facts.has_dynamic_servers |= name == "dynamic";
        if name == "lb_retries" {
            upstream.stated_facts.has_retries_off = is_unset(statement);
        }
        if is_overridden || is_read || is_unset(statement) || name.starts_with('@') {
            continue;
        }
        if name.starts_with("health_") && proxy.get("dynamic").is_some() {
            if proxy.health_check().is_some_and(|it| it.name() == name) {
                let message = format!(
                    "`{name}` has no effect, because Caddy runs no active health checks on `dynamic` upstreams"
                );
                warn(upstream, DiagnosticKind::NoEffect, statement, &message);
            }
            continue;
        }
        if name == "max_conns_per_host" && has_request_limit(proxy) {
            let message =
                "`max_conns_per_host` is not simulated together with `unhealthy_request_count`";
            warn(upstream, DiagnosticKind::NotSimulated, statement, message);
            continue;
        }
        let words: Vec<&str> = statement.words.iter().map(|word| &*word.value).collect();
        let text = format!("{prefix}{}", words.join(" "));
        upstream.directives.push(directive_at(statement, text));
        warn_about_default(statement, upstream);
        if name == "transport" {
            add_block(proxy, statement, "transport ", upstream);
        }
    }
}

/// Warns if a simulated value is the default of an environment variable.
fn warn_about_default(statement: &Statement, upstream: &mut Upstream) {
    let name = statement.name();
    let is_simulated =
        SIMULATED_PREFIXES.iter().any(|it| name.starts_with(it)) || name.ends_with("_timeout");
    let uses_default = |word| statement.source_of(word).contains("{$");
    if is_simulated
        && statement
            .words
            .iter()
            .filter(|it| !it.value.contains("{$"))
            .any(uses_default)
    {
        let message = format!("`{name}` is simulated with the default of its environment variable");
        let mechanism = match name {
            "lb_policy" | "lb_retries" | "lb_try_duration" => Some(Mechanism::Retries),
            "dial_timeout" => Some(Mechanism::ConnectTimeout),
            _ => None,
        };
        let warning = Diagnostic::at(DiagnosticKind::Approximated, &statement.location(), message);
        upstream.warnings.push(warning.affecting(mechanism));
    }
}

/// Gives each server its weight from `weighted_round_robin`, which lists one per address.
fn add_weights(proxy: &ReverseProxy<'_>, upstream: &mut Upstream) {
    let Some(policy) = proxy.get("lb_policy") else {
        return;
    };
    if policy.argument(0) != Some("weighted_round_robin") {
        return;
    }
    let weights: Vec<&str> = policy.arguments().skip(1).collect();
    if weights.len() as u64 != upstream.size() || proxy.get("dynamic").is_some() {
        let message = "`weighted_round_robin` does not list one weight per known server, so all \
                       servers are simulated with the same weight";
        return warn(upstream, DiagnosticKind::DifferentSystem, policy, message);
    }
    // Each address of a port range has its own weight.
    let entries = std::mem::take(&mut upstream.servers);
    let singles = entries
        .iter()
        .flat_map(|it| std::iter::repeat_n(it, it.count as usize));
    for (server, weight) in singles.zip(weights) {
        let text = format!("lb_policy weighted_round_robin weight {weight}");
        upstream.servers.push(ServerEntry {
            count: 1,
            directives: vec![directive_at(policy, text)],
            ..server.clone()
        });
    }
}

/// Adds the statuses of all `unhealthy_status` lines, which add up.
fn add_unhealthy_statuses(proxy: &ReverseProxy<'_>, upstream: &mut Upstream) {
    let Some(first) = proxy.all("unhealthy_status").next() else {
        return;
    };
    let statuses = proxy.all("unhealthy_status").flat_map(Statement::arguments);
    let (simulated, others): (Vec<&str>, Vec<&str>) =
        statuses.partition(|it| SIMULATED_STATUSES.contains(it));
    if !simulated.is_empty() {
        let text = format!("unhealthy_status {}", simulated.join(" "));
        upstream.directives.push(directive_at(first, text));
    }
    if !others.is_empty() {
        let message = "`unhealthy_status` is simulated only for 500, 502, 503, 504 and 5xx";
        warn(upstream, DiagnosticKind::NotSimulated, first, message);
    }
    let gateway_errors = ["502", "503", "504"]
        .iter()
        .filter(|it| simulated.contains(it));
    if matches!(gateway_errors.count(), 1 | 2) && !simulated.contains(&"5xx") {
        let message = "`unhealthy_status` is simulated for 502, 503 and 504 alike";
        warn(upstream, DiagnosticKind::Approximated, first, message);
    }
}

/// Applies `health_status`, which is a status or a class such as `5xx`. A check of the body is assumed
/// to reject an error response.
fn add_health_status(proxy: &ReverseProxy<'_>, upstream: &mut Upstream) {
    let is_checked = proxy.health_check().is_some() && proxy.get("dynamic").is_none();
    if let Some(statement) = proxy.get("health_status")
        && is_checked
        && proxy.get("health_body").is_none()
    {
        let status = statement.argument(0).unwrap_or_default();
        let status = status.trim_end_matches("xx").parse().ok();
        let is_accepted = |code: u16| status == Some(code) || status == Some(code / 100);
        upstream.read_check_statuses(("health_status", &statement.location()), is_accepted);
    }
}

/// Adds `lb_retry_match` in a normal form that names the retried methods.
fn add_retry_match(proxy: &ReverseProxy<'_>, upstream: &mut Upstream) {
    let (Some(statement), Some(RetriedMethods { get, post })) =
        (proxy.get("lb_retry_match"), proxy.retried_methods())
    else {
        return;
    };
    let text = match (get, post) {
        (Some(true), Some(true)) => "lb_retry_match method GET POST",
        (Some(true), Some(false)) => "lb_retry_match method GET",
        (Some(false), Some(false)) => "lb_retry_match method",
        _ => "lb_retry_match",
    };
    upstream.directives.push(directive_at(statement, text));
}

/// Warns if Caddy holds requests while no server is available, which the simulation rejects.
/// Source: Caddy modules/caddyhttp/reverseproxy/reverseproxy.go, `proxyLoopIteration`.
fn warn_about_waiting(proxy: &ReverseProxy<'_>, upstream: &mut Upstream) {
    let get = |name| proxy.get(name).filter(|it| !is_unset(it));
    let excludes_servers = proxy.health_check().is_some()
        || get("fail_duration").is_some()
        || has_request_limit(proxy);
    let wait = get("lb_try_duration").or(get("lb_retries").and(get("lb_try_interval")));
    if let Some(statement) = wait.filter(|_| excludes_servers) {
        let message = format!(
            "`{}`: Caddy keeps retrying while no server is available, but the simulation rejects \
             such a request immediately",
            statement.name()
        );
        warn(upstream, DiagnosticKind::Approximated, statement, &message);
    }
}

fn servers(proxy: &ReverseProxy<'_>) -> Vec<ServerEntry> {
    // Static upstreams are only a fallback for dynamic ones.
    if let Some(dynamic) = proxy.get("dynamic") {
        let in_block = dynamic.children().iter().find(|it| it.name() == "name");
        let name = dynamic.argument(1).or_else(|| in_block?.argument(0));
        return vec![to_server(name.unwrap_or("dynamic"))];
    }
    let mut servers: Vec<ServerEntry> = proxy.addresses().map(to_server).collect();
    // Without a limit, the later servers are standbys. With one, they take the overflow.
    if let Some(policy) = proxy.get("lb_policy")
        && policy.argument(0) == Some("first")
        && !has_request_limit(proxy)
    {
        // Each address of a port range has its own position in the order.
        let single = |server: &ServerEntry| {
            let count = (server.count as usize).min(MAX_PRIORITY);
            vec![
                ServerEntry {
                    count: 1,
                    ..server.clone()
                };
                count
            ]
        };
        servers = servers.iter().flat_map(single).collect();
        for (position, server) in servers.iter_mut().enumerate() {
            let text = format!("lb_policy first {}", position.min(MAX_PRIORITY));
            server.directives.push(directive_at(policy, text));
        }
    }
    servers
}

/// Returns the entry for an address, which can have a range of ports such as `web:8001-8006`.
fn to_server(address: &str) -> ServerEntry {
    let name = if address.contains("://") || address.contains(['@', '?']) {
        host(address)
    } else {
        address
    };
    let range = name.rsplit_once(':').and_then(|(_, ports)| {
        let (first, last) = ports.split_once('-')?;
        last.parse::<u16>().ok()?.checked_sub(first.parse().ok()?)
    });
    ServerEntry {
        name: name.to_owned(),
        count: 1 + u32::from(range.unwrap_or(0)),
        ..ServerEntry::default()
    }
}
