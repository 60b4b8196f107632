//! Divides the runs of a plan among processes.

use super::{Plan, RunId};

/// A part of a plan's runs, as selected by `--shard`. Each shard is executed by a separate process,
/// and no run is in two shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The number of this shard, from 0.
    pub index: u32,
    /// The total number of shards.
    pub count: u32,
}

impl Shard {
    /// The single shard that contains all runs.
    pub const ALL: Self = Self { index: 0, count: 1 };

    /// Returns whether the run `id` of `plan` belongs to this shard. Runs are assigned to shards in
    /// round-robin order, longest first, so each shard gets a similar amount of work.
    pub fn contains(self, plan: &Plan, id: RunId) -> bool {
        let position =
            u64::from(id.spec) * u64::from(plan.replications) + u64::from(id.replication);
        position % u64::from(self.count) == u64::from(self.index)
    }
}

impl Default for Shard {
    fn default() -> Self {
        Self::ALL
    }
}
