//! The stages of a point. The **first stage** has the times and the runs of the point's settings. [`crate::settle`] adds
//! further stages, such as longer runs or more runs.

use serde::{Deserialize, Serialize};
use sim_core::config::{Arrivals, PolicyConfig, Scenario, StatedWithDuration};
use sim_core::model::slo_limit::SloLimit;
use sim_core::util::format::unique;
use sim_core::util::time::Nanos;

use super::{Plan, PlannedPoint, RunId};

/// Some runs of one scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stage {
    /// The number of the scenario, as in [`RunId::spec`].
    pub spec: u32,
    /// The number of runs. An earlier stage with the same scenario has the first of these runs.
    pub replications: u32,
    /// The runs that have no baseline of their own, although the scenario needs one.
    pub sharing: Option<SharingRuns>,
}

/// The runs of a [`Stage`] that share the default limit on the p99 of its first runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharingRuns {
    /// The number of the scenario that states this limit, and is otherwise that of the stage.
    pub spec: u32,
    /// The runs that simulate that scenario.
    pub replications: ReplicationSet,
}

/// A set of the numbers of replications, each of which is below [`Self::CAPACITY`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicationSet(u128);

impl ReplicationSet {
    /// The number of replications that a set can hold.
    pub const CAPACITY: u32 = u128::BITS;

    /// Returns whether the set contains `replication`.
    pub const fn contains(self, replication: u32) -> bool {
        replication < Self::CAPACITY && self.0 >> replication & 1 == 1
    }

    /// Returns the replications in ascending order.
    pub fn iter(self) -> impl Iterator<Item = u32> {
        (0..Self::CAPACITY).filter(move |replication| self.contains(*replication))
    }
}

/// Leaves out the replications beyond the capacity.
impl FromIterator<u32> for ReplicationSet {
    fn from_iter<I: IntoIterator<Item = u32>>(replications: I) -> Self {
        let mut bits = 0;
        for replication in replications {
            bits |= 1_u128.unbounded_shl(replication);
        }
        Self(bits)
    }
}

impl Stage {
    /// Returns the stage in which all `replications` simulate the scenario with the number `spec`.
    pub const fn new(spec: u32, replications: u32) -> Self {
        Self {
            spec,
            replications,
            sharing: None,
        }
    }

