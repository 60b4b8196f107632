//! Tests of exchanges between a few nodes, with restarts and with messages that are reordered, lost
//! or duplicated.

use proptest::prelude::*;

use super::*;
use crate::metrics::columns::fixture;
use crate::util::rng::{Purpose, RngExt, SimRng, stream};

/// Nodes connected by an in-memory network.
struct Network {
    setup: RunParams,
    config: GossipConfig,
    nodes: Vec<(View, GossipState)>,
    /// The messages in transit, each with its sender and its receiver.
    in_transit: Vec<(u32, u32, GossipMessage)>,
    /// The version of the newest heartbeat of each server.
    newest: Vec<u32>,
}

impl Network {
    fn new(nodes: u32, servers: u32, config: GossipConfig) -> Self {
        let mut scenario = fixture::scenario();
        scenario.servers.truncate(1);
        scenario.servers[0].count = servers;
        scenario.nodes.count = nodes;
        scenario.gossip = Some(config.clone());
        let setup = RunParams::new(&scenario, 0, 0);
        let node = |id| {
            (
                View::new(&setup, true),
                GossipState::new(&setup, NodeId(id)),
            )
        };
        let nodes = (0..nodes).map(node).collect();
        Self {
            nodes,
            config,
            in_transit: Vec::new(),
            newest: vec![0; servers as usize],
            setup,
        }
    }

    /// Delivers a new heartbeat from `server` to `node`.
    fn heartbeat(&mut self, server: u32, node: usize) {
        let newest = &mut self.newest[server as usize];
        *newest += 1;
        let heartbeat = Heartbeat {
            server,
            version: *newest,
            sent_quantum: *newest + 1,
            ..Heartbeat::default()
        };
        let (view, gossip) = &mut self.nodes[node];
        if view.merge(&heartbeat) {
            gossip.log.push(&heartbeat, None, &view.versions);
        }
    }

    fn open(&mut self, from: u32, to: u32) {
        let (view, gossip) = &mut self.nodes[from as usize];
        let message = gossip.start_exchange(&self.config, to, &view.versions);
        self.in_transit.push((from, to, message));
    }

    fn deliver(&mut self, from: u32, to: u32, message: &GossipMessage) {
        let (view, gossip) = &mut self.nodes[to as usize];
        let response = gossip.receive(&self.config, view, from, message, |_, _| {});
        self.in_transit
            .extend(response.map(|response| (to, from, response)));
    }

    /// Runs a complete exchange without loss, and returns the number of bytes sent.
    fn exchange(&mut self, from: u32, to: u32) -> u64 {
        let mut bytes = 0;
        self.open(from, to);
        while let Some((from, to, message)) = self.in_transit.pop() {
            bytes += message.bytes();
            self.deliver(from, to, &message);
        }
        bytes
    }

    /// Restarts a node with an empty view.
    fn restart(&mut self, node: u32) {
        let (view, gossip) = &mut self.nodes[node as usize];
        *view = View::new(&self.setup, true);
        gossip.reset(&self.setup, gossip.incarnation + 1, 7);
    }

    /// Runs exchanges between all pairs until all views are equal, and then one more round.
    fn converge(&mut self) {
        self.in_transit.clear();
        let nodes = self.nodes.len() as u32;
        for _ in 0..1_000 {
            let are_equal = self
                .nodes
                .windows(2)
                .all(|n| n[0].0.versions == n[1].0.versions);
            for from in 0..nodes {
                for to in (0..nodes).filter(|&to| to != from) {
                    self.exchange(from, to);
                }
            }
            if are_equal {
                return;
            }
        }
        panic!("views did not settle");
    }

