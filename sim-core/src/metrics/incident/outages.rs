//! Finds the outages of a run, and so defines its downtime.
//!
//! A request is *bad* for a limit on the error rate if it fails, and for a limit on a percentile if it
//! is slower. Each limit has a *budget*: the share of the requests that may be bad. From each scheduled
//! change, the bad requests less the budget are summed in the order of arrival. The sum peaks where
//! the service recovers (a CUSUM change point; Page, "Continuous Inspection Schemes", 1954). The bad
//! requests up to each clear peak form *outages*, and the downtime is their total length. After the
//! first outage, the sum no longer falls below 0, so that healthy time does not hide another one, unless the
//! baseline has bursts of its own. The steps from the start of a sum to its peak are a *stretch*.
//!
//! If the run has a baseline, `excused_bad` in `counts.rs` says which of its bad requests are subtracted.

use std::ops::Range;

use super::plan::Incident;
use crate::util::time::{Nanos, SECOND};

/// A peak counts only if it exceeds this many requests, plus the allowance for noise. A few bad
/// requests in a row happen without any fault.
const MIN_EXCESS_REQUESTS: f64 = 3.0;
/// The allowance for noise, in standard deviations of the bad requests that the budget allows.
const NOISE_DEVIATIONS: f64 = 3.0;
/// An outage ends only with a gap in its bad requests of at least this long, and of
/// [`MIN_GAP_REQUESTS`]. Shorter gaps are usual while only a part of the requests is bad.
const MIN_GAP_NS: Nanos = SECOND;
/// Fewer good requests than this cannot show that a limit of 1% holds.
const MIN_GAP_REQUESTS: u64 = 100;

/// The requests that are bad for one limit, in some time span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SloViolations {
    /// Their number. If it is 0, the times have no meaning.
    pub(crate) count: u64,
    /// The earliest time for which one counts.
    pub(crate) first_ns: Nanos,
    /// The latest such time, or with closed-loop clients, the latest end.
    pub(crate) last_ns: Nanos,
}

impl SloViolations {
    /// Adds the requests of `other` to these.
    pub(crate) fn add(&mut self, other: Self) {
        if self.count == 0 {
            *self = other;
        } else if other.count > 0 {
            self.count += other.count;
            self.first_ns = self.first_ns.min(other.first_ns);
            self.last_ns = self.last_ns.max(other.last_ns);
        }
    }
}

/// A time span within which the requests are assumed to arrive evenly.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) start_ns: Nanos,
    pub(crate) end_ns: Nanos,
    /// Whether a scheduled change happens at its start.
    pub(crate) follows_change: bool,
    pub(crate) requests: u64,
    pub(crate) bad: SloViolations,
    /// The bad requests of the baseline, which can be more.
    pub(crate) baseline_bad: u64,
}

impl Step {
    /// Returns the step of `incident` that covers `time_ns`, without any requests.
    pub(super) fn empty(incident: &Incident, time_ns: &Range<Nanos>) -> Self {
        Self {
            start_ns: time_ns.start,
            end_ns: time_ns.end,
            follows_change: incident.changes_ns.binary_search(&time_ns.start).is_ok(),
            requests: 0,
            bad: SloViolations::default(),
            baseline_bad: 0,
        }
    }

    /// Returns the bad requests beyond those of the baseline. Chance moves bad requests between steps,
    /// so a negative number counts too.
    fn added_bad(&self) -> f64 {
        self.bad.count as f64 - self.baseline_bad as f64
    }
}

/// The sums from the start of a stretch up to the last bad request of its step `index`.
#[derive(Clone, Copy, Default)]
struct Peak {
    index: usize,
    excess: f64,
    allowed: f64,
}

impl Peak {
    /// Returns these sums plus all bad requests of `step`, which is at `index`, and `share` of the
    /// requests that `budget` allows in that step.
    fn extended(self, index: usize, step: &Step, share: f64, budget: f64) -> Self {
        let allowed = budget * step.requests as f64;
        Self {
            index,
            excess: self.excess + step.added_bad() - share * allowed,
            allowed: self.allowed + share * allowed + step.baseline_bad as f64,
        }
    }

