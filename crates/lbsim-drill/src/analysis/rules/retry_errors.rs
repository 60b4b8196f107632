//! The rule `retry-errors`.

use lbsim_import::Mechanism;
use lbsim_import::proxy::Place;
use sim_core::config::Avoid;

use super::proxy::Proxy;
use super::rule::{Case, Proposal, Rule};
use super::settings::retries_responses;
use super::syntax::{ENVOY_GET_ONLY, ENVOY_OTHER_SERVER, HAPROXY_GET_ONLY, retry_conditions_with};
use super::tier::Tier;

pub const RULE: Rule = Rule {
    id: "retry-errors",
    summary: "Retry a GET on another server after a 5xx response",
    kind: "A decision, and only for proxies that can exclude POST. NGINX gets none, because it \
           counts each retried response for `max_fails`.",
    cases: &[NOT_RETRIED],
    edits: &[
        (
            "HAProxy",
            "`retry-on conn-failure 500 502 503 504`, `http-request disable-l7-retry unless \
             METH_GET` and `option redispatch`",
        ),
        (
            "Envoy",
            "`5xx` in `retry_on`, with `retriable_request_headers` that match only GET",
        ),
    ],
    question: "Can every GET safely run twice?",
    known_problems: &[
        "If all servers fail, retries multiply their load.",
        "Envoy then retries no POST at all, not even after a refused connection.",
    ],
    source: "The [SRE book, chapter 22](https://sre.google/sre-book/\
             addressing-cascading-failures/); the HAProxy manual, `retry-on`",
    needs_gain: true,
    mechanism: Mechanism::Retries,
    check,
};

const NOT_RETRIED: Case = Case {
    condition: "HTTP requests are not pinned, retries are not turned off, and no 5xx response is \
                retried.",
    remedy: "Retries a GET on another server if it gets a 5xx response.",
    evidence: &["server-5xx-gray"],
    price: &["all-5xx-50pct"],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    let retries = tier.retries();
    if !tier.has_other_server()
        || !tier.is_http()
        || tier.is_pinned()
        || tier.has_retries_off()
        || retries_responses(&retries)
    {
        return None;
    }
    let cause = "A 5xx response goes to the client, even if another server could respond.";
    let mut proposal = Proposal::new(&NOT_RETRIED, cause);
    match tier.proxy {
        Proxy::Haproxy => {
            if retries.avoid == Avoid::Others {
                proposal.set(Place::Backend, "option redispatch");
            }
            let added = ["conn-failure", "500", "502", "503", "504"];
            let conditions = retry_conditions_with(tier, &added).join(" ");
            proposal.set(Place::Backend, format!("retry-on {conditions}"));
            proposal.set(Place::Backend, HAPROXY_GET_ONLY);
            proposal.require("HAProxy", "2.0");
        }
        Proxy::Envoy => proposal.set(
            Place::Routes,
            format!("retry_policy: {{retry_on: 5xx, {ENVOY_OTHER_SERVER}, {ENVOY_GET_ONLY}}}"),
        ),
        _ => return None,
    }
    let mut groups = tier.scenario.servers.iter();
    if groups.any(|group| !group.behavior.calls.is_empty()) {
        proposal.caution("A retry repeats the calls that the request has made to dependencies.");
    }
    Some(proposal)
}
