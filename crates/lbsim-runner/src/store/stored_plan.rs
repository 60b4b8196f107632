//! The part of a manifest that says what was simulated, so that no reader has to plan the sweep again.
//!
//! A later release may have other defaults, other generated fleets or stricter rules for options. Each scenario is
//! therefore stored with all its keys, and with the ID under which the journals have its runs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use rayon::prelude::*;
use serde::{Deserialize, Serialize};
use sim_core::config::{CustomPolicy, Document, Scenario};
use sim_core::metrics::{Metric, metric};
use sim_core::model::slo_limit::SloLimit;

use crate::execute::Runs;
use crate::plan::{
    self, Job, Keep, LaterStages, Needs, Plan, PlannedPoint, ReplicationSet, RunSpec, Settling,
    SharingRuns, StageSize, count_replications,
};
use crate::results::Results;
use crate::study::audit::{Setting, SettingsAudit};
use crate::study::load::{FileRecords, Loader};
use crate::study::{Comparison, DefaultWorkers, Expectation, StatedSlo, Study};
use crate::sweep::{Sweep, SweepKind};
use crate::util::digest::value_digest;

/// The points of a sweep and their scenarios. [`Results`] describes the fields that it shares.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StoredPlan {
    name: String,
    kind: SweepKind,
    axes: Vec<String>,
    text_axes: Vec<String>,
    zips: Vec<Vec<String>>,
    metrics: Vec<String>,
    keep: Keep,
    /// The scenarios by their IDs.
    scenarios: BTreeMap<String, StoredScenario>,
    points: Vec<StoredPoint>,
    log_checks: Vec<StoredPoint>,
    /// The distinct lists of [`SettingsAudit::settings`], by their digests.
    settings: BTreeMap<String, Vec<Setting>>,
}

/// A [`Scenario`]. Its fields without a key are stored beside its text.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a field of the scenario or of its job"
)]
struct StoredScenario {
    /// A scenario file that states every key.
    toml: String,
    measured_limits: Vec<SloLimit>,
    has_default_p99_limit: bool,
    has_baseline: bool,
    #[serde(default)]
    always_has_baseline: bool,
    /// Whether each run has aimed the faults at its busiest servers.
    #[serde(default)]
    aims_faults: bool,
    /// The opposite of [`sim_core::config::PodTimers::are_missing`].
    #[serde(default)]
    has_pod_timers: bool,
}

/// A [`PlannedPoint`], with the keys of its [`Study`].
#[derive(Clone, Debug, Serialize, Deserialize)]
struct StoredPoint {
    policy: String,
    axis_values: Vec<String>,
    /// The runs of the point, in the order in which they were planned. The last stage gives the results.
    stages: Vec<Stage>,
    #[serde(default)]
    settling: Settling,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    confirmation: Option<StageSize>,
    baseline: Option<usize>,
    name: String,
    slo: Vec<StoredBound>,
    expect: Vec<StoredBound>,
    /// The key of the replayed log in [`FileRecords::trace_summaries`].
    trace: Option<String>,
    default_workers: Option<DefaultWorkers>,
    #[serde(default, skip_serializing_if = "Range::is_empty")]
    logged_groups: Range<usize>,
    audit: Arc<SettingsAudit>,
    /// The key of the rest of `audit` in [`StoredPlan::settings`].
    settings: String,
}

/// Some runs of one scenario.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Stage {
    /// The key of the scenario in [`StoredPlan::scenarios`].
    id: String,
    replications: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sharing: Option<StoredSharing>,
}

/// The [`SharingRuns`] of a stage.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct StoredSharing {
    /// The key of their scenario in [`StoredPlan::scenarios`].
    id: String,
    replications: Vec<u32>,
}

/// An [`Expectation`].
#[derive(Clone, Debug, Serialize, Deserialize)]
struct StoredBound {
    policy: Option<String>,
    metric: String,
    comparison: Comparison,
    /// `None` if the limit is `off`.
    bound: Option<f64>,
}

