//! The anti-entropy protocol by which two nodes exchange heartbeats.
//!
//! Each node appends the heartbeats that change its view to a [`log`]. Entries have increasing log
//! sequence numbers (LSNs), and the newest entry for a server is *live*. An exchange sends only
//! live entries that the peer has not seen, so its cost depends on the number of changes, not on
//! the number of servers.
//!
//! ```text
//! push:       Offer ->        pull:       Ask   ->        push_pull:  Syn   ->
//!                   <- Ask                      <- Delta                    <- Ack (delta, digest)
//!             Delta ->                                                Delta ->
//! ```
//!
//! These invariants hold for a node A and a peer B:
//!
//! 1. *Seen.* A keeps an LSN `seen` for B. For every live entry of B's log up to `seen`, A holds
//!    that version or a newer one. A raises `seen` only when a delta from B arrives, to the last
//!    entry that B examined for it. Each such entry was in the delta, was listed in A's digest,
//!    came from A, or was dead. An entry that dies is replaced by a live one with a higher LSN.
//!    Lost, late and duplicated messages are therefore harmless, and a delta that was truncated to
//!    the packet size continues in the next exchange.
//! 2. *Incarnations.* When a node restarts, its incarnation increases and its LSNs start over. Its
//!    peers then discard their state for the old incarnation. A delta that an earlier incarnation
//!    requested does not raise `seen`.
//! 3. *Advertised.* A digest lists A's live entries above the LSN `advertised`, so that B does not
//!    send what A already has. If a digest omits an entry, B may send it needlessly.
//!
//! Every completed exchange from B to A therefore sends heartbeats that A lacks, or raises `seen`.
//! A merge keeps the higher of two versions, and every pair of nodes meets repeatedly. All views
//! thus converge, provided that the loss rate is below 100%.

pub(crate) mod log;
pub(crate) mod rounds;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use bevy_ecs::prelude::Component;

use crate::config::setup::RunParams;
use crate::config::{GossipConfig, GossipMode, GossipPayload};
use crate::messages::Heartbeat;
use crate::policy::view::{ServerState, View};
use crate::util::ids::{NodeId, ServerId};
use crate::util::server_columns::ByServer;

use log::ChangeLog;
use rounds::GossipTimer;

/// The size of one heartbeat in a message.
const ENTRY_BYTES: u64 = 44;
/// The size of a message header: sender (4), both incarnations (8), kind and count (4), and the
/// sender's LSN (8).
const HEADER_BYTES: u64 = 24;
/// The fixed size of a digest: the seen incarnation and LSN (12), and the last listed LSN (8).
const DIGEST_BYTES: u64 = 20;
/// The size of one server in a digest: ID (4), incarnation (4) and sequence number (8).
const DIGEST_ENTRY_BYTES: u64 = 16;
/// The fixed size of a delta: its two bounding LSNs, and the last LSN that the digest listed.
const DELTA_BYTES: u64 = 24;

/// A message of the gossip protocol. Large parts are boxed because messages are moved several
/// times.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum GossipMessage {
    /// Announces how far the sender's log extends, so that the receiver can request a delta.
    Offer {
        /// The sender's incarnation.
        incarnation: u32,
        /// The last LSN of the sender's log.
        lsn: u64,
    },
    /// Requests a delta.
    Ask(Box<Digest>),
    /// Requests a delta and offers one.
    Syn(Box<Digest>),
    /// Responds to a `Syn` with a delta, and requests one in return.
    Ack(Box<Delta>, Box<Digest>),
    /// Responds to an `Ask` or an `Ack`.
    Delta(Box<Delta>),
    /// Requests the receiver's full state.
    AskAll,
    /// The sender's full state.
    Full {
        /// The newest heartbeat of every server that the sender knows.
        heartbeats: Arc<[Heartbeat]>,
        /// Whether the sender requests the receiver's full state in return.
        wants_reply: bool,
    },
}

