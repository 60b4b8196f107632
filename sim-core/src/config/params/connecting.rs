//! Connections to unreachable hosts. TCP keeps trying until the connect timeout, so a connection
//! succeeds late if the host comes back in time.

use super::RunParams;
use crate::util::ids::ServerId;
use crate::util::time::{Nanos, SECOND};

/// Time until TCP first retransmits a SYN. Each further interval is twice as long (RFC 6298).
const FIRST_RETRANSMISSION_NS: Nanos = SECOND;

impl RunParams {
    /// Returns the time after which a health check of an unreachable host fails, or `None` if only the
    /// timeout of the check applies.
    pub(crate) fn check_connect_timeout_ns(&self) -> Option<Nanos> {
        let checks = self.health.health_checks.filter(|it| it.limits_connect)?;
        let of_requests_ns = self.workload.attempts.retries.connect_timeout_ns;
        Some(checks.interval_ns.min(of_requests_ns.unwrap_or(Nanos::MAX)))
    }

    fn is_unreachable(&self, server: ServerId, at_ns: Nanos) -> bool {
        let quantum = at_ns / self.ticks.quantum_ns;
        self.plan.is_unreachable(server.0, quantum)
    }

    /// Returns how much later than usual an attempt sent at `sent_ns` reaches its server, because
    /// only a retransmitted SYN gets through.
    ///
    /// Returns `None` if the host is reachable, or stays unreachable until the `connect_timeout`.
    /// Connections in a pool fail together, so it also returns `None` for them.
    #[inline]
    pub(crate) fn connect_delay_ns(&self, server: ServerId, sent_ns: Nanos) -> Option<Nanos> {
        if !self.awaits_unreachable_hosts {
            return None;
        }
        let retries = &self.workload.attempts.retries;
        let timeout_ns = retries.connect_timeout_ns?;
        if retries.connects_in_pools || !self.is_unreachable(server, sent_ns) {
            return None;
        }
        let next_ns = |delay_ns: &Nanos| Some(2 * delay_ns + FIRST_RETRANSMISSION_NS);
        std::iter::successors(Some(FIRST_RETRANSMISSION_NS), next_ns)
            .take_while(|&delay_ns| delay_ns < timeout_ns)
            .find(|delay_ns| !self.is_unreachable(server, sent_ns + delay_ns))
    }

    /// Returns whether an attempt sent at `sent_ns` went to an unreachable host and still waits for
    /// its connection at `at_ns`. Only the `connect_timeout` applies to it then.
    pub(crate) fn is_connecting(&self, server: ServerId, sent_ns: Nanos, at_ns: Nanos) -> bool {
        self.awaits_unreachable_hosts
            && self.is_unreachable(server, sent_ns)
            && self
                .connect_delay_ns(server, sent_ns)
                .is_none_or(|delay_ns| at_ns <= sent_ns + delay_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::base_scenario_with;
    use crate::util::time::MILLISECOND;

    /// The host is unreachable from 2 s to 10 s. The retransmission after 7 s would come exactly at
    /// the timeout.
    #[test]
    fn the_first_retransmission_after_the_recovery_connects() {
        let scenario = base_scenario_with(
            "duration = '20s'
             workload.retries = { max = 0, connect_timeout = '7s' }
             faults = [{ at = '2s', for = '8s', crash = { servers = '0..1', mode = 'unreachable' } }]",
        );
        let params = RunParams::new(&scenario, 0, 0);
        let delays_s = [1_999, 6_999, 7_000, 8_999, 9_000, 10_000].map(|sent_ms| {
            let delay_ns = params.connect_delay_ns(ServerId(0), sent_ms * MILLISECOND);
            delay_ns.map(|delay_ns| delay_ns / SECOND)
        });
        assert_eq!(delays_s, [None, None, Some(3), Some(3), Some(1), None]);
        let is_connecting = |at_ns| params.is_connecting(ServerId(0), 9 * SECOND, at_ns);
        assert!(is_connecting(10 * SECOND) && !is_connecting(10 * SECOND + 1));
    }
}
