//! The latency that a server reports in its responses to probes: an estimate for the present load.
//!
//! Prequal (Wydrowski et al., NSDI 2024): the median of recent latencies that were measured near the present load. Here:
//! of the last `KEPT` completions, the `NEAREST` in load, newer ones first. The paper gives neither number.
//!
//! The estimate decays while nothing is completed (`heartbeat.latency_decay`). Otherwise policies would avoid a server for
//! ever after a few slow completions.

use std::cmp::Reverse;

use super::LatencyMean;
use crate::base::sorted_window::SortedWindow;
use crate::base::time::Nanos;

const KEPT: usize = 64;
const NEAREST: usize = 9;

#[derive(Clone, Debug)]
pub struct LatencySamples {
    samples: SortedWindow<Sample>,
    added: u64,
    newest_ns: Nanos,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Sample {
    /// Requests in the server when this one arrived.
    met: u32,
    number: u64,
    /// [ns], as bits: these order numbers that are not negative.
    latency_bits: u32,
}

impl Default for LatencySamples {
    fn default() -> Self {
        Self {
            samples: SortedWindow::new(KEPT),
            added: 0,
            newest_ns: 0,
        }
    }
}

impl LatencySamples {
    /// `met`: requests in the server when this one arrived.
    pub fn add(&mut self, at_ns: Nanos, met: u32, latency_ns: f32) {
        let latency_bits = latency_ns.to_bits();
        self.samples.add(Sample {
            met,
            number: self.added,
            latency_bits,
        });
        self.added += 1;
        self.newest_ns = at_ns;
    }

    /// For a request that arrives now and finds `load` others; 0 before the first completion.
    pub fn estimate_ns(&self, at_ns: Nanos, load: u32, decay_ns: Option<Nanos>) -> f32 {
        let mean_ns = self.median_ns(load);
        LatencyMean {
            mean_ns,
            last_ns: self.newest_ns,
        }
        .reported_ns(at_ns, decay_ns)
    }

    fn median_ns(&self, load: u32) -> f32 {
        let all = self.samples.sorted();
        let (mut below, mut above) = all.split_at(all.partition_point(|sample| sample.met < load));
        // The first ones above, which have met the same load. On both sides the newest is the last.
        let mut right = &above[..0];
        let (mut nearest, mut count) = ([0; NEAREST], 0);
        while count < NEAREST {
            if right.is_empty()
                && let Some(&Sample { met, .. }) = above.first()
            {
                (right, above) = above.split_at(above.partition_point(|sample| sample.met == met));
            }
            let order = |sample: &Sample| (sample.met.abs_diff(load), Reverse(sample.number));
            let is_left = match (below.last(), right.last()) {
                (Some(left), Some(right)) => order(left) < order(right),
                (left, _) => left.is_some(),
            };
            let side = if is_left { &mut below } else { &mut right };
            let Some(next) = side.split_off_last() else {
                break;
            };
            nearest[count] = next.latency_bits;
            count += 1;
        }
        let nearest = &mut nearest[..count];
        nearest.sort_unstable();
        nearest
            .get(count / 2)
            .map_or(0.0, |&bits| f32::from_bits(bits))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_estimate_decays_while_nothing_is_completed() {
        let mut samples = LatencySamples::default();
        samples.add(1_000, 0, 50.0);
        let at = |at_ns| samples.estimate_ns(at_ns, 0, Some(500));
        assert!((at(1_000) - 50.0).abs() < 1e-6);
        assert!((f64::from(at(1_500)) - 50.0 * libm::exp(-1.0)).abs() < 1e-5);
        assert!((samples.estimate_ns(9_000, 0, None) - 50.0).abs() < 1e-6);
    }

    proptest! {
        #[test]
        fn the_estimate_is_the_median_of_the_nearest(
            all in proptest::collection::vec((0_u32..12, 1_u32..1_000), 0..150),
            load in 0_u32..14,
        ) {
            let mut samples = LatencySamples::default();
            for &(met, ns) in &all {
                samples.add(7, met, ns as f32);
            }
            let mut kept: Vec<_> = all.iter().rev().take(KEPT).collect();
            kept.sort_by_key(|(met, _)| met.abs_diff(load)); // Stable: newer ones first.
            let mut near: Vec<u32> = kept.iter().take(NEAREST).map(|(_, ns)| *ns).collect();
            near.sort_unstable();
            let median = near.get(near.len() / 2).copied().unwrap_or(0);
            prop_assert_eq!(samples.median_ns(load).to_bits(), (median as f32).to_bits());
        }
    }
}
