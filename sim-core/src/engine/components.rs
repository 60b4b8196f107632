//! The two kinds of entities and their components.
//!
//! A *shard* is a contiguous range of servers, and a *node* is one load balancer. Servers and
//! requests are not entities. They are rows in dense arrays inside these components, because
//! spawning an entity costs more than simulating a request.
//!
//! All entities are spawned before the first tick and keep their components, so bevy stores each
//! kind in one table, in spawn order. The row of a node in that table is its id.

use bevy_ecs::prelude::*;

use crate::config::setup::RunParams;
pub use crate::messages::Responses;
pub use crate::node::cluster::ClusterView;
pub use crate::node::counters::NodeCounters;
pub use crate::node::gossip::GossipState;
pub use crate::node::health::HealthMonitor;
pub use crate::node::peer_messages::{PeerInbox, PeerOutbox};
pub use crate::node::requests::InFlight;
pub use crate::node::traffic::Traffic;
pub use crate::policy::PolicyState;
pub use crate::policy::view::View;
pub use crate::server::Servers;
pub use crate::server::heartbeats::Heartbeats;
use crate::util::ids::NodeId;
use crate::util::rng::{Purpose, SimRng};
use crate::util::time::Nanos;

/// The components of a shard of servers. A single-threaded run has one shard.
#[derive(Bundle)]
pub struct ShardBundle {
    /// The queue, requests in service and latency average of each server.
    pub servers: Servers,
    /// Responses in transit to the nodes, by tick of arrival.
    pub responses: Responses,
    /// When each server sends its next heartbeat, and the heartbeats in transit.
    pub heartbeats: Heartbeats,
}

/// The components of a load balancer node.
#[derive(Bundle)]
pub struct NodeBundle {
    /// The last known state of each server. It is as stale as the heartbeats that built it.
    pub view: View,
    /// The policy and its data structure, such as the min-heap of `lowest_latency`.
    pub index: PolicyState,
    /// The source of the requests that arrive at this node.
    pub traffic: Traffic,
    /// Open requests with their attempts and timers, and requests that wait for a server.
    pub in_flight: InFlight,
    /// Health checks, outlier detection and slow start.
    pub health: HealthMonitor,
    /// Gossip rounds, and the log of view changes to pass on.
    pub gossip: GossipState,
    /// Which other nodes this node believes to be alive.
    pub cluster: ClusterView,
    /// Messages from other nodes, by time of arrival.
    pub peer_inbox: PeerInbox,
    /// Messages to other nodes that were sent in the current control step.
    pub peer_outbox: PeerOutbox,
    /// The node's random streams.
    pub streams: NodeStreams,
    /// Request outcomes and message counts for the result.
    pub counters: NodeCounters,
    /// When the node next has work to do.
    pub wakeup: NextWakeup,
}

/// When a node next has work to do, unless a message reaches it earlier.
///
/// Systems skip a node until then, so idle nodes cost almost nothing. The default value means
/// "now": a system that gives a node new work resets this component.
#[derive(Component, Clone, Copy, Debug, Default)]
pub struct NextWakeup {
    /// The time of the node's next arrival or timer.
    pub requests_ns: Nanos,
    /// The next quantum in which the node must apply its health rules.
    pub health_quantum: u64,
}

/// The random streams of a node. Each purpose has its own, so that a draw for one purpose never
/// changes the numbers of another.
#[derive(Component, Debug)]
pub struct NodeStreams {
    /// Random choices of the policy.
    pub policy: SimRng,
    /// Network delays to the servers.
    pub network: SimRng,
    /// Jitter of retry backoffs.
    pub backoff: SimRng,
}

impl NodeStreams {
    /// Seeds the streams of `node` from the seed and the replication of the run.
    pub fn new(setup: &RunParams, node: NodeId) -> Self {
        Self {
            policy: setup.node_stream(Purpose::Policy, node),
            network: setup.node_stream(Purpose::NetworkOut, node),
            backoff: setup.node_stream(Purpose::Backoff, node),
        }
    }
}
