//! Edits the journal in which a sweep saves its runs.

use lbsim_runner::util::digest::digest;
use serde_json::Value;

/// Replaces the value at the JSON `pointer` in a line of a journal, and corrects the checksum.
pub fn forge(line: &str, pointer: &str, value: Value) -> String {
    let [key, _, mut run]: [Value; 3] = serde_json::from_str(line).expect("an entry");
    *run.pointer_mut(pointer).expect(pointer) = value;
    let checksum = digest(run.to_string().as_bytes());
    format!("[{key},\"{checksum}\",{run}]\n")
}
