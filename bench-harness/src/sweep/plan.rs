//! The points of a scenario or a sweep, and the runs that they need.
//!
//! A **point** is a combination of the axes with one policy. A **subject** is what is simulated for it, which several points
//! may share. A **run** is a replication of a subject.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sim_core::config::{
    Arrivals, ConfigError, CustomPolicy, ErrorMessage, Fault, FaultKind, Retries, Scenario, Source,
    TraceConfig, sort_by_place,
};
use sim_core::document::{Node, Overlay, Text, parse_file};
use sim_core::model::distribution::DelayDistribution;
use sim_core::report::columns::{METRICS, policy_labels};
use sim_core::report::results::{Inputs, Place};

use super::file::{Axis, POLICY, SweepFile, sweep_error};
use super::grid::{ErrorList, undone};
use super::identity::{self, digest, digest_of};
use super::replications::Replications;
use crate::execute::{Job, series_interval_ns};
use crate::files::{self, NamedFiles, cannot_read};

/// What a file says, or all that is wrong with it.
pub type Checked<T> = Result<T, Vec<ConfigError>>;

/// Time to read the scenario of a run and to write its result [s].
const RUN_S: f64 = 3e-3;

#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// Without axes if there is no sweep.
    pub file: SweepFile,
    pub inputs: Inputs,
    pub replications: Replications,
    /// The longest runs first.
    pub subjects: Vec<Subject>,
    pub points: Vec<PlannedPoint>,
    /// The scenario. Files that it names lie beside it.
    pub path: PathBuf,
}

/// A policy in a setting.
#[derive(Clone, Debug)]
pub struct Subject {
    /// Digest of everything that its results depend on. Its runs are `id-0`, `id-1` ...
    pub id: String,
    /// The same without the subjects that its warm-up is found with: the id of its pilot run.
    pub scenario_id: String,
    /// With all policies of the setting.
    pub scenario: Arc<Scenario>,
    pub policy: usize,
    /// The first point that needs it.
    pub point: usize,
    /// Of one run.
    pub job: Job,
    /// With `warmup = "auto"`: all subjects that differ in the policy only, itself included. Their warm-up is the same.
    pub warmup_with: Vec<u32>,
}

#[derive(Clone, Debug)]
pub struct PlannedPoint {
    pub combination: u64,
    /// Number of the policy in the scenario.
    pub policy: u32,
    /// Label of the policy, distinct within the sweep.
    pub label: String,
    pub subject: u32,
    /// The point that it is compared with; a baseline is its own.
    pub baseline: Option<u32>,
}

/// What is wrong with a sweep: errors of the base scenario have the origin `File`, others `Overlay`.
#[derive(Clone, Debug, Default)]
pub struct PlanErrors {
    pub base_path: PathBuf,
    /// Text of the base scenario, if it could be read.
    pub base: String,
    pub errors: Vec<ConfigError>,
}

impl Subject {
    pub fn run(&self, replication: u32) -> String {
        format!("{}-{replication}", self.id)
    }
}

impl Plan {
    /// Plans a scenario that was read from the file `path`, or from the texts of `inputs`.
    pub fn of_scenario(scenario: Scenario, inputs: Inputs, path: &Path) -> Checked<Self> {
        let file = SweepFile {
            name: scenario.name.clone(),
            ..SweepFile::default()
        };
        let mut draft = Draft::new(inputs, path, &[]);
        let trace = draft.trace(&scenario)?;
        let labels = policy_labels(&scenario).into_iter().enumerate().collect();
        let interval_ns = series_interval_ns(&scenario);
        draft.add_setting(0, scenario, trace.as_deref(), labels);
        let mut plan = draft.finish(file);
        for subject in &mut plan.subjects {
            // The number of runs decides how often the loads of servers are recorded.
            subject.id = digest(format!("{} {interval_ns}", subject.id).as_bytes());
        }
        Ok(plan)
    }

    /// Plans scenarios that differ in more than a sweep can say. Each is a value of the axis `key`, by its name. Replications are
    /// those of the first.
    pub fn of_scenarios(
        key: &str,
        scenarios: Vec<(String, Scenario)>,
        inputs: Inputs,
        path: &Path,
    ) -> Checked<Self> {
        let names = scenarios.iter().map(|(name, _)| name.clone());
        let axes = vec![Axis::named(key, names)];
        let mut draft = Draft::new(inputs, path, &[]);
        for (combination, (_, scenario)) in (0..).zip(scenarios) {
            let trace = draft.trace(&scenario)?;
            let labels = policy_labels(&scenario).into_iter().enumerate().collect();
            draft.add_setting(combination, scenario, trace.as_deref(), labels);
        }
        Ok(draft.finish(SweepFile {
            axes,
            ..SweepFile::default()
        }))
    }

