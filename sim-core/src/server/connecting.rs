//! Connections to a machine that has vanished: when the load balancers give them up.

use std::collections::{BTreeMap, VecDeque};

use crate::base::time::Nanos;
use crate::config::Retries;
use crate::config::fault_schedule::End;
use crate::config::setup::Setup;

/// By load balancer.
#[derive(Clone, Debug, Default)]
pub struct Connecting(BTreeMap<u32, Pool>);

#[derive(Clone, Debug, Default)]
struct Pool {
    /// When the connections under way are given up, in order [ns].
    ends_ns: VecDeque<Nanos>,
    /// Attempts that wait for any of them.
    waiting: usize,
}

impl Connecting {
    /// How long an attempt waits in vain [ns]; `None`: for ever. Then the load balancer notices it by itself, as if it had been
    /// refused.
    ///
    /// In a pool, the first connection that is given up ends all attempts that wait. The others stay under way, and there is
    /// a new one only for an attempt that finds fewer of them than attempts.
    pub fn wait_ns(&mut self, setup: &Setup, end: End, node: u32, at_ns: Nanos) -> Option<Nanos> {
        let Retries {
            connect_timeout_ns,
            connects_in_pools,
            ..
        } = setup.workload.attempts.retries;
        let timeout_ns = connect_timeout_ns.filter(|_| end == End::Vanished)?;
        if !connects_in_pools {
            return Some(timeout_ns);
        }
        let Pool { ends_ns, waiting } = self.0.entry(node).or_default();
        while ends_ns.pop_front_if(|end_ns| *end_ns <= at_ns).is_some() {
            *waiting = 0;
        }
        *waiting += 1;
        if *waiting > ends_ns.len() {
            ends_ns.push_back(at_ns + timeout_ns);
        }
        Some(ends_ns[0] - at_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fleet;

    /// Envoy `conn_pool_base.cc`: `purgePendingStreams`, `shouldCreateNewConnection`.
    #[test]
    fn attempts_of_a_pool_fail_together() {
        for (connects_in_pools, expected) in [(false, [100; 6]), (true, [100, 70, 40, 20, 10, 100])]
        {
            let retries = format!(
                "{{ max = 1, connect_timeout = '100ns', connects_in_pools = {connects_in_pools} }}"
            );
            let setup = Setup::new(&fleet(&format!("workload.retries = {retries}")), 0, 0);
            let mut connecting = Connecting::default();
            assert_eq!(connecting.wait_ns(&setup, End::Hanging, 7, 0), None);
            let found = [0, 30, 60, 110, 120, 170]
                .map(|at_ns| connecting.wait_ns(&setup, End::Vanished, 7, at_ns));
            assert_eq!(found, expected.map(Some));
        }
    }
}
