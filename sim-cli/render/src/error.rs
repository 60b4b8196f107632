//! The error that ends a command, and its exit codes.

use std::fmt::Display;
use std::io;

use bench_harness::error::StoreError;

/// Exit code for invalid input. The same command will fail again.
pub const EXIT_BAD_INPUT: u8 = 2;
/// Exit code for a temporary failure (`EX_TEMPFAIL`). The same command may succeed later.
pub const EXIT_TEMPORARY: u8 = 75;

/// An error that ends a command, ready to print.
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
