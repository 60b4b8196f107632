//! Reconstructs what a directory of the format 0 has simulated.
//!
//! Its inputs are planned again, and then corrected by what `runs.csv` says. The ID of a point's runs follows from
//! the journal entry that equals the point's row. Shards and log checks have no rows, so their IDs are computed as
//! 0.1.0 did. Such an ID is found only if the scenario is exactly the one that was simulated.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sim_core::config::{Arrivals, CustomPolicy, Scenario};
use sim_core::util::time::{Nanos, SECOND};

use super::{FIRST_ENGINE, NAMES, defaults, start_up};
use crate::execute::Cost;
use crate::plan::identity::canonicalize;
use crate::plan::{Keep, PlannedPoint, RunSpec};
use crate::store::journal;
use crate::store::manifest::Manifest;
use crate::store::stored_plan::StoredPlan;
use crate::study::load::Loader;
use crate::sweep::{Inputs, Sweep, SweepKind};
use crate::util::digest::digest;
use crate::util::error::StoreError;

/// The number with which 0.1.0 started the text of each ID.
const SCHEMA: u32 = 9;
const MEAN_LATENCY: &str = "latency_ms_mean";

/// Identifies a run in both the journal and the tables: its replication, and the bits of its wall-clock time and
/// of its mean latency.
type Fingerprint = (u32, u64, Option<u64>);

/// A row of `runs.csv`.
#[derive(Deserialize)]
struct RunRow {
    point: usize,
    policy: String,
    replication: u32,
    seed: u64,
    duration_s: f64,
    warmup_s: f64,
    latency_ms_mean: Option<f64>,
}

/// A row of `cost.csv`.
#[derive(Deserialize)]
struct CostRow {
    point: usize,
    replication: u32,
    wall_s: f64,
}

/// The runs in the journals.
#[derive(Default)]
struct Index {
    ids: BTreeSet<String>,
    id_by_fingerprint: BTreeMap<Fingerprint, String>,
}

