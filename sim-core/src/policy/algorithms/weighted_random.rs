//! Draws an eligible server in proportion to its configured weight.
//!
//! Cost: O(1) while most servers are eligible. Source: the weighted random policy of many proxies,
//! such as AWS's `weighted_random`.

use std::sync::Arc;

use crate::policy::common::members::Members;
use crate::policy::prelude::*;
use crate::policy::view::draw_weighted;

settings! {
    /// Settings of the `weighted_random` policy, which AWS ALB and many proxies offer.
    pub struct WeightedRandomConfig {
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

impl Parameters for WeightedRandomConfig {
    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        let capacity_gate = self.capacity_gate;
        boxed(WeightedRandom {
            draw: WeightedDraw::new(context),
            capacity_gate,
        })
    }
}

#[derive(Debug)]
struct WeightedRandom {
    draw: WeightedDraw,
    capacity_gate: Gate,
}

impl Policy for WeightedRandom {
    /// Draws from all servers a few times, and scans the eligible ones if no draw was eligible.
    /// Either way, an eligible server is selected in proportion to its weight.
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        for _ in 0..MAX_RANDOM_DRAWS {
            let server = self.draw.draw(candidates, stream)?;
            if candidates.is_eligible(server, self.capacity_gate) {
                return Some(server);
            }
        }
        let eligible = candidates.eligible(self.capacity_gate);
        draw_weighted(
            eligible.map(|server| (server, self.draw.weight(server))),
            stream,
        )
    }
}

/// Draws servers in proportion to their configured weights.
#[derive(Debug, Default)]
pub(crate) struct WeightedDraw {
    weights: Arc<[f64]>,
    members: Members,
    table: AliasTable,
}

impl WeightedDraw {
    /// Creates the sampler. Its table is built on the first draw.
    pub(crate) fn new(context: &PolicyContext) -> Self {
        Self {
            weights: Arc::clone(&context.weights),
            ..Self::default()
        }
    }

    /// Returns the configured weight of `server`.
    pub(crate) fn weight(&self, server: ServerId) -> f64 {
        self.weights[server]
    }

    /// Draws a server, eligible or not, or returns `None` if there are no servers. O(1) unless the
    /// list of servers has changed.
    pub(crate) fn draw(
        &mut self,
        candidates: &Candidates<'_>,
        stream: &mut SimRng,
    ) -> Option<ServerId> {
        if self.members.refresh(candidates) {
            let weights: Vec<f64> = self.members.iter().map(|s| self.weight(s)).collect();
            self.table = AliasTable::new(&weights);
        }
        (self.members.len > 0).then(|| self.members.server(self.table.draw(stream.next_u64())))
    }
}

/// Draws from `0..n` in proportion to weights with the alias method (Walker 1977, Vose 1991).
/// Building takes O(n) and a draw O(1).
///
/// The table has `n` equally likely columns. Each yields its own index below a threshold, and one
/// other index, its alias, above it.
#[derive(Debug, Default)]
pub(crate) struct AliasTable {
    /// The threshold and alias of each column.
    columns: Vec<(u32, u32)>,
}

impl AliasTable {
    /// Builds the table. All weights must be positive.
    pub(crate) fn new(weights: &[f64]) -> Self {
        let mean = weights.iter().sum::<f64>() / weights.len() as f64;
        let mut height: Vec<f64> = weights.iter().map(|weight| weight / mean).collect();
        let (mut low, mut high): (Vec<u32>, Vec<u32>) =
            (0..weights.len() as u32).partition(|&i| height[i as usize] < 1.0);
        let mut columns: Vec<_> = (0..weights.len() as u32)
            .map(|index| (u32::MAX, index))
            .collect();
        while let (Some(&short), Some(&tall)) = (low.last(), high.last()) {
            low.pop();
            let threshold = (height[short as usize] * 2_f64.powi(32)) as u32;
            columns[short as usize] = (threshold, tall);
            height[tall as usize] -= 1.0 - height[short as usize];
            if height[tall as usize] < 1.0 {
                high.pop();
                low.push(tall);
            }
        }
        // The remaining columns are full, apart from rounding errors.
        Self { columns }
    }

    /// Maps 64 random bits to an index. The upper half selects the column, and the lower half is
    /// compared with its threshold.
    #[inline]
    pub(crate) fn draw(&self, bits: u64) -> u32 {
        let column = ((bits >> 32) * self.columns.len() as u64) >> 32;
        let (threshold, alias) = self.columns[column as usize];
        if (bits as u32) < threshold {
            column as u32
        } else {
            alias
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// The table's probabilities must be proportional to the weights.
        #[test]
        fn table_holds_the_distribution(
            weights in proptest::collection::vec(1e-3_f64..1e3, 1..60),
        ) {
            let AliasTable { columns } = AliasTable::new(&weights);
            let mut heights = vec![0.0; columns.len()];
            for (index, &(threshold, alias)) in columns.iter().enumerate() {
                let share = f64::from(threshold) / 2_f64.powi(32);
                heights[index] += share;
                heights[alias as usize] += 1.0 - share;
            }
            let mean = weights.iter().sum::<f64>() / weights.len() as f64;
            for (height, weight) in heights.iter().zip(&weights) {
                prop_assert!((height - weight / mean).abs() < 1e-7, "{height}, {}", weight / mean);
            }
        }
    }
}
