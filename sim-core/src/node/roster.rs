//! Which load balancers are running, and which one takes the requests of those that are not.
//!
//! This is the actual state; what a load balancer knows of the others is in [`super::membership`]. Requests follow a crash
//! or a start `nodes.failover_delay` late: after a crash they are lost until then, after a start they still go to the
//! others. When a load balancer leaves, its requests go to the others at once.
//!
//! The others take turns. A request keeps its time and its demand wherever it goes, so a crash does not change the random
//! numbers of the others.

use bevy_ecs::prelude::Resource;

use crate::base::time::Nanos;
use crate::config::fault_schedule::NodeChange;
use crate::config::setup::Setup;
use crate::config::setup::zones::joins_later;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeStatus {
    Up,
    /// It finishes its requests in flight and takes no new ones.
    Leaving,
    /// Crashed, or not yet started.
    Down,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    Here,
    At(u32),
    /// To a load balancer whose crash has not been noticed.
    Lost,
    /// No load balancer is up.
    Nowhere,
}

#[derive(Clone, Copy, Debug)]
pub struct MembershipChange {
    pub quantum: u64,
    pub node: u32,
    pub is_here: bool,
    /// At time 0.
    pub is_first: bool,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    status: NodeStatus,
    /// Number of its start, from 0.
    starts: u32,
    /// When the status is noticed [ns].
    known_ns: Nanos,
}

impl Entry {
    const fn takes_requests(&self, at_ns: Nanos) -> bool {
        matches!(self.status, NodeStatus::Up) && at_ns >= self.known_ns
    }
}

#[derive(Resource, Clone, Debug)]
pub struct NodeStatuses {
    entries: Vec<Entry>,
    /// Nodes whose requests may have to go elsewhere, sorted. Empty in a run without node faults.
    pub out: Vec<u32>,
    /// The node that takes the next request of another.
    turn: u32,
    /// Index of the next planned change.
    next: usize,
    /// Not yet taken by the sampling phase.
    pub news: Vec<MembershipChange>,
}

impl NodeStatuses {
    pub fn new(setup: &Setup) -> Self {
        let (out, up): (Vec<u32>, Vec<u32>) =
            (0..setup.nodes).partition(|&node| joins_later(&setup.plan.nodes, node));
        let entry = Entry {
            status: NodeStatus::Up,
            starts: 0,
            known_ns: 0,
        };
        let mut entries = vec![entry; setup.nodes as usize];
        for &node in &out {
            entries[node as usize].status = NodeStatus::Down;
        }
        let first = |node| MembershipChange {
            quantum: 0,
            node,
            is_here: true,
            is_first: true,
        };
        Self {
            entries,
            out,
            turn: 0,
            next: 0,
            news: up.into_iter().map(first).collect(),
        }
    }

    pub fn next_quantum(&self, setup: &Setup) -> Option<u64> {
        setup
            .plan
            .nodes
            .get(self.next)
            .map(|planned| planned.quantum)
    }

    /// Carries out the next planned change that is due; false if there is none. Calls `each` with every node concerned, the
    /// change, and the number of its start.
    pub fn change(
        &mut self,
        setup: &Setup,
        quantum: u64,
        mut each: impl FnMut(u32, NodeChange, u32),
    ) -> bool {
        let Some(planned) = setup
            .plan
            .nodes
            .get(self.next)
            .filter(|p| p.quantum <= quantum)
        else {
            return false;
        };
        self.next += 1;
        let at_ns = quantum * setup.ticks.quantum_ns;
        let noticed_ns = at_ns.saturating_add(setup.failover_delay_ns);
        // Who has a load balancer of its own uses no other.
        let [lost_until_ns, back_ns] = if setup.callers_share() {
            [noticed_ns; 2]
        } else {
            [Nanos::MAX, at_ns]
        };
        for node in planned.first..planned.end {
            let entry = &mut self.entries[node as usize];
            (entry.status, entry.known_ns) = match planned.change {
                NodeChange::Crash => (NodeStatus::Down, lost_until_ns),
                NodeChange::Leave => (NodeStatus::Leaving, at_ns),
                NodeChange::Recover | NodeChange::Join => {
                    entry.starts += 1;
                    (NodeStatus::Up, back_ns)
                }
            };
            if let Err(place) = self.out.binary_search(&node) {
                self.out.insert(place, node);
            }
            let is_here = entry.status == NodeStatus::Up;
            self.news.push(MembershipChange {
                quantum,
                node,
                is_here,
                is_first: false,
            });
            each(node, planned.change, entry.starts);
        }
        true
    }

    /// Removes from `out` the nodes that take requests again at `start_ns`.
    pub fn settle(&mut self, start_ns: Nanos) {
        let entries = &self.entries;
        self.out
            .retain(|&node| !entries[node as usize].takes_requests(start_ns));
    }

    pub fn is_running(&self, node: u32) -> bool {
        self.entries[node as usize].status != NodeStatus::Down
    }

    pub fn is_up(&self, node: u32) -> bool {
        self.entries[node as usize].status == NodeStatus::Up
    }

    /// Where a request for `node` goes that arrives at `at_ns`. Must be called in the order of time, then node.
    pub fn place(&mut self, node: u32, at_ns: Nanos) -> Destination {
        let entry = self.entries[node as usize];
        if entry.takes_requests(at_ns) {
            return Destination::Here;
        }
        if entry.status == NodeStatus::Down && at_ns < entry.known_ns {
            return Destination::Lost;
        }
        let nodes = self.entries.len() as u32;
        let mut in_turn = (0..nodes).map(|step| (self.turn + step) % nodes);
        let is_known = |&node: &u32| self.entries[node as usize].takes_requests(at_ns);
        // A node whose start has not been noticed is better than none.
        let next = in_turn
            .clone()
            .find(is_known)
            .or_else(|| in_turn.find(|&n| self.is_up(n)));
        let Some(next) = next else {
            return Destination::Nowhere;
        };
        self.turn = (next + 1) % nodes;
        if next == node {
            Destination::Here
        } else {
            Destination::At(next)
        }
    }
}
