//! Decides which request loop and which server model a scenario needs.
//!
//! The simple implementations use less time and memory. The general ones support every feature and
//! give the same results where both apply.

use crate::config::fault_schedule::CrashMode;
use crate::config::{FaultKind, OnNoServer, PolicyConfig, Scenario, ServerBehavior};

impl Scenario {
    /// Returns whether load balancers need the general request loop for `policy`.
    ///
    /// In the simple loop, every request ends with its first response, and load balancers use only
    /// the outcome of that response.
    pub fn needs_general_loop(&self, policy: &PolicyConfig) -> bool {
        let Self {
            workload, health, ..
        } = self;
        workload.attempts.retries.max > 0
            || workload.attempts.deadline_ns().is_some()
            || workload.has_advanced_clients()
            || workload.attempts.connections.is_some()
            || workload.has_keys()
            || self.subset.is_some()
            || health.health_checks.is_some()
            || health.outlier_detection.is_some()
            || health.discovery.slow_start.is_some()
            || self.reports.trust.is_some()
            || health.max_in_flight().is_some()
            || self.nodes_compute_service_time()
            || matches!(health.on_no_server, OnNoServer::Queue { .. })
            || self.has_load_signals(policy)
            || self.has_faults(FaultKind::sends_requests)
            || self.has_faults(|kind| matches!(kind, FaultKind::Partition { .. }))
            || self.has_faults(FaultKind::pauses_nodes)
            || self.awaits_unreachable_hosts()
    }

    /// Returns whether servers send load signals under `policy`, alone or attached to responses.
    pub(super) fn has_load_signals(&self, policy: &PolicyConfig) -> bool {
        self.heartbeat.piggyback || policy.requirements().uses_load_signals()
    }

    /// Returns whether a host can become unreachable while load balancers have a `connect_timeout`.
    pub(super) fn awaits_unreachable_hosts(&self) -> bool {
        let is_unreachable = |kind: &FaultKind| match kind {
            FaultKind::Crash { mode, .. } | FaultKind::Flap { mode, .. } => {
                *mode == CrashMode::Unreachable
            }
            _ => false,
        };
        let retries = &self.workload.attempts.retries;
        retries.connect_timeout_ns.is_some() && self.has_faults(is_unreachable)
    }

    /// Returns whether any server needs the event-driven model for `policy`. That model simulates
    /// each completion as an event.
    pub fn needs_event_model(&self, policy: &PolicyConfig) -> bool {
        self.all_servers_need_event_model(policy) || self.has_faults(FaultKind::changes_service)
    }

    /// Returns whether every server needs the event-driven model for `policy`, including servers
    /// that no fault affects.
    pub(crate) fn all_servers_need_event_model(&self, policy: &PolicyConfig) -> bool {
        let Self { workload, .. } = self;
        self.servers
            .iter()
            .any(|group| group.autoscale.is_some() || group.behavior != ServerBehavior::default())
            || self.has_load_signals(policy)
            || workload.attempts.can_cancel()
            || self.has_faults(FaultKind::sends_requests)
    }

    /// Returns whether the scenario tracks per-client state: sessions, connections or cached keys.
    pub(super) fn tracks_clients(&self) -> bool {
        self.workload.sessions.is_some()
            || self.workload.attempts.connections.is_some()
            || self.has_handshakes()
            || self.has_cache()
    }

    /// Returns whether any scheduled fault or any kind of random fault satisfies `predicate`.
    pub(crate) fn has_faults(&self, predicate: fn(&FaultKind) -> bool) -> bool {
        let random = self.chaos.iter().flat_map(|chaos| &chaos.kinds);
        self.faults
            .iter()
            .map(|fault| &fault.kind)
            .chain(random)
            .any(predicate)
    }
}
