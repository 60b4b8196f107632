//! The part of an animation frame that describes the load balancers: what the first few believe
//! about the servers, and a sample of the messages. Its size does not grow with the fleet.

use serde::{Deserialize, Serialize};

use crate::util::ids::NodeId;
use crate::util::time::Nanos;

/// The number of nodes whose views are recorded. More do not fit side by side on a phone.
pub const MAX_RECORDED_NODES: u32 = 8;
/// The largest number of servers in a recorded view. More cannot be drawn as columns.
pub const MAX_RECORDED_SERVERS: u32 = 100;

/// Returns the distance between the IDs of the servers in a recorded view, which starts at 0.
pub const fn view_stride(servers: u32) -> u32 {
    servers.div_ceil(MAX_RECORDED_SERVERS)
}

/// The load balancers in one frame.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterFrame {
    /// The first nodes, at most [`MAX_RECORDED_NODES`], at the end of the interval.
    pub nodes: Vec<NodeFrame>,
    /// A sample of the messages of the interval, in order of time. Attempts and failures can belong
    /// to any node. The other kinds belong to one of `nodes`, or to the registry.
    pub messages: Vec<Message>,
    /// The number of attempts for which one sampled attempt or failure stands, on average.
    pub attempts_per_message: u32,
}

/// One load balancer in a [`ClusterFrame`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFrame {
    /// False if the node has crashed or has not started yet.
    pub is_running: bool,
    /// Its requests that failed during the interval.
    pub failed: u64,
    /// The number of servers in the whole fleet that it believes to be down.
    pub believed_down: u32,
    /// The mean age of the load reports of the servers that it believes to be up, if it has any.
    pub view_age_ns: Option<Nanos>,
    /// What it knows about every [`view_stride`]-th server.
    pub view: Vec<ViewEntry>,
}

/// What a node knows about one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewEntry {
    /// The estimated number of requests at the server. Without load reports, these are the node's
    /// own requests.
    pub load: u32,
    /// Whether the node would use the server.
    pub status: BelievedStatus,
}

/// The status of a server in the view of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum BelievedStatus {
    /// The server can get requests, and has room for another one.
    Up,
    /// Its heartbeats have timed out, it failed its health checks, it was ejected, a monitor
    /// reported it, or the policy has marked it as down.
    Down,
    /// It is unknown, draining, removed, or outside the subset of the node.
    Unused,
    /// It is up, but its estimated load has reached its capacity, or the node has reached its limit
    /// of requests to it.
    Full,
}

/// One message between a node and a server, or between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Message {
    /// When `node` sent the attempt, or when any other kind of message arrived.
    pub at_ns: Nanos,
    /// What the message is.
    pub kind: MessageKind,
    /// The node that sends an attempt or a health check, or receives any other kind of message. Its
    /// number is `u32::MAX` for a heartbeat that the registry receives.
    pub node: NodeId,
    /// The ID of the other end: a node for [`MessageKind::Gossip`] and [`MessageKind::DownReport`], and a
    /// server otherwise.
    pub peer: u32,
    /// The time in transit. It includes retransmissions, and is 0 for a failure.
    pub delay_ns: Nanos,
}

/// The kinds of a [`Message`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[repr(u8)]
pub enum MessageKind {
    /// A first attempt, a retry or a hedge.
    Attempt,
    /// An attempt has failed. Its request may still be retried.
    Failure,
    /// A heartbeat that comes directly from its server.
    Heartbeat,
    /// A message of the gossip or membership protocol.
    Gossip,
    /// A gossip message that reports a server as down.
    DownReport,
    /// An active health check on its way to a server.
    HealthCheck,
}
