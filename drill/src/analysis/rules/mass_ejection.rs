//! The rule `mass-ejection`.

use lbsim_import::Mechanism;
use lbsim_import::proxy::Place;
use lbsim_runner::study::{Assignment, assign};
use sim_core::config::Model;
use sim_core::settings::Value;
use sim_core::settings::units::format_duration;
use sim_core::util::time::{Nanos, SECOND};

use super::proxy::Proxy;
use super::rule::{Case, Proposal, Rule};
use super::settings::{
    ERROR_RESPONSES, can_eject_most, fewer_retried_kinds, has_max_fails, longer_attempt_timeout,
    short_ejecting_timeout_ns,
};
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
    cases: &[ERRORS, TIMEOUTS, LIVENESS],
    edits: &[
        ("HAProxy", "`observe layer4` in place of `layer7`"),
        (
            "NGINX",
            "No `http_5xx` in `proxy_next_upstream`. With a short read timeout, `max_fails=0` on each server.",
        ),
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
        "With `max_fails=0`, NGINX keeps trying a server that hangs or is unreachable, so its share \
         of the requests waits for the timeout.",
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
    price: &["server-5xx-gray", "server-503"],
};

const TIMEOUTS: Case = Case {
    condition: "NGINX has a read timeout below 30 s, and `max_fails` is not 0.",
    remedy: "Keeps all servers in rotation, however many requests time out.",
    evidence: &["slow-url", "all-timeouts"],
    price: &["server-hang", "host-down"],
};

const LIVENESS: Case = Case {
    condition: "A liveness probe sends a request, and its period times its failure threshold is \
                below 15 s. A TCP probe does not count, because the kernel passes it during a stall.",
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
    if let Some(timeout_ns) = short_read_timeout_ns(tier) {
        let timeout = format_duration(timeout_ns);
        if proposal.cases.is_empty() {
            proposal.question = Some(format!("Can any URL take longer than {timeout}?"));
        }
        let cause =
            format!("A URL that takes longer than {timeout} can get all servers marked down.");
        proposal.add_case(&TIMEOUTS, cause);
        proposal.set(Place::Servers, "max_fails=0");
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

/// Returns the settings with which `new` has removed `case` from `old`.
pub(super) fn find_repair(case: &Case, old: &Model, new: &Model) -> Vec<Assignment> {
    if *case == LIVENESS {
        let groups = 0..old.servers.len();
        let probe: Vec<(&str, Value)> = match new.servers[0].behavior.liveness {
            Some(probe) => vec![
                (".interval", format_duration(probe.interval_ns).into()),
                (".timeout", format_duration(probe.timeout_ns).into()),
                (".fall", probe.fall.into()),
            ],
            None => vec![("", "off".into())],
        };
        let in_group = |group| {
            let entries = probe.iter().cloned();
            entries.map(move |(key, value)| assign(format!("servers.{group}.liveness{key}"), value))
        };
        return groups.flat_map(in_group).collect();
    }
    let mut settings = Vec::new();
    if has_max_fails(old) && !has_max_fails(new) && new.configured_count() > 1 {
        // It is a parameter of the policy, and so no key of a scenario.
        settings.push(("max_fails".to_owned(), 0.into()));
    }
    let (old, new) = (old.balancer(0), new.balancer(0));
    let (old_retries, new_retries) = (&old.attempts.retries, &new.attempts.retries);
    if *case == TIMEOUTS {
        settings.extend(longer_attempt_timeout(old_retries, new_retries));
    } else if let Some((old, new)) = old
        .health
        .outlier_detection
        .zip(new.health.outlier_detection)
    {
        let limit = new.max_ejected.min(old.max_ejected);
        settings.push(assign("outlier_detection.max_ejected", limit));
    } else if old.health.outlier_detection.is_none() {
        let is_response = |kind| ERROR_RESPONSES.contains(&kind);
        settings.extend(fewer_retried_kinds(is_response, old_retries, new_retries));
    }
    settings
}

/// Returns the read timeout of NGINX if it is short, and counts toward `max_fails`. The timeout of a
/// `stream` is for idle connections, and does not count.
fn short_read_timeout_ns(tier: &Tier<'_>) -> Option<Nanos> {
    if tier.proxy != Proxy::Nginx || !(tier.is_http() || tier.facts.has_read_timeout) {
        return None;
    }
    short_ejecting_timeout_ns(tier.scenario)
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
