//! Eligible servers in turn. O(1) while most are eligible.

use super::prelude::*;

settings! {
    pub struct RoundRobinConfig {
        /// Each node starts at a random server. false: nodes move in step.
        "random_start" => random_start: bool = true, Flag;
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for RoundRobinConfig {
    fn build(&self, fleet: &Fleet, _: NodeId, stream: &mut Stream) -> SelectionIndex {
        let next = if self.random_start {
            below(stream, fleet.servers)
        } else {
            0
        };
        SelectionIndex::RoundRobin(RoundRobin {
            next,
            capacity_gate: self.capacity_gate,
        })
    }
}

#[derive(Debug)]
pub struct RoundRobin {
    next: u32,
    capacity_gate: bool,
}

impl Policy for RoundRobin {
    #[inline]
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut Stream) -> Option<ServerId> {
        let servers = candidates.choosable();
        for _ in 0..servers {
            // A subset may have become smaller.
            let place = if self.next < servers {
                self.next
            } else {
                self.next % servers
            };
            let server = candidates.server_at(place);
            self.next = if place + 1 == servers { 0 } else { place + 1 };
            if candidates.is_eligible(server, self.capacity_gate) {
                return Some(ServerId(server));
            }
        }
        None
    }
}
