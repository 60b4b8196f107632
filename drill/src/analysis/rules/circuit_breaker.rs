//! The rule `circuit-breaker`.

use lbsim_import::Mechanism;
use lbsim_runner::study::assign;

use super::proxy::Proxy;
use super::rule::{Case, Proposal, Rule};
use super::syntax::SCENARIO_FILE;
use super::tier::Tier;

/// The largest fraction of the servers whose circuit may be open. It is Envoy's panic threshold.
const MAX_EJECTED: f64 = 0.5;

pub const RULE: Rule = Rule {
    id: "circuit-breaker",
    summary: "Stop calling a server that keeps failing",
    kind: "A decision.",
    cases: &[MISSING],
    edits: &[(
        "Dependencies",
        "`outlier_detection.max_ejected = 0.5`. It stands for a circuit breaker for each server \
             in your client library.",
    )],
    question: "Can half of the servers carry the load while the circuits of the others are open?",
    known_problems: &[
        "A request that fails on every server opens the circuits of healthy servers.",
    ],
    source: "M. Nygard, *Release It!*, chapter 5",
    needs_gain: true,
    mechanism: Mechanism::Ejection,
    check,
};

const MISSING: Case = Case {
    condition: "In a scenario with dependencies, a generic policy selects among several servers and \
                has no outlier detection.",
    remedy: "Stops calling a server for 30 s after 5 failures in a row.",
    evidence: &["server-5xx", "server-hang"],
    price: &["bad-url"],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    if tier.proxy != Proxy::Generic
        || tier.scenario.balancer(0).health.outlier_detection.is_some()
        || tier.front.dependencies.is_empty()
        || !tier.has_other_server()
    {
        return None;
    }
    let cause = format!("A failing server of `{}` keeps its traffic.", tier.name());
    let mut proposal = Proposal::new(&MISSING, cause);
    proposal.write_by_hand(
        SCENARIO_FILE,
        &[&format!("outlier_detection.max_ejected = {MAX_EJECTED}")],
        assign("outlier_detection.max_ejected", MAX_EJECTED),
    );
    Some(proposal)
}
