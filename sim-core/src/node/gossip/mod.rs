//! How two load balancers exchange heartbeat data.
//!
//! A node logs what is new to it ([`log`]): entries with rising numbers, of which the newest one about a server is *live*.
//! An exchange sends live entries that the peer has not yet looked at, so its cost depends on what has changed, not on the
//! number of servers.
//!
//! ```text
//! push:       Offer ->        pull:       Ask   ->        push_pull:  Syn   ->
//!                   <- Ask                      <- Delta                    <- Ack (delta, digest)
//!             Delta ->                                                Delta ->
//! ```
//!
//! Invariants, for a node A and a peer B:
//! 1. *Seen.* For every live entry of B's log up to the number `seen` that A keeps for B, A has that version of the server
//!    or a newer one. A raises `seen` only when a delta of B arrives, to the last entry that B looked at for it: such an
//!    entry was in the delta, or A's digest listed it, or B had it from A, or it was dead. An entry that dies is replaced
//!    by a live one with a higher number. So lost, late and repeated messages do no harm, and a delta that is cut at the
//!    packet size is continued in the next exchange.
//! 2. *Lives.* Log numbers start again when a node restarts, with a higher incarnation. Then its peers forget what they
//!    kept for its former life. A delta that was requested in a former life raises nothing.
//! 3. *Given.* A digest lists A's live entries above `given`, so that B does not send what A has. What is missing in it may
//!    be sent once too often.
//!
//! So every completed exchange from B to A sends what A lacks, or raises `seen`. A merge takes the maximum of two versions.
//! All pairs meet again and again, so with a loss below 1 all views become equal.

pub mod log;
pub mod rounds;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use bevy_ecs::prelude::Component;

use crate::base::ids::{NodeId, ServerId};
use crate::base::server_columns::ByServer;
use crate::config::setup::Setup;
use crate::config::{GossipConfig, GossipMode, GossipPayload};
use crate::messages::Report;
use crate::policy::view::{ServerState, View};

use log::ChangeLog;
use rounds::Rounds;

/// A report, as in a heartbeat [bytes].
const ENTRY_BYTES: u64 = 44;
/// Of each message [bytes]: sender 4, incarnations of both 8, kind and count 4, sender's log number 8.
const HEADER_BYTES: u64 = 24;
/// Of a digest [bytes]: incarnation and log number seen 12, last number listed 8.
const DIGEST_BYTES: u64 = 20;
/// A server in a digest [bytes]: id 4, incarnation 4, sequence 8.
const LISTED_BYTES: u64 = 16;
/// Of a delta [bytes]: log numbers from, to, and last listed by the digest.
const DELTA_BYTES: u64 = 24;

/// Large parts are boxed, because messages are moved several times.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// The sender has entries up to this number of its log.
    Offer { incarnation: u32, lsn: u64 },
    /// Requests a delta.
    Ask(Box<Digest>),
    /// Requests a delta and offers one.
    Syn(Box<Digest>),
    /// Answers a `Syn`, and requests a delta.
    Ack(Box<Delta>, Box<Digest>),
    /// Answers an `Ask` or an `Ack`.
    Delta(Box<Delta>),
    /// Requests everything.
    AskAll,
    /// Everything that the sender knows. `asks`: it requests the same.
    Full { reports: Arc<[Report]>, asks: bool },
}

/// What the sender has, as far as it matters to the receiver.
#[derive(Clone, Debug, PartialEq)]
pub struct Digest {
    incarnation: u32,
    /// Of the receiver, as far as the sender knows.
    seen_incarnation: u32,
    /// The sender needs nothing of the receiver's log up to this number.
    seen: u64,
    /// The sender's log is listed up to this number.
    listed_to: u64,
    /// Servers and versions, sorted.
    listed: Vec<(u32, u32)>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Delta {
    incarnation: u32,
    /// The incarnation in which the receiver requested it.
    asked_by: u32,
    /// The part of the sender's log that it covers: after the number `after`, up to `to`.
    after: u64,
    to: u64,
    listed_to: u64,
    reports: Vec<Report>,
}

impl Message {
    const fn delta(&self) -> Option<&Delta> {
        match self {
            Self::Ack(delta, _) | Self::Delta(delta) => Some(delta),
            _ => None,
        }
    }

