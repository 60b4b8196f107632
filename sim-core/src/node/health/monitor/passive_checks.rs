//! Passes the outcomes of a node's attempts to outlier detection, and ejects or readmits servers as it
//! decides.
//!
//! The request path reports each attempt through [`HealthMonitor::on_send`] and
//! [`HealthMonitor::on_attempt_end`].

use super::HealthMonitor;
use super::exclusions::ServerHealth;
use crate::config::OutlierAction;
use crate::messages::Status;
use crate::model::failure::FailureKind;
use crate::node::health::detection::ControlStep;
use crate::node::health::outlier_detection::{OutlierDecision, OutlierDetector};
use crate::params::RunParams;
use crate::policy::view::ViewEditor;
use crate::policy::view::blocklist::BlockReasons;
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

/// Whether an abandoned attempt counts against its server in outlier detection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blame {
    /// The attempt counts as a failure of its server.
    OnServer,
    /// The attempt does not count.
    None,
}

impl Blame {
    /// Returns [`Blame::OnServer`] if `condition` holds, and otherwise [`Blame::None`].
    pub(crate) const fn server_if(condition: bool) -> Self {
        if condition {
            Self::OnServer
        } else {
            Self::None
        }
    }
}

impl HealthMonitor {
    /// Records that an attempt was sent. If it is the trial of an ejected server, excludes the
    /// server until the outcome is known.
    #[inline]
    pub(crate) fn on_send(&mut self, server: ServerId, at_ns: Nanos, view: &mut ViewEditor<'_>) {
        if let Some(detector) = &mut self.detector
            && detector.on_send(server, at_ns)
        {
            view.block(server, BlockReasons::EJECTED);
            self.has_outlier_changes = true;
        }
    }

    /// Records that an attempt has ended in a way that says nothing about the health of its server.
    pub(crate) fn abandon(&mut self, server: ServerId, sent_ns: Nanos) {
        if let Some(detector) = &mut self.detector {
            self.has_outlier_changes |= detector.abandon(server, sent_ns);
        }
    }

    /// Records that the node has stopped waiting for an attempt.
    pub(crate) fn on_timeout(
        &mut self,
        server: ServerId,
        sent_ns: Nanos,
        at_ns: Nanos,
        blame: Blame,
        view: &mut ViewEditor<'_>,
    ) {
        match blame {
            Blame::OnServer => self.on_attempt_end(sent_ns, server, at_ns, None, view),
            Blame::None => self.abandon(server, sent_ns),
        }
    }

    /// Returns whether [`Self::on_attempt_end`] has anything to do for a successful attempt.
    #[inline]
    pub(crate) const fn watches_successes(&self, params: &RunParams) -> bool {
        self.detector.is_some() || params.context.trust.is_some()
    }

    /// Records the end of an attempt that was sent at `sent_ns`. `status` is `None` if it timed
    /// out.
    #[inline]
    pub(crate) fn on_attempt_end(
        &mut self,
        sent_ns: Nanos,
        server: ServerId,
        at_ns: Nanos,
        status: Option<Status>,
        view: &mut ViewEditor<'_>,
    ) {
        let is_ok = status == Some(Status::Ok);
        if is_ok {
            view.record_latency(server, at_ns, at_ns - sent_ns);
        }

        // A rejection by a full server says nothing about its health, unless a rule counts it.
        if status == Some(Status::Full) {
            let kind = FailureKind::Full;
            let detector = self.detector.as_ref();
            if detector.is_some_and(|detector| detector.counts(kind)) {
                self.count_outcome(server, Some(kind), sent_ns, at_ns, view);
            } else {
                self.abandon(server, sent_ns);
            }
            return;
        }

        if matches!(status, Some(Status::Refused | Status::Lost))
            && let Some(checks) = &mut self.checks
        {
            checks.on_connection_lost(server, at_ns);
        }

        let failure = FailureKind::from_status(status.unwrap_or(Status::TimedOut));
        self.count_outcome(server, failure, sent_ns, at_ns, view);
    }

    /// Reports the outcome of an attempt to outlier detection, and applies its decision.
    #[inline]
    fn count_outcome(
        &mut self,
        server: ServerId,
        failure: Option<FailureKind>,
        sent_ns: Nanos,
        at_ns: Nanos,
        view: &mut ViewEditor<'_>,
    ) {
        let Some(detector) = &mut self.detector else {
            return;
        };
        match detector.record_outcome(server, failure, sent_ns, at_ns, view) {
            Some(OutlierDecision::Suspected(action)) => self.penalize(server, action, at_ns, view),
            Some(OutlierDecision::Ejected) => self.eject(server, at_ns, view),
            Some(OutlierDecision::Readmitted) => self.end_ejection(server, at_ns, view),
            None => return,
        }
        self.has_outlier_changes = true;
    }

    /// Ends expired ejections and ejects servers with a low success rate, if that is due.
    pub(super) fn sweep_outliers(&mut self, step: &ControlStep<'_>, view: &mut ViewEditor<'_>) {
        let Some(detector) = &mut self.detector else {
            return;
        };
        if detector.next_due(step.params) > step.quantum {
            return;
        }

        let sweep = detector.sweep(step.now_ns(), view);
        for server in sweep.readmitted {
            self.end_ejection(server, step.now_ns(), view);
        }
        for server in sweep.ejected {
            self.eject(server, step.now_ns(), view);
        }
    }

    /// Excludes a server that outlier detection has ejected. If only health checks can end the
    /// ejection, the server is treated as if it had failed them.
    fn eject(&mut self, server: ServerId, at_ns: Nanos, view: &mut ViewEditor<'_>) {
        self.tracker.stats.ejections += 1;
        let ends_by_checks = self
            .detector
            .as_ref()
            .is_some_and(OutlierDetector::ends_by_checks);
        let mut reason = BlockReasons::EJECTED;
        if ends_by_checks && let Some(checks) = &mut self.checks {
            checks.mark_down(server, at_ns);
            reason = BlockReasons::CHECKS_FAILED;
        }
        self.update_exclusion(view, server, reason, ServerHealth::Unhealthy, at_ns);
    }

    /// Readmits a server that outlier detection has released, unless the server is also excluded for
    /// another reason.
    pub(super) fn end_ejection(
        &mut self,
        server: ServerId,
        at_ns: Nanos,
        view: &mut ViewEditor<'_>,
    ) {
        let reason = BlockReasons::EJECTED;
        self.update_exclusion(view, server, reason, ServerHealth::Healthy, at_ns);
    }

    /// Applies an action of outlier detection to the health checks of a server, and ejects the
    /// server if it has then failed enough of them.
    #[cold]
    fn penalize(
        &mut self,
        server: ServerId,
        action: OutlierAction,
        at_ns: Nanos,
        view: &mut ViewEditor<'_>,
    ) {
        let (Some(checks), Some(detector)) = (&mut self.checks, &mut self.detector) else {
            return;
        };
        if checks.penalize(server, action, at_ns)
            && !view.reasons(server).has(BlockReasons::CHECKS_FAILED)
            && detector.eject(server, at_ns, view)
        {
            self.eject(server, at_ns, view);
        }
    }
}
