//! The `lbsim` command line: a simulator of distributed load balancers.
//!
//! The crate is also a library, so that [`main_with`] can build the same program with custom
//! policies. The other public modules are what `lbsim-drill` shares with it.

#![warn(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "these macros panic on a closed pipe; use the `terminal` module"
)]

mod commands;
pub mod input;
pub mod listing;
pub mod options;
pub mod program;
mod server;
pub mod simulate;
pub mod terminal;

pub use commands::command;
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
    program::run(
        commands::HELP,
        policies,
        commands::dispatch,
        commands::suggest,
    )
}
