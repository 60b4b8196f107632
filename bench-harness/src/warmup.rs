//! `warmup = "auto"`: finds the length of the warm-up by a pilot run of each policy.
//!
//! Results never come from a pilot run: otherwise the choice of the warm-up would bias them. MSER-5
//! ([`sim_core::report::warmup`]) is applied to two series: the number of requests at the servers, and the mean
//! latency. The longest warm-up of both series and all policies is used.
//!
//! A pilot run has no failures: the warm-up must not cover the crash that a scenario is about.
//!
//! Measured in `tests/all/warmup.rs`: 100 M/M/1 queues at load 0.8 over 7 relaxation times have a bias of
//! -4.1 % in mean latency without a warm-up, and -1.6 % with the one found.

use serde::{Deserialize, Serialize};
use sim_core::base::time::Nanos;
use sim_core::config::Scenario;
use sim_core::model::result::Bin;
use sim_core::report::warmup::mser5;

/// Number of the replication that a pilot run is. Measured ones have lower numbers.
pub const PILOT: u32 = u32::MAX;
/// Intervals of a pilot run, approximately: 200 batches of MSER-5.
const INTERVALS: u64 = 1_000;
/// Least mean number of responses in an interval; with fewer, intervals are joined.
const RESPONSES_MIN: u64 = 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WarmUp {
    /// Requests that arrive earlier are not measured [ns]. At most half of the duration.
    pub warmup_ns: Nanos,
    /// There was no steady state in the first half of the run.
    pub too_short: bool,
}

impl WarmUp {
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self {
            warmup_ns: self.warmup_ns.max(other.warmup_ns),
            too_short: self.too_short || other.too_short,
        }
    }

    #[must_use]
    pub fn applied_to(self, scenario: &Scenario) -> Scenario {
        let mut scenario = Scenario {
            warmup_ns: self.warmup_ns,
            warmup_auto: false,
            ..scenario.clone()
        };
        for fleet in &mut scenario.behind {
            fleet.scenario = self.applied_to(&fleet.scenario);
        }
        scenario
    }
}

pub fn pilot(scenario: &Scenario) -> Scenario {
    let mut pilot = WarmUp::default().applied_to(scenario);
    // The time series ends with the window.
    pilot.drain_ns = 0;
    pilot.faults.clear();
    pilot.chaos = None;
    let quantum_ns = scenario.engine.quantum_ns;
    let quanta = (scenario.duration_ns / INTERVALS / quantum_ns).max(1);
    pilot.engine.sample_interval_ns = quanta * quantum_ns;
    pilot
}

pub fn found(series: &[Bin], interval_ns: Nanos) -> WarmUp {
    let responses: u64 = series.iter().map(|bin| bin.counts.with_latency()).sum();
    let joined = (series.len() as u64 * RESPONSES_MIN)
        .div_ceil(responses.max(1))
        .max(1);
    let joined = usize::try_from(joined)
        .unwrap_or(usize::MAX)
        .min(series.len().max(1));
    let of = |observations: Vec<f64>| {
        let cut = mser5(&observations);
        let intervals = (cut.observations * joined) as u64;
        WarmUp {
            warmup_ns: intervals * interval_ns,
            too_short: cut.too_short,
        }
    };
    let at_servers = |bins: &[Bin]| {
        bins.iter().map(|bin| bin.active + bin.waiting).sum::<u64>() as f64 / joined as f64
    };
    of(series.chunks_exact(joined).map(at_servers).collect()).max(of(latency_ns(series, joined)))
}

/// Mean latency in `joined` intervals. Without a response it is that of the interval before.
fn latency_ns(series: &[Bin], joined: usize) -> Vec<f64> {
    let mean = |bins: &[Bin]| {
        let responses: u64 = bins.iter().map(|bin| bin.counts.with_latency()).sum();
        let sum_ns: u128 = bins.iter().map(|bin| bin.latency_sum_ns).sum();
        (responses > 0).then(|| sum_ns as f64 / responses as f64)
    };
    let means = || series.chunks_exact(joined).map(mean);
    let mut last = means().flatten().next().unwrap_or(0.0);
    let filled = means().map(|mean| {
        last = mean.unwrap_or(last);
        last
    });
    filled.collect()
}

