//! Decides which runs of a later stage get a baseline.
//!
//! A baseline doubles the time of a run, so it is simulated only if it can change the result. Once the limits are known,
//! all that it adds is to excuse the fleet's usual bad requests, which would count as downtime. A stage therefore runs
//! without baselines first, and gets them only where it has downtime that such requests could explain.
//!
//! Two kinds of run know their limit on the latency without a baseline:
//!
//! - The SLO states the limit, and the runs confirm a verdict.
//! - The runs are added to a stage whose baselines have no errors and no slow interval. They share the median of the
//!   default limits of its first runs.
//!
//! Changing traffic and faults at 0 s always need the baseline. Only it shows what they do to the fleet on their own.

use sim_core::metrics::incident::{IncidentResult, LimitCounts};
use sim_core::util::time::Nanos;

use super::confirmation::only_adds_to_totals;
use super::{MAX_RUNS, Stages};
use crate::plan::{ReplicationSet, RunId, SharingRuns, Stage, StageSettings};
use crate::results::Point;
use crate::results::judgment::Span;
use crate::results::slo::SloVerdict;

const _: () = assert!(MAX_RUNS <= ReplicationSet::CAPACITY);

/// What the first runs of a stage and their baselines tell its additional runs.
struct Reference {
    /// The median of their default limits on the p99.
    p99_limit_ns: Nanos,
    /// The end of their last outage, or `None` if they have no outage.
    incident_end_ns: Option<Nanos>,
}

impl<E> Stages<'_, E> {
    /// Adds a stage with these `settings` to a point, but omits the baselines that it may not need. Returns false if the
    /// stage cannot be added.
    pub(super) fn add_stage_with_few_baselines(
        &mut self,
        index: usize,
        settings: &StageSettings,
    ) -> bool {
        let first = self.first[index];
        self.add_stage_without_baselines(index, settings).is_some()
            || self.plan.add_stage(index, first, settings).is_some()
    }

    /// Adds a stage that lacks some baselines of `settings`. Returns `None` if the runs so far show that it needs them all.
    fn add_stage_without_baselines(
        &mut self,
        index: usize,
        settings: &StageSettings,
    ) -> Option<Stage> {
        let (first, last) = (self.first[index], self.find_last(index));
        let scenario = &self.plan.numbered_spec(last.spec).scenario;
        if scenario.incident().is_none()
            || scenario.has_changing_traffic()
            || scenario.baseline_keeps_setup()
        {
            return None;
        }

        let point = self.collect(index)?;
        let has_same_length = settings.size.duration_ns == scenario.duration_ns;
        if point.lacks_baseline() {
            let without = StageSettings {
                always_has_baseline: false,
                ..settings.clone()
            };
            let can_omit =
                without != *settings && !(has_same_length && point.has_excusable_outage());
            return can_omit.then(|| self.plan.add_stage(index, first, &without))?;
        }

        let replications = settings.size.replications;
        let only_adds_runs = replications > last.replications
            && *settings == StageSettings::new(scenario, replications);
        if !only_adds_runs || point.has_slight_default_outage() {
            return None;
        }
        let limit_ns = self.find_reference(last)?.p99_limit_ns;
        let earlier = last.sharing.map_or_default(|it| it.replications).iter();
        let sharing = earlier.chain(last.replications..replications).collect();
        self.plan
            .add_sharing_stage(index, first, settings, limit_ns, sharing)
    }

    /// Adds the last stage of a point again, with those of the baselines of its `settings` that can change its result.
    /// Returns `None` if there is no such baseline.
    pub(super) fn add_needed_baselines(
        &mut self,
        index: usize,
        settings: &StageSettings,
    ) -> Option<Stage> {
        let (first, last) = (self.first[index], self.find_last(index));
        if last.sharing.is_none() && !settings.always_has_baseline {
            return None;
        }

        let point = self.collect(index)?;
        let needs_all = match last.sharing {
            // A slight excess, and a downtime near its limit, depend on the exact limit of each run.
            Some(_) if point.has_slight_default_outage() || point.may_fail_without_baseline() => {
                true
            }
            Some(sharing) => return self.add_baselines_of_late_outages(index, settings, sharing),
            None if !point.lacks_baseline() => false,
            None => {
                point.may_fail_without_baseline()
                    || point.has_excusable_outage() && self.will_be_shown(index, &point)
            }
        };
        needs_all.then(|| self.plan.add_stage(index, first, settings))?
    }

    /// Adds the last stage of a point again, if one of its `sharing` runs has an outage outside the incident.
    fn add_baselines_of_late_outages(
        &mut self,
        index: usize,
        settings: &StageSettings,
        sharing: SharingRuns,
    ) -> Option<Stage> {
        let reference = self.find_reference(self.find_last(index))?;
        let is_in_incident = |replication: &u32| {
            let incident = self.find_incident(sharing.spec, *replication);
            let last_outage = incident.and_then(|it| it.outages_ns.last());
            last_outage.map(|outage| outage.start) <= reference.incident_end_ns
        };
        let kept: ReplicationSet = sharing.replications.iter().filter(is_in_incident).collect();
        if kept == sharing.replications {
            return None;
        }
        self.plan.add_sharing_stage(
            index,
            self.first[index],
            settings,
            reference.p99_limit_ns,
            kept,
        )
    }

    /// Returns whether the last stage of `point`, which is at `index`, gives more than its verdict.
    fn will_be_shown(&self, index: usize, point: &Point) -> bool {
        let stages = self.list(index);
        let before = self.collect_after(index, &stages[..stages.len() - 1]);
        point.confirmation.is_some()
            || !before.is_some_and(|before| only_adds_to_totals(&before, point))
    }

    /// Repeats the runs of these points with a baseline, if their usual bursts may be the only cause of a miss. The
    /// budget does not apply, because bursts make the results noisy, and so have often used it up already.
    pub(super) fn excuse_usual_bursts(&mut self, indices: &[usize]) -> Result<(), E> {
        let mut repeated = Vec::new();
        for &index in indices {
            if let Some(point) = self.collect(index).filter(may_miss_by_usual_bursts) {
                let mut settings = point.stage_settings();
                settings.always_has_baseline = true;
                let added = self.plan.add_stage(index, self.first[index], &settings);
                repeated.extend(added.map(|_| index));
            }
        }
        self.execute_last_stages(&repeated)
    }

    /// Returns what the first runs of `stage` show, or `None` unless they have the default limit on the p99, and
    /// baselines without errors and slow intervals.
    fn find_reference(&self, stage: Stage) -> Option<Reference> {
        let scenario = &self.plan.numbered_spec(stage.spec).scenario;
        // A baseline also excuses the usual slow requests of a class.
        let limits_class = scenario
            .measured_limits
            .iter()
            .any(|it| it.class().is_some());
        if !scenario.has_default_p99_limit || limits_class {
            return None;
        }

        let mut limits_ns = Vec::new();
        let mut incident_end_ns = None;
        for replication in 0..self.plan.replications {
            let incident = self.find_incident(stage.spec, replication)?;
            let baseline = incident.baseline.as_ref()?;
            if baseline.measured.failed > 0 || baseline.has_slow_interval {
                return None;
            }
            let default_limit = incident.limits.get(scenario.measured_limits.len())?;
            limits_ns.push(default_limit.p99_limit_ns()?);
            incident_end_ns = incident_end_ns.max(incident.outages_ns.last().map(|it| it.end));
        }

        limits_ns.sort_unstable();
        Some(Reference {
            p99_limit_ns: limits_ns[limits_ns.len() / 2],
            incident_end_ns,
        })
    }

    /// Returns the incident of a run, without the outages that only several runs together show.
    fn find_incident(&self, spec: u32, replication: u32) -> Option<&IncidentResult> {
        let run = self.runs.finished.get(&RunId { spec, replication })?;
        run.outcome.as_ref().ok()?.incident.as_deref()
    }
}

