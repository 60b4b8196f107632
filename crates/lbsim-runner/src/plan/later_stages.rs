//! Keeps the stages that [`crate::settle`] has added to a plan, with their scenarios and their runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sim_core::config::Arrivals;
use sim_core::util::time::Nanos;

use super::identity::{self, ENGINE};
use super::{
    Keep, Plan, ReplicationSet, RunId, RunSpec, Settling, SharingRuns, Stage, StageSettings,
    StageSize,
};

/// The stages of a plan after the first.
#[derive(Clone, Debug, Default)]
pub struct LaterStages {
    /// The scenarios that no first stage has. Their numbers follow those of [`Plan::specs`].
    specs: Vec<RunSpec>,
    /// The number of every scenario of the plan, by its ID. Empty until the first stage is added.
    spec_by_id: BTreeMap<String, u32>,
    /// The number of runs of each scenario that a later stage has, unless that stage has [`SharingRuns`].
    replications_by_spec: BTreeMap<u32, u32>,
    /// The runs of the stages with [`SharingRuns`], whose replications have gaps.
    scattered_runs: BTreeSet<RunId>,
    by_point: BTreeMap<usize, Vec<Stage>>,
    /// A point without an entry is [`Settling::Fixed`].
    pub(crate) settling_by_point: BTreeMap<usize, Settling>,
    /// The size of the stage that has confirmed the verdict of a point, or has overturned it.
    pub(crate) confirmation_by_point: BTreeMap<usize, StageSize>,
    /// Set if another build has simulated the plan. A stage can then be added only if that build has saved its runs.
    pub(crate) foreign_runs: Option<ForeignRuns>,
}

/// The saved runs of another build.
#[derive(Clone, Debug)]
pub(crate) struct ForeignRuns {
    /// The [`ENGINE`] of that build, which is a part of each ID.
    pub engine: String,
    /// The replications that have been saved under each ID.
    pub replications_by_id: BTreeMap<String, BTreeSet<u32>>,
}

impl LaterStages {
    /// Returns the later stages of a point, in the order in which they were added.
    pub fn of_point(&self, point: usize) -> &[Stage] {
        self.by_point.get(&point).map_or(&[], Vec::as_slice)
    }

    /// Returns why a point has no further stage.
    pub fn settling(&self, point: usize) -> Settling {
        let settling = self.settling_by_point.get(&point);
        settling.copied().unwrap_or_default()
    }
}

impl Plan {
    /// Returns the scenarios of all stages, in the order of their numbers.
    pub fn all_specs(&self) -> impl Iterator<Item = &RunSpec> {
        self.specs.iter().chain(&self.later.specs)
    }

    /// Returns the scenario with this `number`.
    pub fn numbered_spec(&self, number: u32) -> &RunSpec {
        match (number as usize).checked_sub(self.specs.len()) {
            Some(index) => &self.later.specs[index],
            None => &self.specs[number as usize],
        }
    }

    /// Returns the runs of the scenario with this `number` in all stages, in ascending order.
    pub(crate) fn run_ids_of(&self, number: u32) -> impl DoubleEndedIterator<Item = RunId> {
        let leading = (0..self.count_leading_runs(number)).map(move |replication| RunId {
            spec: number,
            replication,
        });
        leading.chain(self.list_scattered_runs(number))
    }

    /// Returns the number of [`Self::run_ids_of`], without visiting what may be billions of runs.
    pub(crate) fn count_runs_of(&self, number: u32) -> u64 {
        u64::from(self.count_leading_runs(number)) + self.list_scattered_runs(number).count() as u64
    }

    /// Returns whether any stage has the run `id`.
    pub(crate) fn has_run(&self, id: RunId) -> bool {
        id.replication < self.count_leading_runs(id.spec) || self.later.scattered_runs.contains(&id)
    }

    /// Returns the most runs that any stage without [`SharingRuns`] has of the scenario with this `number`.
    fn count_leading_runs(&self, number: u32) -> u32 {
        let is_first = (number as usize) < self.specs.len();
        let first = if is_first { self.replications } else { 0 };
        let later = self.later.replications_by_spec.get(&number);
        later.copied().unwrap_or(0).max(first)
    }

