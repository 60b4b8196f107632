//! Divides a run with faults into the bins in which requests are counted by their time of arrival.
//!
//! Each kind of time span has one purpose:
//!
//! | Span | Purpose | Length |
//! |---|---|---|
//! | *period* | One row of the results by fault | From the start of one fault to the start of the next |
//! | *step* | One term of the sum that finds the outages | Grows with the time since the incident started |
//! | *interval* | One point of the timeline | The same for all intervals |
//! | *bin* | One set of counters | So short that every other span consists of whole bins |

use std::collections::BTreeSet;
use std::ops::Range;

use serde::Serialize;

use super::baseline::BaselineRole;
use super::plan::Incident;
use crate::config::Scenario;
use crate::config::events::Event;
use crate::model::failure::RequestOutcome;
use crate::model::slo_limit::{DEFAULT_MAX_P99_FACTOR, SloLimit};
use crate::util::ids::ServerId;
use crate::util::time::{MILLISECOND, Nanos};

/// The length of the first steps.
const MIN_STEP_NS: Nanos = 10 * MILLISECOND;
/// A later step is as long as the time since the start of the incident, divided by this. So the number
/// of steps grows slowly, and their starts do not depend on the length of the run.
const STEPS_PER_ELAPSED: u64 = 100;
/// The intervals of a timeline from the start of the incident on.
const TIMELINE_INTERVALS: u64 = 95;
/// The intervals of a timeline before the incident, as far as the run has that time.
const TIMELINE_INTERVALS_BEFORE: u64 = 5;

/// The bins of a run. Every time span that a result describes consists of whole bins. The times of the bins are on
/// the scenario's clock.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ArrivalBins {
    /// The start of each bin, beginning with 0. The last bin starts at the end of the window.
    pub(crate) starts_ns: Vec<Nanos>,
    /// What each bin belongs to.
    pub(crate) bins: Vec<Bin>,
    /// The time from which each exact histogram counts the latencies, beginning with 0. Such a histogram is
    /// too large to keep one for each bin.
    pub(crate) histogram_starts_ns: Vec<Nanos>,
    /// The start of each interval, beginning with 0. The first and the last interval hold the time before and
    /// after the timeline, so they have any length.
    pub(crate) interval_starts_ns: Vec<Nanos>,
    /// The steps, from the start of the incident to the end of the window.
    pub(crate) steps_ns: Vec<Range<Nanos>>,
    /// The periods. See [`Scenario::period_starts_ns`].
    pub(crate) periods_ns: Vec<Range<Nanos>>,
    /// The time of the window in which a temporary fault is active, divided wherever a fault starts or ends.
    pub(crate) during_ns: Vec<Range<Nanos>>,
    /// The time of the window after the last start or end of a fault.
    pub(crate) after_faults_ns: Range<Nanos>,
    /// See [`Scenario::incident`].
    pub(crate) incident: Option<Incident>,
    /// The [`Scenario::measured_limits`], followed by the default limit on the p99 if that applies.
    pub(crate) limits: Vec<SloLimit>,
    /// The number of the [`Scenario::measured_limits`].
    pub(crate) stated_limit_count: usize,
    /// Whether the run measures a baseline, or is compared with one.
    #[serde(skip)]
    pub(crate) baseline: BaselineRole,
    /// Whether most requests come from clients that wait for a response before they send the next.
    pub(crate) is_closed_loop: bool,
    /// The start of the first fault that can meet requests in flight, or `Nanos::MAX`.
    first_fault_ns: Nanos,
    /// The stalls, in the order of their starts.
    stalls: Vec<Stall>,
    /// See [`Scenario::in_flight_ns`]. An older request is overdue.
    overdue_ns: Nanos,
    /// The measurement window.
    pub(crate) window: Range<Nanos>,
    /// Time 0 of the scenario on the engine's clock.
    pub(crate) lead_in_ns: Nanos,
}

/// A fault that stops or severely slows servers.
#[derive(Clone, Debug, Serialize)]
struct Stall {
    time_ns: Range<Nanos>,
    servers: Vec<Range<u32>>,
}

