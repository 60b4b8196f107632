//! Finds the settings that a recommendation must not change.
//!
//! A configuration can rely on behavior that lbsim does not simulate, such as client affinity or a
//! health check that is switched off. The failure tests cannot show the impact of changing it, so
//! the import lists the setting under the scenario key `drill.keep`.

use lbsim_redact::host;
use sim_core::config::SystemId;
use sim_core::settings::prelude::settings;

use super::{Directive, ServerEntry, Upstream, strip_directive};
use crate::Location;

settings! {
    /// A part of the load balancer configuration that a recommendation must not change.
    #[derive(Copy, Eq)]
    pub enum KeptSetting {
        /// The load-balancing policy.
        "policy" => Policy;
        /// Active health checks.
        "health_checks" => HealthChecks;
        /// The retry policy.
        "retries" => Retries;
        /// The timeout of a single attempt.
        "attempt_timeout" => AttemptTimeout;
    }
}

/// A directive that protects some settings from recommendations.
pub struct Reliance {
    /// Where the directive is written.
    pub location: Location,
    /// The settings that must not change.
    pub settings: &'static [KeptSetting],
    /// Completes the warning: what the file does, and what is therefore not recommended.
    pub reason: &'static str,
}

/// For each proxy, the directive that selects the algorithm and the algorithms that treat all
/// requests and servers alike. Any other one provides affinity or a failover order.
const INTERCHANGEABLE: [(SystemId, &str, &[&str]); 5] = [
    (
        SystemId::Haproxy,
        "balance",
        &["roundrobin", "static-rr", "leastconn", "random"],
    ),
    (SystemId::Nginx, "hash", &[]),
    (
        SystemId::Envoy,
        "cluster.lb_policy",
        &["ROUND_ROBIN", "LEAST_REQUEST", "RANDOM"],
    ),
    (
        SystemId::Traefik,
        "service.load_balancer.strategy",
        &["wrr", "p2c"],
    ),
    (
        SystemId::Caddy,
        "lb_policy",
        &["round_robin", "least_conn", "random", "random_choose"],
    ),
];

/// Returns every reason to keep a setting of `upstream`.
pub fn reliances(upstream: &Upstream) -> Vec<Reliance> {
    let rules = [
        selection_order,
        client_affinity,
        dormant_checks,
        non_idempotent_retries,
        conditional_retries,
    ];
    rules
        .into_iter()
        .filter_map(|rule| rule(upstream))
        .collect()
}

/// Returns the line and the arguments of the last directive with this name, which is the one that
/// applies.
fn last<'d>(directives: &'d [Directive], name: &str) -> Option<(Location, &'d str)> {
    directives
        .iter()
        .rev()
        .find_map(|it| Some((it.location.clone(), it.arguments(name)?)))
}

/// A hashing or ordered algorithm may be needed for affinity or failover.
fn selection_order(upstream: &Upstream) -> Option<Reliance> {
    let (_, name, algorithms) = INTERCHANGEABLE
        .iter()
        .find(|row| row.0 == upstream.system)?;
    let (location, algorithm) = last(&upstream.directives, name)?;
    algorithms
        .iter()
        .all(|listed| strip_directive(algorithm, listed).is_none())
        .then_some(Reliance {
            location,
            settings: &[KeptSetting::Policy],
            reason: "this algorithm may provide affinity or a failover order, so no other one is \
                 recommended",
        })
}

/// Returns the line on which an option of an HAProxy server is set.
fn server_option(server: &ServerEntry, name: &str) -> Option<Location> {
    let on_line = |keyword| last(&server.directives, &format!("{keyword} {name}"));
    let (location, _) = on_line("server").or_else(|| on_line("default-server"))?;
    Some(location)
}

/// Returns the names of the active HAProxy servers without a health check, if others have one.
pub(super) fn unchecked_servers(upstream: &Upstream) -> Vec<String> {
    let has = |server: &ServerEntry, option: &str| server_option(server, option).is_some();
    let active = upstream.servers.iter().filter(|it| !has(it, "backup"));
    let (checked, unchecked): (Vec<_>, Vec<_>) =
        active.partition(|it| has(it, "check") && !has(it, "no-check") || has(it, "track"));
    if checked.is_empty() {
        return Vec::new();
    }
    unchecked
        .iter()
        .map(|it| format!("{:.100}", host(&it.name)))
        .collect()
}

/// In HAProxy, `check` on a server switches on whatever check the backend or its `defaults` define.
fn dormant_checks(upstream: &Upstream) -> Option<Reliance> {
    let is_check_option = |directive: &&Directive| {
        let option = directive
            .arguments("option")
            .and_then(|words| words.split(' ').next());
        option.is_some_and(|name| name.ends_with("chk") || name.ends_with("-check"))
    };
    // Tuning an HTTP check that the primary servers run does not switch it on for a backup server.
    let has_http_check = last(&upstream.directives, "option httpchk").is_some();
    let servers = upstream.servers.iter();
    let mut servers =
        servers.filter(|server| !has_http_check || server_option(server, "backup").is_none());
    let unchecked = servers.find(|server| {
        server_option(server, "check").is_none() || server_option(server, "track").is_some()
    })?;
    let tracked = server_option(unchecked, "track");
    let reason = if tracked.is_some() {
        "this server takes its state from the one that it tracks, so no other health check is \
         recommended"
    } else {
        "a server without `check` does not run this health check. It may fail on every server, so \
         switching checks on is not recommended"
    };
    let location = tracked.or(upstream
        .directives
        .iter()
        .find(is_check_option)
        .map(|option| option.location.clone()))?;
    Some(Reliance {
        location,
        settings: &[KeptSetting::HealthChecks],
        reason,
    })
}

/// NGINX's `ip_hash` keeps each client on one server, which the application may need.
fn client_affinity(upstream: &Upstream) -> Option<Reliance> {
    Some(Reliance {
        location: last(&upstream.directives, "ip_hash")?.0,
        settings: &[KeptSetting::Policy],
        reason: "`ip_hash` provides affinity, so no other algorithm is recommended",
    })
}

/// NGINX and Traefik can be told to retry POST requests. A shorter timeout would then run them
/// again.
fn non_idempotent_retries(upstream: &Upstream) -> Option<Reliance> {
    let allows = |Directive { text, .. }: &&Directive| {
        let text = text.for_parsing();
        text.split(' ').any(|word| word == "non_idempotent")
            || strip_directive(text, "retry_non_idempotent") == Some("true")
            || strip_directive(text, "middleware.retry.retry_non_idempotent_method") == Some("true")
    };
    Some(Reliance {
        location: (upstream.directives.iter().chain(&upstream.unapplied))
            .find(allows)?
            .location
            .clone(),
        settings: &[KeptSetting::AttemptTimeout],
        reason: "POST requests are retried and can run twice, so no shorter timeout is recommended",
    })
}

/// Caddy can retry requests by their path or headers, which the simulation does not know.
fn conditional_retries(upstream: &Upstream) -> Option<Reliance> {
    let (location, methods) = last(&upstream.directives, "lb_retry_match")?;
    methods.is_empty().then_some(Reliance {
        location,
        settings: &[KeptSetting::Retries, KeptSetting::AttemptTimeout],
        reason: "`lb_retry_match` may allow POST requests to run twice, so neither more retries \
                 nor a shorter timeout is recommended",
    })
}
