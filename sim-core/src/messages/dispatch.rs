//! The messages from a node to a server: attempts, cancellations, probes and health checks.

use super::work::Work;
use crate::util::ids::{NodeId, ServerId};
use crate::util::time::Nanos;

/// The content of a message from a node to a server.
///
/// Simultaneous messages with the same attempt number are processed in the order of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ServerMessage {
    /// One attempt of a request.
    Attempt {
        /// An encoded [`Tag`], which the response echoes.
        request: u64,
        /// The work that the server must do.
        work: Work,
    },
    /// Tells the server to drop the attempt with this number without responding. It has no effect
    /// if the attempt has already ended or has not arrived yet.
    Cancel,
    /// Asks for the server's load. A probe does not occupy a slot.
    Probe,
    /// A health check. The value is the network delay of its response, in nanoseconds.
    HealthCheck(Nanos),
}

// Reserved values of `Dispatch::request` that mark messages other than attempts.
const CANCEL: u64 = u64::MAX;
const PROBE: u64 = u64::MAX - 1;
const HEALTH_CHECK: u64 = u64::MAX - 2;

/// Service times below this limit fit into the upper half of a response's `request` without
/// colliding with its reserved values.
pub(super) const INLINE_SERVICE_LIMIT_NS: Nanos = 1 << 31;

/// Tells a node which request a response belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tag {
    /// The node stores the request in this slot.
    Slot(u32),
    /// The node does not store the request, which arrived and was sent at this time.
    ArrivedAt(Nanos),
}

impl Tag {
    /// The encoding of time 0. A smaller value holds a slot in its lower half, and in a response may
    /// hold the service time in its upper half.
    const TIME_ZERO: u64 = INLINE_SERVICE_LIMIT_NS << 32;

    /// Returns the value for [`Dispatch::request`].
    pub(crate) const fn encode(self) -> u64 {
        match self {
            Self::Slot(slot) => slot as u64,
            Self::ArrivedAt(at_ns) => Self::TIME_ZERO + at_ns,
        }
    }

    /// Reads [`Dispatch::request`] or the same field of a response. Only attempts and their responses
    /// have a tag.
    pub(crate) const fn decode(request: u64) -> Option<Self> {
        match request {
            ..Self::TIME_ZERO => Some(Self::Slot(request as u32)),
            HEALTH_CHECK.. => None,
            _ => Some(Self::ArrivedAt(request - Self::TIME_ZERO)),
        }
    }
}

/// A [`ServerMessage`] in transit, in a compact encoding.
///
/// A server processes the messages of a tick in the order of arrival time, node, attempt number and
/// content.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Dispatch {
    /// The arrival time, relative to the start of the tick in which the message arrives. It is less
    /// than 2^29.
    pub(crate) offset_ns: u32,
    /// The receiving server.
    pub(crate) server: ServerId,
    /// The sending node.
    pub(crate) node: NodeId,
    /// The sequence number among the attempts of the sending node. It wraps around.
    pub(crate) attempt: u32,
    /// The tag of an attempt, or a reserved value for other messages. See [`Dispatch::message`].
    pub(crate) request: u64,
    /// The work of an attempt, or the response delay of a health check in nanoseconds.
    pub(super) payload: u64,
}

impl Dispatch {
    /// Encodes `message` for delivery from `node` to `server`.
    #[inline(always)]
    pub(crate) fn new(
        offset_ns: u32,
        node: NodeId,
        server: ServerId,
        attempt: u32,
        message: ServerMessage,
    ) -> Self {
        let (request, payload) = match message {
            ServerMessage::Attempt { request, work } => (request, work.to_bits()),
            ServerMessage::Cancel => (CANCEL, 0),
            ServerMessage::Probe => (PROBE, 0),
            ServerMessage::HealthCheck(delay_ns) => (HEALTH_CHECK, delay_ns),
        };
        Self {
            offset_ns,
            server,
            node,
            attempt,
            request,
            payload,
        }
    }

    /// Decodes the content of the message.
    #[inline]
    pub(crate) const fn message(&self) -> ServerMessage {
        match self.request {
            CANCEL => ServerMessage::Cancel,
            PROBE => ServerMessage::Probe,
            HEALTH_CHECK => ServerMessage::HealthCheck(self.payload),
            request => ServerMessage::Attempt {
                request,
                work: self.work(),
            },
        }
    }

    /// Returns the work of this message, which must be an attempt.
    #[inline]
    pub(crate) const fn work(&self) -> Work {
        Work::from_bits(self.payload)
    }

    /// Returns whether a server processes this message before `other`, which must arrive in the
    /// same tick.
    #[inline]
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        let order = |sent: &Self| (sent.offset_ns, sent.node, sent.attempt);
        order(self)
            .cmp(&order(other))
            .then_with(|| self.message().cmp(&other.message()))
            .is_lt()
    }

    /// Returns whether this is an attempt, as opposed to a cancellation, probe or health check.
    pub(crate) const fn is_attempt(&self) -> bool {
        self.request < HEALTH_CHECK
    }
}
