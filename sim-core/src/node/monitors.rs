//! Which nodes receive the heartbeats of a server, for `heartbeat.fanout.monitors`.
//!
//! The *monitors* of a server are the nodes with the highest hash of server and node (rendezvous
//! hashing). A node that crashes or joins therefore changes only the servers that it monitors.
//!
//! At first, the monitors are chosen among the nodes that exist at time 0. With `[membership]`,
//! each node then repeats the choice with its member list, and subscribes to the servers that it
//! gains. The nodes need not agree: a node with an incomplete list monitors too many servers, never
//! too few. A subscription is reliable and takes effect immediately, but its bytes are counted.

use super::subscriptions::Subscriptions;
use crate::config::Fanout;
use crate::params::RunParams;
use crate::params::zones::joins_later;
use crate::policy::hashing::Hasher;
use crate::util::ids::{NodeId, ServerId};

/// The size of a request to start or stop sending heartbeats: node ID (4) and kind (4).
pub(crate) const SUBSCRIPTION_BYTES: u64 = 8;

/// The choice of monitors among a list of nodes.
#[derive(Clone, Debug)]
struct Rendezvous {
    hasher: Hasher,
    /// The number of monitors per server.
    count: usize,
    /// The nodes to choose from, sorted.
    nodes: Vec<NodeId>,
}

impl Rendezvous {
    /// Returns the choice at time 0, or `None` if the scenario has no monitors.
    fn initial(params: &RunParams) -> Option<Self> {
        let Fanout::Monitors(count) = params.heartbeat.fanout else {
            return None;
        };
        let exists = |&node: &NodeId| !joins_later(&params.fault_schedule.nodes, node);
        Some(Self {
            hasher: params.context.hasher,
            count: count as usize,
            nodes: params.context.node_ids().filter(exists).collect(),
        })
    }

    /// Returns whether `node` monitors `server`. Most nodes are ruled out after a few hashes.
    fn is_monitor(&self, node: NodeId, server: ServerId) -> bool {
        let score = |node: NodeId| self.hasher.server(server, node.0.into());
        let to_beat = score(node);
        let mut higher = self.nodes.iter().filter(|&&other| score(other) > to_beat);
        higher.nth(self.count - 1).is_none()
    }

    /// Returns the monitors of `server`, sorted.
    fn monitors(&self, server: ServerId) -> impl Iterator<Item = NodeId> {
        let nodes = self.nodes.iter().copied();
        nodes.filter(move |&node| self.is_monitor(node, server))
    }
}

/// The servers that one node monitors.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    node: NodeId,
    choice: Rendezvous,
    /// The IDs of the servers, sorted.
    pub(crate) servers: Vec<ServerId>,
    /// The servers that the node has gained or lost since the last [`Self::subscribe`].
    changed: Vec<ServerId>,
}

impl Assignment {
    /// Returns the assignment of `node` at time 0, or `None` if the scenario has no monitors.
    pub(crate) fn new(params: &RunParams, node: NodeId) -> Option<Self> {
        let choice = Rendezvous::initial(params)?;
        let exists = choice.nodes.contains(&node);
        let is_assigned = |&server: &ServerId| exists && choice.is_monitor(node, server);
        let servers: Vec<ServerId> = params.context.server_ids().filter(is_assigned).collect();
        Some(Self {
            node,
            choice,
            changed: servers.clone(),
            servers,
        })
    }

    /// Repeats the choice among this node and its sorted live `peers`. Returns the number of
    /// subscriptions that start or end.
    pub(crate) fn follow(&mut self, params: &RunParams, peers: &[NodeId]) -> u64 {
        let mut nodes = peers.to_vec();
        nodes.insert(peers.partition_point(|&peer| peer < self.node), self.node);
        if nodes == self.choice.nodes {
            return 0;
        }
        self.choice.nodes = nodes;
        let before = std::mem::take(&mut self.servers);
        let changed_before = self.changed.len();
        for server in params.context.server_ids() {
            let is_assigned = self.choice.is_monitor(self.node, server);
            if is_assigned {
                self.servers.push(server);
            }
            if is_assigned != before.binary_search(&server).is_ok() {
                self.changed.push(server);
            }
        }
        (self.changed.len() - changed_before) as u64
    }

