//! Counts the requests of a run with faults by their time of arrival, and derives the results of its
//! periods and of its incident. [`super::bins`] defines the bins, periods, steps and intervals.

use std::collections::BTreeMap;
use std::ops::Range;

use super::baseline::{Baseline, BaselineRole, BaselineTotals};
use super::bins::{ArrivalBins, spans};
use super::outages::{SloViolations, Step, find_outages_ns, unite};
use super::plan::Incident;
use super::pooled::StepCounts;
use super::result::{IncidentResult, Requests, Timeline};
use crate::metrics::events::PeriodResult;
use crate::metrics::run_result::RunResult;
use crate::model::failure::RequestOutcome;
use crate::model::slo_limit::SloLimit;
use crate::util::format::unique;
use crate::util::histogram::{CoarseHistogram, LatencyHistogram};
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

const P99: f64 = 0.99;
/// The p99 of fewer responses than this is usually too low. With this many, it is 3% too low for exponential
/// latencies.
const MIN_P99_RESPONSES: u64 = 300;

/// Bad requests by the index of their bin. Most bins have none.
#[derive(Clone, Debug, Default)]
pub(crate) struct BadByBin(BTreeMap<usize, SloViolations>);

impl BadByBin {
    /// Adds a request that counts for the time `at_ns`, and that ended at `end_ns` of the engine's clock.
    #[cold]
    pub(crate) fn record(&mut self, bins: &ArrivalBins, at_ns: Nanos, end_ns: Nanos) {
        // A closed-loop client sends nothing while it waits, so it is affected until the end.
        let last_ns = if bins.is_closed_loop {
            (end_ns - bins.lead_in_ns).max(at_ns)
        } else {
            at_ns
        };
        let bad = SloViolations {
            count: 1,
            first_ns: at_ns,
            last_ns,
        };
        self.0.entry(bins.index_of(at_ns)).or_default().add(bad);
    }

    /// Adds the requests of `other` to these.
    pub(crate) fn merge(&mut self, other: &Self) {
        for (&bin, &bad) in &other.0 {
            self.0.entry(bin).or_default().add(bad);
        }
    }

    fn sum(&self, bins: Range<usize>) -> SloViolations {
        let mut sum = SloViolations::default();
        self.0.range(bins).for_each(|(_, bad)| sum.add(*bad));
        sum
    }
}

/// The requests of one bin that have a latency.
#[derive(Clone, Copy, Debug, Default)]
struct Responses {
    count: u64,
    succeeded: u64,
    latency_sum_ns: u128,
}

/// The requests of one task, or of all. It is empty in a run without faults.
#[derive(Clone, Debug, Default)]
pub(crate) struct ByArrival {
    /// The index of the request class, unless these are all requests.
    class: Option<usize>,
    /// The same counts for each request class that has a limit and any requests.
    classes: BTreeMap<usize, Self>,
    /// The bin of the last request, which is most often that of the next.
    last_bin: usize,
    responses: Vec<Responses>,
    /// The failed requests. The nodes count them until the run ends.
    pub(crate) failures: BadByBin,
    /// Each limit of the SLO, and the requests that are too slow for it.
    limits: Vec<(SloLimit, BadByBin)>,
    /// The latencies from each of [`ArrivalBins::histogram_starts_ns`] to the next.
    histograms: Vec<LatencyHistogram>,
    /// The latencies of each interval.
    intervals: Vec<CoarseHistogram>,
    /// The latencies of the requests that arrive while a temporary fault is active. Those that the fault meets in flight
    /// are left out, because they are longer than usual even if the fault does nothing.
    during: LatencyHistogram,
}

impl ByArrival {
    /// Creates empty counts.
    pub(crate) fn new(bins: Option<&ArrivalBins>) -> Self {
        let Some(bins) = bins else {
            return Self::default();
        };
        Self {
            responses: vec![Responses::default(); bins.bins.len()],
            limits: bins
                .limits
                .iter()
                .map(|&limit| (limit, BadByBin::default()))
                .collect(),
            histograms: vec![LatencyHistogram::default(); bins.histogram_starts_ns.len()],
            intervals: vec![CoarseHistogram::default(); bins.interval_starts_ns.len()],
            ..Self::default()
        }
    }

