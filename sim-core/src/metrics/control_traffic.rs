//! The messages with which load balancers learn the state of the servers and of each other.

use serde::{Deserialize, Serialize};

/// The bytes of one health check. Each direction carries 40 bytes of TCP/IP headers and one line of
/// text.
pub(super) const CHECK_BYTES: u64 = 160;

/// The control messages of one or all load balancers in some period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlTraffic {
    /// Heartbeats that load balancers or the registry received.
    pub heartbeats: u64,
    /// Probes, and load signals that were not attached to responses.
    pub load_signals: u64,
    /// Load reports received in responses.
    pub response_reports: u64,
    /// Health checks sent.
    pub checks: u64,
    /// Packets sent between load balancers, or to them by the registry.
    pub peer_messages: u64,
    /// The size of the `peer_messages`, including headers.
    pub peer_bytes: u64,
    /// The part of `peer_messages` that belongs to the membership protocol.
    pub member_messages: u64,
    /// The size of the `member_messages`, including headers.
    pub member_bytes: u64,
}

impl ControlTraffic {
    /// Adds the counts of `other`.
    pub(crate) const fn add(&mut self, other: &Self) {
        self.heartbeats += other.heartbeats;
        self.load_signals += other.load_signals;
        self.response_reports += other.response_reports;
        self.checks += other.checks;
        self.peer_messages += other.peer_messages;
        self.peer_bytes += other.peer_bytes;
        self.member_messages += other.member_messages;
        self.member_bytes += other.member_bytes;
    }

    /// Returns the increase since `earlier`, a previous value of the same counts.
    #[must_use]
    pub(crate) const fn since(&self, earlier: &Self) -> Self {
        Self {
            heartbeats: self.heartbeats - earlier.heartbeats,
            load_signals: self.load_signals - earlier.load_signals,
            response_reports: self.response_reports - earlier.response_reports,
            checks: self.checks - earlier.checks,
            peer_messages: self.peer_messages - earlier.peer_messages,
            peer_bytes: self.peer_bytes - earlier.peer_bytes,
            member_messages: self.member_messages - earlier.member_messages,
            member_bytes: self.member_bytes - earlier.member_bytes,
        }
    }

    /// Returns the number of messages. A health check or a poll with its response counts as one.
    pub const fn messages(&self) -> u64 {
        self.heartbeats + self.load_signals + self.checks + self.peer_messages
    }
}