    pub fn bytes(&self) -> u64 {
        let digest = match self {
            Self::Ask(digest) | Self::Syn(digest) | Self::Ack(_, digest) => {
                DIGEST_BYTES + LISTED_BYTES * digest.listed.len() as u64
            }
            _ => 0,
        };
        let delta = self.delta().map_or(0, |_| DELTA_BYTES);
        HEADER_BYTES + digest + delta + ENTRY_BYTES * self.reports().len() as u64
    }

    pub fn reports(&self) -> &[Report] {
        match self {
            Self::Full { reports, .. } => reports,
            _ => self.delta().map_or(&[], |delta| &delta.reports),
        }
    }
}

/// What a node keeps for one peer: see the invariants.
#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    incarnation: u32,
    seen: u64,
    given: u64,
}

#[derive(Clone, Component, Debug)]
pub struct GossipState {
    pub rounds: Rounds,
    /// New reports of the present control step.
    pub heard: Vec<Report>,
    incarnation: u32,
    pub log: ChangeLog,
    peers: BTreeMap<u32, Peer>,
}

impl GossipState {
    pub fn new(setup: &Setup, node: NodeId) -> Self {
        Self {
            rounds: Rounds::new(setup, node),
            heard: Vec::new(),
            incarnation: 0,
            log: ChangeLog::default(),
            peers: BTreeMap::new(),
        }
    }

    /// The node restarts; `incarnation` is above all earlier ones.
    pub fn reset(&mut self, setup: &Setup, incarnation: u32, quantum: u64) {
        debug_assert!(incarnation > self.incarnation);
        self.incarnation = incarnation;
        self.log = ChangeLog::default();
        self.peers.clear();
        self.rounds.restart(setup, quantum);
    }

    pub fn pause(&mut self) {
        self.rounds.due = None;
    }

    /// The node has forgotten a server, whose versions may start again.
    pub fn forget(&mut self, server: ServerId) {
        self.log
            .entries
            .retain(|entry| entry.report.server != server.0);
    }

    pub fn note_heard(&mut self, versions: &ByServer<u32>) {
        // The log must not depend on the order of merging.
        self.heard
            .sort_unstable_by_key(|report| (report.server, report.version));
        for report in self.heard.drain(..) {
            self.log.push(&report, None, versions);
        }
    }

    pub fn open(&mut self, config: &GossipConfig, peer: u32, versions: &ByServer<u32>) -> Message {
        match (config.payload, config.mode) {
            (_, GossipMode::Pull) => self.ask(config, peer, versions),
            (GossipPayload::Delta, GossipMode::Push) => Message::Offer {
                incarnation: self.incarnation,
                lsn: self.log.last,
            },
            (GossipPayload::Delta, GossipMode::PushPull) => {
                Message::Syn(Box::new(self.digest(config, peer, versions)))
            }
            (GossipPayload::Full, mode) => {
                let asks = mode == GossipMode::PushPull;
                Message::Full {
                    reports: self.log.all(versions),
                    asks,
                }
            }
        }
    }

    /// The message that asks `peer` for what this node lacks, in any mode.
    pub fn ask(&mut self, config: &GossipConfig, peer: u32, versions: &ByServer<u32>) -> Message {
        match config.payload {
            GossipPayload::Delta => Message::Ask(Box::new(self.digest(config, peer, versions))),
            GossipPayload::Full => Message::AskAll,
        }
    }