    /// Plans the sweep file in `inputs`, which lies in `folder`. Scenarios may name the policies in `custom` too. Returns
    /// everything that is wrong with the sweep, its base scenario, and the scenarios of its points.
    pub fn of_sweep(
        inputs: Inputs,
        folder: &Path,
        custom: &[CustomPolicy],
    ) -> Result<Self, PlanErrors> {
        let mut draft = Draft::new(inputs, Path::new(""), custom);
        match draft.add_points(folder) {
            Ok(file) => Ok(draft.finish(file)),
            Err(mut errors) => {
                sort_by_place(&mut errors);
                Err(PlanErrors {
                    base_path: draft.files.path,
                    base: draft.inputs.scenario,
                    errors,
                })
            }
        }
    }

    /// Plans again what the results in a folder were made of.
    pub fn again(inputs: Inputs, custom: &[CustomPolicy]) -> Checked<Self> {
        if inputs.sweep.is_some() {
            return Self::of_sweep(inputs, Path::new(""), custom).map_err(|wrong| wrong.errors);
        }
        Self::of_scenario(scenario(&inputs, custom)?, inputs, Path::new(""))
    }

    /// As [`Subject::run`], with the same name for all runs that differ only in what follows after an attempt has failed. Where
    /// none fails, they have the same result.
    pub fn run_without_failures(&self, subject: &Subject, replication: u32) -> String {
        let mut scenario = subject.scenario.nameless(subject.policy);
        scenario.health.outlier_ejection = None;
        let is_reachable = is_always_reachable(&scenario);
        if let Some(checks) = &mut scenario.health.health_checks {
            checks.end_ejections = true;
            if is_reachable && checks.only_connect() {
                (checks.fast_interval_ns, checks.down_interval_ns) = (None, None);
            }
        }
        let Retries {
            attempt_timeout_ns,
            connect_timeout_ns,
            ..
        } = scenario.workload.attempts.retries;
        scenario.workload.attempts.retries = Retries {
            attempt_timeout_ns,
            connect_timeout_ns,
            ..Retries::default()
        };
        let trace = match &scenario.workload.arrivals {
            Arrivals::Trace(TraceConfig { file, .. }) => self.inputs.traces.get(file),
            _ => None,
        };
        let id = identity::of_scenario(&scenario, trace.map(String::as_str));
        // A warm-up that is found depends on the other policies.
        let found_with = if scenario.warmup_auto {
            &subject.id
        } else {
            ""
        };
        format!("{id}-{found_with}-without-failures-{replication}")
    }

    /// Number of runs; with targets, the least.
    pub fn runs(&self) -> u64 {
        self.subjects.len() as u64 * u64::from(self.replications.least)
    }

    /// Estimated time of all of them on one core [s].
    pub fn time_s(&self) -> f64 {
        let run_s = |subject: &Subject| subject.job.cost_ns as f64 / 1e9 + RUN_S;
        self.subjects.iter().map(run_s).sum::<f64>() * f64::from(self.replications.least)
    }

    /// Path of a file that the scenario names.
    pub fn beside(&self, name: &str) -> PathBuf {
        self.path.with_file_name(name)
    }

    /// A point in messages: `policy = random, heartbeat.interval = 20ms`.
    pub fn describe(&self, point: &PlannedPoint) -> String {
        let axes = self.file.coordinates(point.combination);
        let axes = axes.filter(|(key, _)| *key != POLICY);
        let parts = [(POLICY, point.label.as_str())].into_iter().chain(axes);
        parts
            .map(|(key, text)| format!("{key} = {text}"))
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// Whether every connection to a server is accepted, and in the same time.
fn is_always_reachable(scenario: &Scenario) -> bool {
    let Scenario {
        faults,
        chaos,
        network,
        ..
    } = scenario;
    let delays = [&network.node_server, &network.server_node];
    let stays = |fault: &Fault| {
        use FaultKind::{FailFast, NodeCrash, Slow};
        matches!(fault.kind, Slow { .. } | FailFast { .. } | NodeCrash { .. })
    };
    faults.iter().all(stays)
        && chaos.is_none()
        && !scenario.is_scaled()
        && network.between_zones.is_none()
        && delays
            .iter()
            .all(|delay| matches!(delay, DelayDistribution::Constant { .. }))
}

/// The scenario of `inputs`; of a sweep its base.
pub fn scenario(inputs: &Inputs, custom: &[CustomPolicy]) -> Checked<Scenario> {
    let Inputs {
        scenario: text,
        overrides,
        files,
        ..
    } = inputs;
    let read = |name: &str| files.get(name).cloned().ok_or_else(String::new);
    Source {
        text,
        overrides,
        read: &read,
        metrics: None,
        check: None,
        custom,
    }
    .parse()
}

#[derive(Default)]
struct Draft<'c> {
    /// Policies that scenarios may name too.
    custom: &'c [CustomPolicy],
    inputs: Inputs,
    files: NamedFiles,
    replications: Replications,
    points: Vec<PlannedPoint>,
    subjects: Vec<Subject>,
    by_id: BTreeMap<String, u32>,
    /// Subjects whose warm-up is found together, by the id of their scenario without policies.
    groups: BTreeMap<String, Vec<u32>>,
}

impl<'c> Draft<'c> {
    fn new(mut inputs: Inputs, path: &Path, custom: &'c [CustomPolicy]) -> Self {
        let texts = RefCell::new(std::mem::take(&mut inputs.files));
        let files = NamedFiles {
            path: path.to_owned(),
            texts,
        };
        Self {
            custom,
            inputs,
            files,
            ..Self::default()
        }
    }