impl Point {
    /// Returns whether the runs have an incident, but are not compared with a baseline.
    pub(super) fn lacks_baseline(&self) -> bool {
        self.scenario.incident().is_some() && !self.scenario.needs_baseline()
    }

    /// Returns whether requests miss the limit at the index `limit` before or after the incident.
    fn has_usual_bad_requests(&self, limit: usize) -> bool {
        let incidents = self.list_incidents();
        let mut spans = incidents.iter().flat_map(|it| [&it.before, &it.afterward]);
        spans.any(|requests| requests.bad.get(limit) > Some(&0))
    }

    /// Returns whether the runs have an outage for a stated limit that requests also miss outside the incident.
    fn has_excusable_outage(&self) -> bool {
        let mut limits = 0..self.scenario.measured_limits.len();
        limits.any(|limit| {
            self.has_usual_bad_requests(limit)
                && self
                    .count_bad_requests(limit)
                    .is_some_and(|bad| bad.has_own_outage() || bad.has_pooled_outage())
        })
    }

    /// Returns whether only the runs together show an outage for the default limit on the p99.
    fn has_slight_default_outage(&self) -> bool {
        self.count_bad_requests(self.scenario.measured_limits.len())
            .is_some_and(|bad| bad.has_pooled_outage())
    }

    fn count_bad_requests(&self, limit: usize) -> Option<LimitCounts<'_>> {
        LimitCounts::new(&self.scenario, &self.list_incidents(), limit)
    }

    /// Returns whether the runs fail a check whose verdict a baseline can improve. That is the limit on the downtime, or a
    /// limit for which the short time before the incident has stood in for the baseline.
    fn may_fail_without_baseline(&self) -> bool {
        self.judge().checks.iter().any(|check| {
            check.verdict() != SloVerdict::Met
                && matches!(
                    check.span,
                    Span::WorstRun | Span::IncludingIncident | Span::WithoutIncident
                )
        })
    }
}

/// Returns whether `point` fails only its limit on the downtime and has no baseline, although requests also fail or are
/// too slow before or after its incident. A burst of such requests would count as downtime, which the faults have not
/// caused.
fn may_miss_by_usual_bursts(point: &Point) -> bool {
    let mut limits = 0..point.scenario.measured_limits.len();
    if !point.lacks_baseline() || !limits.any(|limit| point.has_usual_bad_requests(limit)) {
        return false;
    }
    let judgment = point.judge();
    let misses: Vec<_> = judgment.final_misses().collect();
    matches!(misses[..], [check] if check.span == Span::WorstRun) && !judgment.has_final_distrust()
}