    /// Returns whether the excess is too large to be noise.
    fn is_clear(self) -> bool {
        is_beyond_noise(self.excess, self.allowed)
    }
}

/// Returns whether `excess` bad requests, on top of the `allowed` ones, are too many to be chance.
pub(super) fn is_beyond_noise(excess: f64, allowed: f64) -> bool {
    excess > MIN_EXCESS_REQUESTS + NOISE_DEVIATIONS * allowed.sqrt()
}

/// Sums the bad requests in excess of the baseline and the budget, from the first of `steps` on, and
/// returns the highest peak of that sum. `budget` is the share of the requests that may be bad.
///
/// The search ends when the sum is no longer positive, or at the first scheduled change after a clear
/// peak. With `saves_budget`, the search ends only at a change, so unused budget offsets later bursts.
fn find_peak(steps: &[Step], budget: f64, saves_budget: bool) -> Peak {
    let mut sum = Peak::default();
    let mut highest = Peak::default();

    for (index, step) in steps.iter().enumerate() {
        // A peak that is too small passes its sum on beyond a change, which pools small bursts.
        let has_ended = sum.excess <= 0.0 && (step.follows_change || !saves_budget);
        if index > 0 && (has_ended || (step.follows_change && highest.is_clear())) {
            break;
        }

        if step.added_bad() > 0.0 {
            // Within a step, the peak is at the last bad request.
            let passed_ns = step.bad.last_ns.min(step.end_ns) - step.start_ns;
            let passed_share = passed_ns as f64 / (step.end_ns - step.start_ns) as f64;
            let peak = sum.extended(index, step, passed_share, budget);
            if peak.excess >= highest.excess {
                highest = peak;
            }
        }
        sum = sum.extended(index, step, 1.0, budget);
    }

    highest
}

/// Returns whether the bad requests of the baseline clearly exceed `budget` somewhere in consecutive `steps`.
fn has_baseline_burst(steps: &[Step], budget: f64) -> bool {
    let mut own_steps = steps.to_vec();
    for step in &mut own_steps {
        step.bad.count = std::mem::take(&mut step.baseline_bad);
        step.bad.last_ns = step.end_ns;
    }
    (0..steps.len()).any(|start| find_peak(&own_steps[start..], budget, false).is_clear())
}

/// Returns for each of consecutive `steps` whether it lies between the start of a sum and its clear peak.
///
/// Until the first outage, a sum starts only at a change. Healthy time then offsets the bursts that a busy
/// fleet has without any fault. After that, a sum starts at any step, because outages recur. However,
/// a fault shifts the bursts of a baseline in time, and only a sum that can fall below 0 cancels them.
fn find_stretches(steps: &[Step], budget: f64) -> Vec<bool> {
    let mut is_counted = vec![false; steps.len()];
    let is_baseline_healthy = !has_baseline_burst(steps, budget);
    let mut start = 0;
    let mut starts_anywhere = false;
    while start < steps.len() {
        if starts_anywhere || steps[start].follows_change {
            let peak = find_peak(&steps[start..], budget, !starts_anywhere);
            if !starts_anywhere && peak.is_clear() && is_baseline_healthy {
                // There is an outage, but healthy time may precede it. Search again for its start.
                starts_anywhere = true;
                continue;
            }
            is_counted[start..=start + peak.index].fill(peak.is_clear());
            start += peak.index;
        }
        start += 1;
    }
    is_counted
}

/// Returns whether a time of `gap_ns` with `requests`, of which none is bad, shows that an outage has ended.
pub const fn ends_outage(gap_ns: Nanos, requests: u64) -> bool {
    gap_ns >= MIN_GAP_NS && requests >= MIN_GAP_REQUESTS
}

