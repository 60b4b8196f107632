//! Measures how long a system takes to recover from a fault.

use super::columns::window_bins;
use super::worst_period::Period;
use crate::config::Scenario;
use crate::model::result::{RunResult, SeriesBin};
use crate::util::time::{Nanos, SECOND};

/// Each period needs this many requests, so that its p99 is not dominated by noise.
const MIN_REQUESTS: u64 = 1000;

/// The thresholds above which a period violates the SLO.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RecoveryThresholds {
    /// Highest acceptable error rate.
    pub error_rate: f64,
    /// Highest acceptable p99 latency.
    pub p99_ns: f64,
}

/// Returns the time from the start of the measurement window to the end of the last period that
/// exceeds `limits`, or 0 if none does.
///
/// All replications are pooled. A period is one second long, or longer if there are few requests.
pub fn recovery_time_ns(
    scenario: &Scenario,
    replications: &[&RunResult],
    limits: RecoveryThresholds,
) -> Nanos {
    let runs: Vec<&[SeriesBin]> = replications
        .iter()
        .map(|run| window_bins(scenario, run))
        .collect();
    let length = runs.iter().map(|bins| bins.len()).min().unwrap_or(0);
    let requests: u64 = replications.iter().map(|run| run.measured.arrived).sum();
    let interval_ns = scenario.engine.sample_interval_ns.max(1);
    let bins_per_second = SECOND.div_ceil(interval_ns) as usize;
    let bins_for_enough_requests =
        (length as u64 * MIN_REQUESTS).div_ceil(requests.max(1)) as usize;
    let size = bins_per_second.max(bins_for_enough_requests).max(1);
    let is_bad = |first: &usize| {
        let bins = runs
            .iter()
            .flat_map(|bins| &bins[*first..(first + size).min(length)]);
        let Period { counts, p99_ns } = Period::new(bins);
        counts.error_rate() > limits.error_rate || p99_ns > limits.p99_ns
    };
    let last = (0..length).step_by(size).rev().find(is_bad);
    last.map_or(0, |first| (first + size).min(length) as Nanos * interval_ns)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::columns::fixture;
    use crate::util::time::MILLISECOND;

    /// Each run has 100 intervals of 100 ms with 1,000 requests each.
    #[test]
    fn recovery_takes_until_the_end_of_the_last_bad_second() {
        let mut scenario = fixture::scenario();
        scenario.engine.sample_interval_ns = 100 * MILLISECOND;
        scenario.warmup_ns = 0;
        let limits = RecoveryThresholds {
            error_rate: 0.01,
            p99_ns: 50e6,
        };
        for (bad, failed, p99_ms, expected) in [
            (0..0, 0, 10, 0),
            (20..35, 500, 10, 4 * SECOND),
            (20..35, 0, 100, 4 * SECOND),
            (20..35, 5, 40, 0),
            (95..100, 500, 10, 10 * SECOND),
        ] {
            let mut run = fixture::result();
            run.measured.arrived = 100_000;
            for (i, bin) in run.series.iter_mut().enumerate() {
                let (failed, ms) = if bad.contains(&i) {
                    (failed, p99_ms)
                } else {
                    (0, 10)
                };
                bin.latency_p99_ns = ms * MILLISECOND;
                bin.counts.by_outcome = [1_000 - failed, 0, 0, 0, failed, 0, 0, 0];
            }
            assert_eq!(
                recovery_time_ns(&scenario, &[&run, &run], limits),
                expected,
                "{bad:?} {failed}"
            );
        }
    }
}
