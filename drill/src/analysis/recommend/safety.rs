//! Safety rules that the failure tests cannot enforce. A fix that breaks one becomes a decision.
//!
//! The tests cover one failing URL and one slow endpoint, but a real application has many, and it
//! has requests that must never run twice. These rules therefore compare the settings before and
//! after an edit. `data/calibration/` has the measurements on real proxies that they rest on.

use std::fmt;

use lbsim_import::proxy::KeptSetting;
use sim_core::config::{Model, Retries};
use sim_core::model::failure::FailureKind;
use sim_core::util::time::Nanos;

use crate::analysis::rules::settings::{can_eject_most, has_writes, repeated_writes, retried};

/// The failures that one client can provoke on every server: with a URL that fails, that crashes the
/// worker, or that is slow.
const PROVOKED_FAILURES: [FailureKind; 4] = [
    FailureKind::Failed,
    FailureKind::GatewayError,
    FailureKind::Lost,
    FailureKind::TimedOut,
];

/// A way in which an edit can cause failures, whatever the simulation shows. It displays as a sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hazard {
    /// The edit touches a setting that the scenario lists under `keep`.
    KeptSetting(KeptSetting),
    /// The edit makes non-idempotent requests run twice more often.
    UnguardedRetries,
    /// The edit stops retrying non-idempotent requests that could not be sent.
    FewerSafeRetries,
    /// The edit lets failures that a client can provoke eject most servers more easily.
    MassEjection,
}

impl fmt::Display for Hazard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KeptSetting(KeptSetting::Policy) => {
                "The current algorithm may provide affinity or a failover order."
            }
            Self::KeptSetting(KeptSetting::HealthChecks) => {
                "The health check may be turned off or lenient on purpose."
            }
            Self::KeptSetting(KeptSetting::Retries | KeptSetting::AttemptTimeout) => {
                "The configuration lets a POST be retried, so it could run twice."
            }
            Self::UnguardedRetries => "A POST could run twice more often.",
            Self::FewerSafeRetries => {
                "A POST would no longer be retried after a refused connection."
            }
            Self::MassEjection => {
                "A request that fails on every server could mark most of them down."
            }
        })
    }
}

