//! Combines the runs of an incident: the downtime, how far they exceed each limit, and whether the
//! errors have ended.

use std::ops::Range;

use super::result::{IncidentResult, Requests};
use crate::config::{Fault, FaultKind, Scenario};
use crate::metrics::columns::MetricId;
use crate::metrics::run_metrics::{RunMetrics, median};
use crate::metrics::stability::queues_keep_growing;
use crate::model::failure::RequestOutcome;
use crate::model::slo_limit::SloLimit;
use crate::util::statistics::{CONFIDENCE, Interval, mean_interval};
use crate::util::time::{Nanos, seconds};

/// By how many standard deviations the errors after a permanent fault must exceed the usual errors. This is about
/// 95% confidence, as in the intervals.
const EXTRA_ERROR_DEVIATIONS: f64 = 2.0;

fn incidents<'r>(runs: &[&'r RunMetrics]) -> impl Iterator<Item = &'r IncidentResult> {
    runs.iter().filter_map(|run| run.incident.as_deref())
}

/// Estimates by how much the requests that `span` selects exceed the limit at `index`.
fn estimate_excess(
    runs: &[&RunMetrics],
    index: usize,
    span: fn(&IncidentResult) -> &Requests,
) -> Option<Interval> {
    let excess = |incident: &IncidentResult| {
        Some(span(incident).excess(index, *incident.limits.get(index)?))
    };
    let excesses: Vec<f64> = incidents(runs).filter_map(excess).collect();
    mean_interval(&excesses, CONFIDENCE)
}

/// Estimates by how much the requests after the incident exceed the limit at `index` of
/// [`IncidentResult::limits`]. Only the sign has a meaning: the limit holds up to 0. Returns `None` if
/// no run has an incident.
pub fn excess_afterward(runs: &[&RunMetrics], index: usize) -> Option<Interval> {
    estimate_excess(runs, index, |incident| &incident.afterward)
}

/// Returns whether the requests that `span` selects miss the limit at `index` by more than chance: with their
/// whole confidence interval, or in a single run, with clearly too many bad requests. The time before a fault is
/// short, so the mean alone often exceeds a limit.
fn is_clearly_missed(
    runs: &[&RunMetrics],
    index: usize,
    span: fn(&IncidentResult) -> &Requests,
) -> bool {
    let Some(excess) = estimate_excess(runs, index, span) else {
        return false;
    };
    match excess.low() {
        Some(low) => low > 0.0,
        None => incidents(runs).all(|it| span(it).clearly_exceed(index, it.limits[index])),
    }
}

/// Returns whether the runs clearly miss the limit at `index` of [`IncidentResult::limits`] without their
/// incident. See [`IncidentResult::unaffected`].
pub fn is_missed_without_incident(runs: &[&RunMetrics], index: usize) -> bool {
    is_clearly_missed(&select_comparable(runs), index, IncidentResult::unaffected)
}

/// Returns whether the runs miss the limit at `index` of [`IncidentResult::limits`] on average without their
/// incident, even if chance could explain that.
pub fn may_be_missed_without_incident(runs: &[&RunMetrics], index: usize) -> bool {
    let excess = estimate_excess(&select_comparable(runs), index, IncidentResult::unaffected);
    excess.is_some_and(|excess| excess.mean > 0.0)
}

/// Returns the runs that have a baseline, or all `runs` if none has. Their [unaffected](IncidentResult::unaffected)
/// requests cover the same time.
fn select_comparable<'r>(runs: &[&'r RunMetrics]) -> Vec<&'r RunMetrics> {
    let has_baseline = |run: &RunMetrics| {
        run.incident
            .as_ref()
            .is_some_and(|it| it.baseline.is_some())
    };
    let mut selected = runs.to_vec();
    if runs.iter().any(|run| has_baseline(run)) {
        selected.retain(|run| has_baseline(run));
    }
    selected
}

/// Returns whether the runs clearly miss the limit at `index` of [`IncidentResult::limits`] before their incident.
pub fn is_missed_before_incident(runs: &[&RunMetrics], index: usize) -> bool {
    is_clearly_missed(runs, index, |incident| &incident.before)
}

