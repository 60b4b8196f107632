//! When a run went worst. Other figures of a run with a fault average the time before, during and after it.
//!
//! The measured part of the time series is cut into equal parts. What is usual is the best tenth of them: the time before a
//! long failure may be as short. A part is bad if the share of its requests that fail is over twice the usual one and 1 %. If
//! none is, those are bad in which hardly any request ends, or whose p99 is over twice the usual one. Bad parts with hardly
//! anything between them are one stretch. That with most failures counts, or else the longest.

use std::cmp::Reverse;
use std::ops::Range;

use super::columns::window_bins;
use crate::base::time::Nanos;
use crate::config::{Arrivals, Scenario};
use crate::model::result::{Bin, Counts, Outcome, RunResult};

/// Most parts.
const PARTS_MAX: u64 = 100;
/// Fewest parts that tell when.
const PARTS_MIN: u64 = 10;
/// Requests that a part needs: what becomes of a few is chance.
const REQUESTS_MIN: u64 = 200;
/// The same for its p99.
const REQUESTS_MIN_P99: u64 = 500;
/// A bad part has this many times the usual p99 or share of failures.
const FACTOR: f64 = 2.0;
/// And so many more failures, as a share of its requests.
const FAILED_MORE: f64 = 0.01;
/// Requests that arrive in a part in which none end, if that is no chance.
const HANGING_LEAST: u64 = 100;
/// Parts between two bad ones that do not end a stretch.
const GAP: usize = 2;

#[derive(Clone, Debug, PartialEq)]
pub struct Worst {
    /// From the start of the run [ns].
    pub time: Range<Nanos>,
    /// The longest of a part, as the mean over replications [ns]; 0 if no request had a latency.
    pub p99_ns: f64,
    /// The requests that arrived and ended in it.
    pub counts: Counts,
}

/// A part of the time series, in all replications together.
#[derive(Clone, Copy, Default)]
pub struct Part {
    pub counts: Counts,
    /// The mean over its intervals, weighted with their answers [ns]: that of all together is not known. 0 without any.
    pub p99_ns: f64,
}

impl Part {
    pub fn new<'b>(bins: impl Iterator<Item = &'b Bin>) -> Self {
        let (mut counts, mut p99_sum, mut weight) = (Counts::default(), 0.0, 0.0);
        for bin in bins {
            counts.add(&bin.counts);
            if bin.latency_p99_ns > 0 {
                let ok = bin.counts.of(Outcome::Ok).max(1) as f64;
                p99_sum += ok * bin.latency_p99_ns as f64;
                weight += ok;
            }
        }
        Self {
            counts,
            p99_ns: p99_sum / weight.max(1.0),
        }
    }

    fn hangs(&self) -> bool {
        let ended: u64 = self.counts.by_outcome.iter().sum();
        self.counts.arrived > 2 * ended + HANGING_LEAST
    }
}

/// The value of the best tenth.
fn usual(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 10).copied().unwrap_or_default()
}

