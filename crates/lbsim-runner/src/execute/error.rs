//! The reasons why runs cannot be executed.

use sim_core::UserError;
use sim_core::engine::simulation::RunError;

/// An error from executing the runs of a plan.
#[derive(Debug, thiserror::Error)]
pub enum ExecuteError {
    /// The input is invalid, such as a malformed trace, so the same command would fail again.
    #[error("{0}")]
    Refused(UserError),
    /// A simulation crashed or ran out of memory. Holds the message for the user.
    #[error("{0}")]
    RunFailed(String),
    /// An extension (custom code that a program adds to the simulation) returned an error. This
    /// stops a whole sweep, whereas a sweep continues after [`Self::RunFailed`].
    #[error("{0}")]
    Extension(UserError),
}

impl From<RunError> for ExecuteError {
    fn from(error: RunError) -> Self {
        match error {
            RunError::Trace(_) => Self::Refused(error.into()),
            RunError::System(_) => Self::Extension(error.into()),
            _ => Self::RunFailed(error.to_string()),
        }
    }
}

impl From<ExecuteError> for UserError {
    fn from(error: ExecuteError) -> Self {
        match error {
            ExecuteError::Refused(error) | ExecuteError::Extension(error) => error,
            ExecuteError::RunFailed(message) => message.into(),
        }
    }
}
