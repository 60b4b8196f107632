//! The `lbsim` command line: a simulator of distributed load balancers.
//!
//! The crate is also a library, so that [`main_with`] can build the same program with custom
//! policies.

#![warn(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "these macros panic on a closed pipe; use the `terminal` module"
)]

mod commands;
mod input;
mod options;
mod program;
mod server;
mod simulate;
mod terminal;

pub use program::command;
pub use sim_core::policy::prelude as policy;

use std::process::ExitCode;

use policy::CustomPolicy;

/// Runs the `lbsim` command line with additional policies, and returns its exit code.
///
/// Scenario and sweep files refer to these policies by name, like the built-in ones. See
/// `docs/guides/custom-policy.md` for a guide.
///
/// # Panics
/// If two policies have the same name.
pub fn main_with(policies: impl IntoIterator<Item = CustomPolicy>) -> ExitCode {
    program::run(&Vec::from_iter(policies))
}
