//! The rule `retry-budget`.

use lbsim_import::Mechanism;
use lbsim_runner::study::assign;

use super::proxy::Proxy;
use super::rule::{Case, Proposal, Rule};
use super::syntax::SCENARIO_FILE;
use super::tier::Tier;

/// The retries that are allowed for each request, on average.
const BUDGET: f64 = 0.1;

pub const RULE: Rule = Rule {
    id: "retry-budget",
    summary: "Limit retries to 10% of the requests",
    kind: "A decision.",
    cases: &[UNLIMITED],
    edits: &[(
        "Dependencies",
        "`workload.retries.budget = 0.1`. It stands for the retry budget of your client library.",
    )],
    question: "Can your clients limit their retries to a share of their requests?",
    known_problems: &["If one of a few servers fails, the budget does not cover all its requests."],
    source: "The [SRE book, chapter 21](https://sre.google/sre-book/handling-overload/)",
    needs_gain: true,
    mechanism: Mechanism::Retries,
    check,
};

const UNLIMITED: Case = Case {
    condition: "In a scenario with dependencies, a generic policy retries without a budget.",
    remedy: "Limits the extra load that retries cause during an outage.",
    evidence: &["stall", "slow", "all-pause", "spike-2x"],
    price: &["server-5xx"],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    let retries = tier.retries();
    if tier.front.dependencies.is_empty()
        || tier.proxy != Proxy::Generic
        || retries.max == 0
        || retries.budget_ppm.is_some()
        || retries.concurrency.is_some()
    {
        return None;
    }
    let cause = format!(
        "Retries can raise the load on `{}` up to {}x while it is overloaded.",
        tier.name(),
        retries.max + 1
    );
    let mut proposal = Proposal::new(&UNLIMITED, cause);
    proposal.write_by_hand(
        SCENARIO_FILE,
        &[&format!("workload.retries.budget = {BUDGET}")],
        assign("workload.retries.budget", BUDGET),
    );
    Some(proposal)
}