/// Returns whether the runs together miss a limit afterward, of those for which `is_chosen` holds. Returns
/// `None` if they have no such limit.
pub fn is_missed_afterward(
    runs: &[&RunMetrics],
    is_chosen: impl Fn(SloLimit) -> bool,
) -> Option<bool> {
    let limits = &incidents(runs).next()?.limits;
    let chosen = (0..limits.len()).filter(|index| is_chosen(limits[*index]));
    let excesses = chosen.filter_map(|index| excess_afterward(runs, index));
    let worst = excesses.map(|excess| excess.mean).reduce(f64::max)?;
    Some(worst > 0.0)
}

/// Returns whether `run` has requests afterward that meet its limits, and no further outage is to be expected.
/// A limit without a budget causes no outage, so it cannot prolong one either.
fn has_recovered(scenario: &Scenario, run: &RunMetrics) -> bool {
    let Some(incident) = &run.incident else {
        return false;
    };
    let is_missed = incident.limits.iter().enumerate().any(|(index, &limit)| {
        limit.budget().is_some() && incident.afterward.excess(index, limit) > 0.0
    });
    // No run can be longer than its trace, so a fault does not repeat beyond the end of that trace.
    let repeats = incident.has_endless_fault && !scenario.replays_whole_trace();
    let recurs = repeats && incident.downtime_ns() > 0 || run.may_outage_recur;
    incident.afterward.count > 0 && !is_missed && !recurs
}

/// Returns whether the return of an ejected server may cause another outage: the run has two outages after its last
/// change, or it ends too early to show whether a return causes an outage.
pub(crate) fn may_outage_recur(scenario: &Scenario, incident: &IncidentResult) -> bool {
    // No run can be longer than its trace.
    if scenario.replays_whole_trace() {
        return false;
    }

    let is_late = |outage: &Range<Nanos>| outage.end > incident.last_change_ns;
    let last = match incident.outages_ns.as_slice() {
        [] => return false,
        [.., previous, _] if is_late(previous) => return true,
        [.., last] => last,
    };

    // The outage ends with the ejection, and the next outage would need about as long to develop. A temporary fault
    // can prolong an outage, so only the time since the last change counts.
    let start_ns = if is_late(last) {
        incident.last_change_ns
    } else {
        last.start
    };
    // Without outlier detection, the ejection is NGINX's `fail_timeout`. It counts as 0, as if the server returned
    // at once, because NGINX then sends only one trial request, which rarely causes an outage.
    let detection = scenario.health.outlier_detection.as_ref();
    let ejection_ns = detection.map_or(0, |detection| detection.base_time_ns);
    last.end + ejection_ns + (last.end - start_ns) > scenario.duration_ns
}

/// Returns whether the errors of an incident continue to the end: the service has not recovered, and
/// its errors have not stopped. They can stop although the latency stays too high.
pub fn do_errors_continue(scenario: &Scenario, runs: &[&RunMetrics]) -> bool {
    let has_errors = runs
        .iter()
        .any(|run| run.value(MetricId::Errors) > Some(0.0));
    let have_stopped = incidents(runs).all(|incident| {
        incident.afterward.error_rate() == Some(0.0) && !incident.has_endless_fault
    });
    has_errors
        && !have_stopped
        && Downtime::for_runs(scenario, runs).is_some_and(|downtime| downtime.is_censored())
}

/// Returns whether a fault can keep causing errors after the incident of `runs`, even if the errors are too rare to
/// count as downtime.
pub fn has_lasting_cause_of_errors(scenario: &Scenario, runs: &[&RunMetrics]) -> bool {
    // An indirect cause, such as a loss of capacity, shows only in the error rate.
    let is_permanent = scenario.faults.iter().any(Fault::is_permanent);
    runs.iter()
        .any(|run| has_direct_cause_of_errors(scenario, run))
        || is_permanent && have_extra_errors_afterward(runs)
}

