//! Which request loop and which model of a server a scenario needs: the simple ones take less time and memory, and the
//! general ones give the same results.

use super::{Conduct, FaultKind, OnNoServer, PolicyConfig, Scenario};

impl Scenario {
    /// Whether load balancers need the general request loop under a policy. In the simple one every request ends with its
    /// first response, and load balancers use only the result of that response.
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

    /// Whether any server needs the general model under a policy, which simulates each completion as an event.
    pub fn needs_events(&self, policy: &PolicyConfig) -> bool {
        self.all_need_events(policy) || self.has_faults(FaultKind::changes_service)
    }

    /// The same for servers that no fault hits.
    pub fn all_need_events(&self, policy: &PolicyConfig) -> bool {
        let Self { workload, .. } = self;
        self.servers
            .iter()
            .any(|g| g.autoscale.is_some() || g.conduct != Conduct::default())
            || policy.needs().messages()
            || workload.attempts.can_cancel()
    }

    /// Whether clients have sessions or connections, or servers remember what they ask for.
    pub(super) fn knows_clients(&self) -> bool {
        self.workload.sessions.is_some()
            || self.workload.attempts.connections.is_some()
            || self.has_handshakes()
            || self.has_memory()
    }

    /// Whether there are such faults, or may be by chance.
    fn has_faults(&self, is_such: fn(&FaultKind) -> bool) -> bool {
        let random = self.chaos.iter().flat_map(|chaos| &chaos.kinds);
        self.faults
            .iter()
            .map(|fault| &fault.kind)
            .chain(random)
            .any(is_such)
    }
}