    /// Reads the sweep file and its base scenario, and adds all points.
    fn add_points(&mut self, folder: &Path) -> Checked<SweepFile> {
        let (file, mut errors) =
            SweepFile::parse(self.inputs.sweep.as_deref().unwrap_or_default())?;
        let Some((name, place)) = &file.base else {
            return Err(errors);
        };
        self.files.path = folder.join(name);
        if self.inputs.scenario.is_empty() {
            let text = files::read(&self.files.path);
            let unread = |error| {
                sweep_error(
                    "base",
                    Some(place),
                    ErrorMessage::new(cannot_read(&self.files.path, &error)),
                )
            };
            self.inputs.scenario =
                text.map_err(|error| [&errors[..], &[unread(error)]].concat())?;
        }
        let base = parse_file(&self.inputs.scenario, Text::File)?;
        errors.extend(undone(&file, &self.inputs.overrides));
        let combinations = file.combinations();
        let combinations = combinations.map_err(|error| [&errors[..], &error].concat())?;
        let mut found = ErrorList::new(&file);
        for combination in 0..combinations {
            self.add_combination(&file, &base, combination, &mut found);
        }
        errors.extend(found.errors(self.points.len()));
        let scenario = self.subjects.first().map(|subject| &subject.scenario);
        let is_unknown = |name| scenario.is_some_and(|own| Place::of(own, name).is_none());
        let unknown = file
            .metrics
            .iter()
            .filter(|(metric, _)| is_unknown(metric.name));
        errors.extend(unknown.map(|(_, place)| {
            sweep_error(
                "metrics",
                Some(place),
                ErrorMessage::new("the scenario has no such fleet behind"),
            )
        }));
        if !errors.is_empty() {
            return Err(errors);
        }
        file.set_baselines(&mut self.points)?;
        Ok(file)
    }

    /// Makes the scenario of a combination, and a point of each of its policies that the rules select.
    fn add_combination(
        &mut self,
        file: &SweepFile,
        base: &Node,
        combination: u64,
        errors: &mut ErrorList<'_>,
    ) {
        let values = file.values(combination);
        let known = file.policies(&values);
        let is_kept = match known {
            Some(labels) => {
                labels
                    .iter()
                    .filter(|l| errors.keeps(&values, Some(l)))
                    .count()
                    > 0
            }
            None => errors.keeps(&values, None),
        };
        // A value that names no policy is an error of the scenario.
        if !is_kept && known.is_none_or(|labels| !labels.is_empty()) {
            return;
        }
        let scenario = self.scenario(file, base, combination);
        let traced = scenario.and_then(|scenario| Ok((self.trace(&scenario)?, scenario)));
        let (trace, scenario) = match traced {
            Ok(traced) => traced,
            Err(found) => return errors.visit(combination, found),
        };
        errors.visit(combination, Vec::new());
        let labels = known.map_or_else(|| policy_labels(&scenario), <[String]>::to_vec);
        let labels = labels.into_iter().enumerate();
        let kept = labels
            .filter(|(_, label)| errors.keeps(&values, Some(label)))
            .collect();
        self.add_setting(combination, scenario, trace.as_deref(), kept);
    }

