//! The rule `graceful-shutdown`.

use lbsim_import::Mechanism;
use lbsim_import::proxy::{Place, ROLLOUT_TEST_ID, Rollout};
use sim_core::config::SystemId;

use super::rule::{Case, Proposal, Rule};
use super::tier::Tier;
use crate::analysis::scenario_builder::system_of;

/// The seconds that a pod keeps serving. Proxies in a cluster learn of its end within a few.
const SLEEP_S: u64 = 10;
/// The same behind an ALB, which sends requests to a deregistered target for about 20 s.
const ALB_SLEEP_S: u64 = 25;
/// The least time that a process gets to shut down after the sleep. It is the default grace period.
const MIN_SHUTDOWN_S: u64 = 30;

pub const RULE: Rule = Rule {
    id: "graceful-shutdown",
    summary: "Keep a server running until it gets no more requests",
    kind: "A fix for a Deployment with rolling updates in which no container has a hook. It is a \
           decision if some containers have one, and for other workloads.",
    cases: &[NO_HOOK],
    edits: &[(
        "Pods",
        "A `preStop` hook that sleeps for 10 s, or for 25 s behind an ALB, in each container that \
         has none. `terminationGracePeriodSeconds` becomes that time plus its old value, or plus 30 s \
         if that is more.",
    )],
    question: "Can every container of a pod keep running for that long after its deletion?",
    known_problems: &[
        "The `sleep` action needs Kubernetes 1.30. It needs no `sleep` program in the image.",
        "Each pod takes longer to stop, so rollouts and node drains take longer.",
    ],
    source: "[KEP-3960](https://www.kubernetes.dev/resources/keps/3960/); the lame duck state in \
             the [SRE book, chapter 20](https://sre.google/sre-book/load-balancing-datacenter/)",
    needs_gain: false,
    mechanism: Mechanism::Shutdown,
    check,
};

const NO_HOOK: Case = Case {
    condition: "Pods are behind a Service, a container has no `preStop` hook, and the strategy is \
                not `Recreate`. A hook that does nothing, or has a grace period of 0, counts as none.",
    remedy: "Keeps a terminating pod serving until the load balancer has stopped using it.",
    evidence: &[ROLLOUT_TEST_ID, "restart-no-grace"],
    price: &[],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    let sleep_s = match system_of(tier.scenario) {
        Some(SystemId::AwsAlb) => ALB_SLEEP_S,
        _ => SLEEP_S,
    };
    let cause = "A container stops as soon as its pod is deleted, while requests still arrive.";
    let mut proposal = Proposal {
        is_fix: true,
        ..Proposal::new(&NO_HOOK, cause)
    };
    let hook = format!("lifecycle: {{preStop: {{sleep: {{seconds: {sleep_s}}}}}}}");
    proposal.set(Place::Container, hook);
    proposal.require("Kubernetes", "1.30");

    let Some(pods) = &tier.facts.pods else {
        proposal.caution(format!(
            "Also raise `terminationGracePeriodSeconds` by {sleep_s}."
        ));
        return (tier.scenario.servers[0].pre_stop_ns == Some(0)).then_some(proposal);
    };
    if !pods.has_service || pods.containers_without_hook == 0 {
        return None;
    }
    match pods.rollout {
        // The sleep would only prolong the outage.
        Rollout::Recreate => return None,
        Rollout::RollingDeployment => {}
        Rollout::Other => proposal.demote(
            "The workload is not a Deployment, so a pod may be replaced only after it has stopped.",
        ),
    }
    if pods.containers_with_hook > 0 {
        proposal.demote(format!(
            "The existing `preStop` hook must also wait {sleep_s} s before it stops anything."
        ));
    }
    let grace_s = pods.grace_s.max(MIN_SHUTDOWN_S).saturating_add(sleep_s);
    proposal.set(
        Place::Pod,
        format!("terminationGracePeriodSeconds: {grace_s}"),
    );
    Some(proposal)
}
