//! Whether the measured figures describe a steady state.
//!
//! The rule, over all replications of a policy together; the first match wins:
//!
//! 1. `overloaded`: less than 99 % of the requests were answered in time, and the servers could not do more: the requests
//!    were too much work (`offered_load >= 1`), or with retries and the like (`utilisation > 0.95`).
//! 2. `backlogged`: work piled up. The mean over the last tenth of the measurement window is more than 1.5 times that of
//!    the first tenth, and higher by more than chance explains, for one of:
//!    * the requests in service or waiting, at all servers and load balancers. Chance: 2 % of the requests that arrived
//!      between the two tenths; nothing if `offered_load >= 1`.
//!    * those that wait, so that many long requests in service do not hide a queue. Chance: the same 2 %, at any load.
//!    * the longest queue of a server, so that one slow server in a large fleet is found. Chance: 6 times the square
//!      root of the number of attempts that a server received on average.
//!
//!    The latencies depend on how long the run was.
//! 3. `refusing`: more than 1 % of the requests were refused by full servers or found no eligible one, though a fifth of all
//!    slots would be free if all were served (`offered_load < 0.8`). The usual cause is herding. The state is steady.
//! 4. `failing`: more than one request in 1 000 failed. The state is steady.
//! 5. `stable`: none of these.
//!
//! Why these limits: what servers cannot keep up with is a share of the arrivals. It grows with the run, while the
//! fluctuations of a stable queue do not, so a longer run or more replications make the status more certain. A slower growth
//! cannot be told from chance. At a server that is exactly full, `n` arrivals and `n` completions differ by a standard
//! deviation of `sqrt(2 n)` or so, and 6 `sqrt(n)` is 4 of them.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::columns::{self, MetricId};
use super::results::Figures;
use crate::config::Scenario;
use crate::model::result::{Bin, RunResult};

/// Success rate below which a system with more load than capacity is overloaded.
const SUCCESS_LEAST: f64 = 0.99;
/// Least share of failed requests that is named.
pub const FAILED_LEAST: f64 = 1e-3;
/// Least growth of the number of requests at the servers that counts as a pile-up.
const GROWTH_FACTOR: f64 = 1.5;
/// The same, as a share of the arrivals.
const GROWTH_SHARE: f64 = 0.02;
/// The same at one server, in square roots of the attempts it received.
const GROWTH_ROOTS: f64 = 6.0;
/// Load below which there should be a slot for every request.
const LOAD_LOW: f64 = 0.8;
/// Utilisation above which servers have no time left.
pub const BUSY: f64 = 0.95;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Stable,
    Failing,
    Refusing,
    Backlogged,
    Overloaded,
}

impl Verdict {
    /// Those of a steady state.
    pub const STEADY: [Self; 3] = [Self::Stable, Self::Failing, Self::Refusing];

    pub fn is_steady(self) -> bool {
        Self::STEADY.contains(&self)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Stable => "stable",
            Self::Failing => "failing",
            Self::Refusing => "refusing",
            Self::Backlogged => "backlogged",
            Self::Overloaded => "overloaded",
        })
    }
}

/// How a run's measured part ended beside how it began, for the verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growth {
    /// Sample intervals in a tenth of the window; 0 if it has too few to show growth.
    tenth: u64,
    /// Requests at servers and load balancers, summed over the first tenth of the intervals, and the last.
    present: [u64; 2],
    /// The same of those that wait.
    #[serde(default)]
    waiting: [u64; 2],
    /// The same of the most requests that wait at one server.
    longest: [u64; 2],
    /// Requests that arrived from the middle of the first tenth to that of the last.
    arrived: u64,
    /// Mean number of attempts that a server received in the window.
    received: u64,
}

impl Growth {
    pub fn of(scenario: &Scenario, result: &RunResult) -> Self {
        let bins = columns::window_bins(scenario, result);
        let tenth = bins.len().div_ceil(10);
        // A beginning and an end that overlap show no growth.
        if bins.len() < 2 * tenth.max(1) {
            return Self::default();
        }
        let last = bins.len() - tenth;
        let ends = |get: fn(&Bin) -> u64| {
            [&bins[..tenth], &bins[last..]].map(|part| part.iter().map(get).sum())
        };
        let received: u64 = result.servers.iter().map(|server| server.picks).sum();
        let between = &bins[tenth / 2..bins.len() - tenth / 2];
        Self {
            tenth: tenth as u64,
            present: ends(|bin| bin.active + bin.waiting + bin.queued),
            waiting: ends(|bin| bin.waiting + bin.queued),
            longest: ends(|bin| bin.waiting_max),
            arrived: between.iter().map(|bin| bin.counts.arrived).sum(),
            received: received / result.servers.len().max(1) as u64,
        }
    }
}

/// The verdict on the replications of one policy. Without any: `Stable`.
pub fn judge(replications: &[&Figures]) -> Verdict {
    // NaN without values: neither above nor below a limit.
    let mean = |metric: MetricId| {
        let values: Vec<f64> = replications
            .iter()
            .filter_map(|run| run.value(metric))
            .collect();
        values.iter().sum::<f64>() / values.len() as f64
    };
    let (load, utilisation) = (mean(MetricId::OfferedLoad), mean(MetricId::Utilization));
    let sum = |metric: MetricId| {
        replications
            .iter()
            .filter_map(|run| run.value(metric))
            .sum::<f64>()
    };
    let (arrived, ok) = (sum(MetricId::Arrived), sum(MetricId::Ok));
    if (load >= 1.0 || utilisation > BUSY) && ok / arrived < SUCCESS_LEAST {
        Verdict::Overloaded
    } else if has_piled_up(replications, load >= 1.0) {
        Verdict::Backlogged
    } else if (load.is_nan() || load < LOAD_LOW)
        && (sum(MetricId::Full) + sum(MetricId::Rejected)) / arrived > 1.0 - SUCCESS_LEAST
    {
        Verdict::Refusing
    } else if ok / arrived < 1.0 - FAILED_LEAST {
        Verdict::Failing
    } else {
        Verdict::Stable
    }
}

