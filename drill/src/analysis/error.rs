//! The errors that end a drill.

use std::error::Error;

use lbsim_import::Location;
use sim_core::config::ConfigError;

use super::rules::RuleId;

/// The reason why a drill could not finish.
#[derive(Debug)]
pub enum DrillError {
    /// Applying a failure test and a change to the scenario gave an invalid scenario.
    InvalidScenario {
        /// The name of the failure test.
        test: String,
        /// The errors in the resulting scenario.
        errors: Vec<ConfigError>,
    },
    /// A `# lbsim: ignore` comment names no rule.
    UnknownRule {
        /// The line of the comment.
        location: Location,
    },
    /// The user has selected a rule that cannot be in the patch.
    UnavailableRule {
        /// The rule.
        rule: RuleId,
        /// Why its edit cannot be made. `None` if the rule does not apply to the fleet.
        obstacle: Option<String>,
    },
    /// The caller's [`Simulate`](super::Simulate) function returned this error, for example because
    /// the user interrupted it.
    Simulation(Box<dyn Error>),
}
