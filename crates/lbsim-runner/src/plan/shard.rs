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

    /// Returns the runs of `plan` that this shard [contains](Self::contains), with the longest first. It
    /// does not visit the runs of other shards, which may be billions.
    pub fn run_ids(self, plan: &Plan) -> impl Iterator<Item = RunId> {
        let replications = u64::from(plan.replications);
        let positions = (u64::from(self.index)..plan.run_count()).step_by(self.count as usize);
        positions.map(move |position| RunId {
            spec: (position / replications) as u32,
            replication: (position % replications) as u32,
        })
    }
}

impl Default for Shard {
    fn default() -> Self {
        Self::ALL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_lists_the_runs_that_it_contains() {
        let plan = crate::fixtures::sweep().plan;
        for (index, count) in [(0, 1), (2, 3), (5, 1_000), (999, 1_000)] {
            let shard = Shard { index, count };
            let contained = plan.run_ids().filter(|id| shard.contains(&plan, *id));
            assert!(shard.run_ids(&plan).eq(contained), "{shard:?}");
        }
    }
}