/// One of the [`ArrivalBins`].
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Bin {
    /// An index into [`ArrivalBins::histogram_starts_ns`].
    pub(crate) histogram: usize,
    /// An index into [`ArrivalBins::interval_starts_ns`].
    pub(crate) interval: usize,
    /// No latency up to this is too slow here. It is 0 unless the baseline exceeds the default limit on the p99.
    pub(crate) min_limit_ns: Nanos,
}

impl ArrivalBins {
    /// Plans the bins of a run that plays `role`. `scenario` must have all its faults, so that the baseline and
    /// the incident count their requests alike. Returns `None` without faults.
    pub(crate) fn with_baseline(scenario: &Scenario, role: BaselineRole) -> Option<Self> {
        let mut bins = Self::new(scenario)?;
        if scenario.has_default_p99_limit {
            bins.add_default_p99_limit(&role);
        }
        bins.baseline = role;
        Some(bins)
    }

    /// Adds the default limit on the p99. The limit rises wherever the baseline itself exceeds it, so that
    /// the baseline's own slow intervals are no downtime.
    fn add_default_p99_limit(&mut self, role: &BaselineRole) {
        let BaselineRole::CompareWith(baseline) = role else {
            // The limit follows from this run, so only a request that times out is too slow.
            self.limits.push(SloLimit::percentile(0.99, Nanos::MAX));
            return;
        };
        let Some(usual_p99_ns) = baseline.usual_p99_ns else {
            return;
        };

        let limit_ns = DEFAULT_MAX_P99_FACTOR * usual_p99_ns;
        self.limits.push(SloLimit::percentile(0.99, limit_ns));
        for bin in &mut self.bins {
            bin.min_limit_ns = baseline.find_raised_limit_ns(bin.interval).unwrap_or(0);
        }
    }

    /// Plans the bins of a run that has no baseline. Returns `None` without faults.
    pub(crate) fn new(scenario: &Scenario) -> Option<Self> {
        let period_starts_ns = scenario.period_starts_ns();
        if period_starts_ns.is_empty() {
            return None;
        }
        let window = scenario.window();
        let incident = scenario.incident();
        let events = scenario.events();

        let period_bounds_ns = [&period_starts_ns[..], &[window.end]].concat();
        let temporary_ns = incident.as_ref().map_or(&[][..], |it| &it.temporary_ns);
        let fault_bounds_ns = add_ends_of_faults(&period_bounds_ns, temporary_ns, &window);
        let during_ns = spans(&fault_bounds_ns)
            .filter(|time_ns| temporary_ns.iter().any(|it| it.contains(&time_ns.start)))
            .collect();
        let last_fault_bound_ns = fault_bounds_ns.iter().rfind(|&&ns| ns < window.end);
        let after_faults_ns = *last_fault_bound_ns.unwrap_or(&window.start)..window.end;

        let histogram_starts_ns = histogram_starts_of(&fault_bounds_ns, incident.as_ref());
        let step_bounds_ns = incident.as_ref().map_or_else(Vec::new, step_bounds_of);
        let mut interval_starts_ns = vec![0];
        interval_starts_ns.extend(incident.iter().flat_map(timeline_bounds_of));

        // A bin starts wherever another span starts or ends, so that each span consists of whole bins.
        let mut bin_starts: BTreeSet<Nanos> = BTreeSet::new();
        bin_starts.extend(&histogram_starts_ns);
        bin_starts.extend(&step_bounds_ns);
        bin_starts.extend(&interval_starts_ns);
        bin_starts.extend(events.iter().map(|event| event.at_ns.min(window.end)));
        if let Some(incident) = &incident {
            bin_starts.extend([incident.before_ns.start, incident.before_ns.end]);
        }

        let bins = bin_starts
            .iter()
            .map(|&start_ns| Bin {
                histogram: find_span(&histogram_starts_ns, start_ns),
                interval: find_span(&interval_starts_ns, start_ns),
                min_limit_ns: 0,
            })
            .collect();

        // A fault at time 0 cannot meet any request in flight.
        let first_fault = events
            .iter()
            .find(|event| !event.is_up() && event.at_ns > 0);
        let first_fault_ns = first_fault.map_or(Nanos::MAX, |event| event.at_ns);

        Some(Self {
            bins,
            starts_ns: Vec::from_iter(bin_starts),
            histogram_starts_ns,
            interval_starts_ns,
            steps_ns: spans(&step_bounds_ns).collect(),
            periods_ns: spans(&period_bounds_ns).collect(),
            during_ns,
            after_faults_ns,
            incident,
            limits: scenario.measured_limits.clone(),
            stated_limit_count: scenario.measured_limits.len(),
            baseline: BaselineRole::None,
            is_closed_loop: scenario.is_mostly_closed_loop(),
            first_fault_ns,
            stalls: stalls_of(events),
            overdue_ns: scenario.in_flight_ns(),
            window,
            lead_in_ns: scenario.clock_start_ns(),
        })
    }

