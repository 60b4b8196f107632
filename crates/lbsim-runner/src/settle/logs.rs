//! The stages that only a replayed log needs.

use sim_core::config::Arrivals;
use sim_core::metrics::MetricId;
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use super::Stages;
use crate::plan::{CommonPolicy, PlannedPoint, StageSettings};
use crate::results::Point;
use crate::results::log_check::{Comparison, find_difference, find_measured_workers};
use crate::results::slo::SloVerdict;

/// The most stages that the steps of this file add to one point.
pub(super) const MAX_STAGES: u64 = 3;

impl<E> Stages<'_, E> {
    /// Replays a log on its measured workers, and then under the common policies too, until one of its checks reproduces
    /// it. The user may ask only about settings that the logged fleet did not have. Each check keeps the stage that is
    /// closest to the log.
    pub(super) fn try_logged_settings(&mut self) -> Result<(), E> {
        use CommonPolicy::{LeastConnections, RoundRobin};

        let indices = self.plan.shown_points().len()..self.plan.points.len();
        for policy in [None, Some(RoundRobin), Some(LeastConnections)] {
            let collect = |index| self.collect(index).map(|check| (index, check));
            let (indices, checks): (Vec<_>, Vec<_>) = indices.clone().filter_map(collect).unzip();

            let mut wanted = Vec::new();
            for (index, check) in indices.into_iter().zip(&checks) {
                if let Some(log) = &check.study.trace_summary
                    && find_difference(&checks, log).is_some()
                {
                    let mut settings = check.stage_settings();
                    settings.policy = policy.or(settings.policy);
                    settings.workers = find_measured_workers(&log.fleet).or(settings.workers);
                    wanted.push((index, settings));
                }
            }

            let closeness = |check: &Point| Comparison::new(check).map(|it| -it.excess());
            self.keep_highest(wanted, closeness)?;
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

    /// Runs the `wanted` stages, but returns to a point's previous stage unless the new one has a higher `rank`.
    fn keep_highest<T: PartialOrd>(
        &mut self,
        wanted: Vec<(usize, StageSettings)>,
        rank: impl Fn(&Point) -> T,
    ) -> Result<(), E> {
        for index in self.run(wanted)? {
            let stages = self.list(index);
            let earlier = &stages[..stages.len() - 1];
            if let Some(before) = self.collect_after(index, earlier)
                && let Some(after) = self.collect(index)
                && rank(&after) <= rank(&before)
            {
                self.return_to(index, earlier[earlier.len() - 1]);
            }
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
