//! Excludes servers from selection and readmits them, either immediately or in batches. A server that
//! is readmitted may begin a slow start.

use super::HealthMonitor;
use crate::node::health::detection::ControlStep;
use crate::node::health::outlier_detection::OutlierDetector;
use crate::policy::view::blocklist::BlockReasons;
use crate::policy::view::{self, ViewEditor};
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

/// What health checks or outlier detection have concluded about a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServerHealth {
    Healthy,
    Unhealthy,
}

impl HealthMonitor {
    /// Adds or removes one of the `HEALTH_REASONS`, either immediately or with the next batch.
    pub(super) fn update_exclusion(
        &mut self,
        view: &mut ViewEditor<'_>,
        server: ServerId,
        reason: BlockReasons,
        health: ServerHealth,
        at_ns: Nanos,
    ) {
        let is_unhealthy = health == ServerHealth::Unhealthy;
        if let Some(batcher) = &mut self.batcher {
            let reasons = batcher
                .pending(server)
                .unwrap_or_else(|| view.reasons(server));
            let reasons = if is_unhealthy {
                reasons.with(reason)
            } else {
                reasons.without(reason)
            };
            batcher.push(server, reasons, at_ns);
        } else if is_unhealthy {
            view.block(server, reason);
        } else {
            self.readmit(view, server, reason, at_ns);
        }
    }

    /// Applies the batched health changes to `view` if they are due.
    pub(super) fn flush_updates(&mut self, step: &ControlStep<'_>, view: &mut ViewEditor<'_>) {
        let Some(batcher) = &mut self.batcher else {
            return;
        };

        for (server, reasons) in batcher.take_due(step.now_ns()) {
            let before = view.current_record(server);
            if before.reasons.has(BlockReasons::UNKNOWN) {
                continue;
            }
            for reason in [BlockReasons::CHECKS_FAILED, BlockReasons::EJECTED] {
                if reasons.has(reason) {
                    view.block(server, reason);
                } else {
                    self.readmit(view, server, reason, step.now_ns());
                }
            }
        }
    }

    /// Removes one exclusion reason from a server, which may begin its slow start.
    fn readmit(
        &mut self,
        view: &mut ViewEditor<'_>,
        server: ServerId,
        reason: BlockReasons,
        now_ns: Nanos,
    ) {
        let had_reason = view.reasons(server).has(reason);
        let is_usable = view.unblock(server, reason);
        // In Envoy, a slow start follows a failed health check, but not an ejection. HAProxy marks
        // an ejected server down until it passes its checks, so it treats both alike.
        let begins_slow_start = match reason {
            BlockReasons::CHECKS_FAILED => had_reason,
            BlockReasons::EJECTED => {
                is_usable
                    && self
                        .detector
                        .as_ref()
                        .is_some_and(OutlierDetector::ends_by_checks)
            }
            _ => is_usable,
        };
        if begins_slow_start {
            self.begin_slow_start(server, now_ns);
        }
    }

    pub(super) fn begin_slow_start(&mut self, server: ServerId, now_ns: Nanos) {
        if let Some(slow_start) = &mut self.slow_start {
            slow_start.begin(server, now_ns);
        }
    }

    /// Returns the slow start weights, or `None` if no server is in slow start at `now_ns`.
    pub(crate) fn slow_starts(&self, now_ns: Nanos) -> Option<&dyn view::SlowStart> {
        let starts = self
            .slow_start
            .as_ref()
            .filter(|slow_start| slow_start.is_active(now_ns))?;
        Some(starts)
    }
}
