//! The stages of a point. The **first stage** has the times and the runs of the point's settings. If its result has not
//! settled, [`crate::settle`] adds stages with longer runs or with more runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sim_core::config::{Scenario, StatedWithDuration};
use sim_core::util::time::Nanos;

use super::{Plan, PlannedPoint, RunId, RunSpec, identity};

/// Some runs of one scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stage {
    /// The number of the scenario, as in [`RunId::spec`].
    pub spec: u32,
    /// The number of runs. An earlier stage with the same scenario has the first of these runs.
    pub replications: u32,
}

impl Stage {
    /// Returns the runs of this stage.
    pub fn run_ids(self) -> impl Iterator<Item = RunId> {
        (0..self.replications).map(move |replication| RunId {
            spec: self.spec,
            replication,
        })
    }
}

/// The times and the number of the runs of a stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StageSize {
    /// The warm-up of each run.
    pub warmup_ns: Nanos,
    /// The length of each run, including its warm-up.
    pub duration_ns: Nanos,
    /// The number of runs.
    pub replications: u32,
}

impl StageSize {
    /// Returns the size of `replications` runs of `scenario`.
    pub const fn new(scenario: &Scenario, replications: u32) -> Self {
        Self {
            warmup_ns: scenario.warmup_ns,
            duration_ns: scenario.duration_ns,
            replications,
        }
    }
}

/// How a point gets a more precise result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// The runs become longer, because the point has no incident.
    LongerRuns,
    /// The point gets more runs, because each run has the incident only once.
    MoreRuns,
}

/// Why a point has no further stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Settling {
    /// The settings decide the times and the number of the runs.
    #[default]
    Fixed,
    /// The result has settled.
    Settled,
    /// The result has not settled, but another stage would exceed the budget.
    OutOfBudget,
}

/// The stages of a plan after the first.
#[derive(Clone, Debug, Default)]
pub struct LaterStages {
    /// Whether points were lengthened to match others, which happens only after all points have settled.
    pub(crate) is_equalized: bool,
    /// The scenarios that no first stage has. Their numbers follow those of [`Plan::specs`].
    specs: Vec<RunSpec>,
    /// The number of every scenario of the plan, by its ID. Empty until the first stage is added.
    spec_by_id: BTreeMap<String, u32>,
    /// The number of runs of each scenario that a later stage has.
    replications_by_spec: BTreeMap<u32, u32>,
    by_point: BTreeMap<usize, Vec<Stage>>,
    /// A point without an entry is [`Settling::Fixed`].
    pub(crate) settling_by_point: BTreeMap<usize, Settling>,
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

impl PlannedPoint {
    /// Returns whether the user has set `key` for this point.
    pub(crate) fn states(&self, key: &str) -> bool {
        self.audit.states(self.scenario(), key)
    }

    /// Returns the scenario of this point with the times of `size`, or `None` if that is too long for the engine.
    pub(crate) fn resize(&self, size: StageSize) -> Option<Scenario> {
        let stated = StatedWithDuration {
            cooldown: self.states("cooldown"),
            sample_interval: self.states("engine.sample_interval"),
        };
        self.scenario()
            .with_times(size.warmup_ns, size.duration_ns, stated)
    }
}

impl Plan {
    /// Returns how `point` can get a more precise result, or `None` if its first stage is the question.
    pub fn find_growth(&self, point: &PlannedPoint) -> Option<Growth> {
        if point.scenario().incident().is_some() {
            let is_open = self.needs.settles && !point.states("replications");
            return is_open.then_some(Growth::MoreRuns);
        }
        self.can_lengthen(point).then_some(Growth::LongerRuns)
    }

    /// Returns whether longer runs of `point` would measure the same thing.
    pub(crate) fn can_lengthen(&self, point: &PlannedPoint) -> bool {
        let scenario = point.scenario();
        self.needs.settles
            && self.replications > 1
            && !point.states("duration")
            && scenario.can_run_longer()
            && !scenario.is_at_capacity()
            && !scenario.starts_unprepared(|key| point.states(key))
            && !point.study.limits_count()
    }

    /// Returns the first stage of each point.
    pub fn first_stages(&self) -> Vec<Stage> {
        let mut stages = vec![
            Stage {
                spec: 0,
                replications: self.replications,
            };
            self.points.len()
        ];
        for (number, spec) in (0..).zip(&self.specs) {
            for &point in &spec.points {
                stages[point].spec = number;
            }
        }
        stages
    }

    /// Returns the stage that gives the results of each point.
    pub fn last_stages(&self) -> Vec<Stage> {
        let mut stages = self.first_stages();
        for (&point, later) in &self.later.by_point {
            stages[point] = later[later.len() - 1];
        }
        stages
    }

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

    /// Returns the most runs that any stage has of the scenario with this `number`.
    pub(crate) fn count_runs_of(&self, number: u32) -> u32 {
        let later = self.later.replications_by_spec.get(&number);
        later.copied().unwrap_or(0).max(self.replications)
    }

    /// Adds a stage of this `size` to `point`, whose first stage is `first`. Returns `None` if the runs are too long
    /// for the engine.
    pub(crate) fn add_stage(
        &mut self,
        point: usize,
        first: Stage,
        size: StageSize,
    ) -> Option<Stage> {
        let mut spec = self.numbered_spec(first.spec).clone();
        if StageSize::new(&spec.scenario, size.replications) != size {
            let scenario = Arc::new(self.points[point].resize(size)?);
            // A log is never lengthened, so the ID needs no digest of a trace.
            spec = RunSpec::new(
                &identity::scenario_id(&scenario, None),
                &scenario,
                self.needs,
            );
        }
        Some(self.push_stage(point, spec, size.replications))
    }

    /// Adds a stage with this many `replications` of `spec` to `point`.
    pub(crate) fn push_stage(&mut self, point: usize, spec: RunSpec, replications: u32) -> Stage {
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

        let most = later.replications_by_spec.entry(number).or_default();
        *most = replications.max(*most);
        let stage = Stage {
            spec: number,
            replications,
        };
        later.by_point.entry(point).or_default().push(stage);
        stage
    }
}
