//! The runs of a plan that are known: made by this process, or read from journals.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Serialize};
use sim_core::config::Scenario;
use sim_core::report::results::{Figures, Point, Results, Run};

use crate::error::StoreError;
use crate::files::list;
use crate::journal::{JOURNAL, read};
use crate::sweep::file::POLICY;
use crate::sweep::plan::{Plan, PlannedPoint, Subject};
use crate::warmup::WarmUp;

/// Stands for the replication in the key of a pilot run.
const PILOT: &str = "pilot";

/// Number of a subject, and of a replication.
pub type RunId = (u32, u32);

#[derive(Clone, Debug, Default)]
pub struct Runs {
    pub known: BTreeMap<RunId, Run>,
    /// The warm-up of each subject that has to be found, or why it was not.
    pub warmups: BTreeMap<u32, Result<WarmUp, String>>,
    pub effort: Effort,
    pub reused: u64,
    /// The work ended before all runs were made.
    pub is_stopped: bool,
    /// Journals without a run of the plan.
    pub foreign: Vec<PathBuf>,
}

/// What runs took on the machine. Nothing depends on it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Effort {
    pub wall_s: f64,
    pub requests: u64,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    outcome: Result<Figures, String>,
    effort: Effort,
    /// In the format of `postcard`, as text.
    details: Option<String>,
}

impl Runs {
    /// Reads the runs of a plan from folders of results. `is_wanted` selects them.
    pub fn read(
        plan: &Plan,
        folders: &[&Path],
        is_wanted: impl Fn(RunId) -> bool,
    ) -> Result<Self, StoreError> {
        let numbered = || (0..).zip(&plan.subjects);
        let subjects: BTreeMap<&str, u32> = numbered().map(|(n, s)| (&s.id[..], n)).collect();
        let pilots: BTreeMap<&str, u32> =
            numbered().map(|(n, s)| (&s.scenario_id[..], n)).collect();
        let mut runs = Self::default();
        let mut differing = None;
        for folder in folders {
            for path in list(&folder.join(JOURNAL))? {
                let before = runs.known.len();
                read(&path, |key, value| {
                    let Some((id, replication)) = key.rsplit_once('-') else {
                        return;
                    };
                    if replication == PILOT {
                        let found = pilots.get(id).zip(serde_json::from_str(value).ok());
                        runs.warmups
                            .extend(found.map(|(number, found)| (*number, Ok(found))));
                    } else if let Some(id) = subjects.get(id).copied().zip(replication.parse().ok())
                        && is_wanted(id)
                        && let Ok(entry) = serde_json::from_str::<Entry>(value)
                        && !runs.add(id, entry)
                    {
                        differing = Some((key.to_owned(), path.clone()));
                    }
                })?;
                if runs.known.len() == before {
                    runs.foreign.push(path);
                }
            }
        }
        if let Some((key, path)) = differing {
            return Err(StoreError::Refused(format!(
                "two results of the run {key} differ, one of them in `{}`. The same scenario and seed must give the same \
                 bytes, so one was made by another build or is damaged: find out which, and remove its file",
                path.display()
            )));
        }
        runs.reused = runs.known.len() as u64;
        Ok(runs)
    }

    /// The runs as a line of text, for [`Self::add_line`] of another program with the same plan.
    pub(crate) fn line(&self, plan: &Plan, is_wanted: impl Fn(RunId) -> bool) -> String {
        let entries = self
            .known
            .iter()
            .filter(|(id, _)| is_wanted(**id))
            .map(|(id, run)| {
                (
                    id,
                    entry(&plan.subjects[id.0 as usize], run, Effort::default()).1,
                )
            });
        serde_json::to_string(&entries.collect::<Vec<_>>()).expect("numbers and texts")
    }

    /// What is damaged stays missing.
    pub(crate) fn add_line(&mut self, line: &str) {
        for (id, entry) in serde_json::from_str::<Vec<(RunId, Entry)>>(line).unwrap_or_default() {
            self.add(id, entry);
        }
    }

