//! The rule `retry-connect`.

use lbsim_import::Mechanism;
use lbsim_import::proxy::Place;
use sim_core::config::{Avoid, PolicyConfig, StickyBy};
use sim_core::model::failure::FailureKind;

use super::proxy::Proxy;
use super::rule::{Case, Proposal, Rule};
use super::settings::retried;
use super::syntax::{ENVOY_OTHER_SERVER, INGRESS_NGINX, retry_conditions_with, set_next_upstream};
use super::tier::Tier;
use super::two_choices::prefers_failing_servers;

/// The retries of Istio's default policy.
const RETRIES: u32 = 2;
/// The concurrent retries that Envoy Gateway allows. Envoy's default of 3 covers only the requests
/// of a nearly idle server.
const ENVOY_MAX_RETRIES: u32 = 1_024;

pub const RULE: Rule = Rule {
    id: "retry-connect",
    summary: "Retry a refused connection on another server",
    kind: "A fix. It is a decision if requests are pinned to a server, if retries were turned off, \
           if Caddy's policy is not `random` or `round_robin`, and for HAProxy's `leastconn` with \
           10 or more servers. An HAProxy cookie does not count as pinned if the servers have \
           `check` and there is no `persist`.",
    cases: &[REFUSED],
    edits: &[
        ("HAProxy", "`option redispatch`"),
        ("NGINX, ingress-nginx", "`error` in `proxy_next_upstream`"),
        (
            "Envoy",
            "`retry_on: connect-failure` with 2 retries and the `previous_hosts` predicate, and \
             `max_retries: 1024` unless the cluster has a limit or other retries. For TCP, `max_connect_attempts: 3`.",
        ),
        (
            "Envoy Gateway",
            "`retry` with the trigger `connect-failure`",
        ),
        ("Istio", "`connect-failure` in `retryOn`"),
        ("Traefik", "A `retry` middleware with `attempts: 3`"),
        (
            "Caddy",
            "`lb_retries 2`, and `lb_policy round_robin` in place of `random`. Other policies \
             also get `fail_duration 10s`.",
        ),
    ],
    question: "Can another server take a request whose server refuses the connection?",
    known_problems: &[
        "With a failover order, a short restart of the first server sends requests to the standby.",
        "NGINX and Caddy also repeat an idempotent request whose connection broke after it was \
         sent.",
        "Envoy's `max_retries` also limits the retries that you add later, such as after a 5xx.",
        "Caddy's `fail_duration` has no limit on the number of servers that it marks down.",
    ],
    source: "The defaults of NGINX and Istio; the HAProxy manual, `option redispatch`",
    needs_gain: false,
    mechanism: Mechanism::Retries,
    check,
};

const REFUSED: Case = Case {
    condition: "A refused connection is not tried on another server.",
    remedy: "Sends a request to another server if it could not be sent.",
    evidence: &["server-crash", "restart-undrained"],
    price: &[],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    if !tier.has_other_server() || tier.retries_connections_elsewhere() {
        return None;
    }
    let mut proposal = Proposal {
        is_fix: true,
        ..Proposal::new(&REFUSED, REFUSED.condition)
    };
    if tier.has_retries_off() {
        proposal.demote("Retries are turned off, which may be deliberate.");
    }
    if tier.is_pinned() && !has_checked_cookie(tier) {
        proposal.demote("Requests are pinned to a server, and a retry moves one to another.");
    }
    match tier.proxy {
        Proxy::Haproxy => edit_haproxy(tier, &mut proposal),
        Proxy::Nginx | Proxy::IngressNginx => edit_nginx(tier, &mut proposal),
        Proxy::Envoy if tier.is_http() => edit_envoy(tier, &mut proposal),
        Proxy::Envoy if tier.facts.is_behind_other_filter => return None,
        Proxy::Envoy => proposal.set(Place::Routes, "max_connect_attempts: 3"),
        Proxy::EnvoyGateway => edit_envoy_gateway(tier, &mut proposal),
        Proxy::Istio => {
            let conditions = retry_conditions_with(tier, &["connect-failure"]).join(",");
            let attempts = tier.retries().max.max(RETRIES);
            let retries = format!("retries: {{attempts: {attempts}, retryOn: \"{conditions}\"}}");
            proposal.set(Place::Routes, retries);
        }
        Proxy::Traefik if tier.retries().max == 0 => {
            proposal.set(Place::Routes, "retry: {attempts: 3}");
        }
        Proxy::Caddy => edit_caddy(tier, &mut proposal),
        _ => return None,
    }
    Some(proposal)
}

