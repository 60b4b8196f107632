//! The rule `two-choices`.

use lbsim_import::Mechanism;
use lbsim_import::proxy::Place;
use sim_core::config::PolicyConfig;

use super::proxy::Proxy;
use super::rule::{Case, Proposal, Rule};
use super::settings::ejects_after_errors;
use super::tier::Tier;

/// With fewer servers, two random ones include a hung server so often that least connections is
/// better: with 3 servers, a hang fails 12% of the requests instead of 0.2%.
const MIN_SERVERS_TO_SAMPLE: u32 = 10;

pub const RULE: Rule = Rule {
    id: "two-choices",
    summary: "Pick the less busy of two random servers",
    kind: "A decision.",
    cases: &[LEAST_CONNECTIONS, LOAD_BLIND],
    edits: &[
        ("HAProxy", "`balance random`"),
        (
            "NGINX",
            "`random two least_conn` and a `zone`, unless there are `backup` servers",
        ),
        ("Envoy, Istio", "`LEAST_REQUEST`"),
        ("Envoy Gateway", "`LeastRequest`"),
        ("Caddy", "`lb_policy random_choose 2`"),
    ],
    question: "Which is more common in your fleet: a server that fails instantly, or one that hangs?",
    known_problems: &[
        "A server that fails instantly looks idle, and gets up to twice its share of the requests.",
        "A new `zone` makes the workers of NGINX share their counters. The simulation keeps them \
         separate.",
    ],
    source: "Sinkholing in the [SRE book, chapter 20](https://sre.google/sre-book/\
             load-balancing-datacenter/); the HAProxy manual, `balance random`",
    needs_gain: true,
    mechanism: Mechanism::Balancing,
    check,
};

const LEAST_CONNECTIONS: Case = Case {
    condition: "HTTP requests are not pinned, and least connections selects among 10 or more \
                servers.",
    remedy: "Compares only two random servers, which limits the traffic that a failing one attracts.",
    evidence: &["server-5xx-gray"],
    price: &["server-hang"],
};

const LOAD_BLIND: Case = Case {
    condition: "HTTP requests are not pinned, the algorithm is round robin or random, and outlier \
                detection ejects a server that returns errors.",
    remedy: "Picks the less busy of two random servers, which avoids a slow or hung one.",
    evidence: &["server-hang"],
    price: &["server-5xx-gray"],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    if !tier.has_other_server() || !tier.is_http() || tier.is_pinned() {
        return None;
    }
    let mut proposal = match classify(tier.scenario.policies[0].underlying())? {
        Algorithm::LeastConnections if tier.active_count() < MIN_SERVERS_TO_SAMPLE => return None,
        Algorithm::LeastConnections => Proposal::new(
            &LEAST_CONNECTIONS,
            "A server that fails instantly looks idle, so least connections keeps selecting it.",
        ),
        // A server that fails instantly would get twice its share, for as long as it fails.
        Algorithm::LoadBlind if !ejects_after_errors(tier.scenario) => return None,
        Algorithm::LoadBlind => Proposal::new(
            &LOAD_BLIND,
            "A slow or hung server keeps its full share of the requests.",
        ),
    };
    match tier.proxy {
        Proxy::Haproxy => {
            proposal.set(Place::Backend, "balance random");
            proposal.require("HAProxy", "2.0");
        }
        Proxy::Nginx if tier.active_count() == tier.scenario.configured_count() => {
            proposal.add_nginx_zone(tier);
            proposal.set(Place::Backend, "random two least_conn;");
            proposal.require("NGINX", "1.15.1");
        }
        Proxy::Envoy => proposal.set(Place::Backend, "lb_policy: LEAST_REQUEST"),
        Proxy::EnvoyGateway => {
            proposal.set(Place::TrafficPolicy, "loadBalancer: {type: LeastRequest}");
        }
        Proxy::Istio => proposal.set(
            Place::TrafficPolicy,
            "loadBalancer: {simple: LEAST_REQUEST}",
        ),
        Proxy::Caddy => proposal.set(Place::Backend, "lb_policy random_choose 2"),
        _ => return None,
    }
    Some(proposal)
}

/// Returns whether the fleet uses least connections, and is large enough for this rule.
pub(super) fn prefers_failing_servers(tier: &Tier<'_>) -> bool {
    let algorithm = classify(tier.scenario.policies[0].underlying());
    matches!(algorithm, Some(Algorithm::LeastConnections))
        && tier.active_count() >= MIN_SERVERS_TO_SAMPLE
}

/// The algorithms that the rule replaces.
enum Algorithm {
    /// It compares the load of all servers.
    LeastConnections,
    /// It ignores the load.
    LoadBlind,
}

fn classify(policy: &PolicyConfig) -> Option<Algorithm> {
    match policy {
        PolicyConfig::LeastConnections(_) | PolicyConfig::LeastConnectionsInTurns(_) => {
            Some(Algorithm::LeastConnections)
        }
        PolicyConfig::TwoChoices(config) if config.choices.is_none() => {
            Some(Algorithm::LeastConnections)
        }
        PolicyConfig::RingRandom(config) if config.draws == 1 => Some(Algorithm::LoadBlind),
        // Envoy's client-side weighted round robin takes its weights from load reports.
        PolicyConfig::EdfWeightedRoundRobin(_) if policy.requirements().response_signals => None,
        PolicyConfig::Random(_)
        | PolicyConfig::RoundRobin(_)
        | PolicyConfig::SmoothWeightedRoundRobin(_)
        | PolicyConfig::EdfWeightedRoundRobin(_)
        | PolicyConfig::FastWeightedRoundRobin(_) => Some(Algorithm::LoadBlind),
        _ => None,
    }
}