    /// Returns the other monitors of `server`, according to this node's member list.
    pub(crate) fn other_monitors(&self, server: ServerId) -> impl Iterator<Item = NodeId> {
        let monitors = self.choice.monitors(server);
        monitors.filter(|&monitor| monitor != self.node)
    }

    /// Starts and ends the subscriptions that have changed since the last call.
    pub(crate) fn subscribe(&mut self, subscriptions: &mut Subscriptions) {
        subscriptions.toggle(self.node, self.changed.drain(..));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::base_scenario_with;
    use crate::util::ids::ServerId;

    const NODES: u32 = 10;
    const SERVERS: u32 = 1_000;

    struct MonitoredFleet {
        params: RunParams,
        assignments: Vec<Assignment>,
        subscriptions: Subscriptions,
    }

    impl MonitoredFleet {
        fn new(faults: &str) -> Self {
            let scenario = base_scenario_with(&format!(
                "balancers.count = {NODES}\nservers.0.count = {SERVERS}\n\
                 heartbeat.fanout.monitors = 3\n{faults}"
            ));
            let params = RunParams::new(&scenario, 0);
            let assign = |node| Assignment::new(&params, NodeId(node));
            let mut assignments: Vec<_> = (0..NODES).filter_map(assign).collect();
            let mut subscriptions = Subscriptions::new(&params);
            for assignment in &mut assignments {
                assignment.subscribe(&mut subscriptions);
            }
            Self {
                params,
                assignments,
                subscriptions,
            }
        }

        /// Gives each of the `live` nodes that member list.
        fn set_members(&mut self, live: std::ops::Range<u32>) {
            let live = live.map(NodeId);
            for node in live.clone() {
                let peers: Vec<NodeId> = live.clone().filter(|&peer| peer != node).collect();
                let assignment = &mut self.assignments[node];
                assignment.follow(&self.params, &peers);
                assignment.subscribe(&mut self.subscriptions);
            }
        }
    }

    #[test]
    fn each_server_has_three_monitors_that_know_each_other() {
        let fleet = MonitoredFleet::new("");
        for assignment in &fleet.assignments {
            assert!((250..350).contains(&assignment.servers.len()));
            for &server in &assignment.servers {
                let mut monitors: Vec<NodeId> = assignment.other_monitors(server).collect();
                monitors.push(assignment.node);
                monitors.sort_unstable();
                assert_eq!(monitors.len(), 3);
                assert_eq!(monitors, fleet.subscriptions.of(server));
            }
        }
    }

    #[test]
    fn only_the_servers_of_a_crashed_node_get_a_new_monitor_until_it_returns() {
        let mut fleet = MonitoredFleet::new("");
        let before = fleet.subscriptions.clone();
        fleet.set_members(1..NODES);
        for server in (0..SERVERS).map(ServerId) {
            let before = before.of(server);
            let after = fleet.subscriptions.of(server);
            assert!(before.iter().all(|node| after.contains(node)));
            assert_eq!(after.iter().filter(|&&node| node != NodeId(0)).count(), 3);
        }
        fleet.set_members(0..NODES);
        assert_eq!(fleet.subscriptions, before);
    }

    #[test]
    fn a_node_that_joins_later_is_no_monitor_until_it_is_a_member() {
        let mut fleet =
            MonitoredFleet::new("faults = [{ at = '1s', balancer_join.balancers = '9..10' }]");
        assert!(fleet.assignments[9].servers.is_empty());
        assert!((0..SERVERS).all(|id| fleet.subscriptions.of(ServerId(id)).len() == 3));
        fleet.set_members(0..NODES);
        assert_eq!(fleet.subscriptions, MonitoredFleet::new("").subscriptions);
    }
}
