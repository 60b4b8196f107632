//! Tries the faults of a point with an SLO where they may be worse than by default, and keeps the worst stage.

use std::iter;

use sim_core::config::Arrivals;
use sim_core::metrics::MetricId;
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use super::Stages;
use crate::plan::{PlannedPoint, StageSettings};
use crate::results::Point;
use crate::results::slo::SloVerdict;

impl<E> Stages<'_, E> {
    /// Tries each slowdown, such as a `slow` fault or a `pause`, on the smallest server too, unless the user has chosen its target.
    pub(super) fn try_smallest_servers(&mut self) -> Result<(), E> {
        let points = self.plan.shown_points().iter();
        let faults_by_point: Vec<_> = points.map(list_movable_slowdowns).collect();
        for turn in 0..faults_by_point.iter().map(Vec::len).max().unwrap_or(0) {
            let mut wanted = Vec::new();
            for (index, faults) in faults_by_point.iter().enumerate() {
                if let Some(&fault) = faults.get(turn)
                    && let Some(point) = self.collect(index)
                {
                    let mut settings = point.stage_settings();
                    settings.slowdown_of_smallest = Some(fault);
                    wanted.push((index, settings));
                }
            }
            self.keep_highest(wanted, measure_impact)?;
        }
        Ok(())
    }

    /// Settles and confirms each target that [`Self::try_smallest_servers`] has not kept, for those of these points that may
    /// still pass. Its rare outages may be the worse ones.
    pub(super) fn repeat_on_other_targets(&mut self, indices: &[usize]) -> Result<(), E> {
        let mut others_by_point = Vec::new();
        for &index in indices {
            let faults = list_movable_slowdowns(&self.plan.points[index]);
            if !faults.is_empty()
                && let Some(point) = self.collect(index)
            {
                let kept = point.scenario.find_slowdown_of_smallest();
                let targets = iter::once(None).chain(faults.into_iter().map(Some));
                let others: Vec<_> = targets.filter(|target| *target != kept).collect();
                others_by_point.push((index, others));
            }
        }

        let turns = others_by_point.iter().map(|(_, others)| others.len()).max();
        for turn in 0..turns.unwrap_or(0) {
            let mut wanted = Vec::new();
            for (index, others) in &others_by_point {
                if let Some(&slowdown_of_smallest) = others.get(turn)
                    && let Some(point) = self.collect(*index)
                    && point.judge().may_be_met()
                {
                    let settings = StageSettings {
                        slowdown_of_smallest,
                        ..StageSettings::new(&point.first_scenario, self.plan.replications)
                    };
                    wanted.push((*index, settings));
                }
            }
            self.repeat(wanted, |before, after| {
                after.judge().verdict() > before.judge().verdict()
            })?;
        }
        Ok(())
    }

    /// Starts the temporary faults of each point with an SLO at the peak of its log too, and keeps the worst stage. The peak
    /// alone is not enough, because a quieter time can be worse, as with passive health checks, which need requests.
    pub(super) fn try_peaks(&mut self) -> Result<(), E> {
        let points = self.plan.shown_points().iter();
        let starts_by_point: Vec<_> = points.map(find_starts_at_peak_ns).collect();
        for turn in 0..2 {
            let mut wanted = Vec::new();
            for (index, starts_ns) in starts_by_point.iter().enumerate() {
                if let Some(first_fault_ns) = starts_ns.and_then(|starts_ns| starts_ns[turn])
                    && let Some(point) = self.collect(index)
                {
                    let settings = StageSettings {
                        first_fault_ns,
                        ..point.stage_settings()
                    };
                    wanted.push((index, settings));
                }
            }
            self.keep_highest(wanted, measure_impact)?;
        }
        Ok(())
    }
}

/// Returns the verdict of `point`, its longest downtime in seconds, its errors and its p99, in the order of their weight.
fn measure_impact(point: &Point) -> (Option<SloVerdict>, [f64; 3]) {
    let downtime_s = point.downtime().map_or(0.0, |downtime| downtime.max_s);
    let [errors, p99_ms] = [MetricId::Errors, MetricId::LatencyMsP99].map(|id| point.observed(id));
    (point.judge().verdict(), [downtime_s, errors, p99_ms])
}

/// Lists the indices of the faults of `point` that are also tried on the smallest server. That server takes one slowdown
/// at a time, so there are none if the user has aimed a slowdown at it.
pub(super) fn list_movable_slowdowns(point: &PlannedPoint) -> Vec<usize> {
    let scenario = point.scenario();
    if !point.study.has_slo() || scenario.find_slowdown_of_smallest().is_some() {
        return Vec::new();
    }

    let is_movable = |&index: &usize| {
        let kind = scenario.faults[index].kind.name();
        scenario.can_slow_smaller_server(index)
            && !point.states(&format!("faults.{index}.{kind}.servers"))
    };
    (0..scenario.faults.len()).filter(is_movable).collect()
}

/// Returns two starts for the faults of `point`: the highest rate of its log, which makes their onset worst, and the
/// busiest period of their own length. A start moves back so that the faults fit into the log, and is left out unless it is
/// later than the default. Returns `None` unless the point has an SLO, and all its faults end.
fn find_starts_at_peak_ns(point: &PlannedPoint) -> Option<[Option<Nanos>; 2]> {
    let scenario = point.scenario();
    let Arrivals::Trace(trace) = &scenario.workload.arrivals else {
        return None;
    };
    let faults = &scenario.faults;
    let states_start = (0..faults.len()).any(|index| point.states(&format!("faults.{index}.at")));
    if !point.study.has_slo() || faults.is_empty() || scenario.has_lasting_fault() || states_start {
        return None;
    }

    let to_log_ns = |ns: Nanos| (ns as f64 * trace.speed()) as Nanos;
    let span_ns = scenario.fault_span_ns();
    let peaks = &point.study.trace_summary.as_ref()?.peaks;
    let peak = peaks.find_until(to_log_ns(scenario.duration_ns));
    let log_starts_ns = [
        peak.map(|peak| peak.start_ns),
        peaks.find_busiest_period_ns(to_log_ns(span_ns)),
    ];

    let latest_ns = scenario.duration_ns.saturating_sub(span_ns.max(SECOND));
    Some(log_starts_ns.map(|log_ns| {
        let start_ns = ((log_ns? as f64 / trace.speed()) as Nanos).min(latest_ns);
        Some(start_ns / MILLISECOND * MILLISECOND).filter(|ns| *ns > scenario.first_fault_ns())
    }))
}
