//! When and how a server stops after a `remove` or a `restart` has announced it.
//!
//! | `grace` | A process | A pod |
//! |---|---|---|
//! | None | Stops gracefully once the load balancers know | Stops gracefully at once |
//! | 0 | Is killed at once | Is killed at once |
//! | Above 0 | Is killed after that time | Stops gracefully after that time, which is its `preStop` sleep |
//!
//! The kubelet starts to stop a pod while the control plane still removes the pod's endpoint, and kills what is left of
//! the pod at the end of `termination_grace`. Sources: "Pod Lifecycle" on kubernetes.io, and the kubelet's `killContainer`.

use crate::config::Scenario;
use crate::settings::prelude::*;
use crate::util::time::{Nanos, SECOND};

/// The default of `terminationGracePeriodSeconds`.
const DEFAULT_TERMINATION_GRACE_NS: Nanos = 30 * SECOND;
/// The shortest time from TERM to KILL, which is the kubelet's `minimumGracePeriodInSeconds`.
const MIN_TERM_TO_KILL_NS: Nanos = 2 * SECOND;

/// The timers that Kubernetes applies to servers that are pods.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct PodTimers {
    /// The value of `termination_grace`, if the scenario states one.
    pub termination_grace_ns: Option<Nanos>,
    /// Whether the scenario describes stored results whose pods had neither a `termination_grace` nor a Lease.
    pub are_missing: bool,
}

impl Settings for PodTimers {
    fn keys(&mut self, keys: &mut KeyVisitor<'_, '_, '_>) {
        let termination_grace_ns = &mut self.termination_grace_ns;
        rows! {
            keys;
            /// Time from the start of a `restart` or a `remove` until a pod is killed and loses its remaining requests. It is
            /// `terminationGracePeriodSeconds` in Kubernetes, and includes the `preStop` sleep, which is the fault's `grace`.
            "termination_grace" => termination_grace_ns = None,
                Requires(&[Prerequisite::Pods], optional(POSITIVE_TIME)), "30s, plus the sleep if that is 30s or more";
        }
    }
}

/// Only a stated period enters the hash of the settings, which identifies stored runs.
impl serde::Serialize for PodTimers {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.termination_grace_ns {
            Some(period_ns) => (u8::MAX, period_ns).serialize(serializer),
            None => serializer.serialize_unit(),
        }
    }
}

/// How the servers of a scenario shut down.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct ShutdownRule {
    are_pods: bool,
    /// The time until a server without a `grace` stops.
    default_wait_ns: Nanos,
    termination_grace_ns: Option<Nanos>,
}

/// The shutdown of one server.
pub(super) struct Shutdown {
    /// The time from the announcement until the server stops.
    pub(super) wait_ns: Nanos,
    /// Whether the server then loses its requests. Otherwise it finishes them.
    pub(super) is_kill: bool,
    /// For a pod that stops gracefully, the time from the announcement until it loses its remaining requests.
    pub(super) deadline_ns: Option<Nanos>,
}

#[doc(hidden)]
impl Scenario {
    /// Returns whether the servers are pods in Kubernetes.
    pub fn has_pods(&self) -> bool {
        self.policy.server_kind().are_pods()
    }
}

impl ShutdownRule {
    /// Returns the rule of `scenario`. It scans all faults.
    pub(super) fn new(scenario: &Scenario) -> Self {
        let are_pods = scenario.has_pods();
        let default_wait_ns = match scenario.notification_delay_ns() {
            Some(delay_ns) if !are_pods => delay_ns,
            // A server behind a static list has nothing to wait for.
            _ => 0,
        };
        Self {
            are_pods,
            default_wait_ns,
            termination_grace_ns: scenario.pod_timers.termination_grace_ns,
        }
    }

    /// Returns the shutdown that a fault with this `grace_ns` causes.
    pub(super) fn plan(self, grace_ns: Option<Nanos>) -> Shutdown {
        let wait_ns = grace_ns.unwrap_or(self.default_wait_ns);
        if !self.are_pods || grace_ns == Some(0) {
            return Shutdown {
                wait_ns,
                is_kill: grace_ns.is_some(),
                deadline_ns: None,
            };
        }

        let period_ns = match self.termination_grace_ns {
            Some(stated_ns) => stated_ns,
            None if wait_ns < DEFAULT_TERMINATION_GRACE_NS => DEFAULT_TERMINATION_GRACE_NS,
            // Such a sleep is possible only with a longer period.
            None => wait_ns.saturating_add(DEFAULT_TERMINATION_GRACE_NS),
        };
        // The kubelet abandons a sleep that outlasts the period.
        let wait_ns = wait_ns.min(period_ns);
        Shutdown {
            wait_ns,
            is_kill: false,
            deadline_ns: Some(period_ns.max(wait_ns.saturating_add(MIN_TERM_TO_KILL_NS))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::base_scenario_with;

    #[test]
    fn the_termination_grace_includes_the_sleep() {
        for (keys, sleep_s, expected_s) in [
            ("", None, (0, Some(30))),
            ("", Some(0), (0, None)),
            ("", Some(28), (28, Some(30))),
            ("", Some(29), (29, Some(31))),
            ("", Some(30), (30, Some(60))),
            ("termination_grace = '90s'", Some(40), (40, Some(90))),
            ("termination_grace = '9s'", Some(40), (9, Some(11))),
            ("policy = 'haproxy'", None, (0, None)),
        ] {
            let scenario = base_scenario_with(&format!("policy = 'kubernetes'\n{keys}"));
            let shutdown = ShutdownRule::new(&scenario).plan(sleep_s.map(|s| s * SECOND));
            let deadline_s = shutdown.deadline_ns.map(|ns| ns / SECOND);
            assert_eq!(
                (shutdown.wait_ns / SECOND, deadline_s),
                expected_s,
                "{keys}"
            );
        }
    }
}
