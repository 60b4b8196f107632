//! Round robin: selects each eligible server in turn.
//!
//! Cost: O(1) while most servers are eligible.
//!
//! Source: a textbook policy, such as gRPC's `round_robin`.

use crate::policy::prelude::*;

settings! {
    /// Settings of the `round_robin` policy, which gRPC and most proxies offer.
    pub struct RoundRobinConfig {
        /// Start each load balancer at a random server. If false, all load balancers begin with the
        /// same server and move in lockstep.
        "random_start" => random_start: bool = true, Flag;
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

impl Parameters for RoundRobinConfig {
    fn build(&self, context: &PolicyContext, _: NodeId, stream: &mut SimRng) -> PolicyState {
        let next = if self.random_start {
            uniform_below(stream, context.initial_servers)
        } else {
            0
        };
        PolicyState::RoundRobin(RoundRobin {
            next,
            capacity_gate: self.capacity_gate,
        })
    }
}

/// The `round_robin` policy at one load balancer.
#[derive(Debug)]
pub struct RoundRobin {
    /// Position in [`Candidates::servers`] of the next server to try.
    next: u32,
    capacity_gate: Gate,
}

impl Policy for RoundRobin {
    #[inline]
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
        let servers = candidates.server_count();
        for _ in 0..servers {
            // The list may have shrunk since the last selection.
            let position = if self.next < servers {
                self.next
            } else {
                self.next % servers
            };
            let server = candidates.server_at(position);
            self.next = if position + 1 == servers {
                0
            } else {
                position + 1
            };
            if candidates.is_eligible(server, self.capacity_gate) {
                return Some(server);
            }
        }
        None
    }
}
