//! What nodes tell each other about a server if they gossip only changes of status.

use super::{Heartbeat, Lifecycle};
use crate::util::ids::ServerId;

/// The status of a server according to one of its monitors. Unlike a [`Heartbeat`], it has no load,
/// so it rarely changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StatusReport {
    /// The server that the report describes.
    pub(crate) server: ServerId,
    /// The version of the newest heartbeat that the monitor knew, or 0 for a configured server
    /// that has not sent one.
    pub(crate) version: u32,
    /// Whether no heartbeat followed that one within the failure timeout.
    pub(crate) is_down: bool,
    /// Whether the server accepts new requests.
    pub(crate) lifecycle: Lifecycle,
    /// The number of requests that the server can serve concurrently.
    pub(crate) capacity: u16,
}

impl StatusReport {
    /// Returns whether the two reports differ in nothing but their version.
    pub(crate) fn agrees_with(&self, other: &Self) -> bool {
        let version = other.version;
        Self { version, ..*self } == *other
    }
}

impl From<&Heartbeat> for StatusReport {
    fn from(heartbeat: &Heartbeat) -> Self {
        Self {
            server: heartbeat.server,
            version: heartbeat.version,
            is_down: false,
            lifecycle: heartbeat.values.lifecycle,
            capacity: heartbeat.values.capacity,
        }
    }
}
