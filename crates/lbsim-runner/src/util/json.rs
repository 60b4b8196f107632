//! Helpers for writing JSON output.

use serde::Serialize;
use serde_json::Value;

/// Converts `output` to a JSON value. The keys of each object are sorted, regardless of the order
/// of the struct's fields.
pub fn to_value(output: &impl Serialize) -> Value {
    serde_json::to_value(output).expect("output has only string keys")
}

/// Formats `output` as one line of JSON with sorted keys. The line ends with a line break.
pub fn to_line(output: &impl Serialize) -> String {
    format!("{}\n", to_value(output))
}