    /// The base scenario with the settings of the sweep, the values of a combination, and the overrides.
    fn scenario(&self, file: &SweepFile, base: &Node, combination: u64) -> Checked<Scenario> {
        let settings = file.settings.iter().map(|setting| (setting, 0));
        let axes = file.axes.iter().zip(file.values(combination));
        let varied = axes.flat_map(|(axis, value)| axis.keys.iter().map(move |key| (key, value)));
        let overlays = settings.chain(varied).map(|(key, value)| Overlay {
            key: &key.key,
            key_place: &key.key_place,
            value: &key.values[value],
        });
        let overlays: Vec<Overlay<'_>> = overlays.collect();
        let metrics: Vec<&str> = METRICS.iter().map(|metric| metric.name).collect();
        let read = |name: &str| self.files.read(name);
        let Inputs {
            sweep,
            scenario: text,
            overrides,
            ..
        } = &self.inputs;
        let metrics = Some(&metrics[..]);
        let (check, custom) = (None, self.custom);
        let source = Source {
            text,
            overrides,
            read: &read,
            metrics,
            check,
            custom,
        };
        source.parse_over(
            base.clone(),
            sweep.as_deref().unwrap_or_default(),
            &overlays,
        )
    }

    /// Adds a point for each of these policies, given by their indices and labels.
    fn add_setting(
        &mut self,
        combination: u64,
        scenario: Scenario,
        trace: Option<&str>,
        policies: Vec<(usize, String)>,
    ) {
        if self.points.is_empty() {
            self.replications = Replications::of(&scenario);
        }
        let scenario = Arc::new(scenario);
        for (index, label) in policies {
            let subject = self.subject(&scenario, index, trace);
            let policy = index as u32;
            self.points.push(PlannedPoint {
                combination,
                policy,
                label,
                subject,
                baseline: None,
            });
        }
    }

    /// The number of the subject that simulates a policy of `scenario`.
    fn subject(&mut self, scenario: &Arc<Scenario>, policy: usize, trace: Option<&str>) -> u32 {
        let alone = scenario.alone(policy);
        let id = identity::of_scenario(&alone, trace);
        let next = self.subjects.len() as u32;
        let number = *self.by_id.entry(id.clone()).or_insert(next);
        if number == next {
            self.subjects.push(Subject {
                scenario_id: id.clone(),
                id,
                scenario: Arc::clone(scenario),
                policy,
                point: self.points.len(),
                job: Job::new(&alone),
                warmup_with: Vec::new(),
            });
            if scenario.warmup_auto {
                let without_policies = Scenario {
                    policies: Vec::new(),
                    ..alone
                };
                let group = identity::of_scenario(&without_policies, trace);
                self.groups.entry(group).or_default().push(number);
            }
        }
        number
    }

    fn trace(&mut self, scenario: &Scenario) -> Checked<Option<String>> {
        let Arrivals::Trace(TraceConfig { file: name, .. }) = &scenario.workload.arrivals else {
            return Ok(None);
        };
        if let Some(digest) = self.inputs.traces.get(name) {
            return Ok(Some(digest.clone()));
        }
        let path = self.files.path.with_file_name(name);
        let digest = digest_of(&path).map_err(|error| {
            let key = "workload.arrivals.trace.file";
            vec![ConfigError::new(key, cannot_read(&path, &error)).found(name)]
        })?;
        self.inputs.traces.insert(name.clone(), digest.clone());
        Ok(Some(digest))
    }

    fn finish(mut self, file: SweepFile) -> Plan {
        self.sort_subjects();
        for group in self.groups.values() {
            let id = |subject: &u32| self.subjects[*subject as usize].scenario_id.clone();
            let ids: BTreeSet<String> = group.iter().map(id).collect();
            for number in group {
                let subject = &mut self.subjects[*number as usize];
                subject.id = digest(format!("{} {ids:?}", subject.scenario_id).as_bytes());
                subject.warmup_with.clone_from(group);
            }
        }
        let Self {
            replications,
            subjects,
            points,
            files: NamedFiles { path, texts },
            ..
        } = self;
        let inputs = Inputs {
            files: texts.into_inner(),
            ..self.inputs
        };
        Plan {
            file,
            inputs,
            replications,
            subjects,
            points,
            path,
        }
    }

    /// Puts the longest runs first, so that shards take about equally long.
    fn sort_subjects(&mut self) {
        let mut order: Vec<u32> = (0..self.subjects.len() as u32).collect();
        order.sort_by_key(|number| Reverse(self.subjects[*number as usize].job.cost_ns));
        self.subjects = order
            .iter()
            .map(|n| self.subjects[*n as usize].clone())
            .collect();
        let mut places = vec![0; order.len()];
        for (place, number) in (0..).zip(&order) {
            places[*number as usize] = place;
        }
        let groups = self.groups.values_mut().flatten();
        for number in self
            .points
            .iter_mut()
            .map(|point| &mut point.subject)
            .chain(groups)
        {
            *number = places[*number as usize];
        }
    }
}
