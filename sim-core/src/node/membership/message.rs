//! The messages of the membership protocol.
//!
//! Claims about one member are totally ordered by incarnation and then state, and a member list
//! keeps the highest. Two lists that have received the same claims are therefore equal, regardless
//! of the order of arrival. Only a member itself increases its incarnation.

use crate::util::ids::NodeId;

/// The size of a message without its claims: kind (1), sender (4), sender's incarnation (8),
/// sequence number (4), target (4) and number of claims (2).
const MESSAGE_BYTES: u64 = 23;
/// The size of one claim: node (4), incarnation (8), state (1) and author (4).
const CLAIM_BYTES: u64 = 17;

/// The state of a member. Of two claims with the same incarnation, the one with the later variant
/// wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member is running.
    #[default]
    Alive,
    /// The member did not respond to a probe. It still counts as live.
    Suspect,
    /// The member did not refute a suspicion in time.
    Dead,
    /// The member announced its departure.
    Left,
}

impl MemberState {
    /// Returns whether the member still counts as part of the cluster.
    pub(crate) const fn is_live(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }
}

/// An entry of a member list.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberEntry {
    /// The highest claim about the member so far.
    pub(crate) claim: Claim,
    /// The quantum in which the claim was accepted.
    pub(crate) since: u64,
}

/// A statement about the state of one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Claim {
    /// The member that the claim is about.
    pub(crate) node: NodeId,
    /// The incarnation of the member to which the claim applies.
    pub(crate) incarnation: u64,
    /// The claimed state.
    pub(crate) state: MemberState,
    /// The node that made the claim.
    pub(crate) author: NodeId,
}

impl Claim {
    /// Returns the precedence of the claim. A claim overrides those about the same member that have
    /// a lower rank.
    pub(crate) const fn rank(&self) -> (u64, u8) {
        (self.incarnation, self.state as u8)
    }
}

/// The purpose of a membership message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageKind {
    /// Probes the receiver, which responds with an `Ack`.
    Ping {
        /// Identifies the probe.
        sequence: u32,
    },
    /// Asks the receiver to ping `target` and to relay the result (`ping-req` in SWIM).
    PingFor {
        /// The member to probe.
        target: NodeId,
        /// Identifies the probe.
        sequence: u32,
    },
    /// Confirms that the sender, or the target of a `PingFor`, is alive.
    Ack {
        /// The sequence number of the `Ping` or `PingFor`.
        sequence: u32,
    },
    /// Reports that the target of a `PingFor` did not respond. Only Lifeguard sends it.
    Nack {
        /// The sequence number of the `PingFor`.
        sequence: u32,
    },
    /// Carries the sender's full member list and requests that of the receiver.
    Join,
    /// Carries the sender's full member list, in response to a `Join`.
    State,
    /// Carries recent claims and nothing else.
    Gossip,
}

impl MessageKind {
    /// Returns whether messages of this kind carry the full member list.
    pub(crate) const fn has_full_list(self) -> bool {
        matches!(self, Self::Join | Self::State)
    }
}

/// A message of the membership protocol. Each is also a claim that its sender is alive or has left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MembershipMessage {
    /// The purpose of the message.
    pub kind: MessageKind,
    /// The sender's incarnation.
    pub(crate) incarnation: u64,
    /// Whether the sender is leaving the cluster.
    pub(crate) leaving: bool,
    /// The full member list or some recent claims, depending on the kind.
    pub(crate) claims: Vec<Claim>,
}

impl MembershipMessage {
    /// Returns the size of the message on the wire, without packet headers.
    pub(crate) fn bytes(&self) -> u64 {
        MESSAGE_BYTES + CLAIM_BYTES * self.claims.len() as u64
    }
}