    /// Removes the stalls if they all start with the first fault. A request that meets them then counts at that fault
    /// anyway, unless it is lost.
    pub(super) fn without_first_stalls(mut self) -> Self {
        let is_first = |stall: &Stall| stall.time_ns.start == self.first_fault_ns;
        if self.stalls.iter().all(is_first) {
            self.stalls.clear();
        }
        self
    }

    /// Returns the index of the bin that contains `at_ns`.
    #[inline]
    pub(crate) fn index_of(&self, at_ns: Nanos) -> usize {
        find_span(&self.starts_ns, at_ns)
    }

    /// Returns the time for which a request counts that was in flight during `time_ns` of the engine's clock.
    /// `server` is that of its first attempt. If that is unknown, it can be any.
    ///
    /// A request counts at its arrival, or at the first fault if that meets it in flight. If its own server or
    /// load balancer fails later, it counts at that moment, unless it is overdue by then.
    ///
    /// A measured request stays in the window. Any other counts for no time in or after it. A request of the
    /// lead-in counts for no time at all.
    #[inline]
    pub(crate) fn counted_ns(
        &self,
        time_ns: &Range<Nanos>,
        outcome: RequestOutcome,
        server: Option<ServerId>,
    ) -> Option<Nanos> {
        let time_ns = &(time_ns.start.checked_sub(self.lead_in_ns)?..time_ns.end - self.lead_in_ns);
        let failed_ns = match self.first_stall_ns(time_ns, server) {
            None if outcome == RequestOutcome::Lost => Some(time_ns.end),
            stall_ns => stall_ns,
        };
        let in_time_ns = time_ns.start..time_ns.start.saturating_add(self.overdue_ns);
        let mut at_ns = match failed_ns {
            Some(failed_ns) if in_time_ns.contains(&failed_ns) => failed_ns,
            _ => time_ns.start,
        };
        if time_ns.end >= self.first_fault_ns {
            at_ns = at_ns.max(self.first_fault_ns);
        }
        if self.window.contains(&time_ns.start) {
            Some(at_ns.min(self.window.end - 1))
        } else {
            (at_ns < self.window.start).then_some(at_ns)
        }
    }

    /// Returns whether a temporary fault is active at `engine_ns`, which is on the engine's clock.
    #[inline]
    pub(crate) fn is_during_fault(&self, engine_ns: Nanos) -> bool {
        let next = self
            .during_ns
            .partition_point(|it| it.end + self.lead_in_ns <= engine_ns);
        self.during_ns
            .get(next)
            .is_some_and(|it| it.start + self.lead_in_ns <= engine_ns)
    }

    /// Returns the start of the first stall of `server`, or of any if that is unknown, that overlaps `time_ns`.
    #[inline]
    fn first_stall_ns(&self, time_ns: &Range<Nanos>, server: Option<ServerId>) -> Option<Nanos> {
        for stall in &self.stalls {
            if stall.time_ns.start > time_ns.end {
                break;
            }
            if time_ns.start < stall.time_ns.end
                && server.is_none_or(|id| stall.servers.iter().any(|ids| ids.contains(&id.0)))
            {
                return Some(stall.time_ns.start);
            }
        }
        None
    }
}

/// Returns the index of the span that contains `at_ns`. `starts_ns` are ascending, and begin with 0.
#[inline]
fn find_span(starts_ns: &[Nanos], at_ns: Nanos) -> usize {
    starts_ns.partition_point(|&start_ns| start_ns <= at_ns) - 1
}

