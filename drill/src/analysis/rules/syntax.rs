//! Directives that several rules write.

use lbsim_import::proxy::Place;
use sim_core::model::failure::FailureKind;
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use super::proxy::Proxy;
use super::rule::Proposal;
use super::tier::Tier;

/// Keeps HAProxy from repeating any request but a GET once it has reached a server.
pub const HAPROXY_GET_ONLY: &str = "http-request disable-l7-retry unless METH_GET";
/// The entry of an Envoy retry policy that limits all retries to GET requests.
pub const ENVOY_GET_ONLY: &str =
    r#"retriable_request_headers: [{name: ":method", string_match: {exact: GET}}]"#;
/// The entries of an Envoy retry policy that make it retry twice, each time on another server. By
/// default, Envoy draws only once more if it selects a server that has been tried.
pub const ENVOY_OTHER_SERVER: &str = r#"num_retries: 2, retry_host_predicate: [{name: envoy.retry_host_predicates.previous_hosts, typed_config: {"@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate}}], host_selection_retry_max_attempts: 3"#;
/// The prefix of the annotations of ingress-nginx.
pub const INGRESS_NGINX: &str = "nginx.ingress.kubernetes.io";
/// Where the settings of a generic policy go.
pub const SCENARIO_FILE: &str = "in the scenario file";

/// Formats a duration for HAProxy, which accepts no fractions.
pub fn haproxy_time(duration_ns: Nanos) -> String {
    if duration_ns.is_multiple_of(SECOND) {
        format!("{}s", duration_ns / SECOND)
    } else {
        format!("{}ms", duration_ns.div_ceil(MILLISECOND))
    }
}

/// Returns the retry conditions of `tier` in the words of its proxy. They come from the user's files
/// if those state any, and otherwise from the scenario.
pub fn retry_conditions(tier: &Tier<'_>) -> Vec<String> {
    use FailureKind::{Failed, GatewayError, Lost, Refused, TimedOut};
    if tier.facts.has_retries_off {
        return Vec::new();
    }
    if tier.has_retries_off() {
        // Conditions that are not simulated, such as a status of 425, are still in effect.
        let mut stated = tier.facts.retry_conditions.clone();
        stated.retain(|word| !matches!(word.as_str(), "none" | "off"));
        return stated;
    }
    if !tier.facts.retry_conditions.is_empty() {
        return tier.facts.retry_conditions.clone();
    }
    let is_nginx = matches!(tier.proxy, Proxy::Nginx | Proxy::IngressNginx);
    let words_by_kind: &[(FailureKind, &str)] = match tier.proxy {
        Proxy::Haproxy => &[
            (Refused, "conn-failure"),
            (Lost, "empty-response"),
            (TimedOut, "response-timeout"),
            (Failed, "500"),
            (GatewayError, "502 503 504"),
        ],
        _ if is_nginx => &[
            (Refused, "error"),
            (TimedOut, "timeout"),
            (Failed, "http_500"),
            (GatewayError, "http_502 http_503 http_504"),
        ],
        _ => &[(Failed, "500"), (GatewayError, "502 503 504")],
    };
    let retries = tier.retries();
    let listed = words_by_kind.iter().filter(|it| retries.on.contains(&it.0));
    let words = listed.flat_map(|(_, words)| words.split(' '));
    let writes = (is_nginx && retries.non_idempotent.is_none()).then_some("non_idempotent");
    words.chain(writes).map(str::to_owned).collect()
}

/// Returns the retry conditions of `tier`, followed by those of `added` that it lacks.
pub fn retry_conditions_with(tier: &Tier<'_>, added: &[&str]) -> Vec<String> {
    let mut conditions = retry_conditions(tier);
    for word in added {
        if !conditions.iter().any(|it| it == word) {
            conditions.push((*word).to_owned());
        }
    }
    conditions
}

/// Sets `proxy_next_upstream` for NGINX, or its annotation for ingress-nginx.
pub fn set_next_upstream(proposal: &mut Proposal, tier: &Tier<'_>, conditions: &[String]) {
    let words = match conditions {
        [] => "off".to_owned(),
        _ => conditions.join(" "),
    };
    if tier.proxy == Proxy::IngressNginx {
        let annotation = format!("{INGRESS_NGINX}/proxy-next-upstream: \"{words}\"");
        proposal.set(Place::IngressAnnotations, annotation);
    } else {
        proposal.set(Place::Routes, format!("proxy_next_upstream {words};"));
    }
}
