//! The error responses of the API.

use lbsim_report::json;
use lbsim_runner::execute::ExecuteError;
use serde::Serialize;
use serde_json::Value;
use sim_core::UserError;

use super::session::InvalidScenario;
use super::to_json;

/// The HTTP status of a well-formed request with invalid content, such as a faulty scenario. The
/// page shows such errors next to the input that caused them.
const UNPROCESSABLE: u16 = 422;

/// The response to a request that failed.
#[derive(Debug)]
pub struct ApiError {
    /// The HTTP status code.
    pub status: u16,
    /// A JSON object whose array `errors` contains at least one error, in the format that the
    /// commands print with `--json`.
    pub body: Value,
}

#[derive(Serialize)]
struct ScenarioErrors<'a, E> {
    /// The errors with their positions, as `lbsim check --json` prints them.
    #[serde(flatten)]
    errors: E,
    /// The text of the scenario after the request's edits. The positions of the errors refer to
    /// this text.
    toml: &'a str,
    /// Whether the scenario is valid, but too large to animate.
    too_large: bool,
}

impl ApiError {
    /// Creates a response with one error message.
    pub fn new(status: u16, error: impl Into<UserError>) -> Self {
        let body = json::errors::single(&error.into());
        Self { status, body }
    }

    /// Creates the response to a request for a path or method that does not exist.
    pub fn not_found() -> Self {
        Self::new(404, "not found")
    }

    /// Creates the response to a request whose body is malformed.
    pub(super) fn bad_request(error: impl ToString) -> Self {
        Self::new(400, error.to_string())
    }

    /// Creates the response to a well-formed request with invalid content.
    pub(super) fn unprocessable(error: impl Into<UserError>) -> Self {
        Self::new(UNPROCESSABLE, error)
    }
}

impl ApiError {
    /// Creates the response that lists the errors in the scenario `toml`.
    pub(super) fn invalid_scenario(toml: &str, invalid: impl Into<InvalidScenario>) -> Self {
        let invalid = invalid.into();
        let source = ("scenario".as_ref(), toml);
        let body = ScenarioErrors {
            errors: json::errors::document(source, source, &invalid.errors),
            toml,
            too_large: invalid.is_too_large,
        };
        Self {
            status: UNPROCESSABLE,
            body: to_json(&body),
        }
    }
}

impl From<ExecuteError> for ApiError {
    fn from(error: ExecuteError) -> Self {
        Self::unprocessable(error)
    }
}