    /// Records the latency of a request that was in flight during `time_ns`, and whether the request
    /// was too slow for each limit of the SLO. Call it only for an `outcome` that has a latency.
    #[inline(never)]
    pub(crate) fn record(
        &mut self,
        bins: &ArrivalBins,
        time_ns: Range<Nanos>,
        outcome: RequestOutcome,
        server: Option<ServerId>,
    ) {
        let Some(at_ns) = bins.counted_ns(&time_ns, outcome, server) else {
            return;
        };
        let latency_ns = time_ns.end - time_ns.start;

        let index = self.find_bin(bins, at_ns);

        let responses = &mut self.responses[index];
        responses.count += 1;
        responses.succeeded += u64::from(outcome == RequestOutcome::Ok);
        responses.latency_sum_ns += u128::from(latency_ns);

        let bin = &bins.bins[index];
        self.intervals[bin.interval].record(latency_ns);
        self.histograms[bin.histogram].record(latency_ns);
        if bins.is_during_fault(time_ns.start) {
            self.during.record(latency_ns);
        }

        // A request that timed out got no response, so it misses a limit above the timeout too.
        let is_timed_out = outcome == RequestOutcome::TimedOut;
        for (limit, slow_requests) in &mut self.limits {
            if let SloLimit::Percentile {
                limit_ns, class, ..
            } = *limit
                && (latency_ns > limit_ns || is_timed_out)
                && class == self.class
                && (latency_ns > bin.min_limit_ns || is_timed_out || class.is_some())
            {
                slow_requests.record(bins, at_ns, time_ns.end);
            }
        }
    }

    /// Records a request of `class` with any `outcome` in the counts of that class, if it has a limit.
    pub(crate) fn record_in_class(
        &mut self,
        bins: &ArrivalBins,
        class: usize,
        time_ns: Range<Nanos>,
        outcome: RequestOutcome,
        server: Option<ServerId>,
    ) {
        if !bins.limits.iter().any(|limit| limit.class() == Some(class)) {
            return;
        }
        let counts = self.classes.entry(class).or_insert_with(|| Self {
            class: Some(class),
            ..Self::new(Some(bins))
        });

        if outcome != RequestOutcome::Ok
            && let Some(at_ns) = bins.counted_ns(&time_ns, outcome, server)
        {
            counts.failures.record(bins, at_ns, time_ns.end);
        }
        if outcome.has_latency() {
            counts.record(bins, time_ns, outcome, server);
        }
    }

    /// Returns the index of the bin that contains `at_ns`, and remembers it to save the next search.
    #[inline]
    fn find_bin(&mut self, bins: &ArrivalBins, at_ns: Nanos) -> usize {
        let is_in_last_bin = match bins.starts_ns[self.last_bin..] {
            [start_ns, end_ns, ..] => (start_ns..end_ns).contains(&at_ns),
            _ => false,
        };
        if !is_in_last_bin {
            self.last_bin = bins.index_of(at_ns);
        }
        self.last_bin
    }

    /// Adds the counts of another task to these.
    pub(crate) fn absorb(&mut self, mut other: Self) {
        self.failures.merge(&other.failures);
        self.during.merge(&other.during);
        for (class, added) in other.classes {
            match self.classes.get_mut(&class) {
                Some(sum) => sum.absorb(added),
                None => drop(self.classes.insert(class, added)),
            }
        }
        for (sum, added) in self.responses.iter_mut().zip(other.responses) {
            sum.count += added.count;
            sum.succeeded += added.succeeded;
            sum.latency_sum_ns += added.latency_sum_ns;
        }
        for ((_, sum), (_, added)) in self.limits.iter_mut().zip(&other.limits) {
            sum.merge(added);
        }
        for (sum, added) in self.histograms.iter_mut().zip(&other.histograms) {
            sum.merge(added);
        }
        for (sum, added) in self.intervals.iter_mut().zip(&mut other.intervals) {
            sum.absorb(added);
        }
    }

