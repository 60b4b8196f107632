//! The rule `eject-outliers`.

use lbsim_import::Mechanism;
use lbsim_import::proxy::Place;

use super::proxy::Proxy;
use super::rule::{Case, Proposal, Rule};
use super::tier::Tier;

/// The highest utilization that the remaining servers may have after the most ejections. Queues
/// grow quickly above it.
const MAX_UTILIZATION: f64 = 0.85;
/// The first version of Envoy in which a passing health check need not end an ejection.
const LASTING_EJECTION_VERSION: &str = "1.28";

pub const RULE: Rule = Rule {
    id: "eject-outliers",
    summary: "Eject a server that keeps failing",
    kind: "A fix for Envoy if requests are not pinned, the utilization was given, and it stays at or \
           below 85% with the most servers ejected. Otherwise it is a decision.",
    cases: &[NO_DETECTION],
    edits: &[
        (
            "Envoy",
            "`outlier_detection` with its defaults (5 errors, 30 s) and without ejection by success \
             rate. The limit is 10% of the servers, or one server if that is more. A passing health \
             check does not end an ejection.",
        ),
        (
            "Envoy Gateway",
            "`healthCheck.passive` with the same values",
        ),
        (
            "Istio",
            "`outlierDetection` with the same values, and `localityLbSetting: {enabled: false}` \
             unless the files have a locality setting. Without a DestinationRule for the host, the \
             edit is only displayed.",
        ),
    ],
    question: "Can the other servers carry the load while a failing URL keeps one ejected?",
    known_problems: &[
        "A URL that fails on every server ejects healthy servers, up to the limit.",
        "In Istio, outlier detection also turns on locality failover, which keeps each caller in \
         its zone.",
        "A new DestinationRule takes the place of a wildcard rule, including its TLS settings.",
    ],
    source: "Envoy's `outlier_detection.proto`; Istio's `destination_rule.proto`",
    needs_gain: false,
    mechanism: Mechanism::Ejection,
    check,
};

const NO_DETECTION: Case = Case {
    condition: "Envoy or Istio forwards HTTP, and has no outlier detection.",
    remedy: "Ejects a server for 30 s after 5 errors in a row. Most servers stay in rotation.",
    evidence: &["server-5xx-gray"],
    price: &["bad-url"],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    if !tier.has_other_server() || !tier.is_http() || tier.has_outlier_detection() {
        return None;
    }
    let cause = "A server that returns errors keeps its traffic as long as no health check fails.";
    let mut proposal = Proposal::new(&NO_DETECTION, cause);
    let percent = tier.ejection_percent();
    let values = format!("baseEjectionTime: 30s, maxEjectionPercent: {percent}");
    match tier.proxy {
        Proxy::Envoy => edit_envoy(tier, &mut proposal),
        Proxy::EnvoyGateway => proposal.set(
            Place::TrafficPolicy,
            format!("healthCheck: {{passive: {{consecutive5XxErrors: 5, {values}}}}}"),
        ),
        Proxy::Istio => {
            let detection = format!("outlierDetection: {{consecutive5xxErrors: 5, {values}}}");
            proposal.set(Place::TrafficPolicy, detection);
            if tier.facts.has_locality_setting {
                proposal.caution("Outlier detection also makes your locality setting take effect.");
            } else {
                let locality = "loadBalancer: {localityLbSetting: {enabled: false}}";
                proposal.set(Place::TrafficPolicy, locality);
                proposal.caution(
                    "Keep `localityLbSetting` disabled. Otherwise outlier detection turns on \
                     locality failover, and each caller stays in its zone.",
                );
            }
        }
        _ => return None,
    }
    if tier.is_pinned() {
        proposal.demote("Requests are pinned to a server, and an ejection moves all of them.");
    }
    Some(proposal)
}

fn edit_envoy(tier: &Tier<'_>, proposal: &mut Proposal) {
    let percent = tier.ejection_percent();
    let mut entries = format!("max_ejection_percent: {percent}, enforcing_success_rate: 0");
    if tier.checks().is_some() && tier.has_version(LASTING_EJECTION_VERSION) {
        entries += ", successful_active_health_check_uneject_host: false";
        proposal.require("Envoy", LASTING_EJECTION_VERSION);
    }
    proposal.set(Place::Backend, format!("outlier_detection: {{{entries}}}"));

    // The limit also counts the backup servers.
    let active = tier.fewest_count();
    let backups = tier.scenario.configured_count() - tier.active_count();
    let remaining = active.saturating_sub((active + backups) * percent / 100);
    match tier.given_utilization() {
        None => proposal.caution("The utilization is not known. Pass it with --utilization."),
        Some(utilization)
            if utilization * f64::from(active) <= MAX_UTILIZATION * f64::from(remaining) =>
        {
            proposal.is_fix = true;
        }
        Some(_) => proposal.caution(format!(
            "With the most servers ejected, the others would be more than {:.0}% busy.",
            100.0 * MAX_UTILIZATION
        )),
    }
}
