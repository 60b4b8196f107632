//! The message in which a server reports that it is alive, and how busy and how fast it is.

use super::reported_values::{Carrier, ReportedValues};
use crate::util::ids::ServerId;

/// The state of a server at a quantum boundary, as it is reported to the nodes.
///
/// Each of its three numbers answers one question: which of two heartbeats is newer (`version`), how old
/// the load is (`sent_quantum`), and whether the server has failed (`heard_quantum`).
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Heartbeat {
    /// The server that this heartbeat describes.
    pub(crate) server: ServerId,
    /// Higher for newer heartbeats of the same server, even across restarts. It equals `sent_quantum`,
    /// unless a fault falsifies the heartbeat.
    pub(crate) version: u32,
    /// When the server measured the `values`. It is at least 1.
    pub(crate) sent_quantum: u32,
    /// When this copy first reached a node. The failure timeout runs from then. Gossip passes this
    /// time on unchanged, so that an old heartbeat cannot revive a dead server. A real node would send it
    /// as an age, and would compare no clocks.
    pub(crate) heard_quantum: u32,
    /// The server's load, capacity, mean latency and [`Lifecycle`].
    pub(crate) values: ReportedValues,
}

impl Heartbeat {
    /// The size on the wire without packet headers, in bytes: server ID 4, incarnation 4, sequence
    /// number 8, send time 8, and the values.
    pub(crate) const PAYLOAD_BYTES: u64 = 24 + ReportedValues::wire_bytes(Carrier::Heartbeat);

    /// Returns the copy of this heartbeat that reaches a node in `quantum`.
    pub(crate) const fn arriving_in(self, quantum: u64) -> Self {
        Self {
            heard_quantum: quantum as u32,
            ..self
        }
    }

    /// Returns a key that totally orders heartbeats. It makes merging deterministic when two
    /// heartbeats have the same version but different contents.
    pub(crate) fn sort_key(&self) -> impl Ord + use<> {
        let values = self.values.sort_key();
        (self.server, self.version, self.sent_quantum, values)
    }

    /// Hashes the content, to detect different heartbeats of a server with the same version.
    pub(crate) fn content_hash(&self) -> u32 {
        self.values.hash() ^ self.sent_quantum
    }
}

/// Whether a server announces that it accepts new requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lifecycle {
    /// The server accepts requests.
    #[default]
    Serving,
    /// The server finishes its requests and temporarily accepts no new ones.
    Draining,
    /// The server finishes its requests and then leaves the fleet permanently.
    Leaving,
    /// The server's process has stopped, and another may follow. Only service discovery reports this.
    Stopped,
    /// The server has left, and its process has stopped. Only service discovery reports this.
    Removed,
}

impl Lifecycle {
    /// Returns whether the server has been added, and its removal has not begun.
    pub(crate) const fn is_listed(self) -> bool {
        !matches!(self, Self::Leaving | Self::Removed)
    }
}