    /// Returns the runs of this stage, in the order of their replications.
    pub fn run_ids(self) -> impl Iterator<Item = RunId> {
        (0..self.replications).map(move |replication| {
            let spec = match self.sharing {
                Some(sharing) if sharing.replications.contains(replication) => sharing.spec,
                _ => self.spec,
            };
            RunId { spec, replication }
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

/// A policy that is so common that a log may come from it, whichever policies the user asks about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CommonPolicy {
    /// `round_robin`.
    RoundRobin,
    /// `least_connections`.
    LeastConnections,
}

impl CommonPolicy {
    const ALL: [Self; 2] = [Self::RoundRobin, Self::LeastConnections];

    fn config(self) -> PolicyConfig {
        let name = match self {
            Self::RoundRobin => "round_robin",
            Self::LeastConnections => "least_connections",
        };
        PolicyConfig::named(name).expect("a built-in policy")
    }
}

/// Everything in which the stages of a point can differ.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StageSettings {
    /// The times and the number of the runs.
    pub size: StageSize,
    /// See [`Scenario::first_fault_ns`].
    pub first_fault_ns: Nanos,
    /// See [`Scenario::list_slowdowns_of_smallest`].
    pub slowdowns_of_smallest: Vec<usize>,
    /// The policy, if it is a common one. `None` keeps the policy of the first stage.
    pub policy: Option<CommonPolicy>,
    /// The workers of every server, if all have the same. `None` keeps those of the first stage.
    pub workers: Option<u32>,
    /// See [`Scenario::has_default_backlog`]. Without that backlog, a stage only *repeats* the point, and never gives its results.
    pub has_default_backlog: bool,
    /// See [`Scenario::always_has_baseline`].
    pub always_has_baseline: bool,
    /// A fixed limit on the p99, which takes the place of a default one. `None` keeps the limits of the first stage.
    pub p99_limit_ns: Option<Nanos>,
}

impl StageSettings {
    /// Returns the settings of `replications` runs of `scenario`.
    pub fn new(scenario: &Scenario, replications: u32) -> Self {
        let mut policies = CommonPolicy::ALL.into_iter();
        let workers = unique(scenario.servers.iter().map(|group| group.concurrency));
        Self {
            size: StageSize::new(scenario, replications),
            first_fault_ns: scenario.first_fault_ns(),
            slowdowns_of_smallest: scenario.list_slowdowns_of_smallest(),
            policy: policies.find(|policy| policy.config() == scenario.policy),
            workers: (workers.len() == 1).then(|| workers[0]),
            has_default_backlog: scenario.has_default_backlog(),
            always_has_baseline: scenario.always_has_baseline,
            p99_limit_ns: match scenario.measured_limits.last() {
                Some(limit) if !scenario.has_default_p99_limit => limit.p99_limit_ns(),
                _ => None,
            },
        }
    }
}

/// How a point gets a more precise result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// The runs become longer.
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

impl PlannedPoint {
    /// Returns whether the user has set `key` for this point.
    pub(crate) fn states(&self, key: &str) -> bool {
        self.audit.states(self.scenario(), key)
    }

    /// Returns the scenario of this point with other `settings`, or `None` if it is invalid, as a run that is too long
    /// for the engine is.
    pub(crate) fn vary(&self, settings: &StageSettings) -> Option<Scenario> {
        let mut scenario = Scenario::clone(self.scenario());
        scenario.always_has_baseline = settings.always_has_baseline;
        if scenario.has_default_p99_limit
            && let Some(limit_ns) = settings.p99_limit_ns
        {
            scenario.has_default_p99_limit = false;
            let limit = SloLimit::percentile(0.99, limit_ns);
            scenario.measured_limits.push(limit);
        }
        scenario.move_faults_to(settings.first_fault_ns);
        for &fault in &settings.slowdowns_of_smallest {
            scenario.slow_down_smallest(fault);
        }
        if !settings.has_default_backlog {
            scenario.remove_default_backlogs();
        }
        if let Some(policy) = settings.policy {
            scenario.policy = policy.config();
        }
        for group in &mut scenario.servers {
            group.concurrency = settings.workers.unwrap_or(group.concurrency);
        }

        let stated = StatedWithDuration {
            cooldown: self.states("cooldown"),
            sample_interval: self.states("engine.sample_interval"),
        };
        scenario.with_times(settings.size.warmup_ns, settings.size.duration_ns, stated)
    }

    /// Returns whether a longer run has the same traffic, and does not outlast a start that the user asks about.
    fn is_steady(&self) -> bool {
        let scenario = self.scenario();
        scenario.can_run_longer() && !scenario.starts_unprepared(|key| self.states(key))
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
        self.needs.settles
            && self.replications > 1
            && !point.states("duration")
            && point.is_steady()
            && !point.scenario().is_at_capacity()
    }

    /// Returns how the verdict of `point` can be confirmed, or `None` if it has no SLO or the user's settings rule that
    /// out. `needs_time` says that the runs have ended before the service has recovered.
    pub(crate) fn find_confirmation(
        &self,
        point: &PlannedPoint,
        needs_time: bool,
    ) -> Option<Growth> {
        let scenario = point.scenario();
        let is_log = matches!(scenario.workload.arrivals, Arrivals::Trace(_));
        if !self.needs.settles || self.replications == 1 || is_log || !point.study.has_slo() {
            return None;
        }

        let is_lasting = scenario.incident().is_none() || scenario.has_lasting_fault();
        let (growth, key) = if (is_lasting || needs_time) && point.is_steady() {
            (Growth::LongerRuns, "duration")
        } else {
            (Growth::MoreRuns, "replications")
        };
        (!point.states(key)).then_some(growth)
    }

    /// Returns whether `point` can get further stages.
    pub(crate) fn can_grow(&self, point: &PlannedPoint) -> bool {
        self.find_growth(point).is_some() || self.find_confirmation(point, false).is_some()
    }

    /// Returns the first stage of each point.
    pub fn first_stages(&self) -> Vec<Stage> {
        let mut stages = vec![Stage::new(0, self.replications); self.points.len()];
        for (number, spec) in (0..).zip(&self.specs) {
            for &point in &spec.points {
                stages[point].spec = number;
            }
        }
        stages
    }

    /// Returns all stages of the point at `index`, whose first stage is `first`. The last one gives its results.
    pub fn list_stages(&self, index: usize, first: Stage) -> Vec<Stage> {
        [&[first], self.later.of_point(index)].concat()
    }

    /// Divides those of a point's `stages` whose faults have the targets of the last one: into those that have its backlog too,
    /// and so lead to its results, and the others.
    pub(crate) fn split_by_backlog(&self, stages: &[Stage]) -> (Vec<Stage>, Vec<Stage>) {
        let scenario = |stage: &Stage| &self.numbered_spec(stage.spec).scenario;
        let target = |stage: &Stage| scenario(stage).list_slowdowns_of_smallest();
        let has_default = |stage: &Stage| scenario(stage).has_default_backlog();
        let last = &stages[stages.len() - 1];
        let with_target = stages.iter().filter(|stage| target(stage) == target(last));
        with_target.partition(|stage| has_default(stage) == has_default(last))
    }

    /// Returns the last of a point's `stages` that lead to its results, and whose runs are as long as those of the first.
    pub fn find_unlengthened(&self, stages: &[Stage]) -> Stage {
        let (stages, _) = self.split_by_backlog(stages);
        let duration_ns = |stage: &Stage| self.numbered_spec(stage.spec).scenario.duration_ns;
        let mut found = stages[0];
        for stage in stages {
            if duration_ns(&stage) == duration_ns(&found) {
                found = stage;
            }
        }
        found
    }
}