/// Returns `bounds_ns` and the ends of the temporary faults that lie in `window`, in ascending order.
fn add_ends_of_faults(
    bounds_ns: &[Nanos],
    temporary_ns: &[Range<Nanos>],
    window: &Range<Nanos>,
) -> Vec<Nanos> {
    let mut bounds: BTreeSet<Nanos> = bounds_ns.iter().copied().collect();
    let ends_ns = temporary_ns.iter().map(|time_ns| time_ns.end);
    bounds.extend(ends_ns.filter(|end_ns| window.contains(end_ns)));
    Vec::from_iter(bounds)
}

/// Returns [`ArrivalBins::histogram_starts_ns`]. A new histogram starts at each of `fault_bounds_ns`, and with
/// the time that shows the service after the incident.
fn histogram_starts_of(fault_bounds_ns: &[Nanos], incident: Option<&Incident>) -> Vec<Nanos> {
    let mut starts: BTreeSet<Nanos> = BTreeSet::from([0]);
    starts.extend(fault_bounds_ns);
    if let Some(incident) = incident {
        starts.insert(incident.afterward_ns.start);
    }
    Vec::from_iter(starts)
}

/// Returns the stalls that `events` start, in the same order.
fn stalls_of(events: Vec<Event>) -> Vec<Stall> {
    let mut stalls = Vec::new();
    for event in events {
        if !event.is_end
            && let Some(time_ns) = event.stall_ns
        {
            stalls.push(Stall {
                time_ns,
                servers: event.servers,
            });
        }
    }
    stalls
}

/// Iterates over the time spans between ascending `bounds_ns`.
pub(super) fn spans(bounds_ns: &[Nanos]) -> impl Iterator<Item = Range<Nanos>> {
    bounds_ns.windows(2).map(|pair| pair[0]..pair[1])
}

/// Returns the start of each step, and the end of the last step.
pub(super) fn step_bounds_of(incident: &Incident) -> Vec<Nanos> {
    let end_ns = incident.afterward_ns.end;
    let mut bounds = BTreeSet::from([end_ns]);
    bounds.extend(&incident.changes_ns);

    let mut at_ns = incident.start_ns;
    while at_ns < end_ns {
        bounds.insert(at_ns);
        let elapsed_ns = at_ns - incident.start_ns;
        at_ns += (elapsed_ns / STEPS_PER_ELAPSED).max(MIN_STEP_NS);
    }

    Vec::from_iter(bounds)
}

/// Returns the start of each interval of the timeline, and the end of the last interval.
fn timeline_bounds_of(incident: &Incident) -> Vec<Nanos> {
    let end_ns = incident.afterward_ns.end;
    let interval_ns = ((end_ns - incident.start_ns) / TIMELINE_INTERVALS).max(1);
    let before = TIMELINE_INTERVALS_BEFORE.min(incident.start_ns / interval_ns);
    let start_ns = incident.start_ns - before * interval_ns;
    (0..=before + TIMELINE_INTERVALS)
        .map(|interval| start_ns + interval * interval_ns)
        .filter(|&ns| ns <= end_ns)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::incident::Baseline;
    use crate::tests::base_scenario_with;

    #[test]
    fn the_default_limit_rises_only_in_an_interval_in_which_the_baseline_exceeds_it() {
        let mut scenario = base_scenario_with("faults = [{ at = '1s', crash = {} }]");
        scenario.has_default_p99_limit = true;
        let baseline = Baseline {
            usual_p99_ns: Some(100),
            p99_ns: vec![100, 200, 201],
            ..Baseline::default()
        };
        let role = BaselineRole::CompareWith(baseline.into());
        let bins = ArrivalBins::with_baseline(&scenario, role).expect("a fault");

        assert_eq!(bins.limits.last(), Some(&SloLimit::percentile(0.99, 200)));
        for (interval, expected_ns) in [(1, 0), (2, 402)] {
            let mut all = bins.bins.iter();
            let bin = all.find(|bin| bin.interval == interval);
            assert_eq!(bin.expect("a bin").min_limit_ns, expected_ns);
        }
    }
}
