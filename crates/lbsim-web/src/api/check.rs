//! `POST /check`: tells the page which changes a scenario refuses, so that it can disable their controls.

use std::sync::atomic::Ordering::Relaxed;

use lbsim_runner::execute::Executor;
use serde::Deserialize;
use serde_json::Value;

use super::edit::{self, Edit};
use super::{ApiError, Session, canceled, to_json};

/// The JSON body of a request to `/check`.
#[derive(Deserialize)]
pub(super) struct CheckRequest {
    /// The text of the scenario.
    toml: String,
    /// The edits of each change. Each change applies to `toml` alone.
    changes: Vec<Vec<Edit>>,
}

impl Session {
    /// Returns a list with the reason why the scenario refuses each change, or `null` for a valid change.
    pub(super) fn check(
        &self,
        request: &CheckRequest,
        executor: &Executor,
    ) -> Result<Value, ApiError> {
        let mut refusals = Vec::new();
        for edits in &request.changes {
            if executor.stop.load(Relaxed) {
                return Err(canceled());
            }
            refusals.push(self.find_refusal(&request.toml, edits));
        }
        Ok(to_json(&refusals))
    }

    fn find_refusal(&self, toml: &str, edits: &[Edit]) -> Option<String> {
        let edited = match edit::apply_all(toml, edits) {
            Ok(edited) => edited,
            Err(problem) => return Some(problem),
        };
        let invalid = self.parse_study(&edited).err()?;
        // The page offers to save such a scenario for `lbsim run`.
        if invalid.is_too_large {
            return None;
        }

        // The user cannot look up the key of a table that the file does not have yet.
        let error = invalid.errors.first()?;
        let problem = match edits {
            [.., Edit::Add { add, .. }] if error.key.starts_with(add) => error.problem.clone(),
            _ => error.message(),
        };
        Some(match &error.fix {
            Some(fix) => format!("{problem}. Help: {fix}"),
            None => problem,
        })
    }
}
