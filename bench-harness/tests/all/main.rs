//! The integration tests of this crate. They share one binary to save link time.

mod accuracy_page;
mod applications;
mod calibration;
mod cell_files;
mod chitchat;
mod criterion;
mod error_handling;
mod instructions;
mod mechanisms;
mod proxies;
mod recorded_cells;
mod scale;
#[path = "../../../sim-core/src/tests/scope.rs"]
mod scope;
mod selftest;
mod serf;
mod validation;
mod zones;

/// The root directory of the repository.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