/// Returns whether HAProxy moves the session of a dead server anyway, once its check has failed.
fn has_checked_cookie(tier: &Tier<'_>) -> bool {
    let sticky = tier.scenario.sticky.as_ref();
    tier.proxy == Proxy::Haproxy
        && sticky.is_some_and(|sticky| sticky.by == StickyBy::Cookie)
        && tier.checks().is_some()
        && tier.facts.unchecked_servers.is_empty()
        && tier.settings.keep.is_empty()
}

fn edit_haproxy(tier: &Tier<'_>, proposal: &mut Proposal) {
    let retries = tier.retries();
    if retries.max == 0 {
        proposal.set(Place::Backend, "retries 3");
    }
    if !retries.on.contains(&FailureKind::Refused) {
        let conditions = retry_conditions_with(tier, &["conn-failure"]).join(" ");
        proposal.set(Place::Backend, format!("retry-on {conditions}"));
    }
    // Without a number, a session stays on its server until the last retry.
    if retries.avoid == Avoid::Others {
        proposal.set(Place::Backend, "option redispatch");
        // A large fleet often has two servers down, as in a rolling restart.
        if prefers_failing_servers(tier) {
            proposal.demote(
                "If two servers are down, `leastconn` sends each retry to the other one, because \
                 both look idle. `balance random` avoids that.",
            );
        }
    }
}

fn edit_nginx(tier: &Tier<'_>, proposal: &mut Proposal) {
    if tier.proxy == Proxy::Nginx && !tier.is_http() {
        proposal.set(Place::Routes, "proxy_next_upstream on;");
    } else {
        set_next_upstream(proposal, tier, &retry_conditions_with(tier, &["error"]));
        proposal.caution("NGINX also repeats a GET, PUT or DELETE whose connection broke.");
    }
    if tier.facts.has_one_try && tier.proxy == Proxy::Nginx {
        proposal.set(Place::Routes, "proxy_next_upstream_tries 3;");
    } else if tier.facts.has_one_try {
        let annotation = format!("{INGRESS_NGINX}/proxy-next-upstream-tries: \"3\"");
        proposal.set(Place::IngressAnnotations, annotation);
    }
}

fn edit_envoy(tier: &Tier<'_>, proposal: &mut Proposal) {
    let policy = format!("retry_policy: {{retry_on: connect-failure, {ENVOY_OTHER_SERVER}}}");
    proposal.set(Place::Routes, policy);
    let Some(limit) = tier.retries().concurrency else {
        return;
    };
    if limit.min >= ENVOY_MAX_RETRIES {
        return;
    }
    // A higher limit would also allow more of the retries that add load to the servers.
    let adds_load = tier.facts.retries_sent_requests || retried(&tier.retries()).next().is_some();
    if adds_load || tier.facts.has_retry_limit || limit.share_ppm > 0 {
        proposal.caution("The cluster's limit on concurrent retries stays, and can reject some.");
    } else {
        let thresholds = format!("thresholds: [{{max_retries: {ENVOY_MAX_RETRIES}}}]");
        proposal.set(
            Place::Backend,
            format!("circuit_breakers: {{{thresholds}}}"),
        );
    }
}

fn edit_envoy_gateway(tier: &Tier<'_>, proposal: &mut Proposal) {
    let retries = tier.retries().max;
    if retries > 0 {
        proposal.demote("The new triggers replace those of the policy.");
    }
    let retries = retries.max(RETRIES);
    proposal.set(
        Place::TrafficPolicy,
        format!("retry: {{numRetries: {retries}, retryOn: {{triggers: [connect-failure]}}}}"),
    );
}

fn edit_caddy(tier: &Tier<'_>, proposal: &mut Proposal) {
    match tier.scenario.policies[0].underlying() {
        // A retry draws again, so with 2 servers, 12% of the requests get the dead one three times.
        PolicyConfig::Random(_) if !tier.is_pinned() => {
            proposal.set(Place::Backend, "lb_policy round_robin");
        }
        PolicyConfig::RoundRobin(_) if !tier.is_pinned() => {}
        _ if tier.has_outlier_detection() => proposal.is_fix = false,
        _ => {
            proposal.set(Place::Backend, "fail_duration 10s");
            proposal.demote(
                "This policy can select the failed server again unless `fail_duration` marks it \
                 down. With it, a request that breaks the connection can mark every server down.",
            );
        }
    }
    if tier.retries().max == 0 {
        proposal.set(Place::Backend, format!("lb_retries {RETRIES}"));
        proposal.require("Caddy", "2.6");
        proposal.caution("Caddy also repeats a GET whose connection broke.");
    }
}