/// Returns whether the error rate of `runs` afterward exceeds that of their [unaffected](IncidentResult::unaffected)
/// requests by more than chance explains. This is a two-sample test of Poisson rates, because both samples can have
/// few errors.
fn have_extra_errors_afterward(runs: &[&RunMetrics]) -> bool {
    let add_up = |span: fn(&IncidentResult) -> &Requests| {
        let count: u64 = incidents(runs).map(|it| span(it).count).sum();
        let failed: u64 = incidents(runs).map(|it| span(it).failed).sum();
        (count as f64, failed as f64)
    };
    let (usual_requests, usual_errors) = add_up(IncidentResult::unaffected);
    let (requests, errors) = add_up(|incident| &incident.afterward);

    let size_ratio = requests / usual_requests.max(1.0);
    let variance = size_ratio * (errors + usual_errors);
    errors - size_ratio * usual_errors > EXTRA_ERROR_DEVIATIONS * variance.sqrt()
}

/// Returns whether a fault repeats forever, its server is only ejected, a load balancer has not detected a failure,
/// or requests still fail in the way that is typical of a permanent fault.
///
/// With an ejected server, a refusal, a timeout or an error response at any time counts, even from another fault.
/// The server will get requests again, and a run cannot show that retries will hide all of their failures.
fn has_direct_cause_of_errors(scenario: &Scenario, run: &RunMetrics) -> bool {
    let Some(incident) = &run.incident else {
        return false;
    };
    let recurs = |outcome| run.lasting_outcomes.count(outcome) > 0;

    // All requests afterward can succeed, if they fall between two repeats or into an ejection.
    let resumes = run.has_late_ejection
        && RequestOutcome::CAUSED_BY_FAULTY_SERVER
            .into_iter()
            .any(recurs);
    if incident.has_endless_fault || resumes {
        return true;
    }

    let keeps_causing_errors = |fault: &Fault| {
        let outcome = match fault.kind {
            FaultKind::FailFast { .. } => RequestOutcome::Failed,
            FaultKind::Remove { .. } => RequestOutcome::Refused,
            FaultKind::Slow { .. } | FaultKind::Pause { .. } | FaultKind::Network { .. } => {
                RequestOutcome::TimedOut
            }
            _ => return false,
        };
        fault.is_permanent() && recurs(outcome)
    };
    let has_cause = run.has_open_failure || scenario.faults.iter().any(keeps_causing_errors);
    incident.afterward.failed > 0 && has_cause
}

/// The downtimes of several runs, in seconds. A run that has not recovered counts with its downtime so far.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Downtime {
    /// The median. It is only a lower bound unless most runs recover.
    pub median_s: f64,
    /// The shortest downtime.
    pub min_s: f64,
    /// The longest downtime. It is only a lower bound unless all runs recover.
    pub max_s: f64,
    /// The number of runs that recover.
    pub recovered_runs: usize,
    /// The number of all runs.
    pub runs: usize,
}

impl Downtime {
    /// Combines the runs of `scenario`. Returns `None` if they have no incident. If their queues keep
    /// growing, none counts as recovered.
    pub fn for_runs(scenario: &Scenario, runs: &[&RunMetrics]) -> Option<Self> {
        let times_ns: Vec<Nanos> = incidents(runs).map(IncidentResult::downtime_ns).collect();
        let recovered_runs = if queues_keep_growing(runs) {
            0
        } else {
            runs.iter()
                .filter(|run| has_recovered(scenario, run))
                .count()
        };
        Self::new(times_ns, recovered_runs)
    }

    /// Combines the downtimes of runs of which `recovered_runs` recover. Returns `None` if there are none.
    pub fn new(mut times_ns: Vec<Nanos>, recovered_runs: usize) -> Option<Self> {
        times_ns.sort_unstable();
        let runs = times_ns.len();
        let last = runs.checked_sub(1)?;
        let time_s = |index: usize| seconds(times_ns[index]);
        Some(Self {
            median_s: median((0..runs).map(time_s).collect())?,
            min_s: time_s(0),
            max_s: time_s(last),
            recovered_runs,
            runs,
        })
    }