    /// Merges the reports of a message and returns the response. Calls `on_news` for every server with a new state.
    pub fn receive(
        &mut self,
        config: &GossipConfig,
        view: &mut View,
        from: u32,
        message: &Message,
        mut on_news: impl FnMut(ServerId, &ServerState),
    ) -> Option<Message> {
        // Before the merge: a delta never returns reports to their sender.
        let response = self.response(config, from, message, &view.versions);
        let delta = message.delta();
        // Reports from a former life of the peer are new too, but the peer has forgotten them.
        let source = delta
            .and_then(|delta| self.meet(from, delta.incarnation))
            .map(|_| from);
        for report in message.reports() {
            if view.merge(report) {
                self.log.push(report, source, &view.versions);
                on_news(
                    ServerId(report.server),
                    &view.states[ServerId(report.server)],
                );
            }
        }
        if let Some(delta) = delta.filter(|delta| delta.asked_by == self.incarnation)
            && let Some(peer) = self.meet(from, delta.incarnation)
        {
            // The entries up to `after` were covered by an earlier delta: `after` was `seen` then.
            if delta.after <= peer.seen {
                peer.seen = peer.seen.max(delta.to);
            }
            peer.given = peer.given.max(delta.listed_to);
        }
        response
    }

    fn response(
        &mut self,
        config: &GossipConfig,
        from: u32,
        message: &Message,
        versions: &ByServer<u32>,
    ) -> Option<Message> {
        match message {
            Message::Offer { incarnation, lsn } => {
                let is_news = self.meet(from, *incarnation)?.seen < *lsn;
                is_news.then(|| Message::Ask(Box::new(self.digest(config, from, versions))))
            }
            Message::Ask(digest) | Message::Ack(_, digest) => {
                let delta = self.delta(config, from, digest, versions)?;
                Some(Message::Delta(Box::new(delta)))
            }
            Message::Syn(digest) => {
                let delta = self.delta(config, from, digest, versions)?;
                let digest = self.digest(config, from, versions);
                Some(Message::Ack(Box::new(delta), Box::new(digest)))
            }
            Message::AskAll | Message::Full { asks: true, .. } => Some(Message::Full {
                reports: self.log.all(versions),
                asks: false,
            }),
            Message::Delta(_) | Message::Full { asks: false, .. } => None,
        }
    }

    /// What is kept for an incarnation of a peer; `None` if a later one is known.
    fn meet(&mut self, peer: u32, incarnation: u32) -> Option<&mut Peer> {
        let kept = self.peers.entry(peer).or_default();
        if incarnation > kept.incarnation {
            *kept = Peer {
                incarnation,
                ..Peer::default()
            };
            // It no longer has what it sent.
            for entry in self
                .log
                .entries
                .iter_mut()
                .filter(|entry| entry.from == Some(peer))
            {
                entry.from = None;
            }
        }
        (kept.incarnation == incarnation).then_some(kept)
    }

    fn digest(&mut self, config: &GossipConfig, peer: u32, versions: &ByServer<u32>) -> Digest {
        let kept = self.peers.get(&peer).copied().unwrap_or_default();
        let room = room(config, DIGEST_BYTES, LISTED_BYTES);
        let (mut listed, listed_to) = self.log.collect(kept.given, versions, room, |entry| {
            (entry.from != Some(peer)).then_some((entry.report.server, entry.report.version))
        });
        listed.sort_unstable();
        Digest {
            incarnation: self.incarnation,
            seen_incarnation: kept.incarnation,
            seen: kept.seen,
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
        self.meet(peer, digest.incarnation)?;
        let after = if digest.seen_incarnation == self.incarnation {
            digest.seen
        } else {
            0
        };
        let has = |report: &Report| {
            let listed = &digest.listed;
            listed
                .binary_search_by_key(&report.server, |&(server, _)| server)
                .is_ok_and(|at| listed[at].1 >= report.version)
        };
        let room = room(config, DELTA_BYTES, ENTRY_BYTES);
        let (reports, to) = self.log.collect(after, versions, room, |entry| {
            (entry.from != Some(peer) && !has(&entry.report)).then_some(entry.report)
        });
        let (incarnation, asked_by) = (self.incarnation, digest.incarnation);
        Some(Delta {
            incarnation,
            asked_by,
            after,
            to,
            listed_to: digest.listed_to,
            reports,
        })
    }
}

/// Number of entries that fit into a packet; at least one.
fn room(config: &GossipConfig, fixed: u64, each: u64) -> usize {
    (u64::from(config.mtu_bytes).saturating_sub(HEADER_BYTES + fixed) / each).max(1) as usize
}