/// A summary of what the sender already has, from which the receiver builds a [`Delta`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Digest {
    incarnation: u32,
    /// The receiver's incarnation, as far as the sender knows.
    seen_incarnation: u32,
    /// The sender needs no entry of the receiver's log up to this LSN.
    seen: u64,
    /// The last LSN of the sender's log that `listed` covers.
    listed_to: u64,
    /// Pairs of a server and the version that the sender holds, sorted by server.
    listed: Vec<(u32, u32)>,
}

/// The heartbeats that the receiver lacks, according to its [`Digest`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Delta {
    incarnation: u32,
    /// The receiver's incarnation at the time when it requested this delta.
    requester_incarnation: u32,
    /// The LSN in the sender's log after which this delta starts.
    after: u64,
    /// The last LSN in the sender's log that this delta covers.
    to: u64,
    /// Echoes [`Digest::listed_to`], which confirms that the digest arrived.
    listed_to: u64,
    heartbeats: Vec<Heartbeat>,
}

impl GossipMessage {
    const fn delta(&self) -> Option<&Delta> {
        match self {
            Self::Ack(delta, _) | Self::Delta(delta) => Some(delta),
            _ => None,
        }
    }

    /// Returns the size of the message on the wire, without packet headers.
    pub(crate) fn bytes(&self) -> u64 {
        let digest = match self {
            Self::Ask(digest) | Self::Syn(digest) | Self::Ack(_, digest) => {
                DIGEST_BYTES + DIGEST_ENTRY_BYTES * digest.listed.len() as u64
            }
            _ => 0,
        };
        let delta = self.delta().map_or(0, |_| DELTA_BYTES);
        HEADER_BYTES + digest + delta + ENTRY_BYTES * self.heartbeats().len() as u64
    }

    /// Returns the heartbeats that the message carries.
    pub(crate) fn heartbeats(&self) -> &[Heartbeat] {
        match self {
            Self::Full { heartbeats, .. } => heartbeats,
            _ => self.delta().map_or(&[], |delta| &delta.heartbeats),
        }
    }
}

/// The progress of the exchanges with one peer. The module documentation states its invariants.
#[derive(Clone, Copy, Debug, Default)]
struct PeerProgress {
    incarnation: u32,
    /// The LSN in the peer's log up to which this node is up to date.
    seen: u64,
    /// The LSN in this node's log up to which the peer has received digests.
    advertised: u64,
}

/// The gossip state of one node.
#[derive(Clone, Component, Debug)]
pub(crate) struct GossipState {
    /// The schedule of this node's gossip rounds.
    pub(crate) rounds: GossipTimer,
    /// The heartbeats from servers that changed the view in the current control step and are not
    /// yet logged.
    pub(crate) unlogged: Vec<Heartbeat>,
    incarnation: u32,
    /// The changes of the view, which are passed on to peers.
    pub(crate) log: ChangeLog,
    peers: BTreeMap<u32, PeerProgress>,
}

impl GossipState {
    /// Creates the state of `node` at time 0 and schedules its first round.
    pub(crate) fn new(setup: &RunParams, node: NodeId) -> Self {
        Self {
            rounds: GossipTimer::new(setup, node),
            unlogged: Vec::new(),
            incarnation: 0,
            log: ChangeLog::default(),
            peers: BTreeMap::new(),
        }
    }

    /// Clears the state after a restart. `incarnation` must be higher than all earlier ones.
    pub(crate) fn reset(&mut self, setup: &RunParams, incarnation: u32, quantum: u64) {
        debug_assert!(incarnation > self.incarnation);
        self.incarnation = incarnation;
        self.log = ChangeLog::default();
        self.peers.clear();
        self.rounds.restart(setup, quantum);
    }

    /// Stops starting rounds until the next [`Self::reset`].
    pub(crate) fn pause(&mut self) {
        self.rounds.due = None;
    }

