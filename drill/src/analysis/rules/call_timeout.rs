//! The rule `call-timeout`.

use lbsim_import::Mechanism;
use lbsim_report::analysis::dependencies::is_optional;
use lbsim_runner::study::assign;
use sim_core::config::Arrivals;
use sim_core::settings::units::format_duration;
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use super::rule::{Case, Proposal, Rule};
use super::tier::Tier;

/// The timeouts that the rule writes, in milliseconds.
const ROUND_MS: [Nanos; 15] = [
    250, 500, 1_000, 2_000, 3_000, 5_000, 7_000, 10_000, 15_000, 20_000, 30_000, 45_000, 60_000,
    120_000, 300_000,
];
/// The timeout is at least this multiple of the latency.
const LATENCY_FACTOR: f64 = 1.5;
/// The quantile of the latency for a required call. The timeout must end hardly any healthy one.
const REQUIRED_QUANTILE: f64 = 0.9999;
/// The same for an optional call, whose timeout fails no request.
const OPTIONAL_QUANTILE: f64 = 0.99;
/// A longer timeout was set on purpose, for example for reports.
const MAX_USUAL_NS: Nanos = 60 * SECOND;

pub const RULE: Rule = Rule {
    id: "call-timeout",
    summary: "Stop waiting for a dependency that does not respond",
    kind: "A decision.",
    cases: &[TOO_LONG],
    edits: &[(
        "Dependencies",
        "`workload.timeout` of 1.5 times the p99.99 latency without queueing, and at least 250 ms. \
         For an optional dependency, the p99 is used. It stands for the timeout of your client \
         library.",
    )],
    question: "Is every healthy call faster than that, including reports and batch queries?",
    known_problems: &["A burst that only made calls wait now makes them fail."],
    source: "The Amazon Builders' Library, [Timeouts, retries, and backoff with jitter](https://\
             aws.amazon.com/builders-library/timeouts-retries-and-backoff-with-jitter/)",
    needs_gain: true,
    mechanism: Mechanism::Limits,
    check,
};

const TOO_LONG: Case = Case {
    condition: "Application code calls a dependency with no timeout, or with a longer one of at \
                most 60 s. The service time is not assumed.",
    remedy: "Frees the worker of a caller when the dependency does not respond.",
    evidence: &["server-hang", "slow", "stall"],
    price: &["spike-2x"],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    let mut assumptions = tier.front.load_assumptions().into_iter();
    if !tier.is_called_by_application() || assumptions.any(|it| it.key.contains(".service_time")) {
        return None;
    }
    let timeout_ns = derive_timeout_ns(tier)?;
    let name = tier.name();
    let cause = match tier.scenario.balancer(0).attempts.deadline_ns() {
        Some(ns) if ns <= timeout_ns || ns > MAX_USUAL_NS => return None,
        Some(ns) => format!("A call to `{name}` waits up to {}.", format_duration(ns)),
        None => format!("A call to `{name}` has no timeout."),
    };
    let timeout = format_duration(timeout_ns);
    let mut proposal = Proposal::new(&TOO_LONG, cause);
    proposal.write_by_hand(
        "in the scenario file (the timeout of the clients that call it)",
        &[&format!("workload.timeout = \"{timeout}\"")],
        assign("workload.timeout", timeout),
    );
    if is_optional(tier.front, tier.number) {
        let question = "Can a request go on without the result if the call takes longer than that?";
        proposal.question = Some(question.to_owned());
    }
    Some(proposal)
}

/// Returns `None` if the latency cannot be estimated.
fn derive_timeout_ns(tier: &Tier<'_>) -> Option<Nanos> {
    // The estimate uses the configured service times, not those of a trace.
    let mut front = tier.front.study.clone();
    front.workload.arrivals = Arrivals::Nothing;
    let quantile = if is_optional(tier.front, tier.number) {
        OPTIONAL_QUANTILE
    } else {
        REQUIRED_QUANTILE
    };
    let latency_ns = front.idle_latencies()?[tier.number].quantile_ns(quantile)?;
    let mut timeouts_ns = ROUND_MS.into_iter().map(|ms| ms * MILLISECOND);
    timeouts_ns.find(|ns| *ns as f64 >= LATENCY_FACTOR * latency_ns as f64)
}