#[cfg(test)]
mod tests {
    use sim_core::base::time::{MILLISECOND, SECOND};
    use sim_core::config::{Fault, FaultKind, PolicyConfig, Targets};
    use sim_core::model::result::Counts;

    use super::*;
    use crate::execute::Executor;
    use crate::fleet;
    use crate::simulate::simulate;

    /// `requests` requests at 10 servers of 4 slots, which fill within some 100 ms.
    fn auto(requests: u64) -> Scenario {
        let mut scenario = fleet::scenario(10, 1, "two_choices", requests);
        scenario.warmup_auto = true;
        scenario
            .policies
            .extend(PolicyConfig::named("lowest_latency"));
        scenario
    }

    /// The warm-up and the number of policies without a steady state.
    fn settled(scenario: &Scenario, threads: usize) -> (Nanos, usize) {
        let executor = Executor::new(Some(threads));
        let results = simulate(scenario.clone(), &executor).expect("no trace");
        let points = results.expect("not stopped").points;
        let scenario = &points[0].scenario;
        assert!(!scenario.warmup_auto);
        assert_eq!(scenario.validate(), Ok(()));
        (
            scenario.warmup_ns,
            points
                .iter()
                .filter(|point| point.is_settled == Some(false))
                .count(),
        )
    }

    /// The number of threads changes nothing either.
    #[test]
    fn the_empty_start_is_found_and_faults_are_left_out() {
        let mut scenario = auto(20_000);
        let (warmup_ns, too_short) = settled(&scenario, 1);
        assert!(
            warmup_ns > 0 && warmup_ns < scenario.duration_ns / 3,
            "{warmup_ns}"
        );
        assert_eq!(too_short, 0);
        scenario.faults.push(Fault {
            at_ns: SECOND,
            for_ns: Some(SECOND),
            kind: FaultKind::Crash {
                servers: Targets::Ids(0..10),
                silent: false,
                vanish: false,
            },
        });
        assert_eq!(settled(&scenario, 3), (warmup_ns, 0));
    }

    /// Intervals with (requests at the servers, responses, latency [ms]).
    fn series(intervals: impl Iterator<Item = (u64, u64, u64)>) -> Vec<Bin> {
        let bin = |(active, responses, latency_ms): (u64, u64, u64)| Bin {
            active,
            counts: Counts {
                arrived: responses,
                by_outcome: [responses, 0, 0, 0, 0, 0, 0, 0],
            },
            latency_sum_ns: u128::from(responses * latency_ms * MILLISECOND),
            ..Bin::default()
        };
        intervals.map(bin).collect()
    }

    #[test]
    fn the_series_that_settles_later_counts_and_few_responses_are_joined() {
        let warmup_ns = |intervals: &dyn Fn(u64) -> (u64, u64, u64)| {
            let warmup = found(&series((0..1_000).map(intervals)), 7);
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
        // 5 intervals make one observation, 25 a batch; the third batch is mixed.
        assert_eq!(warmup_ns(&|i| (step(i, 60, 0, 9), 2, 5)), 75 * 7);
    }

    #[test]
    fn intervals_without_responses_have_the_latency_before() {
        let bins = series([(0, 0, 0), (0, 1, 4), (0, 0, 0), (0, 2, 8)].into_iter());
        assert_eq!(latency_ns(&bins, 1), [4e6, 4e6, 4e6, 8e6]);
        let none = series([(3, 0, 0); 600].into_iter());
        assert!(found(&[], 1).too_short && found(&none, 1).too_short);
    }
}
