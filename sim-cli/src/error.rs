//! The error that ends a command.

use std::error::Error;
use std::fmt::{self, Display};
use std::io;

use lbsim_report::exit_codes::{EXIT_BAD_INPUT, EXIT_INTERNAL, EXIT_TEMPORARY};
use lbsim_report::format::errors::{Source, render_all};
use lbsim_report::format::{wrap, wrap_after};
use lbsim_report::json;
use lbsim_report::styled::style;
use lbsim_runner::execute::ExecuteError;
use lbsim_runner::store::ExecuteOrSaveError;
use lbsim_runner::util::error::StoreError;
use serde_json::Value;
use sim_core::UserError;
use sim_core::config::ConfigError;

/// An error that ends a command, ready to print.
#[derive(Debug)]
pub struct CliError {
    /// Exit code of the process.
    pub code: u8,
    /// The complete message, including its final newline.
    pub text: String,
    /// The same error as a JSON document, which `--json` prints.
    pub json: Value,
}

impl CliError {
    /// Creates the error that reports the `errors` in a `sweep` file and its `base` scenario. If
    /// there is no sweep file, pass the scenario file as both `base` and `sweep`.
    pub fn invalid_scenario(base: Source, sweep: Source, errors: &[ConfigError]) -> Self {
        // If the error is in another file that the scenario refers to, such as a trace, there is no
        // line of the scenario to quote.
        let text = match errors {
            [
                ConfigError {
                    cause: Some(cause),
                    span: None,
                    ..
                },
            ] => Self::from((**cause).clone()).text,
            _ => render_all(base, sweep, errors),
        };
        Self {
            code: EXIT_BAD_INPUT,
            text,
            json: json::errors::document(base, sweep, errors),
        }
    }

    /// Creates an error with the message `error: {error}`, wrapped to the width of a terminal.
    ///
    /// Any notes and help of `error` follow the message on indented lines.
    pub fn new(code: u8, error: impl Into<UserError>) -> Self {
        let error = error.into();
        let message = error.to_string();
        let label = style::fail("error").to_terminal() + ": ";
        let text = match message.trim_end().split_once('\n') {
            Some((problem, details)) => wrap_after(&label, problem) + &wrap(details),
            None => wrap_after(&label, &message),
        };
        let json = json::errors::single(&error);
        Self { code, text, json }
    }
}

impl Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(style::plain(&self.text).trim_end())
    }
}

impl Error for CliError {}

impl From<UserError> for CliError {
    fn from(error: UserError) -> Self {
        Self::new(EXIT_BAD_INPUT, error)
    }
}

impl From<String> for CliError {
    fn from(problem: String) -> Self {
        Self::new(EXIT_BAD_INPUT, problem)
    }
}

impl From<io::Error> for CliError {
    fn from(error: io::Error) -> Self {
        Self::new(EXIT_TEMPORARY, error.to_string())
    }
}

impl From<ExecuteError> for CliError {
    fn from(error: ExecuteError) -> Self {
        let code = match error {
            ExecuteError::RunFailed(_) => EXIT_INTERNAL,
            ExecuteError::Refused(_) | ExecuteError::Extension(_) => EXIT_BAD_INPUT,
        };
        Self::new(code, error)
    }
}

impl From<ExecuteOrSaveError> for CliError {
    fn from(error: ExecuteOrSaveError) -> Self {
        match error {
            ExecuteOrSaveError::Execute(error) => error.into(),
            ExecuteOrSaveError::Store(error) => error.into(),
        }
    }
}

impl From<StoreError> for CliError {
    fn from(error: StoreError) -> Self {
        let code = if error.is_temporary() {
            EXIT_TEMPORARY
        } else {
            EXIT_BAD_INPUT
        };
        Self::new(code, error)
    }
}