    /// Returns whether the median is only a lower bound.
    pub const fn is_censored(&self) -> bool {
        2 * self.recovered_runs <= self.runs
    }

    /// Returns the median as an estimate. It has no half-width, because the downtimes of a metastable
    /// failure are far from normal.
    pub const fn median(&self) -> Interval {
        Interval {
            mean: self.median_s,
            half_width: None,
            shared_error: None,
            is_lower_bound: self.is_censored(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::{Arrivals, OutlierDetection, TraceConfig};
    use crate::util::time::SECOND;

    /// Invents a run with these errors before, during and after a fault, each of 1,000 requests of
    /// which 10 may fail.
    fn run([before, during, afterward]: [u64; 3]) -> RunMetrics {
        let requests = |failed| Requests {
            count: 1_000,
            failed,
            bad: vec![failed],
            ..Requests::default()
        };
        let incident = IncidentResult {
            limits: vec![SloLimit::error_rate(0.01)],
            before: requests(before),
            afterward: requests(afterward),
            ..IncidentResult::default()
        };
        RunMetrics {
            incident: Some(Arc::new(incident)),
            ..RunMetrics::from_values([(MetricId::Errors, (during + afterward) as f64)])
        }
    }

    /// In samples of equal size, chance explains a difference of twice the square root of all errors.
    #[test]
    fn errors_afterward_are_extra_if_chance_cannot_explain_them_in_all_runs_together() {
        for (errors, expected) in [
            ([(0, 2), (0, 2)], false),
            ([(0, 2), (0, 3)], true),
            ([(4, 0), (0, 12)], false),
            ([(4, 0), (0, 13)], true),
        ] {
            let [first, second] = errors.map(|(before, afterward)| run([before, 0, afterward]));
            let have_extra_errors = have_extra_errors_afterward(&[&first, &second]);
            assert_eq!(have_extra_errors, expected, "{errors:?}");
        }
    }

    /// Two runs that differ by one error have an interval of ± 6.35 errors.
    #[test]
    fn a_limit_is_missed_before_the_fault_only_with_the_whole_interval() {
        for (errors, expected) in [([15, 16], false), ([16, 17], true), ([2, 19], false)] {
            let [first, second] = errors.map(|before| run([before, 0, 0]));
            assert_eq!(is_missed_without_incident(&[&first, &second], 0), expected);
        }
    }

    /// With 10 errors allowed, chance explains up to 10 + 3 + 3 x 3.2.
    #[test]
    fn a_single_run_misses_a_limit_before_the_fault_only_by_more_than_chance() {
        for (errors, expected) in [(22, false), (23, true)] {
            let run = run([errors, 0, 0]);
            assert_eq!(is_missed_without_incident(&[&run], 0), expected);
        }
    }

    #[test]
    fn only_a_chosen_limit_can_be_missed_afterward() {
        for (errors, expected) in [([2, 18], false), ([2, 19], true)] {
            let [first, second] = errors.map(|afterward| run([0, 0, afterward]));
            let runs = [&first, &second];
            assert_eq!(is_missed_afterward(&runs, |_| true), Some(expected));
            assert_eq!(is_missed_afterward(&runs, |_| false), None);
        }
    }

    #[test]
    fn the_errors_are_a_lower_bound_if_there_are_any_and_the_service_has_not_recovered() {
        let scenario = Scenario::default();
        assert!(!do_errors_continue(&scenario, &[&run([0, 0, 10])]));
        let mut unrecovered = run([0, 0, 11]);
        assert!(do_errors_continue(&scenario, &[&unrecovered]));
        unrecovered.metrics = run([0; 3]).metrics;
        assert!(!do_errors_continue(&scenario, &[&unrecovered]));
    }

    #[test]
    fn errors_that_have_stopped_are_final_although_the_latency_stays_high() {
        for (count, failed, has_endless_fault, expected) in [
            (1_000, 0, false, false),
            (1_000, 1, false, true),
            (1_000, 0, true, true),
            (0, 0, false, true),
        ] {
            let mut run = run([0, 15, failed]);
            let incident = Arc::make_mut(run.incident.as_mut().expect("an incident"));
            incident.limits.push(SloLimit::percentile(0.99, SECOND));
            incident.afterward.bad.push(count);
            incident.afterward.count = count;
            incident.has_endless_fault = has_endless_fault;

            let scenario = Scenario::default();
            assert!(!has_recovered(&scenario, &run));
            let do_continue = do_errors_continue(&scenario, &[&run]);
            assert_eq!(do_continue, expected, "{count} {failed}");
        }
    }

    /// The run ends at 60 s.
    #[test]
    fn an_endless_fault_repeats_its_outage_unless_the_trace_has_ended() {
        let mut run = run([0, 15, 0]);
        let incident = Arc::make_mut(run.incident.as_mut().expect("an incident"));
        incident.has_endless_fault = true;
        incident.outages_ns.push(0..SECOND);

        for (trace_s, expected) in [(59, true), (61, false)] {
            let mut scenario = Scenario {
                duration_ns: 60 * SECOND,
                ..Scenario::default()
            };
            scenario.workload.arrivals = Arrivals::Trace(TraceConfig {
                length_ns: Some(trace_s * SECOND),
                ..TraceConfig::default()
            });
            assert_eq!(has_recovered(&scenario, &run), expected, "{trace_s} s");
        }
    }

    /// The run ends at 60 s, and the outage begins with the last change, at 10 s.
    #[test]
    fn without_outlier_detection_a_run_must_only_outlast_a_second_outage() {
        let scenario = Scenario {
            duration_ns: 60 * SECOND,
            ..Scenario::default()
        };
        for (end_s, expected) in [(35, false), (36, true)] {
            let incident = IncidentResult {
                last_change_ns: 10 * SECOND,
                outages_ns: std::iter::once(10 * SECOND..end_s * SECOND).collect(),
                ..IncidentResult::default()
            };
            assert_eq!(
                may_outage_recur(&scenario, &incident),
                expected,
                "{end_s} s"
            );
        }
    }

    /// An ejection lasts 30 s, and the run ends at 60 s.
    #[test]
    fn an_outage_may_recur_unless_the_run_shows_a_harmless_return() {
        let mut scenario = Scenario {
            duration_ns: 60 * SECOND,
            ..Scenario::default()
        };
        scenario.health.outlier_detection = Some(OutlierDetection {
            base_time_ns: 30 * SECOND,
            ..OutlierDetection::default()
        });

        let mut replay = scenario.clone();
        replay.workload.arrivals = Arrivals::Trace(TraceConfig {
            length_ns: Some(59 * SECOND),
            ..TraceConfig::default()
        });

        for (last_change_s, outages_s, expected) in [
            (10, &[][..], false),
            (10, &[(10, 20)], false),
            (10, &[(10, 21)], true),
            (10, &[(10, 11), (13, 14)], true),
            // An earlier fault causes the first outage.
            (10, &[(2, 10), (11, 12)], false),
            (10, &[(2, 20)], false),
            // A later change causes no outage.
            (25, &[(10, 20)], false),
            (25, &[(10, 21)], true),
        ] {
            let to_ns = |&(start, end): &(u64, u64)| start * SECOND..end * SECOND;
            let incident = IncidentResult {
                last_change_ns: last_change_s * SECOND,
                outages_ns: outages_s.iter().map(to_ns).collect(),
                ..IncidentResult::default()
            };
            let may_recur = may_outage_recur(&scenario, &incident);
            assert_eq!(may_recur, expected, "{last_change_s} {outages_s:?}");
            assert!(!may_outage_recur(&replay, &incident));
        }
    }

    #[test]
    fn the_downtime_of_several_runs_is_their_median_and_their_range() {
        for (runs, median_s) in [(1, 1.0), (8, 4.5), (9, 5.0)] {
            let times_ns = (1..=runs).rev().map(|seconds| seconds * SECOND).collect();
            let downtime = Downtime::new(times_ns, runs as usize).expect("runs");
            assert_eq!(
                (downtime.min_s, downtime.median_s, downtime.max_s),
                (1.0, median_s, runs as f64)
            );
        }
    }
}
