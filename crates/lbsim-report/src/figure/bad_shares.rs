//! Computes the share of a run's requests that fail or are slow over time, from the counts in which the run has found
//! its outages. A value never mixes an outage with healthy time, or the time before a fault with the time after it.

use std::ops::Range;
use std::sync::Arc;

use sim_core::config::Scenario;
use sim_core::metrics::incident::{IncidentResult, StepRequests, Timeline, ends_outage};
use sim_core::model::slo_limit::SloLimit;
use sim_core::util::time::{Nanos, seconds};

use super::lines::Sample;

/// Within an outage, a value covers at least this many requests. With fewer, chance would often put it below a limit
/// of 1%, although the whole outage counts as downtime.
const MIN_OUTAGE_REQUESTS: f64 = 100.0;

/// An outage gets no value of its own if the other values last more than this many times as long. The few requests that a
/// crash meets in flight would otherwise be a hairline near 100%, which flattens the outages that matter.
const MAX_LENGTH_RATIO: Nanos = 4;

/// The requests that arrived in a time span which lies either inside or outside an outage.
#[derive(Clone, Debug)]
pub(super) struct BadShare {
    pub time_ns: Range<Nanos>,
    pub is_outage: bool,
    follows_change: bool,
    /// Whether the steps have any requests, even if all of them belong to an adjacent outage.
    has_traffic: bool,
    pub requests: f64,
    pub bad: f64,
}

impl BadShare {
    /// Returns the percentage of the requests that are bad, or `None` if no request arrives in the steps around them.
    pub(super) fn percent(&self) -> Option<f64> {
        match self.requests {
            0.0 => self.has_traffic.then_some(0.0),
            _ => Some(100.0 * self.bad / self.requests),
        }
    }

    pub(super) const fn length_ns(&self) -> Nanos {
        self.time_ns.end - self.time_ns.start
    }

    /// Returns the two ends of the horizontal line that shows this share.
    pub(super) fn to_samples(&self) -> [Sample; 2] {
        [self.time_ns.start, self.time_ns.end].map(|ns| Sample::new(seconds(ns), self.percent()))
    }

    fn is_enough(&self, min_length_ns: Nanos) -> bool {
        self.length_ns() >= min_length_ns
            && (!self.is_outage || self.requests >= MIN_OUTAGE_REQUESTS)
    }

    /// Adds the requests of `next`, which starts where this share ends.
    fn extend(&mut self, next: &Self) {
        self.time_ns.end = next.time_ns.end;
        self.has_traffic |= next.has_traffic;
        self.requests += next.requests;
        self.bad += next.bad;
    }
}

/// A run whose line a chart draws.
#[derive(Clone, Copy)]
pub(super) struct DrawnRun<'r> {
    pub run: &'r IncidentResult,
    /// The runs with which it can share outages, including itself.
    pub all: &'r [Arc<IncidentResult>],
    pub scenario: &'r Scenario,
    /// Whether the downtime is only a lower bound.
    pub is_unrecovered: bool,
}

impl DrawnRun<'_> {
    /// Lists the shares of failed requests. They come from the intervals of the timeline before the incident, and wherever
    /// the run has stored no steps.
    pub(super) fn list_error_shares(self) -> Vec<BadShare> {
        let mut counts = list_intervals(&self.run.timeline);
        let is_on_errors = |limit: &SloLimit| matches!(limit, SloLimit::Errors { class: None, .. });
        if let Some(limit) = self.run.limits.iter().position(is_on_errors)
            && let Some(steps) = self.list_steps(limit)
        {
            counts.retain(|interval| interval.time_ns.end <= self.run.start_ns);
            counts.extend(steps);
        }
        self.split(&counts)
    }

    /// Lists the shares of the requests that are bad for the limit at the index `limit`, from the start of the
    /// incident on. The list is empty if the run has stored no steps.
    pub(super) fn list_shares(self, limit: usize) -> Vec<BadShare> {
        self.split(&self.list_steps(limit).unwrap_or_default())
    }

    fn list_steps(self, limit: usize) -> Option<Vec<StepRequests>> {
        let all: Vec<_> = self.all.iter().map(AsRef::as_ref).collect();
        self.run.list_steps(self.scenario, &all, limit)
    }

    /// Divides `steps` at the outages. An outage that has not ended lasts beyond its last bad request.
    fn split(self, steps: &[StepRequests]) -> Vec<BadShare> {
        let mut outages_ns = self.run.outages_ns.clone();
        if self.is_unrecovered
            && let (Some(outage), Some(last)) = (outages_ns.last_mut(), steps.last())
        {
            let later = steps.iter().filter(|step| step.time_ns.start >= outage.end);
            let gap_ns = last.time_ns.end.saturating_sub(outage.end);
            if !ends_outage(gap_ns, later.map(|step| step.count).sum()) {
                outage.end += gap_ns;
            }
        }
        split_at_outages(steps, &outages_ns)
    }
}

fn list_intervals(timeline: &Timeline) -> Vec<StepRequests> {
    let mut intervals = Vec::new();
    let mut start_ns = timeline.start_ns;
    for (&count, &bad) in timeline.requests.iter().zip(&timeline.errors) {
        let end_ns = start_ns + timeline.interval_ns;
        intervals.push(StepRequests {
            time_ns: start_ns..end_ns,
            follows_change: false,
            count,
            bad,
        });
        start_ns = end_ns;
    }
    intervals
}