impl StoredPlan {
    /// Stores the first stage of `sweep`.
    pub fn new(sweep: &Sweep) -> Self {
        let plan = &sweep.plan;
        let mut point_by_index = BTreeMap::new();
        for spec in &plan.specs {
            let stage = Stage {
                id: spec.id.clone(),
                replications: plan.replications,
                sharing: None,
            };
            for &index in &spec.points {
                let point =
                    StoredPoint::new(&plan.points[index], stage.clone(), &sweep.inputs.records);
                point_by_index.insert(index, point);
            }
        }
        let mut points: Vec<_> = point_by_index.into_values().collect();
        let mut settings = BTreeMap::new();
        for point in &points {
            let entry = settings.entry(point.settings.clone());
            entry.or_insert_with(|| point.audit.settings.clone());
        }
        let log_checks = points.split_off(plan.shown_points().len());

        let scenarios = plan.specs.iter();
        let results = Results::without_points(sweep);
        let metrics = results.metrics.iter();
        Self {
            metrics: metrics.map(|metric| metric.name.to_owned()).collect(),
            name: results.name,
            kind: results.kind,
            axes: results.axes,
            text_axes: results.text_axes,
            zips: results.zips,
            keep: plan.needs.keep,
            scenarios: scenarios
                .map(|spec| (spec.id.clone(), StoredScenario::new(spec)))
                .collect(),
            points,
            log_checks,
            settings,
        }
    }

    /// Adds the later stages of `plan`, whose first stage this is.
    pub fn add_later_stages(&mut self, plan: &Plan) {
        let points = self.points.iter_mut().chain(&mut self.log_checks);
        for (index, point) in points.enumerate() {
            point.settling = plan.later.settling(index);
            point.confirmation = plan.later.confirmation_by_point.get(&index).copied();
            for stage in plan.later.of_point(index) {
                point.stages.push(Stage {
                    id: plan.numbered_spec(stage.spec).id.clone(),
                    replications: stage.replications,
                    sharing: stage.sharing.map(|sharing| StoredSharing {
                        id: plan.numbered_spec(sharing.spec).id.clone(),
                        replications: sharing.replications.iter().collect(),
                    }),
                });
            }
        }
        for spec in plan.all_specs() {
            let entry = self.scenarios.entry(spec.id.clone());
            entry.or_insert_with(|| StoredScenario::new(spec));
        }
    }

    /// Returns the number of replications of each scenario by its ID, in the first stage and in the later stages.
    pub fn count_runs_by_id(&self) -> [BTreeMap<String, u32>; 2] {
        let mut counts = [BTreeMap::new(), BTreeMap::new()];
        for point in self.all_points() {
            for (position, stage) in point.stages.iter().enumerate() {
                let sharing_id = stage.sharing.iter().map(|sharing| &sharing.id);
                for id in sharing_id.chain([&stage.id]) {
                    let count = counts[position.min(1)].entry(id.clone()).or_default();
                    *count = stage.replications.max(*count);
                }
            }
        }
        counts
    }

    fn all_points(&self) -> impl Iterator<Item = &StoredPoint> {
        self.points.iter().chain(&self.log_checks)
    }

    /// Returns whether the results of `other` will have all that these results have: each point, with all its runs
    /// and time series. A point also counts as kept if it is only measured against other limits.
    pub fn is_part_of(&self, other: &Self) -> bool {
        let repeats_stages = other.repeats_stages_of(self);

        let mut counts_by_digest = BTreeMap::new();
        let mut others_by_text = BTreeMap::new();
        for (stage, scenario) in other.shown_stages(true) {
            counts_by_digest.insert(Keep::Metrics.trim_id(&stage.id), stage.replications);
            others_by_text.insert(&scenario.toml, (scenario, stage.replications));
        }

        for (stage, scenario) in self.shown_stages(repeats_stages) {
            let same_runs = counts_by_digest.get(Keep::Metrics.trim_id(&stage.id));
            // If the limits are equal too, another ID means that a log or a custom policy has changed.
            let other_limits = others_by_text
                .get(&scenario.toml)
                .filter(|(other, _)| *other != scenario);
            let replications = same_runs.or(other_limits.map(|(_, count)| count));
            if replications.is_none_or(|count| *count < stage.replications) {
                return false;
            }
        }
        self.keep == Keep::Metrics || other.keep != Keep::Metrics
    }