/// Returns the plan of `directories`, which have these `manifests` and the same `inputs`.
pub(super) fn reconstruct(
    directories: &[&Path],
    manifests: &[Manifest],
    inputs: &Inputs,
    custom: &[CustomPolicy],
) -> Result<StoredPlan, StoreError> {
    let manifest = &manifests[0];
    let refuse = |cause: &str| manifest.refuse(directories[0], cause);
    let loader = Loader::new(Path::new(""), custom);
    let saved = Inputs {
        is_saved: true,
        ..inputs.clone()
    };
    let mut sweep = Sweep::restore_with_all_log_checks(saved, loader).map_err(|failure| {
        let cause = failure.errors.first().map_or_default(ToString::to_string);
        refuse(&format!("their command cannot be planned again: {cause}"))
    })?;

    let index = Index::read(directories)?;
    let finished = manifests.iter().position(Manifest::is_finished);
    let mut rows = finished
        .and_then(|index| read_rows(directories[index]))
        .unwrap_or_default();

    let is_first_build = manifest.build.engine == FIRST_ENGINE;
    let earlier_times = start_up::EarlierTimes::new(&sweep);
    let plan = &sweep.plan;
    let shown_count = plan.shown_points().len();
    let mut points = Vec::new();
    let mut spec_by_id = BTreeMap::new();
    let has_runs = |scenario: &Scenario| {
        index
            .ids
            .contains(&compute_id(scenario, inputs, &manifest.build.engine))
    };
    let mut lacks_runs = false;
    let mut id_by_planned_id = BTreeMap::new();
    for (number, (mut point, spec)) in list_points(&plan.points, &plan.specs).enumerate() {
        let is_log_check = number >= shown_count;
        let restore = |point: &mut PlannedPoint, mut scenario: Scenario| {
            start_up::restore_start(&sweep, point, &mut scenario);
            scenario = defaults::restore_release(point, scenario, custom);
            if is_first_build && !is_log_check {
                scenario = defaults::restore_first_build(&sweep, point, scenario, custom);
            }
            scenario.aim_by_id();
            scenario.measured_limits.retain(|it| it.class().is_none());
            scenario
        };
        let planned = point.clone();
        let earlier = if is_log_check {
            Scenario::clone(&spec.scenario)
        } else {
            earlier_times.restore(&point)
        };
        let mut scenario = restore(&mut point, earlier);
        for other in start_up::vary_subsets(&sweep, &planned) {
            let other = restore(&mut planned.clone(), other);
            if !has_runs(&scenario) && has_runs(&other) {
                scenario = other;
            }
        }

        let mut id = None;
        if let Some(runs) = rows.remove(&number) {
            let (row, _) = &runs[0];
            if is_log_check || row.seed != scenario.seed {
                return Err(refuse("runs.csv does not have the points of their command"));
            }
            point.label.clone_from(&row.policy);
            scenario.duration_ns = to_nanos(row.duration_s);
            scenario.warmup_ns = to_nanos(row.warmup_s);
            id = runs
                .iter()
                .find_map(|(_, run)| index.id_by_fingerprint.get(run));
        } else if is_log_check {
            id = id_by_planned_id.get(&spec.id);
        } else if !lacks_runs && !has_runs(&scenario) {
            // Only its ID tells how long the point has run. If no duration fits, searching for other points is futile.
            let others = start_up::vary_duration(&sweep, &planned, &scenario);
            match others
                .map(|other| restore(&mut planned.clone(), other))
                .find(has_runs)
            {
                Some(found) => scenario = found,
                None => lacks_runs = true,
            }
        }
        let id = match id {
            Some(id) => id.clone(),
            None => compute_id(&scenario, inputs, &manifest.build.engine),
        };

        // Without the runs of its log check, a replay is reported as unchecked.
        if is_log_check && !index.ids.contains(&id) {
            continue;
        }
        defaults::state_waits_of_pods(&mut scenario);
        scenario.pod_timers.are_missing = true;
        id_by_planned_id.insert(&spec.id, id.clone());
        let spec = spec_by_id.entry(id.clone()).or_insert_with(|| RunSpec {
            id,
            scenario: Arc::new(scenario),
            points: Vec::new(),
            job: spec.job,
        });
        spec.points.push(points.len());
        points.push(point);
    }

    if !rows.is_empty() {
        return Err(refuse("runs.csv has more points than their command"));
    }

    let has_other_runs = index.ids.iter().any(|id| !spec_by_id.contains_key(id));
    if finished.is_none() && has_other_runs && spec_by_id.keys().any(|id| !index.ids.contains(id)) {
        return Err(refuse(
            "they have no runs.csv yet, without which the points of their runs are unknown",
        ));
    }

    if let SweepKind::League(entry) = &mut sweep.kind {
        entry.suite_version = if is_first_build { 4 } else { 5 };
    }
    let plan = &mut sweep.plan;
    if let Some(count) = finished.and_then(|index| manifests[index].summary.get("replications")) {
        plan.replications = u32::deserialize(count).unwrap_or(plan.replications);
    }
    plan.log_check_count = points.len() - shown_count;
    plan.points = points;
    plan.specs = spec_by_id.into_values().collect();
    plan.needs.keep = Keep::Metrics;
    Ok(StoredPlan::new(&sweep))
}

/// Returns each of `points` in order, with the one of `specs` that simulates it.
fn list_points<'p>(
    points: &'p [PlannedPoint],
    specs: &'p [RunSpec],
) -> impl Iterator<Item = (PlannedPoint, &'p RunSpec)> {
    let mut spec_by_point = BTreeMap::new();
    for spec in specs {
        spec_by_point.extend(spec.points.iter().map(|point| (*point, spec)));
    }
    points.iter().cloned().zip(spec_by_point.into_values())
}

fn to_nanos(seconds: f64) -> Nanos {
    (seconds * SECOND as f64).round() as Nanos
}