/// Divides each of `steps` where an outage starts or ends.
///
/// An outage lasts from its first to its last bad request, so it gets all bad requests of a step that it overlaps.
/// The other requests are assumed to arrive evenly, as in the search for the outages.
fn split_at_outages(steps: &[StepRequests], outages_ns: &[Range<Nanos>]) -> Vec<BadShare> {
    let mut shares = Vec::new();
    for step in steps {
        let Range { start, end } = step.time_ns;
        let mut bounds_ns = vec![start];
        let mut down_ns = 0;
        for outage in outages_ns {
            let overlap = outage.start.max(start)..outage.end.min(end);
            if !overlap.is_empty() {
                bounds_ns.extend([overlap.start, overlap.end]);
                down_ns += overlap.end - overlap.start;
            }
        }
        bounds_ns.push(end);

        // The parts lie outside and inside an outage in turn.
        for (index, &[from_ns, to_ns]) in bounds_ns.array_windows().enumerate() {
            if from_ns >= to_ns {
                continue;
            }
            let is_outage = index % 2 == 1;
            let length_ns = (to_ns - from_ns) as f64;
            let bad = match down_ns {
                0 => step.bad as f64,
                _ if is_outage => step.bad as f64 * length_ns / down_ns as f64,
                _ => 0.0,
            };
            let good = step.count.saturating_sub(step.bad) as f64;
            shares.push(BadShare {
                time_ns: from_ns..to_ns,
                is_outage,
                follows_change: step.follows_change && from_ns == start,
                has_traffic: step.count > 0,
                requests: bad + good * length_ns / (end - start) as f64,
                bad,
            });
        }
    }
    shares
}

/// Joins adjacent `shares` until each lasts `min_length_ns`, but never across a change or an end of a visible outage.
pub(super) fn coarsen(shares: &[BadShare], min_length_ns: Nanos) -> Vec<BadShare> {
    let mut shares = shares.to_vec();
    for section in shares.chunk_by_mut(|a, b| a.is_outage == b.is_outage) {
        let length_ns: Nanos = section.iter().map(BadShare::length_ns).sum();
        let is_visible = MAX_LENGTH_RATIO * length_ns >= min_length_ns;
        for share in section {
            share.is_outage &= is_visible;
        }
    }

    let mut coarse = Vec::new();
    for section in shares.chunk_by(|a, b| a.is_outage == b.is_outage && !b.follows_change) {
        let mut joined: Vec<BadShare> = Vec::new();
        for share in section {
            match joined.last_mut() {
                Some(last) if !last.is_enough(min_length_ns) => last.extend(share),
                _ => joined.push(share.clone()),
            }
        }
        if let [.., previous, rest] = &mut joined[..]
            && !rest.is_enough(min_length_ns)
        {
            previous.extend(rest);
            joined.pop();
        }
        coarse.extend(joined);
    }
    coarse
}

#[cfg(test)]
mod tests {
    use std::iter::once;

    use sim_core::util::time::MILLISECOND;

    use super::*;

    /// Invents steps of `step_ms` with one request per ms. A `|` marks a step that follows a change.
    fn steps(step_ms: u64, bad: &str) -> Vec<StepRequests> {
        let step = |(index, word): (u64, &str)| StepRequests {
            time_ns: index * step_ms * MILLISECOND..(index + 1) * step_ms * MILLISECOND,
            follows_change: word.starts_with('|'),
            count: step_ms,
            bad: word.trim_start_matches('|').parse().expect(word),
        };
        (0..).zip(bad.split(' ')).map(step).collect()
    }

    /// Returns the end of each share in ms, and its percentage.
    fn describe(shares: &[BadShare]) -> String {
        let describe = |share: &BadShare| {
            let percent = share.percent().expect("requests");
            format!("{}:{percent:.0}", share.time_ns.end / MILLISECOND)
        };
        shares.iter().map(describe).collect::<Vec<_>>().join(" ")
    }

    /// In the outage, 30 of 300 requests fail, or all.
    #[test]
    fn an_outage_has_its_own_length_and_error_rate_whatever_the_length_of_the_steps() {
        let outages_ns: Vec<_> = once(0..300 * MILLISECOND).collect();
        for (step_ms, bad, expected) in [
            (200, "20 10 0 0 0", "300:10 1000:0"),
            (1_000, "30", "300:9 1000:0"),
            (5_000, "30", "300:9 5000:0"),
            (301, "301", "300:100 301:0"),
        ] {
            let shares = split_at_outages(&steps(step_ms, bad), &outages_ns);
            assert_eq!(describe(&coarsen(&shares, 500 * MILLISECOND)), expected);
        }
    }

    #[test]
    fn an_outage_below_a_quarter_of_a_value_is_averaged_with_the_time_after_it() {
        let outages_ns: Vec<_> = once(100 * MILLISECOND..102 * MILLISECOND).collect();
        let shares = split_at_outages(&steps(100, "0 |8"), &outages_ns);
        for (min_length_ms, expected) in [(8, "100:0 102:81 200:0"), (9, "100:0 200:8")] {
            let coarse = coarsen(&shares, min_length_ms * MILLISECOND);
            assert_eq!(describe(&coarse), expected);
        }
    }

    #[test]
    fn errors_do_not_rise_before_their_fault() {
        let shares = split_at_outages(&steps(100, "0 0 0 |50 50 0 0"), &[]);
        assert_eq!(
            describe(&coarsen(&shares, 200 * MILLISECOND)),
            "300:0 500:50 700:0"
        );
    }

    #[test]
    fn a_value_within_an_outage_covers_a_hundred_requests() {
        for (step_ms, expected) in [(100, "100:20 200:0"), (99, "198:10")] {
            let outages_ns: Vec<_> = once(0..2 * step_ms * MILLISECOND).collect();
            let shares = split_at_outages(&steps(step_ms, "20 0"), &outages_ns);
            assert_eq!(describe(&coarsen(&shares, 0)), expected);
        }
    }
}