    /// Returns whether this plan, which has only its first stage so far, will get the same later stages as `earlier`.
    fn repeats_stages_of(&self, earlier: &Self) -> bool {
        let is_newly_stated = |key| self.states(key) && !earlier.states(key);
        let first_runs = |plan: &Self| Some(plan.shown_stages(true).next()?.0.replications);

        let keys = ["duration", "warmup", "replications"];
        first_runs(self) == first_runs(earlier) && !keys.into_iter().any(is_newly_stated)
    }

    /// Returns whether the user has set the top-level `key` for any point.
    fn states(&self, key: &str) -> bool {
        let mut explicit = self.points.iter().flat_map(|point| &point.audit.explicit);
        explicit.any(|(other, _)| other == key)
    }

    /// Returns the last stage of each point, or the first if `is_first`, with its scenario.
    fn shown_stages(&self, is_first: bool) -> impl Iterator<Item = (&Stage, &StoredScenario)> {
        let stages = self.points.iter().filter_map(move |point| {
            if is_first {
                point.stages.first()
            } else {
                point.stages.last()
            }
        });
        stages.filter_map(|stage| Some((stage, self.scenarios.get(&stage.id)?)))
    }

    /// Returns the plan whose runs the journals have. Its IDs are the stored ones, so it must not be simulated.
    /// Fails with the cause if this program cannot read a scenario, or if the stored values contradict each other.
    pub fn restore(&self, records: &FileRecords, custom: &[CustomPolicy]) -> Result<Plan, String> {
        let specs = self.scenarios.par_iter();
        let mut specs: Vec<RunSpec> = specs
            .map(|(id, scenario)| scenario.restore(id, custom))
            .collect::<Result<_, _>>()?;

        let mut points = Vec::new();
        let mut later_stages = Vec::new();
        for (index, point) in self.all_points().enumerate() {
            let invalid = || format!("point {index} of the manifest is invalid");
            let find = |id: &String| {
                let found = specs.binary_search_by(|spec| spec.id.cmp(id));
                found.map_err(|_| invalid())
            };
            let (stage, later) = point.stages.split_first().ok_or_else(invalid)?;
            for stage in later {
                let mut sharing = None;
                if let Some(StoredSharing { id, replications }) = &stage.sharing {
                    if stage.replications > ReplicationSet::CAPACITY {
                        return Err(invalid());
                    }
                    let replications: ReplicationSet = replications.iter().copied().collect();
                    sharing = Some((specs[find(id)?].clone(), replications));
                }
                let spec = specs[find(&stage.id)?].clone();
                later_stages.push((index, spec, stage.replications, sharing));
            }

            let position = find(&stage.id)?;
            let spec = &mut specs[position];
            let is_valid = point.stages.iter().all(|stage| stage.replications > 0)
                && point.axis_values.len() == self.axes.len()
                && point
                    .baseline
                    .is_none_or(|baseline| baseline < self.points.len());
            if !is_valid {
                return Err(invalid());
            }

            spec.points.push(index);
            let study = point.restore_study(stage, &spec.scenario, records)?;
            let audit = SettingsAudit {
                settings: self
                    .settings
                    .get(&point.settings)
                    .ok_or_else(invalid)?
                    .clone(),
                ..SettingsAudit::clone(&point.audit)
            };
            points.push(PlannedPoint {
                study: Arc::new(study),
                position: 0,
                label: point.policy.clone(),
                combination: 0,
                axis_values: self
                    .axes
                    .iter()
                    .cloned()
                    .zip(point.axis_values.clone())
                    .collect(),
                baseline: point.baseline,
                audit: Arc::new(audit),
            });
        }
        if self.points.is_empty() {
            return Err("the manifest lists no point".to_owned());
        }

        specs.retain(|spec| !spec.points.is_empty());
        let mut plan = Plan {
            replications: count_replications(&points),
            points,
            log_check_count: self.log_checks.len(),
            specs,
            zips: self.zips.clone(),
            later: LaterStages::default(),
            needs: Needs {
                keep: self.keep,
                ..self.kind.needs()
            },
            loader: Loader::default(),
        };
        for (point, spec, replications, sharing) in later_stages {
            let mut stage = plan::Stage::new(plan.number_spec(point, spec), replications);
            stage.sharing = sharing.map(|(spec, replications)| SharingRuns {
                spec: plan.number_spec(point, spec),
                replications,
            });
            plan.push_stage(point, stage);
        }
        for (index, point) in self.points.iter().enumerate() {
            plan.later.settling_by_point.insert(index, point.settling);
            let confirmation = point.confirmation.map(|size| (index, size));
            plan.later.confirmation_by_point.extend(confirmation);
        }
        Ok(plan)
    }

