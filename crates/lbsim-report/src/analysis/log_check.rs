//! The replay of a logged fleet that comes closest to its log.

use std::sync::Arc;

use lbsim_runner::results::Results;
use lbsim_runner::results::log_check::{Comparison, find_closest};
use lbsim_runner::study::Study;
use sim_core::config::Scenario;
use sim_core::util::format::unique;

/// The closest of the [`Results::log_checks`] of one log.
#[derive(Clone, Debug)]
pub struct LogCheck {
    /// The study with the settings of the command.
    pub study: Arc<Study>,
    /// The replayed scenario, which can have other workers or another policy.
    pub scenario: Arc<Scenario>,
    /// The name of the command's policy.
    pub policy: String,
    /// The replayed and the logged latency.
    pub comparison: Comparison,
}

/// Lists the closest check of each log that has one.
pub(super) fn list_closest(results: &Results) -> Vec<LogCheck> {
    let checks = &results.log_checks;
    let logs = checks
        .iter()
        .filter_map(|check| check.study.trace_summary.as_deref());

    let mut closest = Vec::new();
    for log in unique(logs) {
        if let Some((check, comparison)) = find_closest(checks, log) {
            closest.push(LogCheck {
                study: Arc::clone(&check.study),
                scenario: Arc::clone(&check.scenario),
                policy: check.policy.clone(),
                comparison,
            });
        }
    }
    closest
}
