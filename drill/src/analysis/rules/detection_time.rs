//! The rule `detection-time`.

use lbsim_import::Mechanism;
use lbsim_import::proxy::Place;
use sim_core::settings::units::format_duration;
use sim_core::util::time::{Nanos, SECOND};

use super::proxy::Proxy;
use super::rule::{Case, Proposal, Rule};
use super::syntax::haproxy_time;
use super::tier::Tier;

/// The new interval in seconds. It is the default period of a Kubernetes probe.
const INTERVAL_S: u64 = 10;
/// From this time on, a failed server loses requests long enough for users to notice.
const SLOW_DETECTION_NS: Nanos = 60 * SECOND;

pub const RULE: Rule = Rule {
    id: "detection-time",
    summary: "Run health checks every 10 s",
    kind: "A fix for an Ingress with an ALB. Otherwise it is a decision.",
    cases: &[SLOW],
    edits: &[
        (
            "Ingress with an ALB",
            "An interval of 10 s, or of 1 s more than the timeout, because AWS requires that",
        ),
        (
            "HAProxy",
            "`inter 10s`. If no `timeout check` applies, the old interval becomes that timeout.",
        ),
        (
            "NGINX Plus, Envoy, Envoy Gateway, Traefik, Caddy",
            "The interval of the health check",
        ),
        ("Pods", "`periodSeconds` of the readiness probe"),
    ],
    question: "Should a server leave the rotation that soon if a shared dependency fails its check?",
    known_problems: &[
        "A stall of all servers marks them down sooner. Only Envoy and an ALB then keep sending \
         requests.",
        "Each server receives more health checks.",
    ],
    source: "The user guide of Application Load Balancers, Health checks; the default period of \
             Kubernetes probes",
    needs_gain: false,
    mechanism: Mechanism::HealthChecks,
    check,
};

const SLOW: Case = Case {
    condition: "Health checks are more than 10 s apart, the interval times the failure threshold is \
                60 s or more, and at most 10 load balancers each run the check.",
    remedy: "Notices a failed server sooner.",
    evidence: &["server-5xx"],
    price: &["all-stall"],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    let checks = tier.checks()?;
    let detection_ns = checks.interval_ns.saturating_mul(checks.fall.into());
    if !tier.has_other_server()
        || tier.has_many_checkers()
        || checks.interval_ns <= INTERVAL_S * SECOND
        || detection_ns < SLOW_DETECTION_NS
    {
        return None;
    }
    let cause = format!(
        "Health checks take up to {} to notice a failed server.",
        format_duration(detection_ns)
    );
    let mut proposal = Proposal::new(&SLOW, cause);
    let pods = tier.facts.pods.as_ref();
    let has_proxy_checks = pods.is_some_and(|pods| pods.has_proxy_checks);
    let interval = format!("{INTERVAL_S}s");
    match tier.proxy {
        Proxy::IngressAlb => {
            // AWS rejects an interval that is not above the timeout.
            let interval_s = INTERVAL_S.max(checks.timeout_ns / SECOND + 1);
            if interval_s * SECOND >= checks.interval_ns {
                return None;
            }
            proposal.set(
                Place::IngressAnnotations,
                format!("alb.ingress.kubernetes.io/healthcheck-interval-seconds: \"{interval_s}\""),
            );
            proposal.is_fix = true;
        }
        Proxy::EnvoyGateway if has_proxy_checks => proposal.set(
            Place::TrafficPolicy,
            format!("healthCheck: {{active: {{interval: {interval}}}}}"),
        ),
        _ if tier.has_pods && !has_proxy_checks => proposal.set(
            Place::Container,
            format!("readinessProbe: {{periodSeconds: {INTERVAL_S}}}"),
        ),
        Proxy::Haproxy => {
            proposal.set(Place::Servers, format!("inter {interval}"));
            // Without `timeout check`, the interval is also the timeout of a check.
            if !tier.facts.has_check_timeout {
                let timeout = haproxy_time(checks.timeout_ns);
                proposal.set(Place::Backend, format!("timeout check {timeout}"));
            }
        }
        Proxy::Nginx => proposal.set(
            Place::Routes,
            format!("health_check interval={INTERVAL_S};"),
        ),
        Proxy::Envoy => proposal.set(
            Place::Backend,
            format!("health_checks: [{{interval: {interval}}}]"),
        ),
        // Only the check of a container keeps new servers out, and Docker runs that one.
        Proxy::Traefik if !checks.new_servers_are_out => proposal.set(
            Place::Backend,
            format!("healthCheck: {{interval: {interval}}}"),
        ),
        Proxy::Caddy => proposal.set(Place::Backend, format!("health_interval {interval}")),
        _ => return None,
    }
    Some(proposal)
}