    /// Asserts the *Seen* invariant, and that no view holds a version that was never sent.
    fn assert_invariants(&self) {
        for (view, gossip) in &self.nodes {
            for (&peer, progress) in &gossip.peers {
                let (peer_view, peer_gossip) = &self.nodes[peer as usize];
                let is_current = progress.incarnation == peer_gossip.incarnation;
                for entry in peer_gossip.log.entries.iter().filter(|_| is_current) {
                    let (server, version) =
                        (ServerId(entry.heartbeat.server), entry.heartbeat.version);
                    let is_live = peer_view.versions[server] == version;
                    let is_missing = view.versions[server] < version;
                    assert!(
                        !is_live || !is_missing || entry.lsn > progress.seen,
                        "{progress:?} {entry:?}"
                    );
                }
            }
            assert!(
                view.versions
                    .iter()
                    .zip(&self.newest)
                    .all(|((_, held), newest)| held <= newest)
            );
        }
    }

    /// Runs random steps: heartbeats, exchanges, restarts, and deliveries that are reordered, lost
    /// or duplicated.
    fn run_random_steps(&mut self, rng: &mut SimRng, steps: u32) {
        let (nodes, servers) = (self.nodes.len() as u32, self.newest.len() as u32);
        for _ in 0..steps {
            let node = rng.random_range(0..nodes);
            match rng.random_range(0..20) {
                0..5 => self.heartbeat(rng.random_range(0..servers), node as usize),
                5..8 => self.open(node, (node + rng.random_range(1..nodes)) % nodes),
                8 if rng.random_bool(0.3) => self.restart(node),
                _ if !self.in_transit.is_empty() => {
                    let index = rng.random_range(0..self.in_transit.len());
                    let (from, to, message) = self.in_transit[index].clone();
                    if !rng.random_bool(0.2) {
                        self.in_transit.swap_remove(index);
                    }
                    if !rng.random_bool(0.2) {
                        self.deliver(from, to, &message);
                    }
                }
                _ => {}
            }
            self.assert_invariants();
        }
    }
}

proptest! {
    /// After any history, loss-free exchanges bring the newest surviving version of each server to
    /// all nodes.
    #[test]
    fn views_converge_after_any_history(
        seed: u64, nodes in 2_u32..6, servers in 1_u32..12, steps in 0_u32..300,
    ) {
        let mut rng = stream(seed, 0, Purpose::Policy, 0);
        let config = GossipConfig {
            mode: [GossipMode::Push, GossipMode::Pull, GossipMode::PushPull][rng.random_range(0..3)],
            payload: [GossipPayload::Delta, GossipPayload::Full][usize::from(rng.random_bool(0.2))],
            mtu_bytes: [200, 400, 65_507][rng.random_range(0..3)],
            ..GossipConfig::default()
        };
        let mut network = Network::new(nodes, servers, config);
        network.run_random_steps(&mut rng, steps);
        let newest = |server| network.nodes.iter().map(|(view, _)| view.versions[server]).max();
        let held: Vec<_> = (0..servers).map(|server| newest(ServerId(server)).unwrap()).collect();
        network.converge();
        network.assert_invariants();
        for (view, _) in &network.nodes {
            prop_assert!(view.versions.iter().map(|(_, version)| version).eq(&held));
        }
    }
}

#[test]
fn exchange_size_depends_on_changes_not_on_server_count() {
    for mode in [GossipMode::Push, GossipMode::Pull, GossipMode::PushPull] {
        let bytes = [100, 1_000, 10_000].map(|servers| {
            let mut network = Network::new(
                2,
                servers,
                GossipConfig {
                    mode,
                    ..GossipConfig::default()
                },
            );
            (0..servers).for_each(|server| network.heartbeat(server, server as usize % 2));
            network.converge();
            (0..10).for_each(|server| network.heartbeat(server, server as usize % 2));
            network.exchange(0, 1)
        });
        assert_eq!(bytes, [bytes[0]; 3], "{mode:?}");
    }
}

#[test]
fn dead_entries_do_not_pile_up() {
    let mut network = Network::new(2, 100, GossipConfig::default());
    (0..100_000).for_each(|change| network.heartbeat(change % 100, 0));
    let length = network.nodes[0].1.log.entries.len();
    assert!(
        (100..=200).contains(&length),
        "{length} entries for 100 servers"
    );
}