    /// Adds the periods and the incident to `result`. These counts must have all requests of the run.
    pub(crate) fn finish(&self, bins: &ArrivalBins, result: &mut RunResult) {
        let counts = Counts { counts: self, bins };
        for period_ns in &bins.periods_ns {
            let latencies = counts.latencies(std::slice::from_ref(period_ns));
            let requests = counts.requests_in(period_ns);
            result.periods.push(PeriodResult {
                start_ns: period_ns.start,
                arrived: requests.count,
                failed: requests.failed,
                p99_ns: latencies.quantile_ns(P99),
            });
            result.period_latencies.push((&latencies).into());
        }

        if let Some(incident) = &bins.incident {
            counts.add_incident(incident, result);
        }
        match &bins.baseline {
            BaselineRole::None => {}
            BaselineRole::Measure => result.baseline = Some(counts.baseline(result)),
            BaselineRole::CompareWith(baseline) => {
                result.baseline_latency = baseline.latency.clone();
                if let Some(incident) = &mut result.incident {
                    incident.baseline = Some(baseline.totals.clone());
                }
            }
        }
    }
}

/// Returns the median over time of the p99, from the latencies of consecutive `intervals`. Adjacent intervals
/// are pooled until they have [`MIN_P99_RESPONSES`]. Returns `None` if all of them together have fewer.
fn median_p99_ns(intervals: &[CoarseHistogram]) -> Option<Nanos> {
    let mut p99s_ns = Vec::new();
    let mut pooled = CoarseHistogram::default();
    for (index, latencies) in intervals.iter().enumerate() {
        pooled.absorb(&mut latencies.clone());
        if pooled.count() >= MIN_P99_RESPONSES {
            // Each of the pooled intervals gets their common p99.
            p99s_ns.resize(index + 1, pooled.quantile_ns(P99));
            pooled = CoarseHistogram::default();
        }
    }

    p99s_ns.sort_unstable();
    p99s_ns.get(p99s_ns.len() / 2).copied()
}

/// The result for which bad requests are counted.
#[derive(Clone, Copy)]
enum Purpose {
    /// [`Requests::bad`], which shows whether the service has recovered.
    Totals,
    /// [`IncidentResult::outages_ns`].
    Outages,
}

/// The complete counts of a run, to be summed over time spans that consist of whole bins.
struct Counts<'a> {
    counts: &'a ByArrival,
    bins: &'a ArrivalBins,
}

