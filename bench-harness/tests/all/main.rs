//! The integration tests of this crate. They share one binary to save link time.

mod criterion;
mod instructions;
mod scale;

/// The root directory of the repository.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