/// Returns the ID that the build with this `engine` gave to `scenario`, unless the scenario has custom code.
fn compute_id(scenario: &Scenario, inputs: &Inputs, engine: &str) -> String {
    let trace = match &scenario.workload.arrivals {
        Arrivals::Trace(trace) => inputs.records.traces.get(&trace.file),
        _ => None,
    };
    let binary = None::<&str>;

    // The layout of 0.1.0 lacks `lead_in`, which follows these three fields and is a single byte if it is 0.
    let mut settings = encode(&canonicalize(scenario));
    let times = (
        scenario.duration_ns,
        scenario.warmup_ns,
        scenario.cooldown_ns,
    );
    settings.remove(encode(&times).len());
    // It also lacks the last field, `always_has_baseline`.
    settings.pop();

    let build = encode(&(SCHEMA, engine, &NAMES.metrics));
    digest(&[build, settings, encode(&(trace, binary))].concat())
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("the lengths of all lists are known")
}

/// Returns the runs of each point in the tables of `directory`, or `None` if the tables are missing or damaged.
fn read_rows(directory: &Path) -> Option<BTreeMap<usize, Vec<(RunRow, Fingerprint)>>> {
    let runs: Vec<RunRow> = read_table(&directory.join("runs.csv"))?;
    let mut wall_s_by_run = BTreeMap::new();
    for cost in read_table::<CostRow>(&directory.join("cost.csv")).unwrap_or_default() {
        wall_s_by_run.insert((cost.point, cost.replication), cost.wall_s);
    }

    let mut rows = BTreeMap::<_, Vec<_>>::new();
    for row in runs {
        let wall_s = *wall_s_by_run
            .get(&(row.point, row.replication))
            .unwrap_or(&f64::NAN);
        let fingerprint = fingerprint(row.replication, wall_s, row.latency_ms_mean);
        rows.entry(row.point).or_default().push((row, fingerprint));
    }
    Some(rows)
}

fn read_table<Row: DeserializeOwned>(path: &Path) -> Option<Vec<Row>> {
    let mut reader = csv::Reader::from_path(path).ok()?;
    reader.deserialize().collect::<Result<_, _>>().ok()
}

fn fingerprint(replication: u32, wall_s: f64, mean_latency_ms: Option<f64>) -> Fingerprint {
    (
        replication,
        wall_s.to_bits(),
        mean_latency_ms.map(f64::to_bits),
    )
}

impl Index {
    fn read(directories: &[&Path]) -> Result<Self, StoreError> {
        let mut index = Self::default();
        for directory in directories {
            for path in journal::list(directory)? {
                journal::read(&path, |key, json| {
                    index.add(key, json);
                })?;
            }
        }
        Ok(index)
    }

    /// Adds the journal entry with this `key` and this `json`. Returns `None` if it is not a run.
    fn add(&mut self, key: &str, json: &str) -> Option<()> {
        #[derive(Deserialize)]
        struct Entry {
            cost: Cost,
            outcome: Result<Outcome, String>,
        }
        #[derive(Deserialize)]
        struct Outcome {
            metrics: serde_json::Value,
        }

        let (id, replication) = key.rsplit_once('-')?;
        let id = Keep::Metrics.trim_id(id);
        let Entry { cost, outcome } = serde_json::from_str(json).ok()?;
        // A run that a merge has copied is already in the format 1.
        let metrics = outcome.map_or_default(|outcome| outcome.metrics);
        let position = NAMES.metrics.iter().position(|name| name == MEAN_LATENCY)?;
        let mean_latency_ms = metrics[position]
            .as_f64()
            .or(metrics[MEAN_LATENCY].as_f64());

        let fingerprint = fingerprint(replication.parse().ok()?, cost.wall_s, mean_latency_ms);
        self.id_by_fingerprint.insert(fingerprint, id.to_owned());
        self.ids.insert(id.to_owned());
        Some(())
    }
}