    /// Combines the `runs` of `plan`, which comes from [`Self::restore`]. The caller adds what the rest of the
    /// manifest holds, such as the inputs.
    pub fn collect(&self, plan: &Plan, runs: &Runs) -> Result<Results, String> {
        let results = Results {
            name: self.name.clone(),
            kind: self.kind.clone(),
            axes: self.axes.clone(),
            text_axes: self.text_axes.clone(),
            zips: self.zips.clone(),
            metrics: find_metrics(&self.metrics)?,
            ..Results::default()
        };
        Ok(results.with_points(plan, runs))
    }
}

impl StoredScenario {
    fn new(spec: &RunSpec) -> Self {
        Self {
            toml: spec.scenario.to_toml(),
            measured_limits: spec.scenario.measured_limits.clone(),
            has_default_p99_limit: spec.scenario.has_default_p99_limit,
            has_baseline: spec.job.has_baseline,
            always_has_baseline: spec.scenario.always_has_baseline,
            aims_faults: spec.scenario.is_unaimed(),
            has_pod_timers: !spec.scenario.pod_timers.are_missing,
        }
    }

    /// Returns the run spec with this scenario and `id`, without any points.
    fn restore(&self, id: &str, custom: &[CustomPolicy]) -> Result<RunSpec, String> {
        let read_no_file = |_: &str| Err("a stored scenario names no file".to_owned());
        let resolve = |document: Document| {
            Scenario::from_document(&document.into_saved(), &read_no_file, custom)
        };
        let mut scenario = match Document::parse(&self.toml, &[]).and_then(resolve) {
            Ok(mut scenarios) => scenarios.swap_remove(0),
            Err(errors) => return Err(format!("a stored scenario is invalid: {}", errors[0])),
        };
        scenario.measured_limits.clone_from(&self.measured_limits);
        scenario.has_default_p99_limit = self.has_default_p99_limit;
        scenario.always_has_baseline = self.always_has_baseline;
        scenario.pod_timers.are_missing = !self.has_pod_timers;
        if !self.aims_faults {
            scenario.aim_by_id();
        }

        Ok(RunSpec {
            id: id.to_owned(),
            job: Job {
                has_baseline: self.has_baseline,
                ..Job::default()
            },
            scenario: Arc::new(scenario),
            points: Vec::new(),
        })
    }
}