impl Counts<'_> {
    fn indices(&self, time_ns: &Range<Nanos>) -> Range<usize> {
        self.bins.index_of(time_ns.start)..self.bins.index_of(time_ns.end)
    }

    /// Returns the counts of the request `class`, or those of all requests. Returns `None` if the class has had no request.
    fn select(&self, class: Option<usize>) -> Option<Self> {
        let counts = match class {
            Some(class) => self.counts.classes.get(&class)?,
            None => self.counts,
        };
        Some(Self { counts, ..*self })
    }

    /// Returns the requests that are bad for the limit at the index `limit`.
    fn bad(&self, limit: usize, time_ns: &Range<Nanos>) -> SloViolations {
        let Some(Self { counts, .. }) = self.select(self.bins.limits[limit].class()) else {
            return SloViolations::default();
        };
        match &counts.limits[limit] {
            (SloLimit::Errors { .. }, _) => counts.failures.sum(self.indices(time_ns)),
            (_, slow) => slow.sum(self.indices(time_ns)),
        }
    }

    /// Returns the number of such requests in the baseline, or 0 if there is no baseline.
    fn baseline_bad(&self, limit: usize, time_ns: &Range<Nanos>) -> u64 {
        match &self.bins.baseline {
            BaselineRole::CompareWith(baseline) => {
                baseline.bad[limit][self.indices(time_ns)].iter().sum()
            }
            BaselineRole::None | BaselineRole::Measure => 0,
        }
    }

    fn has_changing_traffic(&self) -> bool {
        let incident = self.bins.incident.as_ref();
        incident.is_some_and(|incident| incident.has_changing_traffic)
    }

    /// Returns how many of the baseline's bad requests are subtracted for `purpose`. In changing traffic, all are.
    fn excused_bad(&self, limit: usize, time_ns: &Range<Nanos>, purpose: Purpose) -> u64 {
        let incident = self.bins.incident.as_ref();
        let is_on_errors = matches!(self.counts.limits[limit].0, SloLimit::Errors { .. });
        let is_excused_in_steady_traffic = match purpose {
            // A fleet that misses a stated limit without any fault always does, so that must not pass for a recovery.
            Purpose::Totals => limit >= self.bins.stated_limit_count,
            // If the baseline keeps a fault, a later fault such as an `add` may end its errors in the run alone.
            Purpose::Outages => {
                !is_on_errors || incident.is_some_and(|incident| !incident.baseline_keeps_setup)
            }
        };

        if is_excused_in_steady_traffic || self.has_changing_traffic() {
            self.baseline_bad(limit, time_ns)
        } else {
            0
        }
    }

    /// Returns these counts and the totals of their `result` as the baseline of another run.
    fn baseline(&self, result: &RunResult) -> Baseline {
        let bad = |limit| {
            let bins_ns = spans(&self.bins.starts_ns);
            bins_ns
                .map(|bin_ns| self.bad(limit, &bin_ns).count)
                .collect()
        };

        // In changing traffic, the p99 of the whole run is that of its peaks, and would hide other outages.
        let intervals = &self.counts.intervals;
        let usual_p99_ns = match median_p99_ns(intervals) {
            Some(median_ns) if self.has_changing_traffic() => Some(median_ns),
            _ => result.latency.quantile_ns(P99),
        };

        let mut baseline = Baseline {
            usual_p99_ns,
            p99_ns: intervals.iter().map(|it| it.quantile_ns(P99)).collect(),
            bad: (0..self.counts.limits.len()).map(bad).collect(),
            latency: (&result.latency).into(),
            totals: BaselineTotals {
                measured: self.requests_in(&self.bins.window),
                simulated_requests: result.total.arrived,
                unfinished_ns: result.unfinished_ns,
                // That judgment needs the scenario, so `run_with_baseline` makes it.
                has_growing_queues: false,
                has_slow_interval: false,
            },
        };
        // The first interval lies before the timeline.
        baseline.totals.has_slow_interval =
            (1..intervals.len()).any(|interval| baseline.find_raised_limit_ns(interval).is_some());
        baseline
    }

    /// Returns the totals of the requests of `class`, or of all requests, without their bad requests.
    fn totals(&self, class: Option<usize>, spans_ns: &[Range<Nanos>]) -> Requests {
        let mut sum = Requests::default();
        let Some(Self { counts, .. }) = self.select(class) else {
            return sum;
        };
        for time_ns in spans_ns {
            sum.failed += counts.failures.sum(self.indices(time_ns)).count;
            for responses in &counts.responses[self.indices(time_ns)] {
                sum.count += responses.succeeded;
                sum.with_latency += responses.count;
                sum.latency_sum_ns += responses.latency_sum_ns;
            }
        }
        sum.count += sum.failed;
        sum
    }

    fn requests(&self, spans_ns: &[Range<Nanos>]) -> Requests {
        let limits = &self.bins.limits;
        let classes = unique(limits.iter().filter_map(|limit| limit.class())).into_iter();
        Requests {
            bad: (0..limits.len())
                .map(|limit| self.count_bad(limit, spans_ns))
                .collect(),
            classes: classes
                .map(|class| (class, self.totals(Some(class), spans_ns)))
                .collect(),
            ..self.totals(None, spans_ns)
        }
    }

    /// Returns the entry of [`Requests::bad`] for the limit at the index `limit`.
    fn count_bad(&self, limit: usize, spans_ns: &[Range<Nanos>]) -> u64 {
        let mut sum = 0;
        for time_ns in spans_ns {
            let excused = self.excused_bad(limit, time_ns, Purpose::Totals);
            sum += self.bad(limit, time_ns).count.saturating_sub(excused);
        }
        sum
    }

    fn requests_in(&self, time_ns: &Range<Nanos>) -> Requests {
        self.requests(std::slice::from_ref(time_ns))
    }

    fn latencies(&self, spans_ns: &[Range<Nanos>]) -> LatencyHistogram {
        let mut sum = LatencyHistogram::default();
        let starts_ns = &self.bins.histogram_starts_ns;
        for (start_ns, latencies) in starts_ns.iter().zip(&self.counts.histograms) {
            if spans_ns.iter().any(|time_ns| time_ns.contains(start_ns)) {
                sum.merge(latencies);
            }
        }
        sum
    }

    /// Returns the steps of `incident`, with the requests that are bad for one limit.
    fn steps(&self, incident: &Incident, limit: usize) -> Vec<Step> {
        let class = self.bins.limits[limit].class();
        let step = |step_ns: &Range<Nanos>| Step {
            requests: self.totals(class, std::slice::from_ref(step_ns)).count,
            bad: self.bad(limit, step_ns),
            baseline_bad: self.excused_bad(limit, step_ns, Purpose::Outages),
            ..Step::empty(incident, step_ns)
        };
        self.bins.steps_ns.iter().map(step).collect()
    }

    fn timeline(&self) -> Timeline {
        // The first and the last interval lie outside the timeline.
        let bounds_ns = &self.bins.interval_starts_ns[1..];
        let mut timeline = Timeline {
            start_ns: bounds_ns[0],
            interval_ns: bounds_ns[1] - bounds_ns[0],
            ..Timeline::default()
        };
        for (interval_ns, latencies) in spans(bounds_ns).zip(&self.counts.intervals[1..]) {
            let requests = self.requests_in(&interval_ns);
            timeline.requests.push(requests.count);
            timeline.errors.push(requests.failed);
            timeline.p99_ns.push(latencies.quantile_ns(P99));
        }
        timeline
    }

    /// Adds the outages of `incident` to `result`, and the requests before, during and after it.
    fn add_incident(&self, incident: &Incident, result: &mut RunResult) {
        let during_ns = &self.bins.during_ns;
        let afterward_ns = [self.afterward_ns(incident)];
        let afterward = self.requests(&afterward_ns);

        let window_ns = &self.bins.window;
        let mut outages_ns = Vec::new();
        let mut is_waiting_at_end = false;
        let mut steps_by_limit = Vec::new();
        for (limit, (stated, _)) in self.counts.limits.iter().enumerate() {
            // With closed-loop clients, `last_ns` is when the last bad request ended.
            is_waiting_at_end |= self.bad(limit, window_ns).last_ns >= window_ns.end;

            let steps = self.steps(incident, limit);
            if let Some(budget) = stated.budget() {
                outages_ns.extend(find_outages_ns(&steps, budget));
            }
            steps_by_limit.push(steps);
        }
        let outages_ns = unite(outages_ns, window_ns.end);

        // If all clients of a closed loop are waiting, no request arrives, and only those in flight show the fault.
        result.during_latency = if self.counts.during.count() > 0 {
            (&self.counts.during).into()
        } else {
            (&self.latencies(during_ns)).into()
        };
        result.afterward_latency = (&self.latencies(&afterward_ns)).into();
        for (class, kind) in result.kinds.iter_mut().enumerate() {
            let counts = self.select(Some(class));
            kind.afterward_latency = counts.map(|counts| (&counts.latencies(&afterward_ns)).into());
        }
        result.incident = Some(IncidentResult {
            start_ns: incident.start_ns,
            last_change_ns: incident.last_change_ns(),
            has_endless_fault: incident.has_endless_fault,
            limits: self.counts.limits.iter().map(|(limit, _)| *limit).collect(),
            steps: StepCounts::new(&steps_by_limit, &outages_ns),
            outages_ns,
            is_stuck: is_waiting_at_end && afterward.count == 0,
            before: self.requests_in(&incident.before_ns),
            baseline: None,
            afterward,
            during: self.requests(during_ns),
            changes_forever: incident.changes_forever(),
            timeline: self.timeline(),
        });
    }

    /// Returns the time span whose requests show the service after `incident`.
    fn afterward_ns(&self, incident: &Incident) -> Range<Nanos> {
        if self.requests_in(&incident.afterward_ns).count > 0 {
            return incident.afterward_ns.clone();
        }

        // Closed-loop clients that all wait for a response send no request, so use all the time after the faults.
        self.bins.after_faults_ns.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each interval is a number of responses and their latency, which is the highest value of a bucket.
    #[test]
    fn the_median_p99_weighs_the_time_and_pools_intervals_with_few_responses() {
        for (intervals, expected_ns) in [
            (&[(299, 31)][..], None),
            (&[(300, 31)], Some(31)),
            (&[(300, 31), (9_000, 95), (300, 31)], Some(31)),
            (&[(148, 31), (148, 31), (4, 63), (300, 95)], Some(63)),
            (&[(300, 31), (100, 95), (100, 95)], Some(31)),
        ] {
            let mut histograms = vec![CoarseHistogram::default(); intervals.len()];
            for (histogram, &(count, latency_ns)) in histograms.iter_mut().zip(intervals) {
                (0..count).for_each(|_| histogram.record(latency_ns));
            }
            assert_eq!(median_p99_ns(&histograms), expected_ns, "{intervals:?}");
        }
    }
}
