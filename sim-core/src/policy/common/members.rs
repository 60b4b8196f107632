//! Maps positions in a policy's schedule or table to server IDs.
//!
//! Like real load balancers, policies rebuild these structures when their list of servers changes.

use crate::policy::prelude::*;

/// A snapshot of [`Candidates::servers`] that detects when it is out of date.
#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    /// [`Candidates::server_list_changes`] at the last refresh, or `None` before the first.
    changes: Option<u32>,
    /// The server ID at each position, or `None` if positions equal IDs.
    servers: Option<Vec<ServerId>>,
    /// Number of servers in the list.
    pub len: u32,
}

impl Members {
    /// Updates the list. Returns `true` on the first call and whenever the list has changed.
    #[inline]
    pub(crate) fn refresh(&mut self, candidates: &Candidates<'_>) -> bool {
        let changes = candidates.server_list_changes();
        if self.changes == Some(changes) {
            return false;
        }
        let is_subset = candidates.server_count() < candidates.len();
        self.servers = is_subset.then(|| candidates.servers().collect());
        self.len = candidates.server_count();
        self.changes = Some(changes);
        true
    }

    /// Returns the ID of the server at `position`.
    pub(crate) fn server(&self, position: u32) -> ServerId {
        self.servers
            .as_ref()
            .map_or(ServerId(position), |servers| servers[position as usize])
    }

    /// Returns the server IDs in order of position.
    pub(crate) fn iter(&self) -> impl Iterator<Item = ServerId> + '_ {
        (0..self.len).map(|position| self.server(position))
    }
}
