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
    /// Tries the slowdowns, such as a `slow` fault or a `pause`, on the smallest servers too, unless the user has chosen their targets.
    pub(super) fn try_smallest_servers(&mut self) -> Result<(), E> {
        self.try_variants(list_other_targets, |settings, slowdowns| {
            settings.slowdowns_of_smallest = slowdowns;
        })
    }

    /// Starts the temporary faults of each point with an SLO at the peak of its log too. The peak alone is not enough,
    /// because a quieter time can be worse, as with passive health checks, which need requests.
    pub(super) fn try_peaks(&mut self) -> Result<(), E> {
        self.try_variants(
            |point| find_starts_at_peak_ns(point).unwrap_or_default(),
            |settings, start_ns| settings.first_fault_ns = start_ns,
        )
    }

    /// Gives each point a stage for each of the variants that `list` returns, and keeps the worst.
    fn try_variants<T>(
        &mut self,
        list: impl Fn(&PlannedPoint) -> Vec<T>,
        apply: impl Fn(&mut StageSettings, T),
    ) -> Result<(), E> {
        for turn in split_into_turns(self.plan.shown_points().iter().map(list).enumerate()) {
            let mut wanted = Vec::new();
            for (index, variant) in turn {
                if let Some(point) = self.collect(index) {
                    let mut settings = point.stage_settings();
                    apply(&mut settings, variant);
                    wanted.push((index, settings));
                }
            }
            self.keep_highest(wanted, measure_impact)?;
        }
        Ok(())
    }

    /// Settles and confirms the targets that [`Self::try_smallest_servers`] has not kept, for those of these points that may
    /// still pass. Their rare outages may be the worse ones.
    pub(super) fn repeat_on_other_targets(&mut self, indices: &[usize]) -> Result<(), E> {
        let targets_by_point = indices.iter().map(|&index| {
            let planned = &self.plan.points[index];
            let mut targets = vec![planned.scenario().list_slowdowns_of_smallest()];
            targets.extend(list_other_targets(planned));

            let kept = &self.plan.numbered_spec(self.find_last(index).spec).scenario;
            targets.retain(|slowdowns| *slowdowns != kept.list_slowdowns_of_smallest());
            (index, targets)
        });

        for turn in split_into_turns(targets_by_point) {
            let mut wanted = Vec::new();
            for (index, slowdowns_of_smallest) in turn {
                if let Some(point) = self.collect(index)
                    && point.judge().may_be_met()
                {
                    let settings = StageSettings {
                        slowdowns_of_smallest,
                        ..StageSettings::new(&point.first_scenario, self.plan.replications)
                    };
                    wanted.push((index, settings));
                }
            }
            self.repeat(wanted, |before, after| {
                after.judge().verdict() > before.judge().verdict()
            })?;
        }
        Ok(())
    }
}

/// Groups the first variants of all points, then their second ones, and so on. The stages of a group run in parallel.
fn split_into_turns<T>(
    variants_by_point: impl Iterator<Item = (usize, Vec<T>)>,
) -> Vec<Vec<(usize, T)>> {
    let mut turns = Vec::new();
    for (index, variants) in variants_by_point {
        turns.resize_with(turns.len().max(variants.len()), Vec::new);
        for (turn, variant) in iter::zip(&mut turns, variants) {
            turn.push((index, variant));
        }
    }
    turns
}

/// Returns the verdict of `point`, its longest downtime in seconds, its errors and its p99, in the order of their weight.
fn measure_impact(point: &Point) -> (Option<SloVerdict>, [f64; 3]) {
    let downtime_s = point.downtime().map_or(0.0, |downtime| downtime.max_s);
    let [errors, p99_ms] = [MetricId::Errors, MetricId::LatencyMsP99].map(|id| point.observed(id));
    (point.judge().verdict(), [downtime_s, errors, p99_ms])
}

/// Lists the values of [`StageSettings::slowdowns_of_smallest`] that `point` is tried with after its first stage. Each slowdown
/// without a stated target moves alone, and then all move together, because there can be too many for every combination.
pub(super) fn list_other_targets(point: &PlannedPoint) -> Vec<Vec<usize>> {
    let scenario = point.scenario();
    let is_movable = |&index: &usize| {
        let kind = scenario.faults[index].kind.name();
        point.study.has_slo()
            && scenario.can_slow_smaller_server(index)
            && !point.states(&format!("faults.{index}.{kind}.servers"))
    };
    let movable: Vec<usize> = (0..scenario.faults.len()).filter(is_movable).collect();
    let together = (movable.len() > 1).then_some(&movable[..]);

    let mut targets = Vec::new();
    for moved in movable.chunks(1).chain(together) {
        let mut settings = StageSettings::new(scenario, 1);
        settings.slowdowns_of_smallest.extend(moved);
        settings.slowdowns_of_smallest.sort_unstable();
        // Two faults of one kind cannot hit the only small server at the same time.
        if point.vary(&settings).is_some() {
            targets.push(settings.slowdowns_of_smallest);
        }
    }
    targets
}

/// Returns two starts for the faults of `point`: the highest rate of its log, which makes their onset worst, and the
/// busiest period of their own length. A start moves back so that the faults fit into the log, and is left out unless it is
/// later than the default. Returns `None` unless the point has an SLO, and all its faults end.
fn find_starts_at_peak_ns(point: &PlannedPoint) -> Option<Vec<Nanos>> {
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
    let starts_ns = log_starts_ns.into_iter().filter_map(|log_ns| {
        let start_ns = ((log_ns? as f64 / trace.speed()) as Nanos).min(latest_ns);
        Some(start_ns / MILLISECOND * MILLISECOND).filter(|ns| *ns > scenario.first_fault_ns())
    });
    Some(starts_ns.collect())
}
