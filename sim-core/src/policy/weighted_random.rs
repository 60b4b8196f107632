//! An eligible server drawn in proportion to its configured weight. O(1) while most servers are eligible.
//!
//! Source: every proxy's weighted random (Envoy `random`, AWS `weighted_random`).

use std::sync::Arc;

use super::members::Members;
use super::prelude::*;
use super::view::draw_weighted;

settings! {
    pub struct WeightedRandomConfig {
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for WeightedRandomConfig {
    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        let capacity_gate = self.capacity_gate;
        boxed(WeightedRandom {
            draw: WeightedDraw::new(fleet),
            capacity_gate,
        })
    }
}

#[derive(Debug)]
struct WeightedRandom {
    draw: WeightedDraw,
    capacity_gate: bool,
}

impl Policy for WeightedRandom {
    /// Some blind draws, then one scan of all servers: both follow the weights of the eligible servers.
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        for _ in 0..BLIND_DRAWS {
            let server = self.draw.draw(candidates, stream)?;
            if candidates.is_eligible(server, self.capacity_gate) {
                return Some(ServerId(server));
            }
        }
        let eligible = candidates.eligible(self.capacity_gate);
        draw_weighted(
            eligible.map(|server| (ServerId(server), self.draw.weight(server))),
            stream,
        )
    }
}

#[derive(Debug, Default)]
pub struct WeightedDraw {
    weights: Arc<[f64]>,
    members: Members,
    table: AliasTable,
}

impl WeightedDraw {
    pub fn new(fleet: &Fleet) -> Self {
        Self {
            weights: Arc::clone(&fleet.weights),
            ..Self::default()
        }
    }

    pub fn weight(&self, server: u32) -> f64 {
        self.weights[server as usize]
    }

    /// A server, eligible or not. O(1).
    pub fn draw(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<u32> {
        if self.members.has_changed(candidates) {
            let weights: Vec<f64> = self.members.iter().map(|s| self.weight(s)).collect();
            self.table = AliasTable::new(&weights);
        }
        (self.members.len > 0).then(|| self.members.server(self.table.draw(stream.next_u64())))
    }
}

/// Draws from `0..n` in proportion to weights by the alias method (Walker 1977, Vose 1991). O(n) to build, O(1) a draw.
///
/// All columns are equally tall and hold at most two outcomes: their own number up to a threshold, another above.
#[derive(Debug, Default)]
pub struct AliasTable {
    /// Threshold and other outcome of each.
    columns: Vec<(u32, u32)>,
}

impl AliasTable {
    /// Weights are above 0.
    pub fn new(weights: &[f64]) -> Self {
        let mean = weights.iter().sum::<f64>() / weights.len() as f64;
        let mut height: Vec<f64> = weights.iter().map(|weight| weight / mean).collect();
        let (mut low, mut high): (Vec<u32>, Vec<u32>) =
            (0..weights.len() as u32).partition(|&i| height[i as usize] < 1.0);
        let mut columns: Vec<_> = (0..weights.len() as u32)
            .map(|own| (u32::MAX, own))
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
        // The columns left are full but for rounding.
        Self { columns }
    }

    /// The upper half of a random number selects the column, the lower half the outcome in it.
    #[inline]
    pub fn draw(&self, bits: u64) -> u32 {
        let column = ((bits >> 32) * self.columns.len() as u64) >> 32;
        let (threshold, other) = self.columns[column as usize];
        if (bits as u32) < threshold {
            column as u32
        } else {
            other
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Against the definition: probabilities in proportion to weights.
        #[test]
        fn table_holds_the_distribution(
            weights in proptest::collection::vec(1e-3_f64..1e3, 1..60),
        ) {
            let AliasTable { columns } = AliasTable::new(&weights);
            let mut heights = vec![0.0; columns.len()];
            for (own, &(threshold, other)) in columns.iter().enumerate() {
                let share = f64::from(threshold) / 2_f64.powi(32);
                heights[own] += share;
                heights[other as usize] += 1.0 - share;
            }
            let mean = weights.iter().sum::<f64>() / weights.len() as f64;
            for (height, weight) in heights.iter().zip(&weights) {
                prop_assert!((height - weight / mean).abs() < 1e-7, "{height}, {}", weight / mean);
            }
        }
    }
}