    /// False if another result of the same run is known.
    fn add(
        &mut self,
        id: RunId,
        Entry {
            outcome,
            effort,
            details,
        }: Entry,
    ) -> bool {
        let known = self.known.get(&id).map(|run| &run.outcome);
        if let Some(known @ Ok(_)) = known {
            return outcome.is_err() || *known == outcome;
        }
        let details = details.map(|text| {
            let bytes = STANDARD_NO_PAD.decode(text).ok()?;
            postcard::from_bytes(&bytes).ok().map(Arc::new)
        });
        let details = match details {
            // A damaged run is made again.
            Some(None) => return true,
            details => details.flatten(),
        };
        self.effort.add(effort);
        self.known.insert(
            id,
            Run {
                replication: id.1,
                outcome,
                details,
            },
        );
        true
    }

    /// All that was simulated. A point lacks the runs that are not known.
    pub fn results(&self, plan: &Plan) -> Results {
        let keys = || {
            plan.file
                .keys()
                .map(|key| key.key.as_str())
                .filter(|key| *key != POLICY)
        };
        let point = |point: &PlannedPoint| {
            let subject = &plan.subjects[point.subject as usize];
            let mut runs = Vec::new();
            plan.replications.each(|replication| {
                let run = self.known.get(&(point.subject, replication));
                runs.extend(run.cloned());
                run
            });
            let coordinates = plan.file.coordinates(point.combination);
            let values = coordinates.filter(|(key, _)| *key != POLICY);
            let found = self
                .warmups
                .get(&point.subject)
                .and_then(|found| found.as_ref().ok());
            Point {
                scenario: self
                    .settled(subject)
                    .unwrap_or_else(|_| Arc::clone(&subject.scenario)),
                index: subject.policy,
                policy: point.label.clone(),
                values: values.map(|(_, text)| text.to_owned()).collect(),
                is_settled: found.map(|found| !found.too_short),
                baseline: point.baseline.map(|number| number as usize),
                runs,
            }
        };
        Results {
            name: plan.file.name.clone(),
            inputs: plan.inputs.clone(),
            axes: keys().map(str::to_owned).collect(),
            metrics: plan
                .file
                .metrics
                .iter()
                .map(|(metric, _)| *metric)
                .collect(),
            points: plan.points.iter().map(point).collect(),
        }
    }

    /// The scenario of a subject with a warm-up that is long enough for all its policies, or why there is none.
    pub fn settled(&self, subject: &Subject) -> Result<Arc<Scenario>, String> {
        if subject.warmup_with.is_empty() {
            return Ok(Arc::clone(&subject.scenario));
        }
        let mut warmup = WarmUp::default();
        for other in &subject.warmup_with {
            let found = self.warmups.get(other).cloned();
            warmup = warmup.max(found.unwrap_or_else(|| Err("no pilot run".to_owned()))?);
        }
        Ok(Arc::new(warmup.applied_to(&subject.scenario)))
    }

    /// Errors of failed runs, and the points that need them.
    pub fn failures<'r>(
        &'r self,
        plan: &'r Plan,
    ) -> impl Iterator<Item = (&'r PlannedPoint, u32, &'r str)> {
        self.known
            .iter()
            .filter_map(|((subject, replication), run)| {
                let point = &plan.points[plan.subjects[*subject as usize].point];
                run.outcome
                    .as_ref()
                    .err()
                    .map(|error| (point, *replication, error.as_str()))
            })
    }

    /// The runs of a plan that are needed and not known, as far as the known ones tell.
    pub fn missing(&self, plan: &Plan) -> Vec<RunId> {
        let mut missing = Vec::new();
        for subject in 0..plan.subjects.len() as u32 {
            plan.replications.each(|replication| {
                let run = self.known.get(&(subject, replication));
                missing.extend(run.is_none().then_some((subject, replication)));
                run
            });
        }
        missing
    }
}

impl Effort {
    pub fn add(&mut self, other: Self) {
        self.wall_s += other.wall_s;
        self.requests += other.requests;
    }

    pub fn ns_per_request(self) -> Option<f64> {
        (self.requests > 0).then(|| self.wall_s * 1e9 / self.requests as f64)
    }
}

/// Key and value of a run in a journal.
pub fn entry(subject: &Subject, run: &Run, effort: Effort) -> (String, impl Serialize) {
    let details = run
        .details
        .as_ref()
        .map(|details| STANDARD_NO_PAD.encode(postcard::to_allocvec(&**details).expect("numbers")));
    (
        subject.run(run.replication),
        Entry {
            outcome: run.outcome.clone(),
            effort,
            details,
        },
    )
}

pub fn pilot_key(subject: &Subject) -> String {
    format!("{}-{PILOT}", subject.scenario_id)
}