    /// Returns the other runs of that scenario.
    fn list_scattered_runs(&self, number: u32) -> impl DoubleEndedIterator<Item = RunId> {
        let [first, last] = [self.count_leading_runs(number), u32::MAX].map(|replication| RunId {
            spec: number,
            replication,
        });
        self.later.scattered_runs.range(first..=last).copied()
    }

    /// Adds a stage with these `settings` to `point`, whose first stage is `first`. Returns `None` if they are invalid, or
    /// if the plan has [`ForeignRuns`] that lack a run of the stage.
    pub(crate) fn add_stage(
        &mut self,
        point: usize,
        first: Stage,
        settings: &StageSettings,
    ) -> Option<Stage> {
        let replications = settings.size.replications;
        let spec = self.plan_spec(point, first, settings, 0..replications)?;
        let stage = Stage::new(self.number_spec(point, spec), replications);
        self.push_stage(point, stage);
        Some(stage)
    }

    /// Like [`Self::add_stage`], but the runs of `sharing` get `p99_limit_ns` instead of a baseline.
    pub(crate) fn add_sharing_stage(
        &mut self,
        point: usize,
        first: Stage,
        settings: &StageSettings,
        p99_limit_ns: Nanos,
        sharing: ReplicationSet,
    ) -> Option<Stage> {
        let replications = settings.size.replications;
        let others = (0..replications).filter(|replication| !sharing.contains(*replication));
        let own_spec = self.plan_spec(point, first, settings, others)?;
        let with_limit = StageSettings {
            p99_limit_ns: Some(p99_limit_ns),
            ..settings.clone()
        };
        let sharing_spec = self.plan_spec(point, first, &with_limit, sharing.iter())?;

        let mut stage = Stage::new(self.number_spec(point, own_spec), replications);
        stage.sharing = Some(SharingRuns {
            spec: self.number_spec(point, sharing_spec),
            replications: sharing,
        });
        self.push_stage(point, stage);
        Some(stage)
    }

    /// Returns the run spec of `point` with `settings`. Returns `None` if they are invalid, or if the plan has
    /// [`ForeignRuns`] that lack one of the `needed` replications.
    fn plan_spec(
        &self,
        point: usize,
        first: Stage,
        settings: &StageSettings,
        mut needed: impl Iterator<Item = u32>,
    ) -> Option<RunSpec> {
        let foreign_runs = self.later.foreign_runs.as_ref();
        let mut spec = self.numbered_spec(first.spec).clone();
        if StageSettings::new(&spec.scenario, settings.size.replications) != *settings {
            let scenario = Arc::new(self.points[point].vary(settings)?);
            // The ID of the first stage covers the content of a log.
            let is_log = matches!(scenario.workload.arrivals, Arrivals::Trace(_));
            let log = is_log.then(|| Keep::Metrics.trim_id(&spec.id));
            let engine = foreign_runs.map_or(ENGINE, |runs| &runs.engine);
            let digest = identity::scenario_id_under(engine, &scenario, log);
            spec = RunSpec::new(&digest, &scenario, self.needs);
        }

        let Some(runs) = foreign_runs else {
            return Some(spec);
        };
        let saved = runs.replications_by_id.get(&spec.id)?;
        needed.all(|it| saved.contains(&it)).then_some(spec)
    }

    /// Returns the number of `spec`, which a later stage of `point` has. Adds it to the plan if it is new.
    pub(crate) fn number_spec(&mut self, point: usize, spec: RunSpec) -> u32 {
        let later = &mut self.later;
        if later.spec_by_id.is_empty() {
            let ids = self.specs.iter().map(|spec| spec.id.clone());
            later.spec_by_id = ids.zip(0..).collect();
        }

        let next_number = (self.specs.len() + later.specs.len()) as u32;
        let number = *later
            .spec_by_id
            .entry(spec.id.clone())
            .or_insert(next_number);
        if number == next_number {
            later.specs.push(RunSpec {
                points: vec![point],
                ..spec
            });
        }
        number
    }

    /// Makes `stage` the last one of `point`.
    pub(crate) fn push_stage(&mut self, point: usize, stage: Stage) {
        let later = &mut self.later;
        if stage.sharing.is_some() {
            later.scattered_runs.extend(stage.run_ids());
        } else {
            let most = later.replications_by_spec.entry(stage.spec).or_default();
            *most = stage.replications.max(*most);
        }
        later.by_point.entry(point).or_default().push(stage);
    }
}
