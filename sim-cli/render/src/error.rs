//! The error that ends a command, and its exit codes.

use std::error::Error;
use std::fmt::{self, Display};
use std::io;

use bench_harness::error::StoreError;
use lbsim_analysis::drill::DrillError;
use sim_core::config::ConfigError;

/// Exit code for invalid input. The same command will fail again.
pub const EXIT_BAD_INPUT: u8 = 2;
/// Exit code for a temporary failure (`EX_TEMPFAIL`). The same command may succeed later.
pub const EXIT_TEMPORARY: u8 = 75;

/// An error that ends a command, ready to print.
#[derive(Debug)]
pub struct CliError {
    /// Exit code of the process.
    pub code: u8,
    /// The complete message, including its final newline.
    pub text: String,
}

impl CliError {
    /// Creates an error with the message `error: {error}`.
    pub fn new(code: u8, error: &dyn Display) -> Self {
        Self {
            code,
            text: format!("error: {error}\n"),
        }
    }
}

impl Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text.trim_end())
    }
}

impl Error for CliError {}

impl From<DrillError> for CliError {
    fn from(error: DrillError) -> Self {
        match error {
            DrillError::InvalidScenario { test, errors } => {
                let describe = |error: &ConfigError| format!("{}: {}", error.key, error.problem);
                let problems: Vec<String> = errors.iter().map(describe).collect();
                format!("{test}: {}", problems.join("; ")).into()
            }
            // A `CliError` from the simulation keeps its message and its exit code.
            DrillError::Simulation(cause) => match cause.downcast::<Self>() {
                Ok(error) => *error,
                Err(other) => Self::new(EXIT_TEMPORARY, &other),
            },
        }
    }
}

impl From<String> for CliError {
    fn from(problem: String) -> Self {
        Self::new(EXIT_BAD_INPUT, &problem)
    }
}

impl From<io::Error> for CliError {
    fn from(error: io::Error) -> Self {
        Self::new(EXIT_TEMPORARY, &error)
    }
}

impl From<StoreError> for CliError {
    fn from(error: StoreError) -> Self {
        Self::new(
            if error.is_temporary() {
                EXIT_TEMPORARY
            } else {
                EXIT_BAD_INPUT
            },
            &error,
        )
    }
}