/// Returns the hazards of changing the scenario of a tier from `current` to `changed`. `keep`
/// has the settings that must not change.
pub fn find_hazards(current: &Model, changed: &Model, keep: &[KeptSetting]) -> Vec<Hazard> {
    let (old, new) = (current.balancer(0), changed.balancer(0));
    let (old_retries, new_retries) = (&old.attempts.retries, &new.attempts.retries);
    let retries_more = new_retries.max > old_retries.max;
    let repeats_more = retried(new_retries)
        .any(|kind| retries_more || retried(old_retries).all(|old| old != kind));
    let repeats_more_writes = repeated_writes(new_retries)
        .any(|kind| retries_more || repeated_writes(old_retries).all(|old| old != kind));
    let is_shorter = |old: Option<Nanos>, new: Option<Nanos>| {
        new.is_some_and(|new| old.is_none_or(|old| new < old))
    };

    let is_touched = |kept: &KeptSetting| match kept {
        KeptSetting::Policy => current.policies[0].kind() != changed.policies[0].kind(),
        KeptSetting::HealthChecks => old.health.health_checks != new.health.health_checks,
        KeptSetting::Retries => repeats_more,
        KeptSetting::AttemptTimeout => {
            is_shorter(
                old_retries.connect_timeout_ns,
                new_retries.connect_timeout_ns,
            ) || is_shorter(old.attempts.timeout_ns, new.attempts.timeout_ns)
        }
    };
    let touched = keep.iter().copied().filter(is_touched);
    let mut hazards: Vec<Hazard> = touched.map(Hazard::KeptSetting).collect();
    if repeats_more_writes && has_writes(current) {
        hazards.push(Hazard::UnguardedRetries);
    }
    let retries_unsent_writes =
        |retries: &Retries| retries.max > 0 && retries.applies_to(FailureKind::Refused, false);
    if retries_unsent_writes(old_retries) && !retries_unsent_writes(new_retries) {
        hazards.push(Hazard::FewerSafeRetries);
    }
    // Each retry of a request that always fails counts against another server.
    let ejects_more_easily = |kind: FailureKind| {
        can_eject_most(changed, kind) && (repeats_more || !can_eject_most(current, kind))
    };
    if PROVOKED_FAILURES.into_iter().any(ejects_more_easily) {
        hazards.push(Hazard::MassEjection);
    }
    hazards
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::fixtures::scenario;

    type Settings<'a> = &'a [(&'a str, &'a str)];

    const RESPONSES: (&str, &str) = ("workload.retries.on", "['refused', 'failed']");
    const GUARD: (&str, &str) = ("workload.retries.non_idempotent", "['refused']");
    const MAX: &str = "workload.retries.max";

    /// Returns the hazards of adding `change` to the test fleet with `current`.
    fn hazards(current: Settings<'_>, change: Settings<'_>) -> Vec<Hazard> {
        let (before, after) = (scenario(current), scenario(&[current, change].concat()));
        find_hazards(&before, &after, &before.drill.front.keep)
    }

    #[test]
    fn non_idempotent_requests_are_never_repeated_more_often() {
        let unguarded = [Hazard::UnguardedRetries];
        assert_eq!(hazards(&[], &[RESPONSES]), unguarded);
        assert_eq!(hazards(&[RESPONSES], &[(MAX, "4")]), unguarded);
        assert_eq!(hazards(&[RESPONSES], &[(MAX, "2")]), []);
        assert_eq!(hazards(&[], &[RESPONSES, GUARD]), []);
        assert_eq!(hazards(&[("workload.idempotent", "1")], &[RESPONSES]), []);
    }

    #[test]
    fn provoked_failures_may_eject_at_most_half_of_the_servers() {
        const SHARE: &str = "outlier_detection.max_ejected";
        let mass_ejection = [Hazard::MassEjection];
        assert_eq!(hazards(&[], &[(SHARE, "0.59")]), []);
        assert_eq!(hazards(&[], &[(SHARE, "0.6")]), mass_ejection);
        let connections_only = ("outlier_detection.on", "['refused']");
        assert_eq!(hazards(&[], &[(SHARE, "1"), connections_only]), []);
        // An existing rule may stay, but must not get more to count.
        assert_eq!(hazards(&[(SHARE, "1")], &[(MAX, "4")]), []);
        assert_eq!(hazards(&[(SHARE, "1")], &[RESPONSES, GUARD]), mass_ejection);

        let nginx = ("policy", "nginx");
        assert_eq!(hazards(&[nginx], &[RESPONSES]), mass_ejection);
        let no_max_fails = ("policy.nginx.max_fails", "0");
        assert_eq!(hazards(&[nginx, no_max_fails], &[RESPONSES]), []);
    }

    #[test]
    fn requests_that_were_never_sent_keep_their_retries() {
        let only_idempotent = ("workload.retries.non_idempotent", "[]");
        assert_eq!(hazards(&[], &[only_idempotent]), [Hazard::FewerSafeRetries]);
    }

    #[test]
    fn kept_settings_stay() {
        let changes: [(&str, Settings<'_>); 4] = [
            ("policy", &[("policy", "haproxy_random")]),
            ("health_checks", &[("health_checks.fall", "2")]),
            ("retries", &[RESPONSES, GUARD]),
            (
                "attempt_timeout",
                &[("workload.retries.connect_timeout", "2s")],
            ),
        ];
        for (kept, _) in changes {
            for (changed, change) in changes {
                let hazards = hazards(&[("drill.keep", &format!("['{kept}']"))], change);
                assert_eq!(
                    hazards.len(),
                    usize::from(kept == changed),
                    "{kept}, {changed}"
                );
            }
        }
    }
}
