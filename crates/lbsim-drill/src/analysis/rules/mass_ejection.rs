//! The rule `mass-ejection`.

use lbsim_import::Mechanism;
use lbsim_import::proxy::Place;
use sim_core::settings::units::format_duration;
use sim_core::util::time::{Nanos, SECOND};

use super::proxy::Proxy;
use super::rule::{Case, Proposal, Rule};
use super::settings::{ERROR_RESPONSES, can_eject_most};
use super::syntax::{retry_conditions, set_next_upstream};
use super::tier::Tier;

/// A liveness probe that gives up sooner than this restarts pods during a long garbage collection.
const MIN_TOLERANCE_NS: Nanos = 15 * SECOND;
/// The time that Kubernetes tolerates by default: 3 probes, 10 s apart.
const DEFAULT_TOLERANCE_NS: Nanos = 30 * SECOND;

pub const RULE: Rule = Rule {
    id: "mass-ejection",
    summary: "Keep one failing URL or one stall from removing all servers",
    kind: "A decision. It is listed first.",
    cases: &[ERRORS, LIVENESS],
    edits: &[
        ("HAProxy", "`observe layer4` in place of `layer7`"),
        ("NGINX", "No `http_5xx` in `proxy_next_upstream`"),
        (
            "Envoy, Envoy Gateway, Istio",
            "At most 10% of the servers are ejected, or one server if that is more.",
        ),
        ("Traefik", "No `passiveHealthCheck`"),
        ("Caddy", "No `unhealthy_status`"),
        (
            "Pods",
            "A `failureThreshold` with which the liveness probe tolerates 30 s",
        ),
    ],
    question: "Can a client make a URL fail on every server?",
    known_problems: &[
        "A single server that returns errors may no longer be ejected.",
        "A pod that is stuck is restarted later.",
    ],
    source: "The Amazon Builders' Library, [Implementing health checks](https://aws.amazon.com/\
             builders-library/implementing-health-checks/); kube-score on probes",
    needs_gain: false,
    mechanism: Mechanism::Ejection,
    check,
};

const ERRORS: Case = Case {
    condition: "Error responses can eject more than half of the servers.",
    remedy: "Keeps most servers in rotation, however many requests fail.",
    evidence: &["bad-url"],
    price: &["server-5xx-gray"],
};

const LIVENESS: Case = Case {
    condition: "The period of a liveness probe times its failure threshold is below 15 s.",
    remedy: "Restarts a pod only after it has failed its liveness probe for 30 s.",
    evidence: &["all-stall", "all-pause"],
    price: &["server-hang"],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    let mut proposal = Proposal::default();
    let mut kinds = ERROR_RESPONSES.into_iter();
    if kinds.any(|kind| can_eject_most(tier.scenario, kind)) {
        limit_ejections(tier, &mut proposal);
    }
    if !proposal.edits.is_empty() {
        let cause = "One client that calls a failing URL can get most servers marked down.";
        proposal.add_case(&ERRORS, cause);
    }
    if let Some(probe) = tier.scenario.servers[0].behavior.liveness
        && let tolerance_ns = probe.interval_ns.saturating_mul(probe.fall.into())
        && tolerance_ns < MIN_TOLERANCE_NS
        && tier.has_pods
    {
        let tolerance = format_duration(tolerance_ns);
        let cause = format!("A stall of {tolerance} fails the liveness probe of every pod.");
        proposal.add_case(&LIVENESS, cause);
        let threshold = DEFAULT_TOLERANCE_NS.div_ceil(probe.interval_ns);
        let edit = format!("livenessProbe: {{failureThreshold: {threshold}}}");
        proposal.set(Place::Container, edit);
        if proposal.cases.len() == 1 {
            proposal.question = Some("Can a stuck pod wait 30 s for its restart?".to_owned());
        }
    }
    (!proposal.cases.is_empty()).then_some(proposal)
}

fn limit_ejections(tier: &Tier<'_>, proposal: &mut Proposal) {
    let percent = tier.ejection_percent();
    match tier.proxy {
        Proxy::Haproxy => proposal.set(Place::Servers, "observe layer4"),
        Proxy::Nginx => {
            let mut conditions = retry_conditions(tier);
            conditions.retain(|condition| !condition.starts_with("http_5"));
            set_next_upstream(proposal, tier, &conditions);
        }
        Proxy::Envoy => proposal.set(
            Place::Backend,
            format!("outlier_detection: {{max_ejection_percent: {percent}}}"),
        ),
        Proxy::EnvoyGateway => proposal.set(
            Place::TrafficPolicy,
            format!("healthCheck: {{passive: {{maxEjectionPercent: {percent}}}}}"),
        ),
        Proxy::Istio => proposal.set(
            Place::TrafficPolicy,
            format!("outlierDetection: {{maxEjectionPercent: {percent}}}"),
        ),
        Proxy::Traefik => proposal.remove(Place::Backend, "passiveHealthCheck"),
        Proxy::Caddy => proposal.remove(Place::Backend, "unhealthy_status"),
        _ => {}
    }
}
