//! The servers a load balancer may select from, by position in its schedule or table. These are rebuilt when its subset
//! of the servers changes, as in real load balancers.

use super::prelude::*;

#[derive(Clone, Debug, Default)]
pub struct Members {
    /// Changes of the subset seen; `None` before the first look.
    changes: Option<u32>,
    /// By position; `None`: positions are ids.
    servers: Option<Vec<u32>>,
    pub len: u32,
}

impl Members {
    /// Updates the list; true if it has changed, and at the first call.
    #[inline]
    pub fn has_changed(&mut self, candidates: &Candidates<'_>) -> bool {
        let changes = candidates.pool_changes();
        if self.changes == Some(changes) {
            return false;
        }
        let is_part = candidates.choosable() < candidates.len();
        self.servers = is_part.then(|| candidates.servers().collect());
        self.len = candidates.choosable();
        self.changes = Some(changes);
        true
    }

    pub fn server(&self, position: u32) -> u32 {
        self.servers
            .as_ref()
            .map_or(position, |servers| servers[position as usize])
    }

    pub fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        (0..self.len).map(|position| self.server(position))
    }
}
