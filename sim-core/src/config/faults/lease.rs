//! The Lease of a Kubernetes node. A kubelet that is down or cut off cannot report that the probes of its pods fail, so the
//! pods stay ready until the control plane sees the Lease expire.
//!
//! Sources: "Node Status" on kubernetes.io, and `pkg/controller/nodelifecycle`.

use super::fault_schedule::FaultSchedule;
use crate::config::{Channel, Scenario};
use crate::util::ids::{NodeId, ServerId};
use crate::util::time::{Nanos, SECOND};

/// The mean time from the loss of a node until its pods are not ready. `--node-monitor-grace-period` is 50 s since the last
/// renewal, which is up to 10 s old, and the controller looks every 5 s.
pub(crate) const LEASE_EXPIRY_NS: Nanos = 48 * SECOND;

impl Scenario {
    /// Returns the longest time until the load balancers drop a pod whose kubelet has fallen silent, if a fault can cause that.
    pub(in crate::config) fn lease_detection_ns(&self) -> Option<Nanos> {
        let has_silence = self.faults.iter().any(|fault| fault.kind.silences_links());
        let checks = self.health.health_checks;
        let probe_ns = checks.map_or(0, |checks| checks.interval_ns);
        (self.has_pods() && has_silence).then(|| LEASE_EXPIRY_NS.saturating_add(probe_ns))
    }
}

impl FaultSchedule {
    /// Returns whether the kubelet of `server` is silent at `at_ns` for the control plane that `node` follows, while its
    /// Lease is still valid.
    pub(crate) fn is_within_lease(&self, node: NodeId, server: ServerId, at_ns: Nanos) -> bool {
        let route = Channel::HealthChecks.to_server(node, server);
        let starts_ns = [
            self.host_down_since_ns(server, at_ns..at_ns + 1),
            self.links.partition_start_ns(route, at_ns),
        ];
        let since_ns = starts_ns.into_iter().flatten().min();
        since_ns.is_some_and(|since_ns| at_ns - since_ns < LEASE_EXPIRY_NS)
    }
}
