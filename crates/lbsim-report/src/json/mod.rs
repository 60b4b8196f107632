//! The JSON documents that `--json` prints. The Python module and the web page read them too.

pub mod errors;
pub mod experiments;
pub mod league;
pub mod results;
pub mod scenario_schema;

use serde::Serialize;
use serde_json::Value;

/// The `schema_version` of every document. It increases when a field is removed or changes its
/// meaning, but not when one is added.
pub const SCHEMA_VERSION: u32 = 1;

/// Converts `document`, which must serialize as an object, to JSON and adds `schema_version`.
pub fn versioned(document: &impl Serialize) -> Value {
    let mut object = lbsim_runner::json::to_value(document);
    object["schema_version"] = SCHEMA_VERSION.into();
    object
}

/// Formats the [`versioned`] document as one line, including the line break.
pub fn versioned_line(document: &impl Serialize) -> String {
    format!("{}\n", versioned(document))
}
