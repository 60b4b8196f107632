//! The JSON documents that `--json` prints. The Python module and the web page read them too.

pub mod errors;
pub mod experiments;
pub mod league;
pub mod results;

use serde::Serialize;
use serde_json::Value;

/// The value of `schema_version` in every JSON document. The version increases when a field is
/// removed or changes its meaning, but not when a field is added.
pub const SCHEMA_VERSION: u32 = 2;

/// Converts `document`, which must serialize as an object, to JSON and adds `schema_version`.
pub fn versioned(document: &impl Serialize) -> Value {
    let mut object = lbsim_runner::util::json::to_value(document);
    object["schema_version"] = SCHEMA_VERSION.into();
    object
}

/// Formats `document` as one line of JSON that includes `schema_version` and ends with a line
/// break.
pub fn versioned_line(document: &impl Serialize) -> String {
    format!("{}\n", versioned(document))
}
