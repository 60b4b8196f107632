//! What a node asks when its policy selects no server: is there a fallback, and is any server up?
//!
//! The queue and the selection agree on which servers are *up*: the available servers, and in a panic of
//! the node or of a priority level also the unhealthy servers that the selection then uses.

use super::NodeStep;
use crate::config::OnNoServer;
use crate::node::requests::waiting::HealthVersion;
use crate::policy::common::fallback;
use crate::policy::view::Candidates;
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

impl NodeStep<'_> {
    /// Returns the fallback server for a request without an eligible server, if the scenario allows
    /// a fallback. The server `avoid` is chosen only if no other server is equally healthy.
    #[inline]
    pub(super) fn fallback_if_configured(
        &mut self,
        at_ns: Nanos,
        avoid: Option<ServerId>,
    ) -> Option<ServerId> {
        std::hint::cold_path();
        if !matches!(self.params.health.on_no_server, OnNoServer::LeastBad) {
            return None;
        }
        let candidates =
            Candidates::new(self.view, self.failure_cutoff, at_ns, avoid).within_subset();
        let server = fallback::choose(self.view, &candidates, &mut self.streams.policy)?;
        self.counters.result.least_bad += 1;
        Some(server)
    }

    /// Returns whether the node has a queue, and a server that a retry `may_use` is up but full.
    pub(super) fn can_wait_for(
        &mut self,
        at_ns: Nanos,
        may_use: impl Fn(&Self, ServerId) -> bool,
    ) -> bool {
        matches!(self.params.health.on_no_server, OnNoServer::Queue { .. })
            && self.is_any_up(at_ns, |node, server| {
                node.is_full(server) && may_use(node, server)
            })
    }

    #[inline]
    pub(super) fn is_full(&self, server: ServerId) -> bool {
        !self.view.has_room(server, &self.view.states()[server])
    }

    /// Returns whether a selection from `candidates` can use `server` if the server has room.
    fn is_up(&self, candidates: &Candidates<'_>, server: ServerId) -> bool {
        candidates.is_available(server)
            || self.params.context.sets.is_some()
                && self.policy.is_level_in_panic(server)
                && candidates.is_in_service(server)
    }

    /// Returns whether any server that is up satisfies `predicate`.
    ///
    /// The node remembers a total outage, because every request and every retry would otherwise scan
    /// the whole view.
    pub(super) fn is_any_up(
        &mut self,
        at_ns: Nanos,
        predicate: impl Fn(&Self, ServerId) -> bool,
    ) -> bool {
        let version = Some(HealthVersion {
            quantum: at_ns / self.params.context.ticks.quantum_ns,
            response_reports: self.counters.result.response_reports,
            reason_changes: self.view.reason_changes(),
            level_panics: self.policy.level_panics(),
        });
        if self.in_flight.waiting.last_outage == version {
            return false;
        }
        let candidates =
            Candidates::new(self.view, self.failure_cutoff, at_ns, None).within_subset();
        let mut is_outage = true;
        for server in candidates.servers() {
            if self.is_up(&candidates, server) {
                if predicate(self, server) {
                    return true;
                }
                is_outage = false;
            }
        }
        if is_outage {
            self.in_flight.waiting.last_outage = version;
        }
        false
    }

    /// Returns whether the requests that wait for `server` may still go there.
    pub(super) fn keeps_queue(&self, at_ns: Nanos, server: ServerId) -> bool {
        let candidates = Candidates::new(self.view, self.failure_cutoff, at_ns, None);
        self.is_up(&candidates, server) || candidates.is_only_draining(server)
    }
}