fn has_piled_up(replications: &[&Figures], is_overfull: bool) -> bool {
    let growths = || replications.iter().map(|run| &run.growth);
    // They are equally long.
    let tenth = growths().map(|growth| growth.tenth).min().unwrap_or(0) as f64;
    let grew = |ends: fn(&Growth) -> [u64; 2], by_chance: f64| {
        let [first, last] = [0, 1].map(|end| growths().map(|g| ends(g)[end]).sum::<u64>() as f64);
        last > GROWTH_FACTOR * first && (last - first) / tenth > by_chance
    };
    let sum = |get: fn(&Growth) -> u64| growths().map(get).sum::<u64>() as f64;
    let by_chance = GROWTH_SHARE * sum(|growth| growth.arrived);
    tenth > 0.0
        && (grew(
            |growth| growth.present,
            if is_overfull { 0.0 } else { by_chance },
        ) || grew(|growth| growth.waiting, by_chance)
            || grew(
                |growth| growth.longest,
                GROWTH_ROOTS * sum(|growth| growth.received).sqrt(),
            ))
}

#[cfg(test)]
mod tests {
    use crate::report::columns::fixture;
    use crate::report::stability::*;

    fn judge(scenario: &Scenario, results: &[RunResult]) -> Verdict {
        let figures: Vec<Figures> = results
            .iter()
            .map(|result| Figures::of(scenario, result))
            .collect();
        super::judge(&figures.iter().collect::<Vec<_>>())
    }

    /// A run with 100 arrivals in each of 100 intervals, at this load, in which the number of waiting requests
    /// goes linearly from one value to another and one in `lost` requests is refused. A server received 133 attempts.
    fn verdict((from, to): (u64, u64), load: f64, lost: u64) -> Verdict {
        let (scenario, mut result) = (fixture::scenario(), fixture::result());
        for (i, bin) in (0_u64..).zip(&mut result.series) {
            bin.counts.arrived = 100;
            bin.active = 0;
            bin.waiting = (from * (99 - i) + to * i) / 99;
        }
        let refused = result.measured.arrived.checked_div(lost).unwrap_or(0);
        result.measured.by_outcome = [result.measured.arrived - refused, 0, refused, 0, 0, 0, 0, 0];
        result.served = result.measured.arrived;
        result.service_sum_ns =
            (load * scenario.slots() as f64 * scenario.duration_ns as f64) as u128;
        judge(&scenario, &[result])
    }

    /// Goal: a queue that only grows is found, also if it is one of many or at a load balancer; one that comes and goes
    /// is not. Method: 100 intervals with 1 000 arrivals and this queue.
    #[test]
    fn one_queue_that_grows_is_no_steady_state() {
        type Queue = fn(u64) -> u64;
        let queues: [(Queue, Verdict); 2] = [
            (|i| 2 * i, Verdict::Backlogged),
            (|i| 200 * (i % 2), Verdict::Stable),
        ];
        let waits = |bin: &mut Bin, queue| (bin.waiting, bin.waiting_max) = (queue, queue);
        for (queue, expected) in queues {
            let (scenario, mut result) = (fixture::scenario(), fixture::result());
            result.measured.by_outcome = [result.measured.arrived, 0, 0, 0, 0, 0, 0, 0];
            for (i, bin) in (0..).zip(&mut result.series) {
                bin.counts.arrived = 1_000;
                waits(bin, queue(i));
            }
            assert_eq!(judge(&scenario, &[result.clone()]), expected);
            for (i, bin) in (0..).zip(&mut result.series) {
                waits(bin, 0);
                bin.queued = 20 * queue(i);
            }
            assert_eq!(judge(&scenario, &[result.clone()]), expected);
            // Far more are in service than wait.
            result
                .series
                .iter_mut()
                .for_each(|bin| bin.active = 100_000);
            assert_eq!(judge(&scenario, &[result]), expected);
        }
    }

    #[test]
    fn only_growth_beyond_chance_and_losses_above_full_load_are_unstable() {
        for (waiting, load, lost, expected) in [
            ((50, 50), 0.9, 0, Verdict::Stable),
            // Growth by more than 2 % of the arrivals between the middles of the first and last tenth.
            ((0, 300), 0.9, 0, Verdict::Backlogged),
            ((0, 100), 0.9, 0, Verdict::Stable),
            // Growth by less than half.
            ((2000, 2900), 0.9, 0, Verdict::Stable),
            ((0, 100), 1.01, 0, Verdict::Backlogged),
            ((50, 50), 1.2, 50, Verdict::Overloaded),
            ((50, 50), 0.9, 50, Verdict::Failing),
            ((50, 50), 0.7, 50, Verdict::Refusing),
            ((50, 50), 0.7, 100, Verdict::Failing),
            ((50, 50), 0.7, 1000, Verdict::Stable),
            // Exactly 99 % answered is enough.
            ((50, 50), 1.2, 100, Verdict::Failing),
        ] {
            assert_eq!(
                verdict(waiting, load, lost),
                expected,
                "{waiting:?} {load} {lost}"
            );
        }
        let (scenario, mut result) = (fixture::scenario(), fixture::result());
        result.series.truncate(1);
        assert_eq!(judge(&scenario, &[result]), Verdict::Failing);
        assert_eq!(judge(&scenario, &[]), Verdict::Stable);
    }
}
