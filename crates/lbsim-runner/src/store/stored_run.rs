//! The form in which a journal stores a finished run.

use std::io::{Read, Write};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use sim_core::config::Scenario;
use sim_core::metrics::incident::{IncidentResult, Timeline};
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::metrics::run_result::RunResult;

use super::{FORMAT, migration};
use crate::execute::{Cost, Run};
use crate::plan::{Job, Keep, Plan, RunId};

/// A finished run, in the form in which it is saved to a journal file.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredRun {
    /// Each run has its own [`FORMAT`], because merging shards adds runs to an older directory.
    format: u32,
    outcome: Result<RunMetrics, String>,
    cost: Cost,
    /// The full result with time series: JSON, compressed with gzip and encoded in Base64. `None`
    /// if the run kept only its metrics.
    details: Option<String>,
    timeline: Option<Timeline>,
}

impl StoredRun {
    /// Prepares a finished run for storage.
    pub(super) fn new(run: &Run) -> Self {
        Self {
            format: FORMAT,
            outcome: run.outcome.clone(),
            cost: run.cost,
            details: run.details.as_deref().map(pack),
            timeline: run.timeline.clone(),
        }
    }

    /// Parses the JSON of a journal entry in this or an earlier format.
    fn parse(json: &str) -> Option<Self> {
        match serde_json::from_str::<Self>(json) {
            Ok(run) if (1..=FORMAT).contains(&run.format) => Some(run),
            _ => Self::deserialize(migration::upgrade_run(json)?).ok(),
        }
    }

    /// Parses the JSON of a journal entry as the run `id` of `plan`. Returns `None` if the entry is
    /// malformed, or lacks something that the plan needs.
    pub(crate) fn decode(json: &str, plan: &Plan, id: RunId) -> Option<Run> {
        let stored = Self::parse(json)?;
        if !stored.timeline.iter().all(is_complete_timeline) {
            return None;
        }

        let mut details = None;
        if let Ok(metrics) = &stored.outcome {
            let spec = plan.spec(id);
            if !has_all_values(metrics, &spec.scenario) || !has_baseline_of(metrics, &spec.job) {
                return None;
            }
            if plan.needs.keep != Keep::Metrics {
                details = Some(Arc::new(
                    serde_json::from_slice(&unpack(&stored.details?)?).ok()?,
                ));
            }
        }

        Some(Run {
            replication: id.replication,
            outcome: stored.outcome,
            details,
            timeline: stored.timeline,
            cost: stored.cost,
        })
    }
}

/// Encodes the full result of a run. Its names repeat for each interval and each server, so they compress well.
fn pack(details: &RunResult) -> String {
    let json = serde_json::to_vec(details).expect("results are serializable");
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let packed = encoder.write_all(&json).and_then(|()| encoder.finish());
    STANDARD_NO_PAD.encode(packed.expect("a vector accepts all bytes"))
}

/// Returns the JSON that [`pack`] has encoded.
fn unpack(details: &str) -> Option<Vec<u8>> {
    let packed = STANDARD_NO_PAD.decode(details).ok()?;
    let mut json = Vec::new();
    GzDecoder::new(&packed[..]).read_to_end(&mut json).ok()?;
    Some(json)
}

/// Returns whether each list in `metrics` has the length that a run of `scenario` gives it.
fn has_all_values(metrics: &RunMetrics, scenario: &Scenario) -> bool {
    metrics.kinds.len() == scenario.kind_names().count()
        && metrics.incident.as_deref().is_none_or(is_complete_incident)
}

/// Returns whether `metrics` comes with a baseline if and only if `job` simulates one. The key of a
/// run does not tell, and a league measures the same scenario without its baseline.
fn has_baseline_of(metrics: &RunMetrics, job: &Job) -> bool {
    let incident = metrics.incident.as_deref();
    incident.is_none_or(|incident| incident.baseline.is_some() == job.has_baseline)
}

/// Returns whether `incident` has its whole timeline, and a count of bad requests for each limit.
fn is_complete_incident(incident: &IncidentResult) -> bool {
    let spans = [
        &incident.before,
        &incident.during,
        &incident.afterward,
        incident.unaffected(),
    ];
    spans
        .iter()
        .all(|requests| requests.bad.len() >= incident.limits.len())
        && is_complete_timeline(&incident.timeline)
}

/// Returns whether `timeline` has each of its values for each interval.
const fn is_complete_timeline(timeline: &Timeline) -> bool {
    let intervals = timeline.requests.len();
    timeline.errors.len() == intervals && timeline.p99_ns.len() == intervals
}
