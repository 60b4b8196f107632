//! Accepts the runs that workers return.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use crate::execute::Progress;
use crate::plan::{Plan, RunId};
use crate::store::StoredRun;
use crate::store::journal::{Journal, parse_line};
use crate::util::error::StoreError;

/// Checks the runs that workers return, and saves them.
pub struct Receiver<'a> {
    plan: &'a Plan,
    journal: &'a Journal,
    progress: &'a Progress,
    /// The runs that have not been saved yet, by their keys in the journal.
    pub missing: BTreeMap<String, RunId>,
    /// The number of runs that had a valid checksum, but were refused as malformed.
    pub malformed: u64,
}

impl<'a> Receiver<'a> {
    /// Creates a receiver for the runs `ids` of `plan`. In `progress`, all other runs count as finished.
    pub fn new(
        plan: &'a Plan,
        ids: &[RunId],
        journal: &'a Journal,
        progress: &'a Progress,
    ) -> Self {
        progress.runs.store(plan.run_count(), Relaxed);
        progress
            .finished
            .store(plan.run_count() - ids.len() as u64, Relaxed);

        let mut missing = BTreeMap::new();
        for &id in ids {
            missing.insert(plan.run_key(id), id);
            progress.cost_ns.fetch_add(plan.job(id).cost_ns, Relaxed);
        }
        Self {
            plan,
            journal,
            progress,
            missing,
            malformed: 0,
        }
    }

    /// Saves a line of a worker's output if it is a well-formed run that is still missing. Skips any
    /// other line, such as a duplicate or the greeting of a remote shell.
    ///
    /// # Errors
    /// Fails if the journal cannot be written.
    pub fn receive(&mut self, line: &[u8]) -> Result<(), StoreError> {
        let Some((key, value)) = parse_line(line) else {
            return Ok(());
        };
        let Some(&id) = self.missing.get(key) else {
            return Ok(());
        };
        if StoredRun::decode(value, self.plan, id).is_none() {
            self.malformed += 1;
            return Ok(());
        }

        self.journal.append_json(key, value)?;
        self.missing.remove(key);
        self.progress.finished.fetch_add(1, Relaxed);
        self.progress
            .done_ns
            .fetch_add(self.plan.job(id).cost_ns, Relaxed);
        Ok(())
    }
}
