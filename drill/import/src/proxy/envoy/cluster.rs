//! Flattens a cluster into the directives that take effect, given its other settings.

use sim_core::config::SystemId;
use sim_core::util::time::{Nanos, SECOND};

use super::{directive, discard, take};
use crate::proxy::directives::time_ns;
use crate::proxy::{Directive, Upstream};
use crate::syntax::yaml::{Node, is_same_key};
use crate::{Diagnostic, DiagnosticKind};

const THRESHOLDS: &str = "cluster.circuit_breakers.thresholds";
const OUTLIERS: &str = "cluster.outlier_detection";
/// The policies that have parameters, and the key of each. A cluster may have only one of the keys.
pub(super) const POLICY_CONFIGS: [(&str, &str); 4] = [
    ("ROUND_ROBIN", "round_robin_lb_config"),
    ("LEAST_REQUEST", "least_request_lb_config"),
    ("RING_HASH", "ring_hash_lb_config"),
    ("MAGLEV", "maglev_lb_config"),
];
/// The default of all three counters of consecutive failures. Source: `outlier_detection.proto`.
const DEFAULT_CONSECUTIVE_FAILURES: u32 = 5;
/// The default of `max_ejection_time`, unless `base_ejection_time` is longer.
const DEFAULT_MAX_EJECTION_NS: Nanos = 300 * SECOND;

/// Adds the settings of `cluster` to `upstream`. `priority` is that of the simulated route.
pub(super) fn read(cluster: Node<'_>, priority: &str, upstream: &mut Upstream) {
    upstream.directives.extend(cluster.to_directives("cluster"));
    read_policy(cluster, upstream);
    read_thresholds(cluster, priority, upstream);
    read_expected_statuses(cluster, upstream);
    // A check uses the transport socket of its cluster, and is connected only after the handshake.
    if cluster.repeated("health_checks").next().is_some()
        && (cluster.text_at("transport_socket.typed_config.@type")).ends_with("UpstreamTlsContext")
    {
        upstream.set_default("health_checks.kind", "handshake");
    }
    if let Some(detection) = cluster.get("outlier_detection") {
        read_outlier_detection(detection, upstream);
    }
    // Protobuf omits a value of 0.
    if let Some(threshold) = cluster.get("common_lb_config.healthy_panic_threshold")
        && threshold.is_mapping()
        && threshold.get("value").is_none()
    {
        let text = "cluster.common_lb_config.healthy_panic_threshold.value 0".to_owned();
        upstream.directives.push(directive(threshold, text));
    }
}

/// Returns the value of `lb_policy`, or its default.
pub(super) fn policy(cluster: Node<'_>) -> &str {
    cluster.get("lb_policy").map_or("ROUND_ROBIN", Node::text)
}

/// Returns the circuit breaker thresholds for a routing priority. Envoy uses the first that match.
pub(super) fn thresholds<'t>(cluster: Node<'t>, priority: &str) -> Option<Node<'t>> {
    let is_high = |priority: &str| priority.eq_ignore_ascii_case("HIGH");
    let mut all = cluster.repeated("circuit_breakers.thresholds");
    all.find(|it| is_high(it.text_at("priority")) == is_high(priority))
}

/// Translates the first `load_balancing_policy` extension into the directives of the older
/// `lb_policy` keys, which it overrides.
fn read_policy(cluster: Node<'_>, upstream: &mut Upstream) {
    let first = cluster.repeated("load_balancing_policy.policies").next();
    let extension = first.and_then(|policy| policy.get("typed_extension_config"));
    for (name, key) in POLICY_CONFIGS {
        if extension.is_some() || !is_same_key(policy(cluster), name) {
            discard(upstream, &format!("cluster.{key}"), "with this policy");
        }
    }
    let Some(extension) = extension else {
        return;
    };
    take(&mut upstream.directives, "cluster.lb_policy");
    // `type.googleapis.com/envoy.extensions.load_balancing_policies.least_request.v3.LeastRequest`
    let kind = extension.get("typed_config.@type");
    let kind = kind.map_or(extension.text_at("name"), Node::text);
    let kind = kind.rsplit('.').next().unwrap_or_default();
    for (key, value) in extension.entries("typed_config") {
        if key != "@type" {
            let name = format!("cluster.{kind:.100}_lb_config.{key:.100}");
            upstream.directives.extend(value.to_directives(&name));
        }
    }
    // The name of an extension is that of `lb_policy` in another spelling, if it has one there.
    let older = (POLICY_CONFIGS.iter()).find(|(name, _)| is_same_key(name, kind));
    let kind = older.map_or(kind, |(name, _)| name);
    let text = format!("cluster.lb_policy {kind:.100}");
    upstream.directives.push(directive(extension, text));
}