impl StoredPoint {
    fn new(point: &PlannedPoint, stage: Stage, records: &FileRecords) -> Self {
        let study = &point.study;
        let mut summaries = records.trace_summaries.iter();
        let trace = summaries.find(|(_, summary)| study.trace_summary.as_deref() == Some(summary));
        Self {
            policy: point.label.clone(),
            axis_values: point
                .axis_values
                .iter()
                .map(|(_, value)| value.clone())
                .collect(),
            stages: vec![stage],
            settling: Settling::Fixed,
            confirmation: None,
            baseline: point.baseline,
            name: study.name.clone(),
            slo: study.slo.bounds().iter().map(StoredBound::new).collect(),
            expect: study.expect.iter().map(StoredBound::new).collect(),
            trace: trace.map(|(key, _)| key.clone()),
            default_workers: study.default_workers,
            logged_groups: study.logged_groups.clone(),
            audit: Arc::clone(&point.audit),
            settings: value_digest(&point.audit.settings),
        }
    }

    /// Returns the study of this point. It has only the point's own `scenario`.
    fn restore_study(
        &self,
        stage: &Stage,
        scenario: &Arc<Scenario>,
        records: &FileRecords,
    ) -> Result<Study, String> {
        let summary = self
            .trace
            .as_ref()
            .and_then(|key| records.trace_summaries.get(key));
        let mut study = Study {
            name: self.name.clone(),
            scenarios: vec![Arc::clone(scenario)],
            trace_summary: summary.cloned().map(Arc::new),
            default_workers: self.default_workers,
            logged_groups: self.logged_groups.clone(),
            expect: Vec::new(),
            slo: StatedSlo::default(),
            replications: stage.replications,
        };
        for bound in &self.expect {
            study.expect.push(bound.restore()?);
        }
        for bound in &self.slo {
            study.slo.set(bound.restore()?);
        }
        Ok(study)
    }
}

impl StoredBound {
    fn new(bound: &Expectation) -> Self {
        Self {
            policy: bound.policy.clone(),
            metric: bound.metric.name.to_owned(),
            comparison: bound.comparison,
            bound: (!bound.is_off()).then_some(bound.bound),
        }
    }

    fn restore(&self) -> Result<Expectation, String> {
        Ok(Expectation {
            policy: self.policy.clone(),
            metric: find_metric(&self.metric)?,
            comparison: self.comparison,
            bound: self.bound.unwrap_or(f64::INFINITY),
        })
    }
}

/// Looks up the metrics with these stored `names`.
pub(super) fn find_metrics(names: &[String]) -> Result<Vec<&'static Metric>, String> {
    names.iter().map(|name| find_metric(name)).collect()
}

fn find_metric(name: &str) -> Result<&'static Metric, String> {
    metric(name).ok_or_else(|| format!("this program has no metric `{}`", name.escape_debug()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep::Inputs;
    use crate::util::files::{self, SCENARIOS};

    #[test]
    fn every_example_is_restored_as_it_was_planned() {
        for example in files::examples(SCENARIOS) {
            let path = files::example_path(SCENARIOS, example.name).expect("an example");
            let inputs = Inputs {
                scenario: files::read_scenario(&path).expect("embedded"),
                ..Inputs::default()
            };
            let sweep = Sweep::new(inputs, Loader::new(&path, &[])).expect("valid");

            let json = serde_json::to_string(&StoredPlan::new(&sweep)).expect("serializable");
            let stored: StoredPlan = serde_json::from_str(&json).expect("valid");
            let plan = stored
                .restore(&sweep.inputs.records, &[])
                .expect(example.name);

            assert_eq!(
                plan.points.len(),
                sweep.plan.points.len(),
                "{}",
                example.name
            );
            for (restored, planned) in plan.points.iter().zip(&sweep.plan.points) {
                assert_eq!(restored.scenario(), planned.scenario(), "{}", example.name);
                assert_eq!(restored.audit, planned.audit, "{}", example.name);
                assert_eq!(restored.study.slo, planned.study.slo, "{}", example.name);
                assert_eq!(
                    restored.study.expect, planned.study.expect,
                    "{}",
                    example.name
                );
                assert_eq!(restored.study.trace_summary, planned.study.trace_summary);
            }
        }
    }
}
