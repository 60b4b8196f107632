//! What the client of a plan needs from the runs. Any combination of these needs is valid.

use serde::{Deserialize, Serialize};
use sim_core::config::Scenario;
use sim_core::util::time::Nanos;

/// The approximate maximum number of rows in `server_series.csv`, which is about 35 MB.
const MAX_SERVER_SERIES_ROWS: u64 = 1_000_000;

/// Starts the suffix of a run spec's ID that says what the runs keep beyond their metrics.
const DETAILS_SEPARATOR: char = '+';

/// What the client of a plan needs from the runs.
#[derive(Clone, Copy, Debug)]
pub struct Needs {
    /// What each run keeps.
    pub keep: Keep,
    /// Whether the client reads the downtime or the SLO verdict. For these, a run with a fault may
    /// first be simulated without the fault; see [`Scenario::needs_baseline`].
    pub measures_downtime: bool,
    /// Whether a point gets further stages until its result has settled.
    pub settles: bool,
    /// What happens to the other runs if one fails.
    pub on_failure: OnFailure,
}

/// What a run keeps. Each level includes the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Keep {
    /// The metrics and the latency histogram.
    Metrics,
    /// The full result, with the time series and the totals of each server.
    Details,
    /// The load of each server over time, for `server_series.csv`.
    ServerSeries {
        /// The number of runs in that file. With more runs, each records the load less often.
        runs: u64,
    },
}

/// What happens to the other runs of a plan if one fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    /// They stop, and the failure is the error of the command.
    Stop,
    /// They continue, and the failure is recorded. An error from an extension still stops them.
    Continue,
    /// Like `Continue`, even after an error from an extension.
    AlwaysContinue,
}

impl Keep {
    /// Returns the time between two samples in `server_series.csv`, or `None` without that file.
    ///
    /// The time is the smallest multiple of the scenario's sample interval that limits the file to
    /// about a million rows.
    pub(super) fn server_series_ns(self, scenario: &Scenario) -> Option<Nanos> {
        let Self::ServerSeries { runs } = self else {
            return None;
        };
        let interval_ns = scenario.engine.sample_interval_ns;
        let rows_per_sample = u64::from(scenario.server_count()).saturating_mul(runs);
        let rows = rows_per_sample.saturating_mul(scenario.duration_ns / interval_ns);
        Some(interval_ns.saturating_mul(rows.div_ceil(MAX_SERVER_SERIES_ROWS).max(1)))
    }

    /// Returns what follows the digest of `scenario` in the ID of its runs: nothing, `+` or
    /// `+INTERVAL`. The suffix prevents the reuse of a saved run that has kept too little.
    pub(super) fn id_suffix(self, scenario: &Scenario) -> String {
        match self.server_series_ns(scenario) {
            Some(interval_ns) => format!("{DETAILS_SEPARATOR}{interval_ns}"),
            None if self == Self::Details => DETAILS_SEPARATOR.to_string(),
            None => String::new(),
        }
    }

    /// Removes the part of a saved run's suffix that stands for more than this level keeps, so that
    /// the run can be reused.
    pub(crate) fn trim_id(self, saved_id: &str) -> &str {
        match (self, saved_id.find(DETAILS_SEPARATOR)) {
            (Self::Metrics, Some(separator)) => &saved_id[..separator],
            (Self::Details, Some(separator)) => &saved_id[..=separator],
            _ => saved_id,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    #[test]
    fn a_saved_run_is_reused_only_if_it_has_kept_enough() {
        let scenario = fixtures::scenario(10, 2, "random", 1_000);
        let id = |keep: Keep| format!("digest{}", keep.id_suffix(&scenario));
        let levels = [Keep::Metrics, Keep::Details, Keep::ServerSeries { runs: 1 }];
        for (saved_level, saved) in levels.into_iter().enumerate() {
            for (needed_level, needed) in levels.into_iter().enumerate() {
                let is_reused = needed.trim_id(&id(saved)) == id(needed);
                assert_eq!(
                    is_reused,
                    saved_level >= needed_level,
                    "{saved:?}, {needed:?}"
                );
            }
        }
    }
}
