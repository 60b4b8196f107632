//! Decides which request loop and which server model a scenario needs.
//!
//! The simple implementations use less time and memory. The general ones support every feature and
//! give the same results where both apply.

use super::{Conduct, FaultKind, OnNoServer, PolicyConfig, Scenario};

impl Scenario {
    /// Returns whether load balancers need the general request loop for `policy`.
    ///
    /// In the simple loop, every request ends with its first response, and load balancers use only
    /// the outcome of that response.
    pub fn needs_general_loop(&self, policy: &PolicyConfig) -> bool {
        let Self {
            workload, health, ..
        } = self;
        let needs = policy.needs();
        workload.attempts.retries.max > 0
            || workload.attempts.deadline_ns().is_some()
            || workload.has_active_clients()
            || workload.attempts.connections.is_some()
            || workload.has_keys()
            || workload.tokens.is_some()
            || self.subset.is_some()
            || health.health_checks.is_some()
            || health.outlier_ejection.is_some()
            || health.discovery.slow_start.is_some()
            || self.reports.trust.is_some()
            || health.most_under_way().is_some()
            || self.nodes_state_work()
            || matches!(health.on_no_server, OnNoServer::Queue { .. })
            || needs.messages()
            || needs.timed_answers
            || self.has_faults(|kind| matches!(kind, FaultKind::Partition { .. }))
    }

    /// Returns whether any server needs the event-driven model for `policy`. That model simulates
    /// each completion as an event.
    pub fn needs_events(&self, policy: &PolicyConfig) -> bool {
        self.all_need_events(policy) || self.has_faults(FaultKind::changes_service)
    }

    /// Returns whether every server needs the event-driven model for `policy`, including servers
    /// that no fault affects.
    pub fn all_need_events(&self, policy: &PolicyConfig) -> bool {
        let Self { workload, .. } = self;
        self.servers
            .iter()
            .any(|group| group.autoscale.is_some() || group.conduct != Conduct::default())
            || policy.needs().messages()
            || workload.attempts.can_cancel()
    }

    /// Returns whether the scenario tracks per-client state: sessions, connections or cached keys.
    pub(super) fn knows_clients(&self) -> bool {
        self.workload.sessions.is_some()
            || self.workload.attempts.connections.is_some()
            || self.has_handshakes()
            || self.has_memory()
    }

    /// Returns whether any scheduled fault or any kind of random fault satisfies `predicate`.
    fn has_faults(&self, predicate: fn(&FaultKind) -> bool) -> bool {
        let random = self.chaos.iter().flat_map(|chaos| &chaos.kinds);
        self.faults
            .iter()
            .map(|fault| &fault.kind)
            .chain(random)
            .any(predicate)
    }
}
