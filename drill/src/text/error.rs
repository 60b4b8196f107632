//! The messages and exit codes of a drill that cannot finish.

use lbsim_report::error::{CliError, EXIT_TEMPORARY};
use lbsim_runner::error::StoreError;
use sim_core::UserError;
use sim_core::config::ConfigError;

use crate::analysis::DrillError;

/// Says why a drill could not finish, without the `error:` prefix of the terminal.
pub fn describe_drill_error(error: DrillError) -> UserError {
    match error {
        DrillError::InvalidScenario { test, errors } => {
            let describe = |error: &ConfigError| format!("{}: {}", error.key, error.problem);
            let problems: Vec<String> = errors.iter().map(describe).collect();
            format!("{test}: {}", problems.join("; ")).into()
        }
        DrillError::UnknownRule { location } => location
            .error("`lbsim: ignore` names no rule")
            .with_help("see `lbsim-drill list rules`"),
        DrillError::UnavailableRule { rule, obstacle } => match obstacle {
            Some(obstacle) => {
                UserError::new(format!("--with {rule} cannot be patched")).with_note(obstacle)
            }
            None => UserError::new(format!(
                "--with {rule}: the rule does not apply to this fleet"
            ))
            .with_help(format!(
                "`lbsim-drill list rules {rule}` shows its condition"
            )),
        },
        DrillError::Simulation(cause) => match cause.downcast::<StoreError>() {
            Ok(error) => (*error).into(),
            Err(other) => other.to_string().into(),
        },
    }
}

impl From<DrillError> for CliError {
    fn from(error: DrillError) -> Self {
        match error {
            DrillError::InvalidScenario { .. }
            | DrillError::UnknownRule { .. }
            | DrillError::UnavailableRule { .. } => describe_drill_error(error).into(),
            // A `CliError` from the simulation keeps its message and its exit code.
            DrillError::Simulation(cause) => match cause.downcast::<Self>() {
                Ok(error) => *error,
                Err(other) => Self::new(EXIT_TEMPORARY, other.to_string()),
            },
        }
    }
}