/// Of the replications of one policy. `None` if nothing happens in the scenario at a certain time, or no part stands out.
pub fn worst(scenario: &Scenario, replications: &[&RunResult]) -> Option<Worst> {
    if scenario.is_calm() && !matches!(scenario.workload.arrivals, Arrivals::Burst { .. }) {
        return None;
    }
    let runs: Vec<&[Bin]> = replications
        .iter()
        .map(|run| window_bins(scenario, run))
        .collect();
    let length = runs.iter().map(|bins| bins.len()).min()?;
    let requests: u64 = replications.iter().map(|run| run.measured.arrived).sum();
    let worst = |requests_min: u64, by_failures: bool| {
        let count = (requests / requests_min).min(PARTS_MAX).min(length as u64);
        if count < PARTS_MIN {
            return None;
        }
        let size = length.div_ceil(count as usize);
        let ends = |first: usize| first..(first + size).min(length);
        let part = |first| Part::new(runs.iter().flat_map(|bins| &bins[ends(first)]));
        let parts: Vec<Part> = (0..length).step_by(size).map(part).collect();
        let failed_most =
            FACTOR * usual(parts.iter().map(|part| part.counts.failed_share())) + FAILED_MORE;
        let p99_most = FACTOR * usual(parts.iter().map(|part| part.p99_ns).filter(|ns| *ns > 0.0));
        let is_bad = |part: &Part| {
            if by_failures {
                part.counts.failed_share() > failed_most
            } else {
                part.hangs() || part.p99_ns > p99_most
            }
        };
        let mut stretches: Vec<Range<usize>> = Vec::new();
        for (at, _) in parts.iter().enumerate().filter(|(_, part)| is_bad(part)) {
            match stretches.last_mut() {
                Some(last) if at <= last.end + GAP => last.end = at + 1,
                _ => stretches.push(at..at + 1),
            }
        }
        let all = |stretch: &Range<usize>| {
            let mut all = Part::default();
            for part in &parts[stretch.clone()] {
                all.counts.add(&part.counts);
                all.p99_ns = all.p99_ns.max(part.p99_ns);
            }
            all
        };
        // The one that loses most requests, and the longest of those that lose none.
        let harm = |stretch: &Range<usize>| {
            let Counts { by_outcome, .. } = all(stretch).counts;
            (
                if by_failures {
                    by_outcome[1..].iter().sum()
                } else {
                    0
                },
                stretch.len(),
            )
        };
        let worst = stretches
            .into_iter()
            .min_by_key(|stretch| Reverse(harm(stretch)))?;
        let part = worst.start * size;
        let mut begin = part..part + size;
        let mut intervals = part..ends((worst.end - 1) * size).end;
        let mut bad = all(&worst);
        if by_failures {
            // How much of them is good depends on the size of the parts.
            let interval = |at: usize| Part::new(runs.iter().map(|bins| &bins[at]));
            let fails = |at: &usize| interval(*at).counts.failed_share() > 0.0;
            let first = intervals.clone().find(fails)?;
            intervals = first..intervals.rev().find(fails)? + 1;
            begin.end = first + 1;
            bad.counts = Part::new(runs.iter().flat_map(|bins| &bins[intervals.clone()])).counts;
        }
        Some((begin, intervals, bad))
    };
    let (begin, intervals, bad) =
        worst(REQUESTS_MIN, true).or_else(|| worst(REQUESTS_MIN_P99, false))?;
    let interval_ns = scenario.engine.sample_interval_ns;
    let window = scenario.window();
    let start_ns = window.start.next_multiple_of(interval_ns);
    // The last interval may reach beyond the end.
    let time = |interval: usize| (start_ns + interval as Nanos * interval_ns).min(window.end);
    // What goes wrong after a fault begins with it.
    let begin = time(begin.start)..time(begin.end);
    let faults = scenario.faults.iter().map(|fault| fault.at_ns);
    let fault_ns = faults.filter(|at_ns| begin.contains(at_ns)).max();
    let start = fault_ns.unwrap_or_else(|| time(intervals.start));
    Some(Worst {
        time: start..time(intervals.end),
        p99_ns: bad.p99_ns,
        counts: bad.counts,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{MILLISECOND, SECOND};
    use crate::config::ChaosConfig;
    use crate::report::columns::fixture;

    /// Method: 100 parts of 100 ms with 1 000 requests each, of which some are bad.
    #[test]
    fn the_longest_bad_stretch_is_found() {
        type Case = (fn(u64) -> bool, u64, u64, Option<(u64, u64)>);
        let mut scenario = fixture::scenario();
        scenario.engine.sample_interval_ns = 100 * MILLISECOND;
        let cases: [Case; 8] = [
            (|_| false, 0, 0, None),
            (|i| i == 10 || (50..65).contains(&i), 90, 0, Some((50, 65))),
            (
                |i| (50..65).contains(&i) && i != 57,
                10,
                120,
                Some((50, 65)),
            ),
            (|i| i >= 40, 90, 0, Some((40, 100))),
            // Most of the run.
            (|i| (11..90).contains(&i), 90, 0, Some((11, 90))),
            // No request is answered, so that there is no latency.
            (|i| (20..80).contains(&i), 0, 1_000, Some((20, 80))),
            // Little worse than the others.
            (|i| i > 60, 19, 9, None),
            // Too much to be an exception.
            (|i| i > 5, 90, 0, None),
        ];
        for (is_bad, p99_ms, failed, expected) in cases {
            let mut run = fixture::result();
            run.measured.arrived = 100_000;
            for (i, bin) in (0..).zip(&mut run.series) {
                let (ms, failed) = if is_bad(i) { (p99_ms, failed) } else { (10, 0) };
                bin.latency_p99_ns = ms * MILLISECOND;
                bin.counts.by_outcome = [1_000 - failed, 0, 0, 0, failed, 0, 0, 0];
            }
            let at = |expected: (u64, u64)| expected.0 * SECOND / 10..expected.1 * SECOND / 10;
            assert_eq!(worst(&scenario, &[&run]), None, "nothing happens");
            let faulty = Scenario {
                chaos: Some(ChaosConfig::default()),
                ..scenario.clone()
            };
            let found = worst(&faulty, &[&run, &run]);
            assert_eq!(found.map(|worst| worst.time), expected.map(at));
        }
    }

    /// Method: half of the requests fail for 1.5 s, whether parts are short or, with few requests, long.
    #[test]
    fn the_share_that_fails_does_not_depend_on_the_number_of_requests() {
        let mut scenario = fixture::scenario();
        scenario.engine.sample_interval_ns = 100 * MILLISECOND;
        scenario.chaos = Some(ChaosConfig::default());
        for arrived in [100_000, 3_000] {
            let mut run = fixture::result();
            run.measured.arrived = arrived;
            for (i, bin) in run.series.iter_mut().enumerate() {
                let failed = if (52..67).contains(&i) { 500 } else { 0 };
                bin.counts.by_outcome = [1_000 - failed, 0, 0, 0, failed, 0, 0, 0];
            }
            let found = worst(&scenario, &[&run]).expect("it is bad");
            assert_eq!(found.time, 5_200 * MILLISECOND..6_700 * MILLISECOND);
            assert!((found.counts.failed_share() - 0.5).abs() < 1e-9);
        }
    }

    /// Method: no response comes for a second. Then those that waited get theirs, until the run ends in the middle of an
    /// interval.
    #[test]
    fn a_time_without_responses_is_bad() {
        let mut scenario = fixture::scenario();
        scenario.engine.sample_interval_ns = 100 * MILLISECOND;
        scenario.duration_ns = 9_950 * MILLISECOND;
        scenario.chaos = Some(ChaosConfig::default());
        let mut run = fixture::result();
        run.measured.arrived = 100_000;
        for (i, bin) in (0..).zip(&mut run.series) {
            let (ended, ms) = match i {
                0..80 => (1_000, 10),
                80..90 => (0, 0),
                _ => (2_000, 1_000),
            };
            (bin.counts.arrived, bin.latency_p99_ns) = (1_000, ms * MILLISECOND);
            bin.counts.by_outcome = [ended, 0, 0, 0, 0, 0, 0, 0];
        }
        let found = worst(&scenario, &[&run]).map(|worst| worst.time);
        assert_eq!(found, Some(8 * SECOND..9_950 * MILLISECOND));
    }
}