/// Applies the `expected_statuses` of the health checks, all of which must pass. A range excludes its
/// `end`. A check of the content is assumed to reject an error response.
fn read_expected_statuses(cluster: Node<'_>, upstream: &mut Upstream) {
    let checks = || {
        cluster
            .repeated("health_checks")
            .filter_map(|it| it.get("http_health_check"))
    };
    let Some(first) = checks().find_map(|check| check.get("expected_statuses")) else {
        return;
    };
    let is_accepted = |code: u16| {
        let contains = |range: Node<'_>| {
            let [start, end] = ["start", "end"].map(|key| range.text_at(key).parse().unwrap_or(0));
            (start..end).contains(&code)
        };
        checks()
            .all(|it| it.get("receive").is_none() && it.repeated("expected_statuses").any(contains))
    };
    let name = "cluster.health_checks.http_health_check.expected_statuses";
    upstream.read_check_statuses((name, &first.key_location()), is_accepted);
}

fn read_thresholds(cluster: Node<'_>, priority: &str, upstream: &mut Upstream) {
    take(&mut upstream.directives, THRESHOLDS);
    let applied = thresholds(cluster, priority);
    for entry in cluster.repeated("circuit_breakers.thresholds") {
        let list = if applied.is_some_and(|applied| applied.is(entry)) {
            &mut upstream.directives
        } else {
            &mut upstream.unapplied
        };
        list.extend(entry.to_directives(THRESHOLDS));
    }
    if applied.is_some_and(|applied| applied.get("retry_budget").is_some()) {
        let name = format!("{THRESHOLDS}.max_retries");
        discard(upstream, &name, "with a `retry_budget`");
    }
    // Connection limits do not limit the requests of HTTP/2, which multiplexes them.
    let http2_options = cluster.find_with_keys(&["http2_protocol_options"]);
    if !http2_options.is_empty() {
        let names = ["max_connections", "max_pending_requests"];
        let names = names.map(|name| format!("{THRESHOLDS}.{name}"));
        let is_limit =
            |directive: &mut Directive| names.iter().any(|it| directive.arguments(it).is_some());
        let limits = upstream.directives.extract_if(.., is_limit);
        upstream.unapplied.extend(limits);
    }
}

/// Makes the counters of consecutive failures explicit that are enforced, and removes the others.
///
/// With `split_external_local_origin_errors`, `consecutive_5xx` counts only responses, and
/// `consecutive_local_origin_failure` counts connection failures and timeouts.
fn read_outlier_detection(detection: Node<'_>, upstream: &mut Upstream) {
    let is_enforced = |rule: &str, by_default: bool| {
        let percent = detection.get(&format!("enforcing_{rule}"));
        percent.map_or(by_default, |percent| percent.text() != "0")
    };
    let is_split = detection.text_at("split_external_local_origin_errors") == "true";
    let mut read_counter = |rule: &str, is_on: bool| {
        let name = format!("{OUTLIERS}.{rule}");
        if !is_on {
            discard(upstream, &name, "because it is not enforced");
        }
        take(&mut upstream.directives, &name);
        let node = detection.get(rule);
        let count = node.map_or(Ok(DEFAULT_CONSECUTIVE_FAILURES), |it| it.text().parse());
        let count = count.ok().filter(|count| is_on && *count > 0)?;
        Some((count, node.unwrap_or(detection)))
    };
    let [all, gateway, local] = [
        ("consecutive_5xx", true, true),
        ("consecutive_gateway_failure", false, true),
        ("consecutive_local_origin_failure", true, is_split),
    ]
    .map(|(rule, by_default, applies)| {
        read_counter(rule, applies && is_enforced(rule, by_default))
    });
    let mut push = |rule: &str, (count, node): (u32, Node<'_>)| {
        let text = format!("{OUTLIERS}.{rule} {count}");
        upstream.directives.push(directive(node, text));
    };
    if all.is_none() {
        push("consecutive_5xx", (0, detection));
    } else if let Some(all) = all.filter(|(_, node)| !node.is(detection)) {
        push("consecutive_5xx", all);
    }
    // A scenario has one counter for gateway errors and connection failures together.
    match (gateway, local) {
        (Some(gateway), local) if local.is_none_or(|local| gateway.0 <= local.0) => {
            push("consecutive_gateway_failure", gateway);
        }
        (_, Some(local)) => push("consecutive_local_origin_failure", local),
        _ => {}
    }
    if is_split {
        upstream.warnings.push(Diagnostic::at(
            DiagnosticKind::Approximated,
            &detection.key_location(),
            "`split_external_local_origin_errors`: 502, 503 and 504 responses are counted together \
             with connection failures, and success rates include both",
        ));
    }
    if !is_enforced("failure_percentage", false) {
        for parameter in ["threshold", "minimum_hosts", "request_volume"] {
            let name = format!("{OUTLIERS}.failure_percentage_{parameter}");
            discard(upstream, &name, "because it is not enforced");
        }
    }
    if let Some(base) = detection.get("base_ejection_time")
        && detection.get("max_ejection_time").is_none()
        && time_ns(base.text(), SystemId::Envoy) > Some(DEFAULT_MAX_EJECTION_NS)
    {
        let text = format!("{OUTLIERS}.max_ejection_time {}", base.text());
        upstream.directives.push(directive(base, text));
    }
}