    /// Removes the log entries of a server that the view has dropped. This is necessary because the
    /// server's versions may start over.
    pub(crate) fn forget(&mut self, server: ServerId) {
        self.log
            .entries
            .retain(|entry| entry.heartbeat.server != server.0);
    }

    /// Moves the heartbeats in [`Self::unlogged`] to the log. `versions` are those of the view.
    pub(crate) fn log_merged(&mut self, versions: &ByServer<u32>) {
        // The log must not depend on the order of merging.
        self.unlogged
            .sort_unstable_by_key(|heartbeat| (heartbeat.server, heartbeat.version));
        for heartbeat in self.unlogged.drain(..) {
            self.log.push(&heartbeat, None, versions);
        }
    }

    /// Returns the first message of an exchange with `peer`.
    pub(crate) fn start_exchange(
        &mut self,
        config: &GossipConfig,
        peer: u32,
        versions: &ByServer<u32>,
    ) -> GossipMessage {
        match (config.payload, config.mode) {
            (_, GossipMode::Pull) => self.pull_request(config, peer, versions),
            (GossipPayload::Delta, GossipMode::Push) => GossipMessage::Offer {
                incarnation: self.incarnation,
                lsn: self.log.last_lsn,
            },
            (GossipPayload::Delta, GossipMode::PushPull) => {
                GossipMessage::Syn(Box::new(self.digest(config, peer, versions)))
            }
            (GossipPayload::Full, mode) => {
                let wants_reply = mode == GossipMode::PushPull;
                GossipMessage::Full {
                    heartbeats: self.log.snapshot(versions),
                    wants_reply,
                }
            }
        }
    }

    /// Returns a message that asks `peer` for the heartbeats that this node lacks, regardless of
    /// the gossip mode.
    pub(crate) fn pull_request(
        &mut self,
        config: &GossipConfig,
        peer: u32,
        versions: &ByServer<u32>,
    ) -> GossipMessage {
        match config.payload {
            GossipPayload::Delta => {
                GossipMessage::Ask(Box::new(self.digest(config, peer, versions)))
            }
            GossipPayload::Full => GossipMessage::AskAll,
        }
    }

    /// Merges the heartbeats in a message from the peer `from` into `view`, and returns the reply,
    /// if any. Calls `on_change` for each server whose state changed.
    pub(crate) fn receive(
        &mut self,
        config: &GossipConfig,
        view: &mut View,
        from: u32,
        message: &GossipMessage,
        mut on_change: impl FnMut(ServerId, &ServerState),
    ) -> Option<GossipMessage> {
        // The reply is built before the merge, so that it never echoes the peer's own heartbeats.
        let response = self.response(config, from, message, &view.versions);
        let delta = message.delta();
        // Heartbeats from an earlier incarnation of the peer are merged too, but the peer no longer
        // has them, so it is not recorded as their source.
        let source = delta
            .and_then(|delta| self.peer_state(from, delta.incarnation))
            .map(|_| from);
        for heartbeat in message.heartbeats() {
            if view.merge(heartbeat) {
                self.log.push(heartbeat, source, &view.versions);
                on_change(
                    ServerId(heartbeat.server),
                    &view.states[ServerId(heartbeat.server)],
                );
            }
        }
        if let Some(delta) = delta.filter(|delta| delta.requester_incarnation == self.incarnation)
            && let Some(peer) = self.peer_state(from, delta.incarnation)
        {
            // Earlier deltas covered the entries up to `after`, which was `seen` at the time.
            if delta.after <= peer.seen {
                peer.seen = peer.seen.max(delta.to);
            }
            peer.advertised = peer.advertised.max(delta.listed_to);
        }
        response
    }

