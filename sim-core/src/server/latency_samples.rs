//! The latency estimate that a server returns to Prequal's probes.
//!
//! Prequal (Wydrowski et al., NSDI 2024) uses the median of recent latencies that were measured at
//! about the current load. This module takes the [`NEAREST_SAMPLES`] samples closest in load from
//! the last [`WINDOW_LEN`] completions, and prefers newer ones. The paper gives neither number.
//!
//! The estimate decays while nothing completes (`heartbeat.latency_decay`). Otherwise a few slow
//! completions would make policies avoid a server permanently.

use std::cmp::Reverse;

use super::LatencyEwma;
use crate::util::sorted_window::SortedWindow;
use crate::util::time::Nanos;

/// Number of recent completions that are kept.
const WINDOW_LEN: usize = 64;
/// Number of samples whose median is the estimate.
const NEAREST_SAMPLES: usize = 9;

/// A server's recent latencies, each with the load that the request found on arrival.
#[derive(Clone, Debug)]
pub(crate) struct LatencySamples {
    samples: SortedWindow<Sample>,
    added: u64,
    newest_ns: Nanos,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Sample {
    /// Number of requests in the server when this one arrived.
    load_at_arrival: u32,
    sequence: u64,
    /// The bits of the `f32` latency. For non-negative floats, they sort like the values.
    latency_bits: u32,
}

impl Default for LatencySamples {
    fn default() -> Self {
        Self {
            samples: SortedWindow::new(WINDOW_LEN),
            added: 0,
            newest_ns: 0,
        }
    }
}

impl LatencySamples {
    /// Records a request that completed at `at_ns`, and found `load_at_arrival` others in the
    /// server.
    pub(crate) fn add(&mut self, at_ns: Nanos, load_at_arrival: u32, latency_ns: f32) {
        let latency_bits = latency_ns.to_bits();
        self.samples.add(Sample {
            load_at_arrival,
            sequence: self.added,
            latency_bits,
        });
        self.added += 1;
        self.newest_ns = at_ns;
    }

    /// Estimates the latency of a request that arrives at `at_ns` and finds `load` others. Returns
    /// 0 before the first completion.
    pub(crate) fn estimate_ns(&self, at_ns: Nanos, load: u32, decay_ns: Option<Nanos>) -> f32 {
        let mean_ns = self.median_ns(load);
        LatencyEwma {
            mean_ns,
            last_ns: self.newest_ns,
        }
        .reported_ns(at_ns, decay_ns)
    }

    fn median_ns(&self, load: u32) -> f32 {
        let samples = self.samples.sorted();
        let (mut below, mut above) =
            samples.split_at(samples.partition_point(|sample| sample.load_at_arrival < load));
        // `right` is the next run of samples with equal load from `above`. Taking from the end of
        // `right` or `below` yields the newest sample of the nearest load.
        let mut right = &above[..0];
        let (mut nearest, mut count) = ([0; NEAREST_SAMPLES], 0);
        while count < NEAREST_SAMPLES {
            if right.is_empty()
                && let Some(&Sample {
                    load_at_arrival, ..
                }) = above.first()
            {
                (right, above) = above.split_at(
                    above.partition_point(|sample| sample.load_at_arrival == load_at_arrival),
                );
            }
            let order = |sample: &Sample| {
                (
                    sample.load_at_arrival.abs_diff(load),
                    Reverse(sample.sequence),
                )
            };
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
            completions in proptest::collection::vec((0_u32..12, 1_u32..1_000), 0..150),
            load in 0_u32..14,
        ) {
            let mut samples = LatencySamples::default();
            for &(load_at_arrival, ns) in &completions {
                samples.add(7, load_at_arrival, ns as f32);
            }
            let mut kept: Vec<_> = completions.iter().rev().take(WINDOW_LEN).collect();
            kept.sort_by_key(|(load_at_arrival, _)| load_at_arrival.abs_diff(load)); // Stable: newer ones first.
            let mut near: Vec<u32> = kept.iter().take(NEAREST_SAMPLES).map(|(_, ns)| *ns).collect();
            near.sort_unstable();
            let median = near.get(near.len() / 2).copied().unwrap_or(0);
            prop_assert_eq!(samples.median_ns(load).to_bits(), (median as f32).to_bits());
        }
    }
}