/// Returns the time spans in which the requests of consecutive `steps` clearly exceed `budget`, each
/// from its first to its last bad request.
pub(crate) fn find_outages_ns(steps: &[Step], budget: f64) -> Vec<Range<Nanos>> {
    let mut outages_ns: Vec<Range<Nanos>> = Vec::new();
    let mut gap_requests = 0;
    for (step, is_counted) in steps.iter().zip(find_stretches(steps, budget)) {
        let bad = step.bad;
        if bad.count <= step.baseline_bad || !is_counted {
            gap_requests += step.requests;
            continue;
        }
        match outages_ns.last_mut() {
            Some(last) if !ends_outage(bad.first_ns.saturating_sub(last.end), gap_requests) => {
                last.end = last.end.max(bad.last_ns);
            }
            _ => outages_ns.push(bad.first_ns..bad.last_ns),
        }
        gap_requests = 0;
    }
    outages_ns
}

/// Returns the union of `spans_ns` up to `end_ns`, as ascending spans that do not overlap.
pub(crate) fn unite(mut spans_ns: Vec<Range<Nanos>>, end_ns: Nanos) -> Vec<Range<Nanos>> {
    spans_ns.sort_by_key(|span| span.start);
    let mut union_ns: Vec<Range<Nanos>> = Vec::new();
    for span in spans_ns {
        let span = span.start..span.end.min(end_ns);
        match union_ns.last_mut() {
            Some(last) if span.start <= last.end => last.end = last.end.max(span.end),
            _ => union_ns.push(span),
        }
    }
    union_ns
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::incident::IncidentResult;
    use crate::util::time::MILLISECOND;

    /// Finds the outages in ms, with a budget of 1%. Each word of `text` is a step of `step_ms`: the
    /// number of its bad requests, after a `|` if it follows a change. They arrive from 10% to 90% of
    /// the step, or end after the milliseconds that follow a `>`. Those of the baseline follow a `-`.
    fn outages_ms(step_ms: u64, requests: u64, text: &str) -> String {
        let step_ns = step_ms * MILLISECOND;
        let step = |(number, word): (u64, &str)| {
            let start_ns = number * step_ns;
            let bad = word.trim_start_matches('|');
            let (bad, baseline_bad) = bad.split_once('-').unwrap_or((bad, "0"));
            let (count, last_ns) = match bad.split_once('>') {
                Some((count, ms)) => (count, ms.parse::<u64>().expect(word) * MILLISECOND),
                None => (bad, start_ns + step_ns / 10 * 9),
            };
            Step {
                start_ns,
                end_ns: start_ns + step_ns,
                follows_change: word.starts_with('|'),
                requests,
                bad: SloViolations {
                    count: count.parse().expect(word),
                    first_ns: start_ns + step_ns / 10,
                    last_ns,
                },
                baseline_bad: baseline_bad.parse().expect(word),
            }
        };

        let steps: Vec<Step> = (0..).zip(text.split(' ')).map(step).collect();
        let outages = find_outages_ns(&steps, 0.01).into_iter();
        let spans = outages.map(|outage| {
            format!(
                "{}-{}",
                outage.start / MILLISECOND,
                outage.end / MILLISECOND
            )
        });
        spans.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_rule_of_the_outages_can_decide() {
        #[rustfmt::skip]
        let rows = [
            ("it ends at the peak", 1_000, 1_000, "|90 90 50 9 0 12 0", "100-2900"),
            ("it starts with a bad request", 1_000, 1_000, "|0 0 90 0", "2100-2900"),
            // The budget allows 9 until the last bad request, so the threshold is 9 + 3 + 3 x 3.
            ("noise is none", 1_000, 1_000, "|21 0", ""),
            ("more than noise is one", 1_000, 1_000, "|22 0", "100-900"),
            ("the budget is never used up", 1_000, 1_000, "|9 9 9 9 9 9 9 9 9", ""),
            ("saved budget hides a burst", 1_000, 1_000, "|0 0 0 0 0 0 0 50", ""),
            ("healthy time before it is none", 1_000, 1_000, "|3 3 3 3 3 3 3 200", "7100-7900"),
            ("but not a second outage", 1_000, 1_000, "|50 0 0 0 0 0 0 50", "100-900 7100-7900"),
            ("nor one below the first peak", 1_000, 1_000, "|900 0 0 0 0 0 0 50", "100-900 7100-7900"),
            ("noise between them is none", 1_000, 1_000, "|50 0 0 0 9 0 0 50", "100-900 7100-7900"),
            ("a recurrence needs more than noise", 1_000, 1_000, "|50 0 0 0 21", "100-900"),
            ("but no more than a first outage", 1_000, 1_000, "|50 0 0 0 22", "100-900 4100-4900"),
            ("noise does not end the saving", 1_000, 1_000, "|21 0 0 0 0 0 0 50", ""),
            // In a whole step, the threshold is 10 + 3 + 3 x 3.2.
            ("a baseline's burst keeps it", 1_000, 1_000, "|50 0-23 0 0 0 0 0 50", "100-900"),
            ("a baseline's noise does not", 1_000, 1_000, "|50 0-22 0 0 0 0 0 50", "100-900 7100-7900"),
            ("a change saves no budget", 1_000, 1_000, "|0 0 0 0 0 0 0 |50", "7100-7900"),
            ("a stretch ends the sum", 1_000, 1_000, "|12 0 0 |90", "3100-3900"),
            ("small bursts are pooled", 200, 10, "|2 |2 |2 |2 |2 |2", "20-1180"),
            ("a gap of 1 s ends it", 200, 1_000, "|90>220 0 0 0 0 0 90", "20-220 1220-1380"),
            ("a shorter one does not", 200, 1_000, "|90>221 0 0 0 0 0 90", "20-1380"),
            ("a gap of 100 requests ends it", 1_000, 100, "|50 0 50", "100-900 2100-2900"),
            ("a smaller one does not", 1_000, 99, "|50 0 50", "100-2900"),
            ("each gap counts anew", 1_000, 60, "|50 0 50 0 50", "100-4900"),
            ("a client waits until its end", 1_000, 8, "|8>15000 8 0", "100-15000"),
            ("the baseline's is none", 1_000, 1_000, "|500-500 0 200 500-500", "2100-2900"),
            ("the baseline adds noise", 1_000, 1_000, "|133-91", ""),
            ("more than that noise is one", 1_000, 1_000, "|134-91", "100-900"),
            ("shifted bad requests cancel", 1_000, 1_000, "|0-90 90 0-90 90", ""),
            ("also after an outage", 1_000, 1_000, "|50 0-90 90 0-90 90", "100-900"),
        ];

        for (rule, step_ms, requests, steps, expected) in rows {
            assert_eq!(outages_ms(step_ms, requests, steps), expected, "{rule}");
        }
    }

    #[test]
    fn the_downtime_is_the_union_of_the_outages_and_its_parts_add_up() {
        let incident = IncidentResult {
            start_ns: 10,
            outages_ns: unite(vec![50..99, 10..30, 15..20, 25..40], 70),
            ..IncidentResult::default()
        };
        assert_eq!(incident.outages_ns, [10..40, 50..70]);
        assert_eq!(incident.downtime_ns(), 50);
        let parts = [0..10, 10..35, 35..70].map(|part| incident.downtime_in_ns(&part));
        assert_eq!(parts, [None, Some(25), Some(25)]);
    }

    #[test]
    fn a_sum_of_bad_requests_ignores_the_times_of_empty_parts() {
        let bad = |(count, first_ns, last_ns)| SloViolations {
            count,
            first_ns,
            last_ns,
        };
        let mut sum = SloViolations::default();
        for part in [(1, 6, 9), (0, 0, 0), (2, 5, 7), (1, 8, 8)] {
            sum.add(bad(part));
        }
        assert_eq!(sum, bad((4, 5, 9)));
    }
}
