//! The messages of the gossip protocol, and their size on the wire.

use super::table::{Entry, Exchange, HEADER_BYTES, Reply};
use crate::config::GossipConfig;
use crate::messages::Heartbeat;
use crate::messages::status_report::StatusReport;
use crate::node::cluster::PeerContext;
use crate::node::peer_messages::{Payload, Transmission};
use crate::util::ids::{NodeId, ServerId};

impl Entry for Heartbeat {
    /// The size of the heartbeat, plus 4 bytes for the time since it first reached a node.
    const BYTES: u64 = Self::PAYLOAD_BYTES + 4;

    fn server(&self) -> ServerId {
        self.server
    }

    fn rank(&self) -> u64 {
        self.version.into()
    }
}

/// A message of the gossip protocol.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum GossipMessage {
    /// Part of an exchange of heartbeats.
    Heartbeats(Exchange<Heartbeat>),
    /// Part of an exchange of statuses.
    Statuses(Exchange<StatusReport>),
    /// Asks another monitor whether it has received newer heartbeats than the ones in these
    /// reports.
    Overdue(Vec<StatusReport>),
    /// Responds to an `Overdue` message with the newer heartbeats that the sender has received.
    Heard(Vec<StatusReport>),
}

impl GossipMessage {
    /// Returns whether the message carries a report that a server is down.
    pub(crate) fn reports_down(&self) -> bool {
        matches!(self, Self::Statuses(exchange) if exchange.entries().any(|report| report.is_down))
    }

    /// Splits the message into packets.
    pub(super) fn transmission(&self, config: &GossipConfig) -> Transmission {
        Transmission::new(self.bytes(), config.mtu_bytes.into(), config.loss)
    }

    /// Returns the size of the message on the wire, without packet headers.
    fn bytes(&self) -> u64 {
        match self {
            Self::Heartbeats(exchange) => exchange.bytes(),
            Self::Statuses(exchange) => exchange.bytes(),
            Self::Overdue(reports) | Self::Heard(reports) => status_message_bytes(reports),
        }
    }
}

/// Returns the size of a message with these `reports`, without packet headers.
pub(in crate::node) const fn status_message_bytes(reports: &[StatusReport]) -> u64 {
    HEADER_BYTES + StatusReport::BYTES * reports.len() as u64
}

/// Sends the messages of `reply` to the node `to`, each in the variant `wrap`.
pub(super) fn send_reply<E>(
    context: &mut PeerContext<'_>,
    config: &GossipConfig,
    to: NodeId,
    reply: Reply<E>,
    wrap: fn(Exchange<E>) -> GossipMessage,
) {
    if reply.streamed_bytes > 0 {
        let stream = Transmission::new(reply.streamed_bytes, config.mtu_bytes.into(), 0.0);
        stream.count(context.counters);
        context.outbox.streamed_packets.push((to, stream.packets));
    }

    for exchange in reply.messages {
        send(context, config, to, wrap(exchange));
    }
}

/// Sends `message` to the node `to`.
pub(super) fn send(
    context: &mut PeerContext<'_>,
    config: &GossipConfig,
    to: NodeId,
    message: GossipMessage,
) {
    let transmission = message.transmission(config);
    context.outbox.send(
        context.params,
        context.counters,
        context.quantum,
        to,
        Payload::Gossip(message),
        transmission,
    );
}