    fn response(
        &mut self,
        config: &GossipConfig,
        from: u32,
        message: &GossipMessage,
        versions: &ByServer<u32>,
    ) -> Option<GossipMessage> {
        match message {
            GossipMessage::Offer { incarnation, lsn } => {
                let has_changes = self.peer_state(from, *incarnation)?.seen < *lsn;
                has_changes
                    .then(|| GossipMessage::Ask(Box::new(self.digest(config, from, versions))))
            }
            GossipMessage::Ask(digest) | GossipMessage::Ack(_, digest) => {
                let delta = self.delta(config, from, digest, versions)?;
                Some(GossipMessage::Delta(Box::new(delta)))
            }
            GossipMessage::Syn(digest) => {
                let delta = self.delta(config, from, digest, versions)?;
                let digest = self.digest(config, from, versions);
                Some(GossipMessage::Ack(Box::new(delta), Box::new(digest)))
            }
            GossipMessage::AskAll
            | GossipMessage::Full {
                wants_reply: true, ..
            } => Some(GossipMessage::Full {
                heartbeats: self.log.snapshot(versions),
                wants_reply: false,
            }),
            GossipMessage::Delta(_)
            | GossipMessage::Full {
                wants_reply: false, ..
            } => None,
        }
    }

    /// Returns the state for `peer`, after resetting it if `incarnation` is new. Returns `None` if
    /// a later incarnation is already known.
    fn peer_state(&mut self, peer: u32, incarnation: u32) -> Option<&mut PeerProgress> {
        let state = self.peers.entry(peer).or_default();
        if incarnation > state.incarnation {
            *state = PeerProgress {
                incarnation,
                ..PeerProgress::default()
            };
            // The peer has restarted, so it no longer has the heartbeats that it sent.
            for entry in self
                .log
                .entries
                .iter_mut()
                .filter(|entry| entry.from == Some(peer))
            {
                entry.from = None;
            }
        }
        (state.incarnation == incarnation).then_some(state)
    }

    fn digest(&mut self, config: &GossipConfig, peer: u32, versions: &ByServer<u32>) -> Digest {
        let state = self.peers.get(&peer).copied().unwrap_or_default();
        let limit = entries_per_packet(config, DIGEST_BYTES, DIGEST_ENTRY_BYTES);
        let (mut listed, listed_to) =
            self.log
                .collect(state.advertised, versions, limit, |entry| {
                    (entry.from != Some(peer))
                        .then_some((entry.heartbeat.server, entry.heartbeat.version))
                });
        listed.sort_unstable();
        Digest {
            incarnation: self.incarnation,
            seen_incarnation: state.incarnation,
            seen: state.seen,
            listed_to,
            listed,
        }
    }

    fn delta(
        &mut self,
        config: &GossipConfig,
        peer: u32,
        digest: &Digest,
        versions: &ByServer<u32>,
    ) -> Option<Delta> {
        self.peer_state(peer, digest.incarnation)?;
        let after = if digest.seen_incarnation == self.incarnation {
            digest.seen
        } else {
            0
        };
        let peer_has = |heartbeat: &Heartbeat| {
            let listed = &digest.listed;
            listed
                .binary_search_by_key(&heartbeat.server, |&(server, _)| server)
                .is_ok_and(|at| listed[at].1 >= heartbeat.version)
        };
        let limit = entries_per_packet(config, DELTA_BYTES, ENTRY_BYTES);
        let (heartbeats, to) = self.log.collect(after, versions, limit, |entry| {
            (entry.from != Some(peer) && !peer_has(&entry.heartbeat)).then_some(entry.heartbeat)
        });
        let (incarnation, requester_incarnation) = (self.incarnation, digest.incarnation);
        Some(Delta {
            incarnation,
            requester_incarnation,
            after,
            to,
            listed_to: digest.listed_to,
            heartbeats,
        })
    }
}

/// Returns how many entries fit into one packet, but at least one.
fn entries_per_packet(config: &GossipConfig, fixed_bytes: u64, entry_bytes: u64) -> usize {
    (u64::from(config.mtu_bytes).saturating_sub(HEADER_BYTES + fixed_bytes) / entry_bytes).max(1)
        as usize
}
