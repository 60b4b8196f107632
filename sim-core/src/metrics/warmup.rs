//! Implements `warmup = "auto"`: finds the length of the warmup from a pilot run of each policy.
//!
//! The MSER-5 rule ([`mser5`]) is applied to two time series: the number of requests at the
//! servers, and the mean latency. The longest warmup of both series and all policies is used.
//!
//! Results never come from a pilot run, because choosing the warmup on the same data would bias
//! them. A pilot run has no faults, so that the warmup cannot hide the failure under study.
//!
//! `bench-harness/tests/all/warmup.rs` measures the effect on 100 M/M/1 queues at 80% utilization
//! over 7 relaxation times. The bias in mean latency is -4.1% without a warmup and -1.6% with this
//! one.

use serde::{Deserialize, Serialize};

use super::mser::mser5;
use crate::config::Scenario;
use crate::model::result::SeriesBin;
use crate::util::time::Nanos;

/// The replication number of pilot runs. Measured runs have lower numbers.
pub const PILOT_REPLICATION: u32 = u32::MAX;
/// The approximate number of sample intervals in a pilot run, which gives MSER-5 200 batches.
const PILOT_INTERVALS: u64 = 1_000;
/// Adjacent intervals are merged until they have at least this many responses on average.
const MIN_RESPONSES: u64 = 10;

/// The warmup that a pilot run has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warmup {
    /// Requests that arrive before this time are not measured. It is at most half of the duration.
    pub warmup_ns: Nanos,
    /// Whether the run failed to reach a steady state in its first half.
    pub too_short: bool,
}

impl Warmup {
    /// Returns a warmup that satisfies both `self` and `other`.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self {
            warmup_ns: self.warmup_ns.max(other.warmup_ns),
            too_short: self.too_short || other.too_short,
        }
    }

    /// Returns a copy of the scenario in which all tiers have this fixed warmup.
    #[must_use]
    pub fn applied_to(self, scenario: &Scenario) -> Scenario {
        let mut scenario = Scenario {
            warmup_ns: self.warmup_ns,
            warmup_auto: false,
            ..scenario.clone()
        };
        for fleet in &mut scenario.dependencies {
            fleet.scenario = self.applied_to(&fleet.scenario);
        }
        scenario
    }
}

/// Returns the scenario of the pilot run: no warmup, no faults, and its own sample interval.
pub fn pilot_scenario(scenario: &Scenario) -> Scenario {
    let mut pilot = Warmup::default().applied_to(scenario);
    // The time series ends with the measurement window, so there is no need to drain.
    pilot.drain_ns = 0;
    pilot.faults.clear();
    pilot.chaos = None;
    let quantum_ns = scenario.engine.quantum_ns;
    let quanta = (scenario.duration_ns / PILOT_INTERVALS / quantum_ns).max(1);
    pilot.engine.sample_interval_ns = quanta * quantum_ns;
    pilot
}

/// Finds the warmup in the time series of a pilot run, whose bins are `interval_ns` long.
pub fn detect(series: &[SeriesBin], interval_ns: Nanos) -> Warmup {
    let responses: u64 = series.iter().map(|bin| bin.counts.with_latency()).sum();
    let merged = (series.len() as u64 * MIN_RESPONSES)
        .div_ceil(responses.max(1))
        .max(1);
    let merged = usize::try_from(merged)
        .unwrap_or(usize::MAX)
        .min(series.len().max(1));
    let apply_mser5 = |observations: Vec<f64>| {
        let cut = mser5(&observations);
        let intervals = (cut.observations * merged) as u64;
        Warmup {
            warmup_ns: intervals * interval_ns,
            too_short: cut.too_short,
        }
    };
    let at_servers = |bins: &[SeriesBin]| {
        bins.iter().map(|bin| bin.active + bin.waiting).sum::<u64>() as f64 / merged as f64
    };
    apply_mser5(series.chunks_exact(merged).map(at_servers).collect())
        .max(apply_mser5(latency_ns(series, merged)))
}

/// Returns the mean latency of each group of `merged` intervals. A group without responses repeats
/// the previous value.
fn latency_ns(series: &[SeriesBin], merged: usize) -> Vec<f64> {
    let mean = |bins: &[SeriesBin]| {
        let responses: u64 = bins.iter().map(|bin| bin.counts.with_latency()).sum();
        let sum_ns: u128 = bins.iter().map(|bin| bin.latency_sum_ns).sum();
        (responses > 0).then(|| sum_ns as f64 / responses as f64)
    };
    let means = || series.chunks_exact(merged).map(mean);
    let mut last = means().flatten().next().unwrap_or(0.0);
    let filled = means().map(|mean| {
        last = mean.unwrap_or(last);
        last
    });
    filled.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::result::Counts;
    use crate::util::time::MILLISECOND;

    /// Builds a time series from (requests at the servers, responses, latency in milliseconds).
    fn series(intervals: impl Iterator<Item = (u64, u64, u64)>) -> Vec<SeriesBin> {
        let bin = |(active, responses, latency_ms): (u64, u64, u64)| SeriesBin {
            active,
            counts: Counts {
                arrived: responses,
                by_outcome: [responses, 0, 0, 0, 0, 0, 0, 0],
            },
            latency_sum_ns: u128::from(responses * latency_ms * MILLISECOND),
            ..SeriesBin::default()
        };
        intervals.map(bin).collect()
    }

    #[test]
    fn the_later_series_decides_and_sparse_intervals_are_merged() {
        let warmup_ns = |intervals: &dyn Fn(u64) -> (u64, u64, u64)| {
            let warmup = detect(&series((0..1_000).map(intervals)), 7);
            assert!(!warmup.too_short);
            warmup.warmup_ns
        };
        let step = |i, at, before, after| if i < at { before } else { after };
        assert_eq!(
            warmup_ns(&|i| (step(i, 100, 0, 50), 20, step(i, 200, 90, 30))),
            200 * 7
        );
        assert_eq!(
            warmup_ns(&|i| (step(i, 200, 0, 50), 20, step(i, 100, 90, 30))),
            200 * 7
        );
        // Five intervals make one observation and 25 make a batch. The step is in the third batch.
        assert_eq!(warmup_ns(&|i| (step(i, 60, 0, 9), 2, 5)), 75 * 7);
    }

    #[test]
    fn intervals_without_responses_repeat_the_previous_latency() {
        let bins = series([(0, 0, 0), (0, 1, 4), (0, 0, 0), (0, 2, 8)].into_iter());
        assert_eq!(latency_ns(&bins, 1), [4e6, 4e6, 4e6, 8e6]);
        let no_responses = series([(3, 0, 0); 600].into_iter());
        assert!(detect(&[], 1).too_short && detect(&no_responses, 1).too_short);
    }
}
