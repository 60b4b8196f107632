//! The JSON documents that `--json` prints. The Python module, the MCP server and the web page
//! read them too.

pub mod comparison;
pub mod drill;
pub mod errors;
pub mod point;
pub mod run;
