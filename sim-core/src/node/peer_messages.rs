//! Messages between load balancers.
//!
//! They are sent in control steps and handled in later ones: within a step, load balancers are independent. Delay and loss
//! come from the random stream of the sender.

use std::collections::BTreeMap;

use bevy_ecs::prelude::Component;

use super::counters::NodeCounters;
use super::{gossip, membership};
use crate::base::ids::NodeId;
use crate::base::rng::{Purpose, RngExt, Stream};
use crate::config::setup::Setup;

/// IPv4 and UDP headers of a packet [bytes].
const PACKET_BYTES: u64 = 28;

#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    Gossip(gossip::Message),
    Membership(membership::message::Message),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Letter {
    pub to: u32,
    /// [quanta]
    pub arrival: u64,
    /// Counts the messages of the sender.
    pub sequence: u32,
    pub payload: Payload,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Postage {
    pub packets: u64,
    /// With the headers of all packets.
    pub bytes: u64,
    /// Probability that a packet is lost, and the message with it.
    pub loss: f64,
}

impl Postage {
    /// Of a message with `bytes`, of which a packet takes at most `packet_bytes`.
    pub const fn new(bytes: u64, packet_bytes: u64, loss: f64) -> Self {
        let packets = bytes.div_ceil(packet_bytes);
        Self {
            packets,
            bytes: bytes + packets * PACKET_BYTES,
            loss,
        }
    }
}

#[derive(Component, Debug)]
pub struct PeerOutbox {
    node: u32,
    sequence: u32,
    stream: Stream,
    /// Sent in the present quantum.
    pub letters: Vec<Letter>,
}

impl PeerOutbox {
    pub fn new(setup: &Setup, node: NodeId) -> Self {
        let stream = setup.node_stream(Purpose::PeerNetwork, node);
        Self {
            node: node.0,
            sequence: 0,
            stream,
            letters: Vec::new(),
        }
    }

    pub fn send(
        &mut self,
        setup: &Setup,
        meters: &mut NodeCounters,
        quantum: u64,
        to: u32,
        payload: Payload,
        postage: Postage,
    ) {
        // Lost messages are counted too.
        meters.peer_messages += postage.packets;
        meters.peer_bytes += postage.bytes;
        let sequence = self.sequence;
        self.sequence = sequence.wrapping_add(1);
        let loss = match postage.packets {
            // The power would round.
            0 | 1 => postage.loss,
            packets => 1.0 - libm::pow(1.0 - postage.loss, packets as f64),
        };
        if postage.loss > 0.0 && self.stream.random_bool(loss) {
            return;
        }
        let delay_ns = setup.between_nodes_ns([self.node, to], &mut self.stream);
        let arrival = setup
            .ticks
            .quantum_from(quantum * setup.ticks.quantum_ns + delay_ns);
        self.letters.push(Letter {
            to,
            arrival,
            sequence,
            payload,
        });
    }
}

#[derive(Component, Debug, Default)]
pub struct PeerInbox {
    /// By arrival, sender and sequence: the order in which they are handled.
    pub pending: BTreeMap<(u64, u32, u32), Payload>,
}

impl PeerInbox {
    /// Takes a message that has arrived; also returns its sender.
    pub fn take(&mut self, quantum: u64) -> Option<(u32, Payload)> {
        let first = self
            .pending
            .first_entry()
            .filter(|first| first.key().0 <= quantum)?;
        let ((_, from, _), payload) = first.remove_entry();
        Some((from, payload))
    }

    pub fn next_due(&self) -> Option<u64> {
        self.pending
            .first_key_value()
            .map(|(&(arrival, ..), _)| arrival)
    }
}
