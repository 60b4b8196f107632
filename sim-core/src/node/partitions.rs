//! Which links are blocked by a partition.
//!
//! A message of any kind is lost if the link is blocked when the message would arrive. The sender is not told: an
//! attempt ends when the client times out, as connections across a partition time out instead of being reset.
//!
//! Partitions begin and end in control steps, so nothing changes within a tick.

use bevy_ecs::prelude::Resource;

use crate::config::fault_schedule::{Members, Partition};
use crate::config::setup::Setup;

#[derive(Resource, Clone, Debug, Default)]
pub struct Links {
    /// Index of the next planned change.
    next: usize,
    /// Active partitions. One that has begun twice is here twice.
    cuts: Vec<Partition>,
}

impl Links {
    pub fn advance(&mut self, setup: &Setup, quantum: u64) {
        while let Some(change) = setup.plan.links.get(self.next)
            && change.quantum <= quantum
        {
            let partition = &setup.plan.partitions[change.partition as usize];
            if change.begins {
                self.cuts.push(partition.clone());
            } else if let Some(at) = self.cuts.iter().position(|cut| cut == partition) {
                self.cuts.swap_remove(at);
            }
            self.next += 1;
        }
    }

    pub fn next_quantum(&self, setup: &Setup) -> Option<u64> {
        setup.plan.links.get(self.next).map(|change| change.quantum)
    }

    pub const fn are_whole(&self) -> bool {
        self.cuts.is_empty()
    }

    fn cut(&self, from: impl Fn(&Members) -> bool, to: impl Fn(&Members) -> bool) -> bool {
        let crosses = |cut: &Partition| {
            (from(&cut.a) && to(&cut.b)) || (!cut.one_way && from(&cut.b) && to(&cut.a))
        };
        self.cuts.iter().any(crosses)
    }

    pub fn cut_to_server(&self, node: u32, server: u32) -> bool {
        self.cut(|side| side.has_node(node), |side| side.has_server(server))
    }

    pub fn cut_to_node(&self, server: u32, node: u32) -> bool {
        self.cut(|side| side.has_server(server), |side| side.has_node(node))
    }

    pub fn cut_between(&self, from: u32, to: u32) -> bool {
        self.cut(|side| side.has_node(from), |side| side.has_node(to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_blocks_what_crosses_it_and_nothing_else() {
        for one_way in [false, true] {
            let side = |nodes, servers| Members {
                nodes: vec![nodes],
                servers: vec![servers],
            };
            let cut = Partition {
                a: side(0..2, 0..5),
                b: side(2..3, 5..10),
                one_way,
            };
            let links = Links {
                next: 0,
                cuts: vec![cut],
            };
            let there = [
                links.cut_between(0, 2),
                links.cut_to_server(1, 5),
                links.cut_to_node(4, 2),
            ];
            let back = [
                links.cut_between(2, 1),
                links.cut_to_server(2, 0),
                links.cut_to_node(9, 0),
            ];
            assert_eq!((there, back), ([true; 3], [!one_way; 3]));
            // Within a side, or with an end on neither side.
            assert!(!links.cut_between(0, 1) && !links.cut_to_server(0, 4));
            assert!(!links.cut_to_node(7, 2) && !links.cut_between(0, 3));
        }
    }
}
